/**
 * Corrupts the log files of a store in various ways. The damage must be reported with its file and offset, the store
 * must open read-only, and every key that the damage cannot have affected must still be readable. Recovery must never
 * mistake corruption for the end of the log, or for a last write that a crash left incomplete.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyKey, copyValue, type Engine, putChange } from '@orbitkv/engine'
import { batchHeaderBytes, recordHeaderBytes } from '@orbitkv/log'
import { type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, imageBytesMax: 0 }
const batches = 100

function open(disk: SimulatedDisk): Promise<Engine> {
  return openLogEngine('/store', { disk, config })
}

/**
 * Creates and closes a store of several segments. Keys `k0` to `k99` each have their own batch and a 600-byte value.
 */
async function filled(): Promise<SimulatedDisk> {
  const disk = simulatedServerDisk()
  const engine = await open(disk)
  for (let i = 0; i < batches; i++) {
    const value = encodeText(`value ${i} `.padEnd(600, '.'))
    engine.append({ changes: [putChange(0, encodeText(`k${i}`), value)], revision: i + 1, time: i })
  }
  await engine.sync()
  engine.publish(batches)
  await engine.close()
  return disk
}

function segmentPaths(disk: SimulatedDisk): string[] {
  return disk
    .list('/store/log-00')
    .filter((name) => name.endsWith('.log'))
    .map((name) => `/store/log-00/${name}`)
}

/** Returns the path of the first segment that contains `text`, and the byte offset of the text in that file. */
function find(disk: SimulatedDisk, text: string): [path: string, offset: number] {
  for (const path of segmentPaths(disk)) {
    const file = disk.open(path, 'read')
    const bytes = Buffer.alloc(file.size())
    file.read(bytes, 0, bytes.length, 0)
    file.close()
    if (bytes.includes(text)) return [path, bytes.indexOf(text)]
  }
  assert.fail(`no segment has ${text}`)
}

function keysOf(engine: Engine): Map<string, string> {
  return new Map(
    Array.from(engine.range(0, {}), (record) => [decodeText(copyKey(record)), decodeText(copyValue(record))]),
  )
}

/** Counts the readable keys. Each key returns its value or fails with a coded error; none reads as absent. */
function countReadable(engine: Engine): number {
  let count = 0
  for (let i = 0; i < batches; i++) {
    const key = encodeText(`k${i}`)
    try {
      assert.equal(decodeText(copyValue(engine.get(0, key, 0, key.length)!)), `value ${i} `.padEnd(600, '.'))
      count++
    } catch (error) {
      if (!hasCode(error, 'engine.corrupt')) throw error
    }
  }
  if (count < batches) {
    assert.throws(() => keysOf(engine), { code: 'engine.corrupt' })
    assert.throws(() => engine.count(0, {}), { code: 'engine.corrupt' })
  }
  return count
}

/** Opens a damaged store, which must report the damage, reject writes and serve the unaffected keys. */
async function assertNamed(disk: SimulatedDisk, file: string, keptMin: number): Promise<void> {
  const engine = await open(disk)
  try {
    const report = await engine.verify()
    assert.ok(report.faults.length > 0, 'the damage is found')
    assert.ok(
      report.faults.some((fault) => fault.file === file),
      `${file} is reported, not only ${report.faults.map((fault) => fault.file)}`,
    )
    assert.throws(
      () => engine.append({ changes: [putChange(0, encodeText('x'), encodeText('y'))], revision: 1e6, time: 0 }),
      {
        code: 'engine.read_only',
      },
    )
    const kept = countReadable(engine)
    assert.ok(kept >= keptMin, `${kept} keys are kept, at least ${keptMin} are valid`)
  } finally {
    await engine.close()
  }
}

