/**
 * The data of a comparison. It is stored in files, so that contestants in any language get exactly the same keys, values and
 * access orders.
 *
 *   inserted.keys, inserted.ends     keys in the order of insertion (keys.ts)
 *   accessed.keys, .ends, .indexes   the same keys in a shuffled order, laid out so that the next one is read without a cache miss,
 *                                    and the insertion index of each
 *   zipf.keys, .ends, .indexes       at most a million skewed accesses (Zipf, 0.99)
 *   values                           1,024 values of one size; a key's value is chosen by its insertion index plus its version
 *
 * Ends and indexes are 32-bit little-endian.
 */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Random } from '@orbitkv/base'
import { type KeyKind, type Keys, makeKeys, shuffle } from './keys.ts'

export const valueCount = 1024
/** Records per insert batch. */
export const batchRecords = 1000
const zipfAccessesMax = 1_000_000
/** As in YCSB. */
const zipfExponent = 0.99
const orderSeed = 4242

export interface WorkloadPlan {
  readonly kind: KeyKind
  readonly count: number
  readonly valueBytes: number
  /** Whether values compress to half or less. Otherwise they are random bytes. */
  readonly compressible: boolean
}

export function writeWorkload(folder: string, plan: WorkloadPlan): void {
  const keys = makeKeys(plan.kind, plan.count)
  const random = new Random(orderSeed)
  const order = Uint32Array.from({ length: plan.count }, (_, index) => index)
  shuffle(order, random)
  writeKeys(folder, 'inserted', keys)
  writeAccesses(folder, 'accessed', keys, order)
  writeAccesses(folder, 'zipf', keys, zipfIndexes(order, random))
  writeFileSync(join(folder, 'values'), makeValues(plan, random))
}

/** A Zipf distribution: rank r has weight r^-0.99, and ranks are assigned to keys at random (J. Gray et al., 1994). */
function zipfIndexes(order: Uint32Array, random: Random): Uint32Array {
  const count = order.length
  const weight = (rank: number) => rank ** -zipfExponent
  let zeta = 0
  for (let rank = 1; rank <= count; rank++) zeta += weight(rank)
  const alpha = 1 / (1 - zipfExponent)
  const eta = (1 - (2 / count) ** (1 - zipfExponent)) / (1 - (1 + weight(2)) / zeta)
  return Uint32Array.from({ length: Math.min(count, zipfAccessesMax) }, () => {
    const uniform = random.uint32() / 2 ** 32
    const scaled = uniform * zeta
    let rank = 0
    if (scaled >= 1 + weight(2)) rank = Math.floor(count * (eta * uniform - eta + 1) ** alpha)
    else if (scaled >= 1) rank = 1
    return order[Math.min(rank, count - 1)]
  })
}

const words = 'the order of a user was moved to another store, and its state is now {"status":"open","price":10'.split(
  ' ',
)

function makeValues({ valueBytes, compressible }: WorkloadPlan, random: Random): Uint8Array {
  const values = random.bytes(valueCount * valueBytes)
  if (!compressible) return values
  for (let value = 0; value < valueCount; value++) {
    let text = ''
    while (text.length < valueBytes) text += `${random.pick(words)} `
    // The first and last bytes stay random, because they identify the value.
    for (let i = 1; i < valueBytes - 1; i++) values[value * valueBytes + i] = text.charCodeAt(i)
  }
  return values
}

function writeKeys(folder: string, name: string, { bytes, ends }: Keys): void {
  writeFileSync(join(folder, `${name}.keys`), bytes)
  writeFileSync(join(folder, `${name}.ends`), ends)
}

function writeAccesses(folder: string, name: string, keys: Keys, indexes: Uint32Array): void {
  const ends = new Uint32Array(indexes.length)
  let total = 0
  for (let i = 0; i < indexes.length; i++) {
    const index = indexes[i]
    total += keys.ends[index] - startOf(keys, index)
    ends[i] = total
  }
  const bytes = new Uint8Array(total)
  let to = 0
  for (let i = 0; i < indexes.length; i++) {
    const index = indexes[i]
    const end = keys.ends[index]
    for (let from = startOf(keys, index); from < end; from++) bytes[to++] = keys.bytes[from]
  }
  writeKeys(folder, name, { bytes, ends })
  writeFileSync(join(folder, `${name}.indexes`), indexes)
}

function startOf({ ends }: Keys, index: number): number {
  return index === 0 ? 0 : ends[index - 1]
}

/** Keys in access order. `fill` copies a key into a reused buffer, and `fresh` into a new one. */
export class Accesses {
  readonly count: number
  readonly #bytes: Uint8Array
  readonly #ends: Uint32Array
  /** One reused buffer for each length of key. */
  readonly #reused: Buffer[] = []

  constructor(folder: string, name: string) {
    this.#bytes = readFileSync(join(folder, `${name}.keys`))
    this.#ends = readWords(join(folder, `${name}.ends`))
    this.count = this.#ends.length
    for (let i = 0; i < this.count; i++) {
      const length = this.#ends[i] - this.#start(i)
      if (this.#reused[length] === undefined) this.#reused[length] = Buffer.alloc(length)
    }
  }

  fill(i: number): Buffer {
    const start = this.#start(i)
    const length = this.#ends[i] - start
    const key = this.#reused[length]
    for (let at = 0; at < length; at++) key[at] = this.#bytes[start + at]
    return key
  }

  fresh(i: number): Buffer {
    return Buffer.from(this.view(i))
  }

  /** A view of the key without a copy. Its bytes never change. */
  view(i: number): Uint8Array {
    const start = this.#start(i)
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + start, this.#ends[i] - start)
  }

  text(i: number): string {
    return Buffer.from(this.view(i)).toString('latin1')
  }

  #start(i: number): number {
    return i === 0 ? 0 : this.#ends[i - 1]
  }
}

export class Workload {
  readonly inserted: Accesses
  readonly accessed: Accesses
  readonly #indexes: Uint32Array
  readonly zipf: Accesses
  readonly #values: readonly Buffer[]

  constructor(folder: string) {
    this.inserted = new Accesses(folder, 'inserted')
    this.accessed = new Accesses(folder, 'accessed')
    this.zipf = new Accesses(folder, 'zipf')
    this.#indexes = readWords(join(folder, 'accessed.indexes'))
    const all = readFileSync(join(folder, 'values'))
    const valueBytes = all.length / valueCount
    this.#values = Array.from({ length: valueCount }, (_, i) => {
      return Buffer.from(all.subarray(i * valueBytes, (i + 1) * valueBytes))
    })
  }

  get count(): number {
    return this.inserted.count
  }

  /** The value of the key at an insertion index. */
  value(index: number, version: number): Buffer {
    return this.#values[(index + version) & (valueCount - 1)]
  }

  /** The value of the key at an index of the shuffled order. */
  accessedValue(i: number, version: number): Buffer {
    return this.value(this.#indexes[i], version)
  }
}

function readWords(path: string): Uint32Array {
  const bytes = readFileSync(path)
  return new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length / 4)
}
