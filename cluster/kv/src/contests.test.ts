/** Which failed writes make the merges of their key give way. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { Shard } from '@orbitkv/shard'
import { giveWay, noteAttempt } from './contests.ts'
import type { Condition, Intent, Mutation } from './messages.ts'

const keyspace = { name: 'users', keyCodec: 'utf8' }
const key = Buffer.from('ann')
const put = { op: 'put', keyspace, key, value: Buffer.from('{}') } satisfies Mutation
const read: Condition = { keyspace, key, revisionIn: [7] }

function pausesAfterLoss(lost: Intent | undefined, won: Intent | undefined): boolean {
  const shard = { clock: new SimulatedClock() } as unknown as Shard
  noteAttempt(shard, 'lost', [read], [put], lost)
  return giveWay(shard, { kind: 'write', conditions: [read], mutations: [put], intent: won }, 1000) !== undefined
}

const intents = ['transaction', undefined, 'batch', 'merge'] as const

test('a merge gives way to a transaction that has conflicted, and a write without an intent is a transaction', () => {
  assert.deepEqual(
    intents.map((lost) => pausesAfterLoss(lost, 'merge')),
    [true, true, false, false],
  )
})

test('only a merge gives way', () => {
  assert.deepEqual(
    intents.map((won) => pausesAfterLoss('transaction', won)),
    [false, false, false, true],
  )
})
