/** How long a status waits for the conditions of the nodes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { ClusterClient } from '../client.ts'
import { askConditions } from './conditions.ts'

for (const [size, answered] of [
  [3, 0],
  [100, 100],
]) {
  test(`of ${size} nodes that take three seconds, ${answered} answer in time`, async () => {
    const clock = new SimulatedClock()
    const nodes = new Map(Array.from({ length: size }, (_, index) => [index, { id: `n${index}` }]))
    const metadata = { refresh: async () => {}, all: () => nodes }
    const call = () => clock.sleep(3000).then(() => ({ problems: [], replicas: new Map() }))
    const asked = askConditions({ clock, metadata, call } as unknown as ClusterClient)
    for (let step = 0; step < 60; step++) await clock.advanceAwaiting(100)
    assert.equal((await asked).size, answered)
  })
}
