/** A worker of 100 nodes with 32 workers each has two connections to and from every other worker. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Connection, Network } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Peers } from './peers.ts'

test('a worker keeps 12,800 connections', async () => {
  let refused = 0
  const listen: Network['listen'] = async (address, accept) => {
    for (let count = 0; count < 12_800; count++)
      accept({ send: () => true, end: () => refused++, destroy: () => refused++ } as unknown as Connection)
    return { address, close: async () => {} } as never
  }
  const options = { secret: '', clock: new SimulatedClock(), randomUint32: () => 1, timeoutMs: 2000 }
  await new Peers({ ...options, network: { listen } as Network }).listen({ host: '127.0.0.1', port: 0 })
  assert.equal(refused, 0)
})
