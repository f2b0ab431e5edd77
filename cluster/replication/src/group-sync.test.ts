/** When a replica syncs on the event loop, and when in a thread. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { ReplicaLog } from '@orbitkv/store'
import { groupSync } from './group-sync.ts'

test('a sync blocks the event loop only after a quick one', async () => {
  const clock = new SimulatedClock()
  const durationsMs = [1, 1, 50, 50, 1, 1]
  const ways: string[] = []
  const syncing = (way: string) => () => {
    clock.advance(durationsMs[ways.length])
    return ways.push(way)
  }
  const sync = groupSync({ trySync: syncing('inline'), sync: syncing('thread') } as unknown as ReplicaLog, clock)
  for (const _ of durationsMs) await sync()
  assert.deepEqual(ways, ['thread', 'inline', 'inline', 'thread', 'thread', 'inline'])
})
