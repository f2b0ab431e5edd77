/**
 * Tests compression in sorted segments. Records read back unchanged, incompressible records are stored uncompressed,
 * and the cache of decompressed blocks stays within its limit.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, MiB, Random } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyKey, copyValue, deleteChange, type Engine, putChange } from '@orbitkv/engine'
import { writeZeros } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { LogConfig } from '../config.ts'
import { openLogEngine } from '../open.ts'

const small = { segmentBytes: 256 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, imageBytesMax: 0 }
const packing = { ...small, compression: 'zstd', unpackedBytesMax: 1 * MiB } as const

function open(disk: SimulatedDisk, config: Partial<LogConfig> = packing): Promise<Engine> {
  return openLogEngine('/store', { disk, config })
}

type Entry = readonly [key: string, value: Uint8Array]

/** Puts each entry in its own batch, then compacts everything. */
async function fill(engine: Engine, entries: readonly Entry[]): Promise<void> {
  for (const [key, value] of entries) {
    engine.append({ changes: [putChange(0, encodeText(key), value)], revision: engine.appendedRevision + 1, time: 0 })
  }
  await compact(engine)
}

async function compact(engine: Engine): Promise<void> {
  await engine.sync()
  engine.publish(engine.appendedPosition)
  while (!engine.retain(engine.publishedRevision));
  await engine.compact('all')
}

function entriesOf(engine: Engine): Entry[] {
  return Array.from(engine.range(0, {}), (record) => [decodeText(copyKey(record)), copyValue(record)] as const)
}

/** Returns `count` entries with compressible text values of `valueBytes` each. */
function texts(count: number, valueBytes: number): Entry[] {
  return Array.from({ length: count }, (_, i) => {
    const key = `user:${String(i).padStart(6, '0')}`
    return [key, encodeText(`{"name":"${key}","city":"Oslo"}`.repeat(40).slice(0, valueBytes))] as const
  })
}

