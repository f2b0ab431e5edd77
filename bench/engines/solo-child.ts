/**
 * The child process for the OrbitKV-only parts in solo.ts. Each key is 8 bytes, derived from its number by a hash without
 * collisions.
 */

import { readFileSync } from 'node:fs'
import { Random } from '@orbitkv/base'
import { largeBuffer } from '@orbitkv/bytes'
import { type OpenOptions, open, type Store } from 'orbitkv'
import { folderDiskBytes } from '../harness/folders.ts'
import { StallWatch } from '../harness/stalls.ts'
import { serveSteps } from '../harness/steps.ts'

const batchRecords = 1000
/** An overwrite looks up the key in the index, reads the old record and marks it. */
const touchesPerRecord = 3
/** Batches between two samples of the disk usage. */
const batchesPerSample = 100
let store: Store
let folder = ''

/** Scatters numbers over the 8-byte keys without collisions: each half is a 32-bit bijection. */
function fillKey(key: Buffer, number: number): void {
  let mixed = Math.imul(number ^ 0x5bd1e995, 0x9e3779b1)
  mixed ^= mixed >>> 15
  mixed = Math.imul(mixed, 0x85ebca6b)
  mixed ^= mixed >>> 13
  key.writeUInt32BE(mixed >>> 0, 0)
  key.writeUInt32BE(Math.imul(mixed, 0xc2b2ae35) >>> 0, 4)
}

/** A value that identifies its key and version, padded with incompressible bytes. */
function valueOf(number: number, version: number, noise: Buffer, valueBytes: number): Buffer {
  const from = (number * 64 + version * 8) % (noise.length - valueBytes)
  const value = Buffer.from(noise.subarray(from, from + valueBytes))
  value.writeUInt32LE(number, 0)
  value.writeUInt32LE(version, 4)
  return value
}

const noise = Buffer.from(new Random(7).bytes(1 << 20))

interface Fill {
  readonly from: number
  readonly to: number
  readonly valueBytes: number
  readonly version: number
  /** Draw `to - from` numbers at random instead of using each once. */
  readonly atRandom?: boolean
}

/** Measures event loop stalls during `run`. A writer that is waiting under backpressure does not count as a stall. */
async function watched<Result>(run: () => Promise<Result>) {
  const watch = new StallWatch()
  let isRunning = true
  const ticking = (async () => {
    while (isRunning) await watch.turn()
  })()
  try {
    return { result: await run(), stalls: watch }
  } finally {
    isRunning = false
    await ticking
  }
}

async function fill(what: Fill) {
  const { result, stalls } = await watched(() => fillWatched(what))
  return { ...result, ...(await stalls.end()) }
}

async function fillWatched({ from, to, valueBytes, version, atRandom = false }: Fill) {
  const random = new Random(version + 1)
  const writtenBefore = writtenBytes()
  let diskBytesPeak = 0
  let spaceRatioPeak = 0
  const sampleDisk = (): void => {
    const diskBytes = folderDiskBytes(folder)
    const { logBytes, details } = store.stats()
    diskBytesPeak = Math.max(diskBytesPeak, diskBytes)
    spaceRatioPeak = Math.max(spaceRatioPeak, diskBytes / (logBytes - Number(details.reclaimableBytes)))
  }
  let longestCommitMs = 0
  const startMs = performance.now()
  for (let first = from, batches = 0; first < to; first += batchRecords, batches++) {
    const batch = store.batch()
    for (let i = first; i < Math.min(first + batchRecords, to); i++) {
      const number = atRandom ? from + random.below(to - from) : i
      const key = Buffer.allocUnsafe(8)
      fillKey(key, number)
      batch.put(key, valueOf(number, version, noise, valueBytes))
    }
    const committingMs = performance.now()
    await batch.commit()
    longestCommitMs = Math.max(longestCommitMs, performance.now() - committingMs)
    if (batches % batchesPerSample === 0) sampleDisk()
    await new Promise<void>((resolve) => setImmediate(resolve))
  }
  const seconds = (performance.now() - startMs) / 1000
  sampleDisk()
  return { seconds, longestCommitMs, diskBytesPeak, spaceRatioPeak, writtenBytes: writtenBytes() - writtenBefore }
}

/** Bytes that this process has passed to write calls so far. */
function writtenBytes(): number {
  return Number(/^wchar: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8'))?.[1] ?? 0)
}

serveSteps({
  async open({ path, options }: { path: string; options: OpenOptions }) {
    folder = path
    const startMs = performance.now()
    store = await open(path, options)
    return { seconds: (performance.now() - startMs) / 1000, ...state() }
  },

  fill,

  state,

  /** Inserts keys and samples the index size. Reports the peak bytes per key from `watchFrom` keys on. */
  async growIndex({ from, to, every, watchFrom }: { from: number; to: number; every: number; watchFrom: number }) {
    let peak = 0
    let peakAtKeys = 0
    for (let done = from; done < to; done += every) {
      await fill({ from: done, to: done + every, valueBytes: 100, version: 0 })
      const count = done + every
      const bytes = store.stats().indexBytes / count
      if (count >= watchFrom && bytes > peak) {
        peak = bytes
        peakAtKeys = count
      }
    }
    return { peak, peakAtKeys, end: store.stats().indexBytes / to }
  },

  /** Reads random keys concurrently through getAsync, and checks every value. Latencies are in ns. */
  async readCold({
    keys,
    valueBytes,
    reads,
    concurrency,
    seed,
  }: {
    keys: number
    valueBytes: number
    reads: number
    concurrency: number
    /** Must differ for each call, because keys that were read before are cached. */
    seed: number
  }) {
    const random = new Random(seed)
    const took: number[] = []
    const one = async (): Promise<void> => {
      const number = random.below(keys)
      const key = Buffer.allocUnsafe(8)
      fillKey(key, number)
      const startMs = performance.now()
      const value = await store.getAsync(key)
      took.push((performance.now() - startMs) * 1e6)
      const expected = valueOf(number, 0, noise, valueBytes)
      if (value === undefined || expected.compare(value) !== 0) throw new Error(`key ${number} has the wrong value`)
    }
    const startMs = performance.now()
    const { result: seconds, stalls } = await watched(async () => {
      for (let done = 0; done < reads; done += concurrency) await Promise.all(Array.from({ length: concurrency }, one))
      return (performance.now() - startMs) / 1000
    })
    const { withoutGcMs, gcMs } = await stalls.end()
    took.sort((a, b) => a - b)
    const at = (share: number) => took[Math.floor((took.length - 1) * share)]
    return { median: at(0.5), p99: at(0.99), perSecond: reads / seconds, stallMs: withoutGcMs, gcMs }
  },

  /**
   * A control without a store: touches as much memory, as often per turn, as the overwrites do. Its longest stall is caused
   * by the machine.
   */
  async touch({ bytes, seconds }: { bytes: number; seconds: number }) {
    const words = new Uint32Array(largeBuffer(bytes - (bytes % 4))).fill(1)
    const random = new Random(1)
    const { result, stalls } = await watched(async () => {
      let sum = 0
      for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; ) {
        for (let i = 0; i < batchRecords * touchesPerRecord; i++) sum += words[random.below(words.length)]
        await new Promise<void>((resolve) => setImmediate(resolve))
      }
      return sum
    })
    if (result === 0) throw new Error('nothing was touched')
    return (await stalls.end()).withoutGcMs
  },

  async close() {
    await store.close()
  },
})

function state() {
  const { indexBytes, logBytes, diskBytes, versionsRetained, keysLive, details } = store.stats()
  return { indexBytes, logBytes, diskBytes, versionsRetained, keysLive, details }
}
