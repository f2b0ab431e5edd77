/** Zones, balance and stability of the placement. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { etcdShard, shardCountMax, workerOfShard } from '@orbitkv/routing'
import { defaultShardCount, place } from './place.ts'

const shards = Array.from({ length: 120 }, (_, shard) => shard)
const nodes = Array.from({ length: 12 }, (_, index) => ({ id: `${index % 3}-${index}`, zone: String(index % 3) }))
const plan = place(shards, nodes, 3)

test('replicas are zones apart and evenly spread, in whatever order nodes are listed', () => {
  for (const ids of plan.values()) assert.equal(new Set(ids.map((id) => id[0])).size, 3)
  for (const { id } of nodes) assert.ok([...plan.values()].filter((ids) => ids.includes(id)).length <= 33)
  assert.deepEqual(place(shards, nodes.toReversed(), 3), plan)
})

test('a join moves a small share of the replicas', () => {
  const after = place(shards, [...nodes, { id: 'new', zone: '0' }], 3)
  const moved = shards.flatMap((shard) => after.get(shard)!.filter((id) => !plan.get(shard)!.includes(id)))
  assert.ok(moved.includes('new') && moved.length < 45, `${moved.length} of 360 moved`)
})

test('small clusters have every replica, all zones and even leaders', () => {
  for (const size of [1, 2, 3, 4, 5]) {
    for (const zones of [1, 2, 3]) {
      const few = Array.from({ length: size }, (_, index) => ({
        id: `${index % zones}-${index}`,
        zone: String(index % zones),
      }))
      const placed = [...place(shards.slice(0, size), few, 3).values()]
      for (const ids of placed) {
        assert.equal(new Set(ids).size, Math.min(size, 3))
        assert.equal(new Set(ids.map((id) => id[0])).size, Math.min(size, zones))
      }
      if (size <= 3) assert.equal(new Set(placed.map(([leader]) => leader)).size, size)
    }
  }
})

test('with the default number of shards, the fullest of 100 nodes is within 1.15 of the mean', () => {
  const all = Array.from({ length: defaultShardCount(100, 1024) }, (_, shard) => shard)
  for (const zones of [1, 3, 5]) {
    const many = Array.from({ length: 100 }, (_, index) => ({ id: `node-${index}`, zone: String(index % zones) }))
    const replicas = [...place(all, many, 3).values()].flat()
    const fullest = Math.max(...many.map(({ id }) => replicas.filter((node) => node === id).length))
    assert.ok(fullest <= (1.15 * replicas.length) / 100, `${fullest} replicas with ${zones} zones`)
  }
})

test('with many shards nodes stay even, and a join or a loss moves at most twice its share', () => {
  const many = Array.from({ length: 101 }, (_, index) => ({ id: `n${index}`, zone: String(index % 3) }))
  const all = Array.from({ length: 1000 }, (_, shard) => shard)
  const before = place(all, many.slice(1), 3)
  const replicas = [...before.values()].flat()
  for (const { id } of many) assert.ok(replicas.filter((node) => node === id).length <= 1.15 * 30, id)
  for (const after of [place(all, many, 3), place(all, many.slice(2), 3)]) {
    const moved = all.flatMap((shard) => after.get(shard)!.filter((id) => !before.get(shard)!.includes(id)))
    assert.ok(moved.length <= 60, `${moved.length} moved`)
  }
})

test('workers move no replica, and each leads its share of the shards', () => {
  for (const [size, workers] of [
    [3, 2],
    [3, 32],
    [5, 4],
    [12, 8],
  ]) {
    const few = nodes.slice(0, size)
    const all = Array.from({ length: defaultShardCount(size, 1024, workers) }, (_, shard) => shard)
    const withOne = place(all, few, 3)
    const placed = place(
      all,
      few.map((node) => ({ ...node, workers })),
      3,
    )
    const led = Map.groupBy(all, (shard) => `${placed.get(shard)![0]}/${shard % workers}`)
    for (const shard of all) assert.deepEqual(placed.get(shard)!.toSorted(), withOne.get(shard)!.toSorted())
    const most = Math.max(...Array.from(led.values(), ({ length }) => length))
    assert.ok(
      most <= all.length / size / workers + (size > 3 ? 1 : 0),
      `a worker of ${size} nodes leads ${most} shards`,
    )
  }
})

test('by default each of 3,200 workers leads one shard, replicas stay even and zones apart, and few of them move', () => {
  const many = Array.from({ length: 100 }, (_, index) => ({
    id: `${index % 3}-${index}`,
    zone: `${index % 3}`,
    workers: 32,
  }))
  const all = Array.from({ length: defaultShardCount(100, shardCountMax, 32) }, (_, shard) => shard)
  const placed = place(all, many, 3)
  const leaders = new Set(all.map((shard) => `${placed.get(shard)![0]}/${shard % 32}`))
  assert.deepEqual([all.length, leaders.size], [3200, 3200])
  for (const ids of placed.values()) assert.deepEqual(ids.map((id) => id[0]).sort(), ['0', '1', '2'])
  for (const [id, { length }] of Map.groupBy([...placed.values()].flat(), (id) => id))
    assert.ok(length <= 1.15 * 96, id)
  assert.deepEqual(place(all, many.toReversed(), 3), placed)
  for (const changed of [[...many, { id: '0-new', zone: '0', workers: 32 }], many.slice(1)]) {
    const after = place(all, changed, 3)
    const moved = all.flatMap((shard) => after.get(shard)!.filter((id) => !placed.get(shard)!.includes(id)))
    assert.ok(moved.length <= 2 * 96, `${moved.length} moved`)
  }
})

test('with up to 1,024 shards, workers move no replica even if some then lead nothing', () => {
  const many = Array.from({ length: 32 }, (_, index) => ({ id: `n${index}`, zone: '', workers: 32 }))
  const all = [...Array.from({ length: 1024 }, (_, shard) => shard), etcdShard]
  const holders = (workers: number): string[][] =>
    Array.from(
      place(
        all,
        many.map((node) => ({ ...node, workers })),
        3,
      ).values(),
      (ids) => ids.toSorted(),
    )
  assert.deepEqual(holders(32), holders(1))
})

test('plans of up to 1,024 shards are those that nodes of cluster version 2 compute', () => {
  const digest = createHash('sha256')
  for (const [size, shardCount, zones] of [
    [3, 6, 1],
    [5, 100, 2],
    [12, 96, 3],
    [100, 1024, 5],
  ]) {
    const many = Array.from({ length: size }, (_, i) => ({ id: `n${i}`, zone: `z${i % zones}`, workers: 1 + (i % 4) }))
    digest.update(JSON.stringify([...place([...Array(shardCount).keys()], many, 3)]))
  }
  assert.equal(digest.digest('hex').slice(0, 16), 'e87e1f4f2cbf7227')
})

test('beyond 1,024 shards, unequal nodes keep replicas zones apart and no worker leads two while another is idle', () => {
  const many = Array.from({ length: 60 }, (_, i) => ({
    id: `${i % 3}-${i}`,
    zone: `${i % 3}`,
    workers: i % 2 ? 32 : 16,
  }))
  const placed = place([...Array(1100).keys(), etcdShard], many, 3)
  const workerOf = (shard: number, id: string): string =>
    `${id}/${workerOfShard(shard, many.find((node) => node.id === id)!.workers)}`
  for (const ids of placed.values()) assert.deepEqual(ids.map((id) => id[0]).sort(), ['0', '1', '2'])
  assert.equal(new Set(Array.from(placed, ([shard, [leader]]) => workerOf(shard, leader))).size, placed.size)
})
