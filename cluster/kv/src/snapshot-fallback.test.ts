/** Snapshots whose search for a whole state gets no answer, as under overload. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Router, SlotMap } from '@orbitkv/routing'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type Revisions, takeSnapshot } from './snapshot.ts'

test('slow snapshots share a fallback, but never one that began before they did', async () => {
  const clock = new SimulatedClock()
  const slots = SlotMap.even(2)
  const silent = { call: () => new Promise<never>(() => {}) }
  const router = new Router({ slots, locate: () => silent }, clock)
  let askedCount = 0
  async function separately(): Promise<Revisions> {
    askedCount++
    return [slots, new Map(slots.shards.map((shard) => [shard, askedCount]))]
  }
  async function revisionOfSnapshot(): Promise<number> {
    const { position } = await takeSnapshot(router, { slot: undefined, time: undefined, timeoutMs: 1000, separately })
    return position[0].revision
  }
  const early = Promise.all(Array.from({ length: 100 }, revisionOfSnapshot))
  for (let step = 0; step < 6; step++) await clock.advanceSettling(50)
  assert.equal(askedCount, 1)
  const late = revisionOfSnapshot()
  for (let step = 0; step < 60; step++) await clock.advanceSettling(50)
  assert.deepEqual([new Set(await early), await late], [new Set([1]), 2])
})
