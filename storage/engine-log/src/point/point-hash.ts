/**
 * The point index's hash of (keyspace, key): the 32-bit mixing of A. Appleby's MurmurHash3, four bytes per step, with
 * random parameters in place of its constants. Clients therefore cannot choose keys that collide or crowd one part of
 * the table. The parameters are persisted only in checkpoints, with the entries that depend on them.
 */

export class PointHash {
  readonly #seed: number
  /** The two odd multipliers of the mixing step. */
  readonly #multiplier1: number
  readonly #multiplier2: number

  constructor(randomUint32: () => number) {
    this.#seed = randomUint32() | 0
    this.#multiplier1 = randomUint32() | 1
    this.#multiplier2 = randomUint32() | 1
  }

  /** The random parameters. Supplying them in order to the constructor recreates the hash. */
  get numbers(): readonly number[] {
    return [this.#seed >>> 0, this.#multiplier1 >>> 0, this.#multiplier2 >>> 0]
  }

  /** Returns an unsigned 32-bit hash. If the key starts at a word, it is read faster through `words`, a view of `key`. */
  of(keyspace: number, key: Uint8Array, start: number, end: number, words?: Uint32Array): number {
    const multiplier1 = this.#multiplier1
    const multiplier2 = this.#multiplier2
    let hash = this.#seed ^ keyspace ^ (end - start)
    let at = start
    if (words !== undefined)
      for (; at + 4 <= end; at += 4) hash = mix(hash, words[at >>> 2] | 0, multiplier1, multiplier2)
    for (; at + 4 <= end; at += 4) {
      const block = key[at] | (key[at + 1] << 8) | (key[at + 2] << 16) | (key[at + 3] << 24)
      hash = mix(hash, block, multiplier1, multiplier2)
    }
    if (at < end) {
      let block = 0
      for (let shift = 0; at < end; at++, shift += 8) block |= key[at] << shift
      hash = mix(hash, block, multiplier1, multiplier2)
    }
    hash ^= hash >>> 16
    hash = Math.imul(hash, 0x85ebca6b)
    hash ^= hash >>> 13
    hash = Math.imul(hash, 0xc2b2ae35)
    return (hash ^ (hash >>> 16)) >>> 0
  }
}

function mix(hash: number, block: number, multiplier1: number, multiplier2: number): number {
  let mixed = Math.imul(block, multiplier1)
  mixed = (mixed << 15) | (mixed >>> 17)
  const next = hash ^ Math.imul(mixed, multiplier2)
  return (Math.imul((next << 13) | (next >>> 19), 5) + 0xe6546b64) | 0
}
