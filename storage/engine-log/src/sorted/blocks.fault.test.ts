/** Damage to compressed segments is reported with file and offset, on opening or on a read. Valid records are kept. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyKey, copyValue, type Engine, putChange } from '@orbitkv/engine'
import { type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import type { LogConfig } from '../config.ts'
import { openLogEngine } from '../open.ts'
import { repairStore } from '../recovery/repair.ts'

const config: Partial<LogConfig> = {
  segmentBytes: 64 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 0,
  checkpointBytes: 0,
  compression: 'zstd',
}
const keys = 400
const sorted = '/store/shard-000'

function open(disk: SimulatedDisk, settings = config, path = '/store'): Promise<Engine> {
  return openLogEngine(path, { disk, config: settings })
}

function valueOf(key: string): string {
  return `value of ${key} `.repeat(12)
}

/** Creates and closes a store whose keys are all in one compressed segment. Returns that segment's path and size. */
async function filled(settings = config): Promise<{ disk: SimulatedDisk; path: string; size: number }> {
  const disk = simulatedServerDisk()
  const engine = await open(disk, settings)
  for (let i = 0; i < keys; i++) {
    const key = `k${i + 1000}`
    const changes = [putChange(0, encodeText(key), encodeText(valueOf(key)))]
    engine.append({ changes, revision: i + 1, time: i })
  }
  await engine.sync()
  engine.publish(keys)
  while (!engine.retain(keys));
  await engine.compact('all')
  assert.ok(Number(engine.stats().details.compressionSavedBytes) > 0)
  await engine.close()
  const [name, ...others] = disk.list(sorted).filter((found) => found.endsWith('.sorted')) as [string]
  assert.deepEqual(others, [])
  const path = `${sorted}/${name}`
  const file = disk.open(path, 'read')
  const size = file.size()
  file.close()
  return { disk, path, size }
}

/** Scans the store and returns its keys. Asserts that each has its original value. */
function keysOf(engine: Engine): string[] {
  return Array.from(engine.range(0, {}), (record) => {
    const key = decodeText(copyKey(record))
    assert.equal(decodeText(copyValue(record)), valueOf(key))
    return key
  })
}

/** Returns the keys that can still be read. Reading any of the others must fail with `engine.corrupt`. */
function readableKeys(engine: Engine): string[] {
  return Array.from({ length: keys }, (_, i) => `k${1000 + i}`).filter((key) => {
    try {
      assert.equal(decodeText(copyValue(engine.get(0, encodeText(key), 0, key.length)!)), valueOf(key))
      return true
    } catch (error) {
      if (!hasCode(error, 'engine.corrupt')) throw error
      return false
    }
  })
}

/** A file offset inside the first compressed block, which follows the 64-byte segment header. */
const inFirstBlock = 64 + 100

describe('damage to compressed segments', () => {
  test('a flipped bit in a block loses its records; repair keeps the rest and reports the surrounding keys', async () => {
    const { disk, path } = await filled()
    disk.flipBit(path, inFirstBlock, 3)
    const engine = await open(disk)
    assert.match(String(engine.stats().details.readOnly), /damaged at byte 64/)
    const kept = readableKeys(engine)
    assert.ok(kept.length > keys / 2 && kept.length < keys, `${kept.length} keys are kept`)
    const { faults } = await engine.verify()
    assert.deepEqual([faults[0]?.file, faults[0]?.offset], [path, 64])
    await engine.close()

    const report = await repairStore('/store', { disk, target: '/repaired', config })
    assert.equal(report.recordsKept, kept.length)
    assert.equal(report.lost[0]?.offset, 64)
    assert.equal(decodeText(report.lost[0]?.keys?.before as Uint8Array), kept[0])
    const repaired = await open(disk, config, '/repaired')
    assert.deepEqual(keysOf(repaired), kept)
    assert.ok(Number(repaired.stats().details.compressionSavedBytes) > 0, 'compressed records stay compressed')
    await repaired.close()
  })

  test('a damaged block that opening did not read is reported by the first read of it', async () => {
    const settings = { ...config, checkpointBytes: 16 * KiB }
    const { disk, path } = await filled(settings)
    disk.flipBit(path, inFirstBlock, 3)
    const engine = await open(disk, settings)
    assert.equal(engine.stats().details.openedFromCheckpoint, true)
    const corrupt = (error: { code: string; details: Record<string, unknown> }): boolean => {
      assert.deepEqual([error.code, error.details.file, error.details.offset], ['engine.corrupt', path, 64])
      return true
    }
    const first = encodeText('k1000')
    assert.throws(() => engine.get(0, first, 0, first.length), corrupt)
    await assert.rejects(engine.getAsync(0, first), corrupt)
    assert.throws(() => keysOf(engine), corrupt)
    const last = encodeText(`k${999 + keys}`)
    const record = engine.get(0, last, 0, last.length)
    assert.equal(record && decodeText(copyValue(record)), valueOf(`k${999 + keys}`))
    await engine.close()
  })

  test("with checksums 'always', a damaged block pointer is also an error", async () => {
    const settings: Partial<LogConfig> = { ...config, checksums: 'always' }
    const { disk, path, size } = await filled(settings)
    const engine = await open(disk, settings)
    assert.equal(keysOf(engine).length, keys)
    // A compressed record stores a pointer to its block in place of a value. Damage the last record's pointer, which is
    // followed only by padding and the 64-byte footer.
    disk.flipBit(path, size - 64 - 8, 0)
    const last = encodeText(`k${999 + keys}`)
    assert.throws(() => engine.get(0, last, 0, last.length), { code: 'engine.corrupt' })
    await engine.close()
  })

  test('a truncated file keeps its remaining blocks', async () => {
    const { disk, path, size } = await filled()
    disk.cut(path, Math.floor(size / 16) * 8)
    const engine = await open(disk)
    assert.ok(String(engine.stats().details.readOnly).includes(path))
    assert.deepEqual(readableKeys(engine), [], 'the lost part may have had a newer record of any key')
    await engine.close()
    const report = await repairStore('/store', { disk, target: '/repaired', config })
    const repaired = await open(disk, config, '/repaired')
    const kept = keysOf(repaired)
    assert.ok(kept.length > 0 && kept.length < keys, `${kept.length} keys are kept`)
    assert.equal(report.recordsKept, kept.length)
    await repaired.close()
  })

  for (const seed of seedsFor('blocks damage', { kept: [], fresh: 30 })) {
    test(`any single flipped bit is reported or harmless, seed ${seed}`, async () => {
      const random = new Random(seed)
      const { disk, path, size } = await filled()
      disk.flipBit(path, random.below(size), random.below(8))
      const engine = await open(disk)
      const kept = readableKeys(engine)
      const { faults } = await engine.verify()
      // A flip may go unreported if it hits the padding after a record, which no checksum covers.
      if (faults.length === 0) assert.equal(kept.length, keys, 'nothing is lost silently')
      else assert.ok(faults.every(({ file }) => file === path))
      await engine.close()
      if (faults.length === 0) return
      const report = await repairStore('/store', { disk, target: '/repaired', config })
      assert.equal(report.recordsKept, kept.length)
    })
  }
})
