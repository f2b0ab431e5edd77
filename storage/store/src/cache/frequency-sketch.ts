/**
 * Estimates how often keys were recently used, including evicted keys: a count-min sketch of 4-bit counters (TinyLFU;
 * Einziger, Friedman and Manes 2017). A key has four counters, and the smallest is the estimate. All four are in one 64-byte
 * block, so a lookup touches one cache line.
 *
 * All counters are halved after ten accesses per entry. Halving and growth are incremental: each access does a little of the
 * work.
 */

const wordsPerBlock = 16
const rows = 4
const wordsPerRow: number = wordsPerBlock / rows
const counterMax = 15
/** Masks a word after a right shift, so that no bit moves into the neighbouring counter. */
const halvedBits = 0x77777777
const usesPerEntry = 10
const wordsHalvedPerUse = 64
/** Blocks added per access while growing, far more than one new entry needs. */
const blocksAddedPerUse = 4
/** Must be a power of two. */
const initialBlocks = 32
/** Entries per block of 128 counters: 16 counters each, as in Caffeine. */
const entriesPerBlock = 8
/** Blocks come in chunks of 64 KiB. */
const chunkShift = 14
const wordsPerChunk: number = 1 << chunkShift
const chunkMask: number = wordsPerChunk - 1

export class FrequencySketch {
  readonly #chunks: Uint32Array[] = [new Uint32Array(wordsPerChunk)]
  #blocks = initialBlocks
  /** The number of blocks before the current round of splits. A power of two. */
  #round = initialBlocks
  /** Accesses counted towards the next halving. */
  #uses = 0
  /** The next word to halve. Equals the number of words when no halving is in progress. */
  #halved: number = initialBlocks * wordsPerBlock

  get memoryBytes(): number {
    return 4 * this.#chunks.length * wordsPerChunk
  }

  get blockCount(): number {
    return this.#blocks
  }

  /** Records an access to the key with this hash. `entries` is the number of entries in the cache. */
  use(hash: number, entries: number): void {
    if (this.#halved < this.#blocks * wordsPerBlock) this.#halveSome()
    else this.#grow(entries)
    const counters = spread(hash)
    const block = this.#blockOf(hash)
    const words = this.#chunkOf(block)
    let hasIncremented = false
    for (let row = 0; row < rows; row++) {
      const at = (block & chunkMask) + wordAt(counters, row)
      const shift = shiftAt(counters, row)
      const word = words[at]
      if (((word >>> shift) & counterMax) === counterMax) continue
      words[at] = word + (1 << shift)
      hasIncremented = true
    }
    if (!hasIncremented || ++this.#uses < usesPerEntry * entriesPerBlock * this.#blocks) return
    this.#uses /= 2
    this.#halved = 0
  }

  /** The estimated number of accesses to a key, at most 15. */
  estimate(hash: number): number {
    const counters = spread(hash)
    const block = this.#blockOf(hash)
    const words = this.#chunkOf(block)
    let least = counterMax
    for (let row = 0; row < rows; row++) {
      const word = words[(block & chunkMask) + wordAt(counters, row)]
      least = Math.min(least, (word >>> shiftAt(counters, row)) & counterMax)
    }
    return least
  }

  /**
   * The index of the first word of a key's block. Blocks that were split or created in this round of linear hashing use
   * one more bit of the hash.
   */
  #blockOf(hash: number): number {
    const block = hash & (2 * this.#round - 1)
    return (block < this.#blocks ? block : block - this.#round) * wordsPerBlock
  }

  #chunkOf(word: number): Uint32Array {
    return this.#chunks[word >>> chunkShift]
  }

  /** Grows by linear hashing. After a split a key maps to either of two blocks, so both start with the same counters. */
  #grow(entries: number): void {
    for (let added = 0; added < blocksAddedPerUse && entries > this.#blocks * entriesPerBlock; added++) {
      const to = this.#blocks * wordsPerBlock
      const from = (this.#blocks - this.#round) * wordsPerBlock
      if (to >>> chunkShift === this.#chunks.length) this.#chunks.push(new Uint32Array(wordsPerChunk))
      const source = this.#chunkOf(from)
      const target = this.#chunkOf(to)
      for (let i = 0; i < wordsPerBlock; i++) target[(to & chunkMask) + i] = source[(from & chunkMask) + i]
      this.#blocks++
      this.#halved += wordsPerBlock
      if (this.#blocks === 2 * this.#round) this.#round = this.#blocks
    }
  }

  #halveSome(): void {
    const words = this.#chunkOf(this.#halved)
    const stop = Math.min(this.#halved + wordsHalvedPerUse, this.#blocks * wordsPerBlock)
    for (; this.#halved < stop; this.#halved++) {
      const at = this.#halved & chunkMask
      words[at] = (words[at] >>> 1) & halvedBits
    }
  }
}

/** Remixes the hash, so that the choice of counters is independent of the choice of block. */
function spread(hash: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 16), 0x7feb352d)
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x846ca68b)
  return mixed ^ (mixed >>> 16)
}

/**
 * The word within a block that holds a key's counter for one row. Each row uses five bits of `counters`: two select one
 * of the row's four words, and three select one of that word's eight counters (`shiftAt`).
 */
function wordAt(counters: number, row: number): number {
  return row * wordsPerRow + ((counters >>> (5 * row)) & (wordsPerRow - 1))
}

function shiftAt(counters: number, row: number): number {
  return ((counters >>> (5 * row + 2)) & 7) * 4
}