describe('blocks', () => {
  test('compressed records read back through get, range and getAsync, also after reopening', async () => {
    const disk = new SimulatedDisk()
    let engine = await open(disk)
    const entries = [...texts(600, 500), ['z', new Uint8Array(200 * KiB).fill(7)] as const]
    await fill(engine, entries)
    for (const isOpenedAgain of [false, true]) {
      if (isOpenedAgain) {
        await engine.close()
        engine = await open(disk)
      }
      const { storedBytes } = engine
      const { compressionSavedBytes } = engine.stats().details
      assert.ok(storedBytes < 100 * KiB, `${storedBytes} bytes are stored`)
      assert.ok(Number(compressionSavedBytes) > 400 * KiB, `${compressionSavedBytes} bytes are saved`)
      assert.deepEqual(entriesOf(engine), entries)
      disk.readsAreResident = false
      for (const [key, value] of entries.slice(-3)) {
        const bytes = encodeText(key)
        const record = engine.get(0, bytes, 0, bytes.length)
        assert.deepEqual(record && copyValue(record), value)
        const cold = await engine.getAsync(0, bytes)
        assert.deepEqual(cold && copyValue(cold), value)
      }
      disk.readsAreResident = true
      assert.deepEqual((await engine.verify()).faults, [])
    }
    await engine.close()
  })

  test('a lookup of a non-resident record fetches its block without blocking reads', async () => {
    const disk = new SimulatedDisk()
    const engine = await open(disk)
    const random = new Random(1)
    // Random hex digits compress to only half their size, so a compressed block still spans several pages.
    const hex = (): Uint8Array => encodeText(Buffer.from(random.bytes(250)).toString('hex'))
    const entries = Array.from({ length: 600 }, (_, i) => [`k${i + 1000}`, hex()] as const)
    await fill(engine, entries)
    disk.readsAreResident = false
    disk.counts.readBytes = 0
    const [key, value] = entries[300] as Entry
    const record = await engine.getAsync(0, encodeText(key))
    assert.deepEqual(record && copyValue(record), value)
    // The lookup must have fetched the record's whole compressed block, not just the page that holds its key.
    assert.ok(disk.counts.readBytes > 4 * KiB, `${disk.counts.readBytes} bytes were fetched`)
    disk.readsAreResident = true
    await engine.close()
  })

  test('incompressible and very large records are stored uncompressed', async () => {
    const random = new Random(1)
    for (const entries of [
      Array.from({ length: 300 }, (_, i) => [`k${i + 1000}`, random.bytes(300)] as const),
      Array.from({ length: 300 }, (_, i) => [`k${i + 1000}`, encodeText('1')] as const),
      [['large', new Uint8Array(2 * MiB)] as const],
    ]) {
      const engine = await open(new SimulatedDisk(), { ...packing, segmentBytes: 4 * MiB, valueBytesMax: 2 * MiB })
      await fill(engine, entries)
      assert.equal(engine.stats().details.compressionSavedBytes, 0)
      assert.deepEqual(entriesOf(engine), entries)
      assert.equal(engine.stats().details.unpackedBytes, 0)
      await engine.close()
    }
  })

  test('the block cache stays within its limit, and views of evicted blocks stay valid', async () => {
    const engine = await open(new SimulatedDisk())
    const entries = texts(5000, 900)
    await fill(engine, entries)
    const [firstKey, firstValue] = entries[0]
    const key = encodeText(firstKey)
    const lent = engine.get(0, key, 0, key.length)
    assert.ok(lent !== undefined)
    const view = lent.bytes.subarray(lent.valueStart, lent.valueStart + lent.valueBytes)
    for (let i = 0; i < 2; i++) {
      assert.equal(entriesOf(engine).length, entries.length)
      const { unpackedBytes } = engine.stats().details
      assert.ok(Number(unpackedBytes) > 256 * KiB && Number(unpackedBytes) <= 1 * MiB + 16 * KiB, `${unpackedBytes}`)
    }
    assert.deepEqual(Uint8Array.from(view), firstValue)
    await engine.close()
  })

  test('compaction decompresses or compresses according to the current setting', async () => {
    const disk = new SimulatedDisk()
    const entries = texts(600, 500)
    let engine = await open(disk)
    await fill(engine, entries)
    for (const compression of ['none', 'zstd'] as const) {
      await engine.close()
      engine = await open(disk, { ...packing, compression })
      await compact(engine)
      assert.equal(Number(engine.stats().details.compressionSavedBytes) > 0, compression === 'zstd')
      assert.deepEqual(entriesOf(engine), entries)
    }
    await engine.close()
  })

  test('without compression, compaction takes only as many inputs as fit on disk once decompressed', async () => {
    const disk = new SimulatedDisk({ capacityBytes: 8 * MiB })
    const sizes = { segmentBytes: 64 * KiB, checkpointBytes: 0 }
    let engine = await open(disk, { ...packing, ...sizes })
    const entries = texts(3000, 900)
    await fill(engine, entries)
    const isLeft = (_: unknown, i: number): boolean => i % 2 === 0
    const gone = entries.filter((entry, i) => !isLeft(entry, i))
    const changes = gone.map(([key]) => deleteChange(0, encodeText(key)))
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
    await engine.close()
    const filler = disk.open('/filler', 'create')
    writeZeros(filler, 0, disk.freeBytes('/') - 1 * MiB)
    filler.close()

    engine = await open(disk, { ...small, ...sizes })
    while (!engine.retain(engine.publishedRevision));
    const { reclaimableBytes } = engine
    await engine.compact()
    assert.ok(engine.reclaimableBytes < reclaimableBytes)
    assert.deepEqual(entriesOf(engine), entries.filter(isLeft))
    await engine.close()
  })

  test('garbage includes its share of the compressed blocks', async () => {
    const engine = await open(new SimulatedDisk())
    await fill(engine, texts(2000, 900))
    const { storedBytes } = engine
    const changes = texts(1000, 0).map(([key]) => deleteChange(0, encodeText(key)))
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
    await engine.sync()
    engine.publish(engine.appendedPosition)
    while (!engine.retain(engine.publishedRevision));
    const share = engine.reclaimableBytes / storedBytes
    assert.ok(share > 0.45 && share < 0.55, `half of the keys are gone, and ${share} of the bytes are garbage`)
    await engine.close()
  })
})
