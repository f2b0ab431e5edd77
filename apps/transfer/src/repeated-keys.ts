/**
 * Finds the keys that a file has twice with different values, in less than 24 bytes for each key.
 *
 * A slot has 64 bits of the key's hash, the checksum of the value and the line. The keys are spread over many tables, each
 * of which grows by a quarter, so that no resizing holds much memory twice.
 */

const tableCount = 256
const slotWords = 4
const loadMax = 0.85

export class RepeatedKeys {
  readonly #tables: Uint32Array[] = Array.from({ length: tableCount }, () => new Uint32Array(16 * slotWords))
  readonly #counts = new Uint32Array(tableCount)

  /** Remembers a record, unless its key has had another value. Returns the line of that value then, and otherwise 0. */
  add(high: number, low: number, checksum: number, line: number): number {
    const index = high % tableCount
    const table = this.#tables[index]
    const at = slotOf(table, high, low)
    if (table[at + 3] !== 0) return table[at + 2] === checksum ? 0 : table[at + 3]
    fill(table, at, high, low, checksum, line)
    if (++this.#counts[index] * slotWords > table.length * loadMax) this.#tables[index] = grown(table)
    return 0
  }

  get bytes(): number {
    return this.#tables.reduce((sum, table) => sum + table.byteLength, 0)
  }
}

/** The slot that has the hash, or else the empty one for it. No line is 0. */
function slotOf(table: Uint32Array, high: number, low: number): number {
  let at = Math.floor((low / 2 ** 32) * (table.length / slotWords)) * slotWords
  while (table[at + 3] !== 0 && (table[at] !== high || table[at + 1] !== low)) {
    at += slotWords
    if (at === table.length) at = 0
  }
  return at
}

function fill(table: Uint32Array, at: number, high: number, low: number, checksum: number, line: number): void {
  table[at] = high
  table[at + 1] = low
  table[at + 2] = checksum
  table[at + 3] = line
}

function grown(old: Uint32Array): Uint32Array {
  const table = new Uint32Array(Math.ceil((old.length / slotWords) * 1.25) * slotWords)
  for (let at = 0; at < old.length; at += slotWords)
    if (old[at + 3] !== 0)
      fill(table, slotOf(table, old[at], old[at + 1]), old[at], old[at + 1], old[at + 2], old[at + 3])
  return table
}

/** 32 bits of a key's hash. Two different odd factors give independent halves. */
export function hashOf(key: Uint8Array, seed: number, factor: number): number {
  let hash = Math.imul(seed + 1, factor)
  for (let i = 0; i < key.length; i++) {
    hash = Math.imul(hash ^ key[i], factor)
    hash ^= hash >>> 15
  }
  hash = Math.imul(hash ^ key.length, factor)
  return (hash ^ (hash >>> 16)) >>> 0
}