describe('damage', () => {
  test('an undamaged store opens writable with all its keys', async () => {
    const engine = await open(await filled())
    assert.equal(keysOf(engine).size, batches)
    assert.equal(engine.append({ changes: [], revision: batches, time: 0 }), batches + 1)
    await engine.close()
  })

  test('a torn second segment is not corruption if the first is empty', async () => {
    const disk = simulatedServerDisk()
    // Create an empty store. It records that only the header of its first segment is known to be on disk.
    await (await open(disk)).close()
    const second = disk.open('/store/log-00/0000000002.log', 'create')
    second.write(new Random(1).bytes(1000), 0, 1000, 0)
    second.close()
    const engine = await open(disk)
    assert.equal(engine.stats().details.readOnly, '')
    assert.equal(engine.append({ changes: [], revision: 0, time: 0 }), 1)
    await engine.close()
  })

  test('a flipped bit in a record in the middle of the log loses only its batch', async () => {
    const disk = await filled()
    const [, second] = segmentPaths(disk) as [string, string]
    disk.flipBit(second, 5000, 3)
    await assertNamed(disk, second, batches - 1)
  })

  test("with checksums 'always', reading a record damaged after opening fails", async () => {
    const disk = await filled()
    const [, second] = segmentPaths(disk) as [string, string]
    const engine = await openLogEngine('/store', { disk, config: { ...config, checksums: 'always' } })
    assert.equal(keysOf(engine).size, batches)
    disk.flipBit(second, 5000, 3)
    const damaged: string[] = []
    for (let i = 0; i < batches; i++) {
      const key = encodeText(`k${i}`)
      const read = (): unknown => engine.get(0, key, 0, key.length)
      try {
        read()
      } catch {
        assert.throws(read, (error: { code: string; details: Record<string, unknown> }) => {
          assert.equal(error.code, 'engine.corrupt')
          assert.equal(error.details.file, second)
          return Number(error.details.offset) <= 5000
        })
        await assert.rejects(engine.getAsync(0, key), { code: 'engine.corrupt' })
        damaged.push(decodeText(key))
      }
    }
    assert.equal(damaged.length, 1)
    assert.throws(() => keysOf(engine), { code: 'engine.corrupt' })
    await engine.close()
  })

  test('a scan that reaches a key damaged after opening reports the file', async () => {
    for (const damaged of ['k0value', 'k0newer']) {
      const disk = await filled()
      const engine = await open(disk)
      // Overwrite `k0`, then fill the segment with other writes. A scan reads both records of `k0`, because the ordered
      // index still points to the old one.
      const texts = ['newer', ...Array.from({ length: 40 }, () => 'x'.repeat(600))]
      for (const [i, text] of texts.entries()) {
        const changes = [putChange(0, encodeText(i === 0 ? 'k0' : 'other'), encodeText(text))]
        engine.append({ changes, revision: batches + 1 + i, time: batches })
      }
      await engine.sync()
      engine.publish(engine.appendedPosition)
      const [path, keyStart] = find(disk, damaged)
      disk.flipBit(path, keyStart + 1, 6)
      // In the old record, also flip a high bit of the value length.
      if (damaged === 'k0value') disk.flipBit(path, keyStart - recordHeaderBytes + 7, 5)
      assert.throws(() => keysOf(engine), { code: 'engine.corrupt', message: /\.log is damaged at byte/ })
      await engine.close()
    }
  })

  test('after a clean close, a flipped bit in the last batch is not mistaken for a torn tail', async () => {
    const disk = await filled()
    const last = segmentPaths(disk).at(-1) as string
    const file = disk.open(last, 'read')
    const bytes = new Uint8Array(file.size())
    file.read(bytes, 0, bytes.length, 0)
    file.close()
    disk.flipBit(
      last,
      bytes.findLastIndex((byte) => byte !== 0),
      0,
    )
    await assertNamed(disk, last, batches - 1)
  })

  test('a flipped bit in a batch length loses only that batch', async () => {
    const disk = await filled()
    const [first] = segmentPaths(disk) as [string]
    disk.flipBit(first, 64 + 8, 4)
    await assertNamed(disk, first, batches - 1)
  })

  test('zeroed pages are not mistaken for the end of the log', async () => {
    const disk = await filled()
    const [, second] = segmentPaths(disk) as [string, string]
    disk.zeroRange(second, 4096, 4096)
    await assertNamed(disk, second, batches / 2)
  })

  test('a truncated segment in the middle is detected', async () => {
    const disk = await filled()
    const [, second] = segmentPaths(disk) as [string, string]
    disk.cut(second, 8192)
    await assertNamed(disk, second, batches / 2)
  })

  test('after a clean close, a truncated last segment is detected', async () => {
    const disk = await filled()
    const last = segmentPaths(disk).at(-1) as string
    disk.cut(last, 64)
    await assertNamed(disk, last, 0)
  })

  test('a missing segment is detected', async () => {
    const disk = await filled()
    const [, second, third] = segmentPaths(disk) as [string, string, string]
    disk.remove(second)
    await assertNamed(disk, third, batches / 2)
  })

  test('a missing segment fails only the reads that it may have affected', async () => {
    const disk = await filled()
    disk.remove(segmentPaths(disk)[1]!)
    const engine = await open(disk)
    const read = (key: string, at?: number) => engine.get(0, encodeText(key), 0, key.length, at)
    for (const key of ['k0', 'k30', 'never']) assert.throws(() => read(key), { code: 'engine.corrupt' })
    assert.throws(() => engine.sample(0, 0.5), { code: 'engine.corrupt' })
    assert.throws(() => [...engine.changes(0)], { code: 'engine.corrupt' })
    assert.deepEqual([read('k0', 5)?.revision, read('never', 5), engine.count(0, { at: 5 })], [1, undefined, 5])
    assert.deepEqual([read('k99')?.revision, [...engine.changes(90)].length], [100, 10])
    await engine.close()
  })

  test('one damaged byte in a batch fails only its key; two in the key fail all older keys', async () => {
    const disk = await filled()
    const [path, keyStart] = find(disk, 'k30value')
    for (let at = keyStart - recordHeaderBytes - batchHeaderBytes; at < keyStart + 8; at += 3) {
      disk.flipBit(path, at, at % 8)
      const engine = await open(disk)
      assert.equal(countReadable(engine), batches - 1, `byte ${at - keyStart} from the key`)
      assert.equal(engine.count(0, { gte: encodeText('k4') }), 66)
      await engine.close()
      disk.flipBit(path, at, at % 8)
    }
    for (const at of [keyStart, keyStart + 1]) disk.flipBit(path, at, 0)
    const engine = await open(disk)
    assert.equal(countReadable(engine), batches - 32)
    await engine.close()
  })

  test('a missing first segment is detected', async () => {
    const disk = await filled()
    const [first, second] = segmentPaths(disk) as [string, string]
    disk.remove(first)
    await assertNamed(disk, second, batches / 2)
  })

  test('after a clean close, a missing last segment is detected', async () => {
    const disk = await filled()
    const paths = segmentPaths(disk)
    disk.remove(paths.at(-1) as string)
    await assertNamed(disk, paths.at(-2) as string, 0)
  })

  test('a segment copied to another name is detected', async () => {
    const disk = await filled()
    const paths = segmentPaths(disk)
    const [first] = paths as [string]
    const copy = disk.open(first, 'read')
    const bytes = new Uint8Array(copy.size())
    copy.read(bytes, 0, bytes.length, 0)
    copy.close()
    const name = `/store/log-00/${String(paths.length + 1).padStart(10, '0')}.log`
    const file = disk.open(name, 'create')
    file.write(bytes, 0, bytes.length, 0)
    file.close()
    // For all that recovery knows, the copy overwrote the newest segment, so no key is guaranteed to be readable.
    await assertNamed(disk, name, 0)
  })

  test('a damaged header loses its segment', async () => {
    const disk = await filled()
    const [, second] = segmentPaths(disk) as [string, string]
    disk.flipBit(second, 16, 1)
    await assertNamed(disk, second, batches / 2)
  })

  for (const seed of seedsFor('damage', { kept: [1, 2, 3], fresh: 40 })) {
    test(`any single flipped bit is reported or harmless, seed ${seed}`, async () => {
      const random = new Random(seed)
      const disk = await filled()
      const path = random.pick(segmentPaths(disk))
      const file = disk.open(path, 'read')
      const size = file.size()
      file.close()
      disk.flipBit(path, random.below(size), random.below(8))
      const engine = await open(disk)
      try {
        const kept = countReadable(engine)
        const { faults } = await engine.verify()
        // A flip goes unreported only in the zeros after the last batch, which hold no data and are truncated.
        if (faults.length === 0) assert.equal(kept, batches, 'nothing is lost silently')
      } finally {
        await engine.close()
      }
    })
  }
})
