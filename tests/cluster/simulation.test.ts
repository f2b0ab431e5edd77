/** The simulation passes on the real code and replays exactly. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openLogStore, type RunResult, randomRun } from '@orbitkv/simulation'
import { simulate } from './simulate-process.ts'

function assertPassed(first: number, last: number, ...flags: string[]): void {
  const output = simulate(...flags, `--first=${first}`, `--seeds=${last - first + 1}`)
  assert.match(output, new RegExp(`^seeds ${first} to ${last} passed`, 'm'))
}

for (const [first, last, drills] of [
  [1, 4, ''],
  [5, 30, 'no drill'],
] as const) {
  test(`${drills || 'the drills'} and seeds ${first} to ${last} pass`, () =>
    assertPassed(first, last, `--drills=${drills}`))
}

for (const [first, last] of [
  [1, 2],
  [3, 8],
]) {
  test(`sicknesses ${first} to ${last} are endured`, () => assertPassed(first, last, '--sickness'))
}

test('a leader is not blamed when its appends stall the link to a node that loses large packets', () => {
  assert.match(simulate('--sickness', '--first=11', '--seeds=1'), /^seeds 11 to 11 passed/m)
})

test('Redis is strictly serializable', () => assert.match(simulate('--redis', '--seeds=5'), /^seeds 1 to 5 passed/m))

test('wide transactions are strictly serializable, and unique values stay unique', () => {
  assert.match(simulate('--wide', '--seeds=3'), /^seeds 1 to 3 passed/m)
})

test('one shard passes the checks of wide transactions, and so is their oracle', () => {
  assert.match(simulate('--wide', '--shards=1', '--seeds=1'), /^seeds 1 to 1 passed/m)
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
