/** Tests `FileCheck`, which validates a segment file in chunks of any size. Valid files pass, and damage is found. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { type Engine, type HeldFile, putChange } from '@orbitkv/engine'
import { repeating } from '@orbitkv/engine/suite'
import { FileCheck, type FileFault } from '@orbitkv/log'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 0 }

function write(engine: Engine, random: Random, batches: number): void {
  for (let left = batches; left > 0; left--) {
    const key = (): Uint8Array => random.bytes(random.between(1, 12))
    // Batch sizes vary, so that some batches span several of the chunks that `check` feeds to `FileCheck`.
    const changes = Array.from({ length: random.between(1, 9) }, () =>
      putChange(0, key(), repeating(random.bytes(random.below(300)))),
    )
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
  }
  engine.publish(engine.write())
}

/** Creates a store with both log and sorted segments, optionally compressed, and returns its disk and files. */
async function makeFiles(
  random: Random,
  compression: 'none' | 'zstd',
): Promise<{ disk: SimulatedDisk; files: readonly HeldFile[] }> {
  const disk = new SimulatedDisk({ seed: random.uint32() })
  const clock = new SimulatedClock()
  const randomUint32 = (): number => random.uint32()
  const engine = await openLogEngine('/store', { disk, clock, config: { ...config, compression }, randomUint32 })
  write(engine, random, 60)
  while (!engine.retain(engine.publishedRevision));
  await engine.compact('all')
  write(engine, random, 40)
  const hold = await engine.holdFiles?.()
  assert.ok(hold !== undefined)
  await hold.release()
  await engine.close()
  for (const wanted of ['log', 'sorted']) assert.ok(hold.files.some(({ kind }) => kind === wanted))
  return { disk, files: hold.files }
}

function bytesOf(disk: SimulatedDisk, { path, bytes: length }: HeldFile): Uint8Array {
  const bytes = new Uint8Array(length)
  const file = disk.open(path, 'read')
  file.read(bytes, 0, length, 0)
  file.close()
  return bytes
}

/** Feeds the bytes from offset `from` on to a `FileCheck`, in chunks of random size. Returns the fault, if any. */
function check(file: HeldFile, bytes: Uint8Array, random: Random, from = 0): FileFault | undefined {
  const checked = new FileCheck(file, from)
  for (let at = from; at < bytes.length; ) {
    const end = Math.min(bytes.length, at + 8 * random.between(1, random.pick([4, 40, 4000])))
    // Overwrite each chunk after use, to check that `FileCheck` keeps no reference to the caller's buffer.
    const chunk = bytes.slice(at, end)
    checked.take(chunk)
    chunk.fill(0xff)
    at = end
  }
  return checked.end()
}

const seeds = seedsFor('file check', { kept: [], fresh: 3 })
const runs = seeds.flatMap((seed) => (['none', 'zstd'] as const).map((compression) => ({ seed, compression })))

for (const { seed, compression } of runs) {
  test(`valid files pass from the start or from a batch, compression ${compression}, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { disk, files } = await makeFiles(random, compression)
    for (const file of files) {
      const bytes = bytesOf(disk, file)
      for (let i = 0; i < 5; i++) assert.equal(check(file, bytes, random), undefined)
      if (file.kind === 'sorted') continue
      const words = new Uint32Array(bytes.buffer)
      // Start the check after the segment header and the first batch.
      const from = 64 + words[(64 + 8) >>> 2]
      assert.equal(check(file, bytes, random, from), undefined)
    }
  })

  test(`a flipped bit, missing bytes and a wrong file are detected, compression ${compression}, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { disk, files } = await makeFiles(random, compression)
    for (const file of files) {
      const valid = bytesOf(disk, file)
      let missed = 0
      const flips = 200
      for (let i = 0; i < flips; i++) {
        const bytes = valid.slice()
        const at = random.below(bytes.length)
        bytes[at] = bytes[at] ^ (1 << random.below(8))
        const fault = check(file, bytes, random)
        if (fault === undefined) missed++
        else assert.ok(fault.offset <= at, `byte ${at} is reported at ${fault.offset}`)
      }
      // In a sorted segment no checksum covers record padding. In the log, the batch checksum covers everything.
      assert.ok(missed <= (file.kind === 'log' ? 0 : flips / 10), `${missed} of ${flips} flips pass in ${file.path}`)
      const cut = 8 * random.below(valid.length / 8)
      assert.ok(check({ ...file, bytes: valid.length }, valid.slice(0, cut), random) !== undefined)
      assert.equal(check({ ...file, number: file.number + 1 }, valid, random)?.offset, 0)
    }
  })
}
