/** Opening a store that is larger than its memory reads no record that it has passed, or that a checkpoint covers. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { deleteChange, deleteRangeChange, putChange } from '@orbitkv/engine'
import { encodeRecord, LogRecord } from '@orbitkv/log'
import { type MemoryShare, realClock } from '@orbitkv/runtime'
import { closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'
import { PointHash } from '../point/point-hash.ts'
import { BlankingDisk, slicingClock, Workload } from '../upkeep-suite.ts'
import { Records } from '../versions/records.ts'
import { KeyCopies } from './key-copies.ts'

const config = { segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }

function open(disk: BlankingDisk, checkpointBytes: number, shareBytes = 512 * KiB, random = new Random(1)) {
  const [memory, randomUint32] = [{ bytes: shareBytes } as MemoryShare, (): number => random.uint32()]
  const settings = { ...config, checkpointBytes }
  return openLogEngine('/store', { disk, clock: slicingClock(), config: settings, memory, randomUint32 })
}

/** Creates a store with sorted segments, garbage and deletes, and no checkpoint. */
async function agedStore(seed: number): Promise<{ disk: BlankingDisk; workload: Workload }> {
  const [disk, workload] = [new BlankingDisk(), new Workload(new Random(seed), 3000)]
  const engine = await open(disk, 0)
  workload.load(engine)
  for (let round = 0; round < 8; round++) {
    workload.write(engine, 40, 8)
    await engine.compact('garbage')
  }
  assert.ok(Number(engine.stats().details.sortedSegments) > 1)
  await engine.close()
  return { disk, workload }
}

describe('opening in order', () => {
  for (const seed of seedsFor('replay', { kept: [], fresh: 2 })) {
    test(`without a checkpoint, every file is read once and no mapping is used, seed ${seed}`, async () => {
      const { disk, workload } = await agedStore(seed)
      disk.reads = { count: 0, bytes: 0 }
      disk.blanksNew = true
      const engine = await open(disk, 0)
      disk.restore()
      assert.ok(disk.reads.bytes <= 1.1 * engine.storedBytes, `${disk.reads.bytes} of ${engine.storedBytes} bytes`)
      assert.ok(disk.reads.bytes / disk.reads.count >= config.segmentBytes / 2, `${disk.reads.count} reads`)
      workload.assertHeldBy(engine)
      await engine.close()
    })

    test(`without memory for all copies of keys, the rest are read from their files, seed ${seed}`, async () => {
      const { disk, workload } = await agedStore(seed)
      const engine = await open(disk, 0, 160 * KiB)
      workload.assertHeldBy(engine)
      await engine.close()
    })
  }

  test('overwrites and deletes after a checkpoint are replayed without the records that they replace', async () => {
    const [disk, workload] = [new BlankingDisk(), new Workload(new Random(1), 6000)]
    const loader = await open(disk, 0)
    workload.load(loader)
    // The ordered index still points to the first record of these keys.
    workload.write(loader, 100)
    await loader.close()
    await (await open(disk, 64 * KiB)).close()
    const writer = await open(disk, 1024 * MiB)
    workload.write(writer, 300)
    const untouched = [...workload.revisions].filter(([, revision]) => revision <= 700).slice(0, 200)
    for (const [key] of untouched) workload.revisions.delete(key)
    const changes = untouched.map(([key]) => deleteChange(0, encodeText(key)))
    writer.append({ changes, revision: writer.appendedRevision + 1, time: 0 })
    writer.publish(await writer.sync())
    const deadBytes = writer.space?.().deadBytes as number
    disk.kill()
    await closeCrashed(writer)

    disk.blanksNew = true
    const engine = await open(disk, 1024 * MiB)
    disk.restore()
    assert.equal(engine.stats().details.openedFromCheckpoint, true)
    workload.assertHeldBy(engine)
    // The first sizes are read, and are wrong here because the mappings are blank. The others are estimates.
    const estimatedBytes = engine.space?.().deadBytes as number
    assert.ok(Math.abs(estimatedBytes / deadBytes - 1) < 0.07, `${estimatedBytes} of ${deadBytes} bytes`)
    engine.retain(engine.publishedRevision)
    await engine.compact('all')
    workload.assertHeldBy(engine)
    await engine.close()
  })

  test('deleting the first new key of a run spares an older key with the same first bytes', async () => {
    const put = (key: string) => putChange(0, encodeText(key), encodeText('value'))
    const disk = new BlankingDisk()
    const writer = await open(disk, 0)
    // A deleted range ends the run of new keys before it.
    const older = [put('a'), put('long prefix, old'), put('y'), put('z'), deleteRangeChange(0, encodeText('z'))]
    for (const change of [...older, put('long prefix, new'), deleteChange(0, encodeText('long prefix, new'))])
      writer.append({ changes: [change], revision: writer.appendedRevision + 1, time: 0 })
    writer.publish(await writer.sync())
    await writer.close()
    const engine = await open(disk, 0)
    assert.deepEqual(
      Array.from(engine.range(0, {}), ({ revision }) => revision),
      [1, 2, 3],
    )
    await engine.close()
  })

  test('a store with a large index syncs its log between checkpoints, so that opening rewrites little of it', async () => {
    const [disk, workload] = [new BlankingDisk(), new Workload(new Random(1), 6000)]
    const loader = await open(disk, 32 * KiB)
    workload.load(loader)
    await loader.close()
    const engine = await open(disk, 32 * KiB)
    for (let batches = 0; batches < 60; batches++) {
      workload.write(engine, 1)
      await realClock.turn()
      const { appendedPosition, durablePosition } = engine.stats()
      assert.ok(appendedPosition - durablePosition <= 10, `${appendedPosition - durablePosition} batches of 4.7 KB`)
    }
    assert.equal(engine.stats().details.checkpoints, 0)
    await engine.close()
  })

  test('a segment that was written with more memory is mapped, and the log continues in a new one', async () => {
    const [disk, workload] = [new BlankingDisk(), new Workload(new Random(1), 1000)]
    const large = await openLogEngine('/store', { disk, config: { ...config, segmentBytes: 1 * MiB, zeroAhead: true } })
    workload.load(large)
    disk.kill()
    await closeCrashed(large)
    const engine = await open(disk, 0)
    assert.equal(engine.stats().segments, 2)
    workload.write(engine, 5, 3)
    workload.assertHeldBy(engine)
    await engine.close()
  })

  test('opening and verifying tell a key from an older one with its hash without reading that', async (t) => {
    const original = PointHash.prototype.of
    t.mock.method(PointHash.prototype, 'of', function (this: PointHash, ...key: Parameters<typeof original>) {
      return (original.apply(this, key) & 0xfff0_0000) >>> 0
    })
    const [disk, old, added] = [new BlankingDisk(), new Workload(new Random(2), 1000), new Workload(new Random(3), 200)]
    for (const [workload, checkpointBytes] of [
      [old, 64 * KiB],
      [added, 1024 * MiB],
    ] as const) {
      const writer = await open(disk, checkpointBytes)
      workload.load(writer)
      await writer.close()
    }
    const compared = t.mock.method(Records.prototype, 'equalsAt')
    const engine = await open(disk, 1024 * MiB, 64 * MiB)
    // About 50 of the new keys have the hash of an old one, and 5 that of another new one.
    assert.ok(compared.mock.callCount() < 15, `${compared.mock.callCount()} records were read`)
    compared.mock.resetCalls()
    assert.deepEqual((await engine.verify()).faults, [])
    assert.equal(compared.mock.callCount(), 0)
    for (const [key, revision] of added.revisions) old.revisions.set(key, revision)
    old.assertHeldBy(engine)
    await engine.close()
  })

  test('keys with equal hashes are told apart', async () => {
    // Only 12 bits of the hash are kept, so that about a fifth of these keys collide.
    const disk = new BlankingDisk()
    const loader = await open(disk, 64 * KiB)
    const original = PointHash.prototype.of
    PointHash.prototype.of = function (...key) {
      return (original.apply(this, key) & 0xfff0_0000) >>> 0
    }
    try {
      const workload = new Workload(new Random(2), 1000)
      workload.load(loader)
      workload.write(loader, 20, 3)
      await loader.close()
      const writer = await open(disk, 1024 * MiB)
      workload.write(writer, 200, 3)
      await writer.close()
      const engine = await open(disk, 1024 * MiB)
      assert.equal(engine.stats().details.openedFromCheckpoint, true)
      workload.assertHeldBy(engine)
      engine.retain(engine.publishedRevision)
      await engine.compact('all')
      workload.assertHeldBy(engine)
      await engine.close()
    } finally {
      PointHash.prototype.of = original
    }
  })
})

