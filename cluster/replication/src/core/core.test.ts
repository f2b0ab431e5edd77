/** The corners of the rules that random simulation seldom reaches. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { admits, commonPosition, electLeader } from './epochs.ts'
import { Progress } from './progress.ts'
import { isQuorum } from './quorum.ts'

const members = ['a', 'b', 'c']
const history = (starts: Record<number, number>) =>
  Object.entries(starts).map(([epoch, start]) => ({ epoch: Number(epoch), start }))

test('a fence refuses lower epochs and a second election of its own', () => {
  const fence = { epoch: 5, election: 'x', members, forming: false }
  assert.deepEqual(
    [4, 5, 6].map((epoch) => admits(fence, { ...fence, epoch, election: 'y' })),
    [false, false, true],
  )
  assert.ok(admits(fence, fence))
})

test('a later epoch beats a longer log', () => {
  const heads = [
    { replica: 'a', epoch: 1, position: 9 },
    { replica: 'b', epoch: 2, position: 3 },
  ]
  assert.equal(electLeader({ members: ['a', 'b'] }, heads)?.replica, 'b')
})

test('logs are cut where their histories part', () => {
  const leader = history({ 1: 1, 3: 6, 5: 9 })
  assert.equal(commonPosition(leader, history({ 1: 1, 2: 4, 4: 8 }), 12), 3)
  assert.equal(commonPosition(leader, history({ 1: 1 }), 8), 5)
  assert.equal(commonPosition(leader, leader, 99), 99)
})

test('entries of earlier epochs commit only beneath one of this epoch', () => {
  const progress = new Progress({ members }, 'a', 10)
  progress.acknowledge('a', 10, 0)
  progress.acknowledge('b', 9, 0)
  assert.equal(progress.committed, 0)
  progress.acknowledge('b', 10, 0)
  assert.equal(progress.committed, 10)
})

test('a joint set needs both majorities', () => {
  const set = { members, next: ['c', 'd', 'e'] }
  assert.deepEqual(
    ['abc', 'cde', 'acd'].map((ids) => isQuorum(set, [...ids])),
    [false, false, true],
  )
})

test('what arrives while two rounds are unconfirmed shares the next', () => {
  const progress = new Progress<string>({ members }, 'a', 1)
  for (let position = 1; position <= 100; position++) {
    progress.wait(position, 'quorum', 'write')
    if (progress.isRoundDue) progress.startRound()
  }
  assert.equal(progress.round, 2)
  progress.acknowledge('b', 1, 1)
  assert.ok(progress.isRoundDue)
  progress.startRound()
  for (const id of members) progress.acknowledge(id, 100, 3)
  assert.deepEqual([progress.takeReady().length, progress.isRoundDue], [100, false])
})

test('a read waits for a round that began after it', () => {
  const progress = new Progress<string>({ members }, 'a', 1)
  progress.startRound()
  progress.wait(1, 'quorum', 'read')
  progress.startRound()
  for (const id of members) progress.acknowledge(id, 1, 1)
  assert.equal(progress.takeReady().length, 0)
  progress.acknowledge('b', 1, 2)
  assert.equal(progress.takeReady().length, 1)
})
