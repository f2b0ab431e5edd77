/** Which failed writes make the merges of their key give way. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { Shard } from '@orbitkv/shard'
import { giveWay, noteAttempt } from './contests.ts'
import type { Claim, Condition, Mutation } from './messages.ts'

const keyspace = { name: 'users', keyCodec: 'utf8' }
const key = Buffer.from('ann')
const put = { op: 'put', keyspace, key, value: Buffer.from('{}') } satisfies Mutation
const read: Condition = { keyspace, key, revisionIn: [7] }
const absence: Condition = { keyspace, key, revisionIn: [0] }
const claim: Claim = { keyspace, index: { name: 'email', version: 1 }, claimed: Buffer.from('a@b'), claimant: key }

function pausesMergeAfterLoss(conditions: Condition[]): boolean {
  const shard = { clock: new SimulatedClock() } as unknown as Shard
  noteAttempt(shard, 'lost', conditions, [put])
  return (
    giveWay(shard, { kind: 'write', conditions: [read], mutations: [{ ...put, keepExpiry: true }] }, 1000) !== undefined
  )
}

test('a merge gives way to a transaction that has conflicted', () => {
  assert.deepEqual([[read], [read, claim], [absence, read]].map(pausesMergeAfterLoss), [true, true, true])
})

test('a merge does not wait for a put that has found its key or its unique value taken', () => {
  assert.deepEqual([[absence], [claim], [absence, claim]].map(pausesMergeAfterLoss), [false, false, false])
})
