/** The simulation passes on the real code and replays exactly. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openLogStore, type RunResult, randomRun } from '@orbitkv/simulation'
import { simulate } from './simulate-process.ts'

test('the drills and 30 seeds pass', () => assert.match(simulate('--seeds=30'), /^seeds 1 to 30 passed/m))

test('each sickness is endured', () => assert.match(simulate('--sickness', '--seeds=8'), /^seeds 1 to 8 passed/m))

test('a leader is not blamed when its appends stall the link to a node that loses large packets', () => {
  assert.match(simulate('--sickness', '--first=11', '--seeds=1'), /^seeds 11 to 11 passed/m)
})

test('Redis is strictly serializable', () => assert.match(simulate('--redis', '--seeds=5'), /^seeds 1 to 5 passed/m))

test('wide transactions are strictly serializable, and unique values stay unique', () => {
  assert.match(simulate('--wide', '--seeds=3'), /^seeds 1 to 3 passed/m)
})

test('snapshots and reports are strictly serializable', () => {
  assert.match(simulate('--snapshots', '--seeds=3'), /^seeds 1 to 3 passed/m)
})

test('a seed replays exactly', async () => assert.deepEqual(await randomRun(2), await randomRun(2)))

test('a seed draws the same faults when the nodes draw more ids', async () => {
  const faultsOf = ({ trace }: RunResult) => trace.flatMap((line) => /FAULT [^:]+/.exec(line) ?? []).slice(0, 6)
  const openStore: typeof openLogStore = (path, options) => {
    options.randomUint32()
    return openLogStore(path, options)
  }
  assert.deepEqual(faultsOf(await randomRun(2, { openStore })), faultsOf(await randomRun(2)))
})
