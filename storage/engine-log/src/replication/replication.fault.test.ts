/**
 * Runs the shared replica contract tests on the log engine, and tests a follower under power cuts, log truncation,
 * checkpoints and compaction.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { copyKey, copyValue, deleteChange, deleteRangeChange, latest, published, putChange } from '@orbitkv/engine'
import { type ReplicaEngine, replicaSuite, ship, snapshotOf } from '@orbitkv/engine/suite'
import { installSnapshot } from '@orbitkv/log'
import { eitherDisk, SimulatedClock, type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'
import { exportStore } from './export-store.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 16 * KiB }

async function open(disk: SimulatedDisk, path = '/store', clock = new SimulatedClock()) {
  const engine = await openLogEngine(path, { disk, clock, config, replica: true })
  return engine as typeof engine & ReplicaEngine
}

replicaSuite('log engine', () => {
  const disk = simulatedServerDisk()
  return {
    open: (name) => open(disk, `/${name}`),
    install: (name, chunks) => installSnapshot(disk, `/${name}`, chunks),
  }
})

function propose(engine: ReplicaEngine, random: Random, batches: number): void {
  for (let i = 0; i < batches; i++) {
    const key = Uint8Array.of(random.below(20))
    const removal = random.chance(4) ? deleteRangeChange(0, key) : deleteChange(0, key)
    const changes = [random.chance(4) ? removal : putChange(0, key, random.bytes(random.below(3000)))]
    engine.append({ changes, revision: engine.appendedRevision + 1, time: engine.appendedTime + random.below(20) })
  }
}

function contents(engine: ReplicaEngine, at: number): unknown[] {
  return Array.from(engine.range(0, { at }), (record) => [copyKey(record), copyValue(record), record.version])
}

for (const seed of seedsFor('replication', { kept: [1, 2, 3], fresh: 2 })) {
  test(`a follower keeps what it synced and shows only what was committed, seed ${seed}`, async () => {
    const random = new Random(seed)
    const disk = eitherDisk({ seed })
    const clock = new SimulatedClock()
    const leader = await open(simulatedServerDisk())
    let path = '/store'
    let follower = await open(disk, path, clock)
    const restart = async (keptPosition: number, crashes = random.chance(2)): Promise<void> => {
      if (crashes) disk.crash()
      await Promise.allSettled([follower.close()])
      disk.clearFaults()
      follower = await open(disk, path, clock)
      assert.equal(follower.health?.reason, '')
      assert.ok(follower.appendedPosition >= keptPosition)
      assert.ok(follower.publishedPosition <= leader.publishedPosition)
      assert.deepEqual(contents(follower, published), contents(leader, follower.publishedRevision))
    }
    for (let epoch = 1; epoch <= 20; epoch++) {
      leader.replication.startEpoch(epoch)
      propose(leader, random, random.below(40))
      ship(leader, follower, random.below(20_000))
      const synced = random.chance(3) ? 0 : await follower.sync()
      leader.publish(random.between(leader.publishedPosition, leader.appendedPosition))
      follower.publish(leader.publishedPosition)
      await clock.advanceAwaiting(5)
      if (random.chance(3)) {
        while (!follower.retain(random.between(0, follower.publishedRevision)));
        await follower.compact(random.pick(['all', 'garbage']))
      }
      if (random.chance(8)) {
        path = `/store${epoch}`
        await installSnapshot(disk, path, [await snapshotOf(follower)])
        await restart(leader.publishedPosition)
      } else if (random.chance(2)) await restart(synced)
      const kept = random.between(leader.publishedPosition, leader.appendedPosition)
      await leader.truncateAfter(kept)
      if (random.chance(2)) {
        const durable = Math.min(kept, follower.replication.durablePosition)
        const operation = random.pick(['remove', 'syncDirectory', 'truncate', 'sync'] as const)
        disk.fail({ operation, nth: random.between(1, 2), error: 'failed' })
        const [cut] = await Promise.allSettled([follower.truncateAfter(kept)])
        await restart(durable, true)
        if (cut.status === 'fulfilled') assert.ok(follower.appendedPosition <= kept, 'a truncation is durable')
      }
      await follower.truncateAfter(kept)
      ship(leader, follower)
      assert.deepEqual(contents(follower, latest), contents(leader, latest))
      assert.deepEqual(follower.replication.epochs(), leader.replication.epochs())
      follower.validate()
    }
    assert.deepEqual((await follower.verify()).faults, [])
    await Promise.all([leader.close(), follower.close()])
  })
}

test('a replica with a damaged segment reports it instead of sending it', async () => {
  const disk = simulatedServerDisk()
  const engine = await open(disk)
  propose(engine, new Random(1), 30)
  engine.publish(await engine.sync())
  disk.flipBit('/store/log-00/0000000001.log', 140, 0)
  await assert.rejects(snapshotOf(engine), { code: 'engine.corrupt', message: /0000000001\.log/ })
  assert.equal(engine.health?.status, 'damaged')
  await engine.close()
})

test('a replica that lost committed batches opens as damaged', async () => {
  const disk = simulatedServerDisk()
  const first = await open(disk)
  propose(first, new Random(1), 3)
  first.publish(await first.sync())
  await first.close()
  disk.remove('/store/log-00/durable')
  disk.cut('/store/log-00/0000000001.log', 64)
  const engine = await open(disk)
  assert.match(engine.health?.reason ?? '', /committed up to 3/)
  await engine.close()
})

test('exportStore seeds a replica and leaves its source standalone', async () => {
  const disk = simulatedServerDisk()
  const write = async (revision: number): Promise<void> => {
    const source = await openLogEngine('/source', { disk, config })
    source.append({ changes: [putChange(0, Uint8Array.of(revision), Uint8Array.of(1))], revision, time: 0 })
    await source.close()
  }
  await write(1)
  await installSnapshot(disk, '/store', exportStore('/source', { disk, config }))
  await write(2)
  const replica = await open(disk)
  assert.equal(replica.count(0, {}), 1)
  await replica.close()
})