test('copies of keys agree with their records', () => {
  const random = new Random(3)
  const bytes = new Uint8Array(4 * MiB)
  const image = { bytes, words: new Uint32Array(bytes.buffer), view: new DataView(bytes.buffer) }
  const copies = new KeyCopies(() => Number.POSITIVE_INFINITY)
  const describe = (record: LogRecord | undefined): unknown[] | undefined =>
    record && [
      ...[record.keyspace, record.revision, record.isPut, record.recordBytes],
      record.bytes.slice(record.keyStart, record.valueStart),
    ]
  const expected: { segment: number; offset8: number; fields: unknown }[] = []
  for (const [segment, count] of [7, 1, 8, 9, 2000, 3].entries()) {
    for (let at = 64, left = count; left > 0; left--) {
      const key = random.chance(500)
        ? random.bytes(65_535)
        : encodeText(`${random.below(10 ** random.below(8))}`.slice(1))
      const keyspace = random.chance(2) ? 0 : random.uint32()
      const change = random.chance(4)
        ? deleteChange(keyspace, key)
        : putChange(keyspace, key, random.bytes(random.below(900)))
      const lineage = { exists: random.chance(2), createRevision: 1, previousRevision: 1, version: 2 }
      encodeRecord(image, at, change, 2 ** random.below(53) - random.below(2), lineage)
      const record = new LogRecord().moveTo(bytes, image.words, at)
      copies.add(record, segment)
      expected.push({ segment, offset8: at >>> 3, fields: describe(record) })
      at += record.recordBytes + 56 * random.below(2)
    }
  }
  for (const { segment, offset8, fields } of expected) {
    assert.deepEqual(describe(copies.at(segment, offset8)), fields)
    assert.equal(copies.at(segment, offset8 + 1), undefined)
  }
})
