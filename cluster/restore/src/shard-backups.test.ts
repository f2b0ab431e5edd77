/** A recovery asks about each shard in turn. It reads the member records once, and again only if they may have changed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ShardBackups } from '@orbitkv/cluster'
import { SlotMap, type SlotMapData } from '@orbitkv/routing'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { Scenario } from './scenario-suite.ts'
import { shardBackups } from './shard-backups.ts'

async function backedUp(lines: readonly string[]): Promise<{ scenario: Scenario; backups: ShardBackups }> {
  const scenario = new Scenario()
  for (const line of lines) await scenario.run(line)
  const machine = { disk: new SimulatedDisk(), clock: scenario.clock, randomUint32: () => 1, remove: async () => {} }
  return { scenario, backups: shardBackups(async () => scenario.target, machine) }
}

function splitInto(count: number): SlotMapData {
  return { ...SlotMap.even(count).toJSON(), version: count }
}

for (const count of [2, 64]) {
  test(`the member records of ${count} shards are read once`, async (t) => {
    const shards = Array.from({ length: count }, (_, shard) => shard)
    const { scenario, backups } = await backedUp(
      shards.map((shard) => `${shard} ${shard.toString(16).padStart(2, '0')} full 10..100`),
    )
    scenario.requests.length = 0
    const points = await Promise.all(shards.map((shard) => backups.newest('set', shard, splitInto(count))))
    assert.ok(points.every(({ revision }) => revision === 100))
    assert.equal(scenario.requests.filter((request) => request.startsWith('get sets/')).length, count)
    t.diagnostic(`${scenario.requests.length} requests`)
    assert.ok(scenario.requests.length <= 12 * count)
  })
}

test('the backups of a new leader are found, also by the copy of a lost record', async () => {
  const { scenario, backups } = await backedUp(['0 a full 10..100'])
  const newest = async (): Promise<number> => (await backups.newest('set', 0, splitInto(1))).revision
  assert.equal(await newest(), 100)
  await scenario.run('0 b full 10..120')
  assert.equal(await newest(), 120)
  await scenario.run('0 c full 10..140')
  await scenario.target.top.objects.delete(`sets/set-0-${'c'.repeat(32)}`)
  assert.equal(await newest(), 140)
})

test('a record that is rewritten with the slot map of a split is read again', async () => {
  const { scenario, backups } = await backedUp(['0 a full 10..100', '1 b fork 80', '1 b log 80..120'])
  const member = { set: 'set', shard: 1, directory: 'shard-001', storeId: 'b'.repeat(32) }
  await scenario.target.top.writeMember({ ...member, slots: splitInto(1) })
  await backups.newest('set', 0, splitInto(2))
  await scenario.target.top.writeMember({ ...member, slots: splitInto(2) })
  assert.deepEqual(await backups.newest('set', 1, splitInto(2)), { revision: 120, time: 120 })
})
