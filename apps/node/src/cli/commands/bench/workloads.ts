/**
 * The workloads of `orbit bench`, one for each row of its output.
 *
 * Keys are derived from a counter by hashing, so they arrive in random order and need no lookup table. A read takes
 * about a microsecond, which is comparable to reading the clock. Read throughput is therefore measured without
 * per-operation timing, and latency comes from a separate sample afterwards.
 */

import { Random } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { Store } from 'orbitkv'
import { Histogram } from './histogram.ts'

export interface Settings {
  readonly keys: number
  readonly valueBytes: number
  readonly seconds: number
  readonly seed: number
}

export interface Measurement {
  readonly operations: number
  readonly seconds: number
  readonly latencies: Histogram
}

export interface Bench {
  readonly store: Store
  readonly settings: Settings
  readonly clock: Clock
  readonly signal: AbortSignal
}

export interface Workload {
  readonly name: string
  readonly does: string
  run(bench: Bench): Promise<Measurement>
}

/** The maximum number of individually timed reads: about 20 ms in total. */
const samplesMax = 20_000
/** Operations between clock checks in a throughput run. */
const operationsPerClockCheck = 64
const batchEntries = 1000
const rangeEntries = 100
const writersAtOnce = 100

/** The workloads must run in this order, because the first one fills the store. */
export const workloads: readonly Workload[] = [
  { name: 'put_batch', does: 'puts in batches of 1,000 (one operation is one put), durability none', run: putBatch },
  { name: 'put', does: 'single puts, each awaited, durability none', run: (bench) => put(bench, 'none') },
  {
    name: 'put_durable',
    does: 'single puts, each awaited until it is on the disk',
    run: (bench) => put(bench, 'always'),
  },
  {
    name: 'put_durable_100',
    does: 'durable puts, a hundred at a time',
    run: (bench) => put(bench, 'always', writersAtOnce),
  },
  { name: 'get', does: 'reads of random keys, copied', run: (bench) => read(bench, (key) => bench.store.get(key)) },
  {
    name: 'view',
    does: 'reads of random keys in place',
    run: (bench) => read(bench, (key) => bench.store.view(key, lengthOf)),
  },
  {
    name: 'range_100',
    does: 'ranges of 100 entries from a random key on (one operation is one range)',
    run: (bench) => read(bench, (key) => readRange(bench.store, key)),
  },
]

function lengthOf(_bytes: Uint8Array, _offset: number, length: number): number {
  return length
}

function readRange(store: Store, from: Uint8Array): number {
  let bytes = 0
  for (const { value } of store.range({ gte: from, limit: rangeEntries })) bytes += value.length
  return bytes
}

/** Writes every key regardless of the time limit, then overwrites keys until the time is up. */
async function putBatch({ store, settings, clock, signal }: Bench): Promise<Measurement> {
  const { keys, seconds } = settings
  const values = new Values(settings)
  const latencies = new Histogram()
  const start = clock.monotonic()
  let operations = 0
  while (!signal.aborted && (operations < keys || clock.monotonic() - start < seconds * 1000)) {
    const began = clock.monotonic()
    const batch = store.batch()
    const entries = Math.min(batchEntries, operations < keys ? keys - operations : keys)
    for (let i = 0; i < entries; i++) batch.put(keyOf((operations + i) % keys), values.next())
    await batch.commit({ durability: 'none' })
    operations += entries
    latencies.record((clock.monotonic() - began) * 1000)
  }
  return { operations, seconds: (clock.monotonic() - start) / 1000, latencies }
}

/** Each writer starts its next put as soon as the previous one has resolved. */
async function put(bench: Bench, durability: 'none' | 'always', writers = 1): Promise<Measurement> {
  const { store, settings, clock, signal } = bench
  const latencies = new Histogram()
  const random = new Random(settings.seed + (writers === 1 ? 1 : 2))
  const values = new Values(settings)
  const start = clock.monotonic()
  const end = start + settings.seconds * 1000
  let operations = 0
  const writer = async (): Promise<void> => {
    for (let now = clock.monotonic(); now < end && !signal.aborted; operations++) {
      await store.put(keyOf(random.below(settings.keys)), values.next(), { durability })
      const after = clock.monotonic()
      latencies.record((after - now) * 1000)
      now = after
    }
  }
  await Promise.all(Array.from({ length: writers }, writer))
  return { operations, seconds: (clock.monotonic() - start) / 1000, latencies }
}

async function read({ settings, clock, signal }: Bench, operation: (key: Uint8Array) => unknown): Promise<Measurement> {
  const random = new Random(settings.seed + 3)
  // Generate the keys first, because that costs more than a read.
  const keys = Array.from({ length: Math.min(settings.keys, samplesMax) }, () => keyOf(random.below(settings.keys)))
  const start = clock.monotonic()
  const end = start + settings.seconds * 1000
  let operations = 0
  for (let now = start; now < end && !signal.aborted; now = clock.monotonic()) {
    for (let i = 0; i < operationsPerClockCheck; i++) operation(keys[(operations + i) % keys.length])
    operations += operationsPerClockCheck
    // Yield to the event loop, so that interrupts are noticed.
    if (operations % (operationsPerClockCheck * 256) === 0) await new Promise((resolve) => setImmediate(resolve))
  }
  const seconds = (clock.monotonic() - start) / 1000
  const latencies = new Histogram()
  const sampleEnd = clock.monotonic() + settings.seconds * 1000
  for (const key of keys) {
    const began = clock.monotonic()
    operation(key)
    const after = clock.monotonic()
    latencies.record((after - began) * 1000)
    if (after > sampleEnd) break
  }
  return { operations, seconds, latencies }
}

/** The key for a number: its hash, which scatters consecutive numbers, followed by the number itself for uniqueness. */
export function keyOf(number: number): Uint8Array {
  let mixed = Math.imul(number ^ (number >>> 16), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  mixed = (mixed ^ (mixed >>> 16)) >>> 0
  return Buffer.from(mixed.toString(16).padStart(8, '0') + number.toString(16).padStart(8, '0'))
}

/** Random values. They are views of one block, so generating them costs almost nothing. */
class Values {
  readonly #block: Uint8Array
  readonly #valueBytes: number
  #offset = 0

  constructor({ valueBytes, seed }: Settings) {
    this.#block = new Random(seed).bytes(valueBytes + 4096)
    this.#valueBytes = valueBytes
  }

  next(): Uint8Array {
    this.#offset = (this.#offset + 1) % 4096
    return this.#block.subarray(this.#offset, this.#offset + this.#valueBytes)
  }
}
