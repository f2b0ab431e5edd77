/** A running shard keeps the expired backups that another shard needs, whatever the leader of shard 0 answers. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SlotMap } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { pickSet } from './catalog.ts'
import { keepFromOf, type RetentionRequest, retentionIn, startOfChains } from './retention.ts'
import { Scenario } from './scenario-suite.ts'
import { newestSlotsOf } from './slots.ts'

/** The retention period starts at 170, so shard 1 does not need its backup of time 100 itself. Shard 2 forks from that one. */
const common = [
  '0 a full 10..180',
  '1 b full 10..100',
  '1 b full 150..150',
  '1 b full 180..180',
  '2 c fork 80',
  '2 c log 80..175',
]

async function run(lines: readonly string[], scenario = new Scenario()): Promise<Scenario> {
  for (const line of lines) await scenario.run(line)
  return scenario
}

async function keepFromOfShard1({ target }: Scenario, answer: (request: RetentionRequest) => unknown): Promise<number> {
  const set = await pickSet(target, 'set')
  const router = {
    slots: new SlotMap(newestSlotsOf(set)!),
    call: async (_shard: number, _name: string, request: RetentionRequest) => ({ value: await answer(request) }),
  }
  return keepFromOf({ clock: { now: () => 270 }, router } as unknown as Shard, target, set.members[1], 100)
}

for (const [what, answer] of Object.entries({
  'is down': () => Promise.reject(new Error('no leader')),
  'runs release 0.6.0': () => ({ revision: 180, time: 180, awaitedTime: 0 }),
  'has another target': async (request: RetentionRequest) =>
    retentionIn((await run(['0 a full 10..180', '1 d full 10..180'])).target, request),
})) {
  test(`the base of a fork is kept although the leader of shard 0 ${what}`, async () => {
    assert.equal(await keepFromOfShard1(await run([...common, '2 c full 180..180']), answer), 100)
  })
}

test('the base of a child that was recovered after the shared answer is kept', async () => {
  const scenario = await run([...common, '2 c full 160..160', '2 c full 180..180'])
  const keepFrom = (): Promise<number> => keepFromOfShard1(scenario, (request) => retentionIn(scenario.target, request))
  assert.equal(await keepFrom(), 170)
  await run(['history 5000 keeps 110 at 200', '2 d branch 110..5010'], scenario)
  await scenario.run('? 2 newest = backup b1 to 100, fork 80, log 110, branch 5010')
  assert.equal(await keepFrom(), 100)
})

test('a shard without an expired backup keeps everything, and reads nothing of the other shards', async (t) => {
  const scenario = await run(['0 a full 10..100', '1 b full 10..180'])
  const answer = t.mock.fn((request: RetentionRequest) => retentionIn(scenario.target, request))
  const listings = t.mock.method(scenario.target.top, 'listMembers')
  assert.equal(await keepFromOfShard1(scenario, answer), 0)
  assert.deepEqual([answer.mock.callCount(), listings.mock.callCount()], [0, 0])
})

test('the chains that stay under any clock are counted across the leaders of a shard', async () => {
  const { target } = await run(['0 a full 10..100', '0 a full 120..120', '0 b full 140..140', '0 b full 160..160'])
  const member = (await pickSet(target, 'set')).members.at(-1)!
  const starts = await Promise.all([2, 3, 4, 5].map((count) => startOfChains(target, member, count)))
  assert.deepEqual(starts, [140, 120, 100, 0])
})
