/** The names of the parts are written out, so that these tests also hold their format. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type BackupRepository, endOf, type Manifest, type Moment, parsePart, planShard } from '@orbitkv/backup'
import { chooseBranch } from './choose-branch.ts'

const archived = { position: 100, revision: 100, time: 1000 }
/** Two recoveries, from replicas that had 5 and 20 batches more than the archive. */
const first = '5000-100-107-5001-2010-64-branch-100-105-2000'
const afterFirst = '5000-107-110-5004-2500-64'
const second = '9000-100-121-9000-3000-64-branch-100-120-3000'

function chosen(names: string[], moment: Moment, directEnd = archived) {
  const parts = names.map((name) => parsePart({ where: 'the target' } as BackupRepository, `/${name}`)!)
  const history = { manifests: [{ end: archived } as Manifest], unreadable: [], parts }
  return chooseBranch([history], moment, directEnd)?.first.key.slice(1)
}

test('a restore follows the history that had begun at its point', () => {
  const names = [first, afterFirst, second]
  assert.equal(chosen(names, undefined), second)
  assert.equal(chosen(names, { time: 2900 }), first)
  assert.equal(chosen(names, { revision: 5003 }), first)
  assert.equal(chosen(names, { time: 900 }), undefined)
})

test('the unarchived end of a history comes from the branch that has most of it', () => {
  assert.equal(chosen([first, second], { time: 1500 }), second)
  assert.equal(chosen([first, second], { revision: 115 }), second)
  assert.equal(chosen([first], { revision: 115 }), undefined)
})

test('a late upload of the deposed leader hides nothing of a branch', () => {
  const late = { position: 103, revision: 103, time: 1100 }
  for (const moment of [{ time: 1500 }, { revision: 115 }])
    assert.equal(chosen(['0-100-103-103-1100-64', second], moment, late), second)
})

test('the loss of the first part of a branch does not bring the abandoned history back', () => {
  assert.throws(() => chosen([afterFirst], undefined), { code: 'backup.log_gap' })
  assert.equal(chosen([afterFirst], { time: 900 }), undefined)
})

test('a time before a recovery has the parts that the recovered replica had missed', () => {
  const start = { revision: 5000, time: 2000, parent: archived }
  const contents = { base: archived, logStart: 1 }
  const full = {
    kind: 'full',
    sequence: 1,
    chain: 1,
    oldest: archived,
    end: archived,
    contents,
    files: [],
    pieces: [],
    histories: [],
  }
  const end = { position: 101, revision: 5000, time: 2000 }
  const recovered = { ...full, kind: 'archive', sequence: 2, follows: true, end, histories: [start] }
  const missed = parsePart({} as BackupRepository, '/0-100-103-103-1100-64')!
  const manifests = [full, recovered] as unknown as Manifest[]
  for (const moment of [{ time: 1500 }, { revision: 102 }])
    assert.deepEqual(endOf(planShard([manifests], moment, '', [], [[missed]])), missed.end)
})
