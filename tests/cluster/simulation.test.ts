/** The simulation passes on the real code and replays exactly. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openLogStore, type RunResult, randomRun } from '@orbitkv/simulation'
import { simulate } from './simulations.ts'

async function assertPassed(first: number, last: number, ...flags: string[]): Promise<void> {
  const lines: string[] = []
  await simulate([...flags, `--first=${first}`, `--seeds=${last - first + 1}`], (line) => lines.push(line))
  assert.match(lines.join('\n'), new RegExp(`^seeds ${first} to ${last} passed`, 'm'))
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

test('a leader is not blamed when its appends stall the link to a node that loses large packets', () =>
  assertPassed(11, 11, '--sickness'))

test('Redis is strictly serializable', () => assertPassed(1, 5, '--redis'))

test('wide transactions are strictly serializable, and unique values stay unique', () => assertPassed(1, 3, '--wide'))

test('one shard passes the checks of wide transactions, and so is their oracle', () =>
  assertPassed(1, 1, '--wide', '--shards=1'))

test('snapshots and reports are strictly serializable', () => assertPassed(1, 3, '--snapshots'))

test('a seed replays exactly', async () => assert.deepEqual(await randomRun(2), await randomRun(2)))

test('a seed draws the same faults when the nodes draw more ids', async () => {
  const faultsOf = ({ trace }: RunResult) => trace.flatMap((line) => /FAULT [^:]+/.exec(line) ?? []).slice(0, 6)
  const openStore: typeof openLogStore = (path, options) => {
    options.randomUint32()
    return openLogStore(path, options)
  }
  assert.deepEqual(faultsOf(await randomRun(2, { openStore })), faultsOf(await randomRun(2)))
})
