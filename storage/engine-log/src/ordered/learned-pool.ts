/**
 * Memory for the learned index: a table of node headers, and blocks of slots in large chunks. All of it is typed
 * arrays, so the garbage collector has no object graph to trace.
 *
 * A header takes two cache lines, and a search needs only the first, so the headers for a million keys stay in the CPU
 * cache even though the slots do not. Header words:
 *
 *   0-1 slope | 2-3 intercept (doubles) | 4 baseHigh | 5 baseLow | 6 chunk | 7 base | 8 slots | 9 prefixBytes | 10 prefix
 *   11 kind | 12 count | 13 limit | 14 work | 15 appended | 16 prepended | 17 initialCount | 18 next | 19 previous
 *   20 level | 21 steps | 22 errorMax | 23 blockWords
 *
 * A block is a 16-word header (its node, its size in words, zeros) followed by slots of 4 words: the high and low half
 * of the head (the 8 key bytes after the node's prefix), a and b. In a leaf, (a, b) is a record's location; in a
 * branch, the child and its separator. a = 0 marks a gap. A branch's slots are followed by one word per slot: the
 * number of entries under that child.
 *
 * Nodes vary in size and grow in small steps, which keeps them dense but leaves holes. These are compacted
 * incrementally: each allocation moves a few blocks out of the emptiest chunk until it can be freed. Any allocation can
 * therefore move any block, so callers must reload `chunk` and `base` from the node's header afterwards.
 */

import { assert, KiB, MiB } from '@orbitkv/base'
import { type ChunkStore, chunkBytesMin } from './chunk-store.ts'
import { Alphabets } from './learned-alphabet.ts'
import { nodeLayout } from './learned-words.ts'

const { headerShift, noNode, nodeBase, nodeBlockWords, nodeChunk, nodeLevel, nodeSlots, slotWords } = nodeLayout

const headerWords = 1 << headerShift
const blockHeadWords = 16

const chunkBytesMax = 4 * MiB
/** Chunks are sized so that an index has about this many. Emptying one then moves only a small part of the index. */
const chunksWanted = 40
/**
 * Defragmentation starts when 1/`holeRatioStart` of the memory is holes left by freed blocks. That keeps the holes
 * below 1/`holeRatioMax`.
 */
const holeRatioStart = 12
const holeRatioMax = 8
/** Bytes per entry in the sparsest leaf, including its share of the branches above. */
export const entryBytesMax = 64
/** The most that one insert can allocate for the new leaves of a split. */
const splitBytesMax = 32 * KiB
const splitNodesMax = 32
/** The pace of defragmentation: each allocation moves this many times its size out of the chunk being emptied. */
const moveFactor = 4
const noWords = new Int32Array(0)

export class LearnedPool {
  header = new Int32Array(headerWords * 16)
  models = new Float64Array(this.header.buffer)
  readonly chunks: Int32Array[] = []
  readonly alphabets = new Alphabets()
  /** Per chunk, the words handed out (`#used`) and those still in use (`#live`). */
  readonly #used: number[] = []
  readonly #live: number[] = []
  #nodes = 1
  readonly #freeNodes: number[] = []
  /** Unused indexes in `chunks`. */
  readonly #vacant: number[] = []
  #current = -1
  /** The chunk that defragmentation is emptying (-1 for none), and the offset that it has reached. */
  #victim = -1
  #victimAt = 0
  readonly #store: ChunkStore
  #chunkWords = 0
  #liveWords = 0
  /** The most recently freed block of each size. A splitting leaf frees a block that the next split can reuse. */
  readonly #holes = new Map<number, { readonly chunk: number; readonly block: number }>()

  constructor(store: ChunkStore) {
    this.#store = store
  }

  /** Whether the index is near its memory limit. */
  get isShort(): boolean {
    return this.#store.isShort
  }

  /** Allocated bytes, excluding the unused end of the newest chunk. */
  get bytes(): number {
    return this.header.byteLength + (this.#chunkWords - this.#untouchedWords) * 4
  }

  /**
   * Upper bound on the one-off allocations that inserting `entries` keys may cause, beyond `entryBytesMax` per key:
   * node splits, doubling a nearly full header table, and the blocks that exist twice while a chunk is being emptied.
   */
  stepBytesMax(entries: number): number {
    const isTight = (this.#nodes + splitNodesMax + entries / 8) << headerShift > this.header.length
    const chunkBytes = chunkBytesMin + (2 * this.#chunkWords * 4) / chunksWanted
    return splitBytesMax + chunkBytes + (isTight ? this.header.byteLength : 0)
  }

  /** How many of the allocated bytes new nodes can reuse: the freed space, less the fragmentation that is tolerated. */
  get reusableBytes(): number {
    const holes = this.#chunkWords - this.#liveWords - this.#untouchedWords
    return Math.max(0, holes - this.#chunkWords / holeRatioMax) * 4
  }

  get #untouchedWords(): number {
    return this.#current < 0 ? 0 : this.#chunk(this.#current).length - this.#used[this.#current]
  }

  #chunk(number: number): Int32Array {
    return this.chunks[number]
  }

  /** Exclusive upper bound on node numbers. */
  get nodesEnd(): number {
    return this.#nodes
  }

  /** Creates a node with no slots. */
  make(level: number): number {
    const node = this.#freeNodes.pop() ?? this.#nodes++
    if ((node + 1) << headerShift > this.header.length) {
      const larger = new Int32Array(this.header.length * 2)
      larger.set(this.header)
      this.header = larger
      this.models = new Float64Array(larger.buffer)
    }
    const at = node << headerShift
    this.header.fill(0, at, at + headerWords)
    this.header[at + nodeLevel] = level
    return node
  }

  /** Replaces a node's block with one of `slots` slots. The slots are not cleared. */
  allocate(node: number, slots: number): void {
    const at = node << headerShift
    const { header } = this
    const perSlot = header[at + nodeLevel] === 0 ? slotWords : slotWords + 1
    const words = (blockHeadWords + slots * perSlot + 15) & ~15
    header[at + nodeSlots] = slots
    if (header[at + nodeBlockWords] === words) return
    this.#release(node)
    this.#evacuate(words * moveFactor)
    this.#allocateBlock(node, words)
  }

  // Where the node's slots were before the last `renew`.
  oldChunk = 0
  oldBase = 0
  #oldWords = 0

  /** Like `allocate`, but the old slots stay readable at `oldBase` in `oldChunk` until `endRenew`. */
  renew(node: number, slots: number): void {
    const at = node << headerShift
    const perSlot = this.header[at + nodeLevel] === 0 ? slotWords : slotWords + 1
    const words = (blockHeadWords + slots * perSlot + 15) & ~15
    this.#evacuate(words * moveFactor)
    const { header } = this
    this.oldChunk = header[at + nodeChunk]
    this.oldBase = header[at + nodeBase]
    this.#oldWords = header[at + nodeBlockWords]
    header[at + nodeSlots] = slots
    this.#allocateBlock(node, words)
  }

  endRenew(): void {
    this.#freeBlock(this.oldChunk, this.oldBase, this.#oldWords)
  }

  free(node: number): void {
    this.#release(node)
    this.#freeNodes.push(node)
  }

  #release(node: number): void {
    const at = node << headerShift
    const words = this.header[at + nodeBlockWords]
    if (words === 0) return
    this.#freeBlock(this.header[at + nodeChunk], this.header[at + nodeBase], words)
    this.header[at + nodeBlockWords] = 0
  }

  #freeBlock(chunk: number, base: number, words: number): void {
    const block = base - blockHeadWords
    this.#chunk(chunk)[block] = noNode
    this.#live[chunk] = this.#live[chunk] - words
    this.#liveWords -= words
    if (chunk === this.#victim) return
    if (this.#live[chunk] === 0 && chunk !== this.#current) this.#releaseChunk(chunk)
    else this.#holes.set(words, { chunk, block })
  }

  /** Allocates a block for a node: a recently freed one of the same size, or else at the end of the current chunk. */
  #allocateBlock(node: number, words: number): void {
    const hole = this.#holes.get(words)
    if (hole !== undefined) {
      this.#holes.delete(words)
      this.#assignBlock(node, words, hole.chunk, hole.block)
      return
    }
    if (this.#current < 0 || this.#used[this.#current] + words > this.#chunk(this.#current).length) {
      this.#open(words)
    }
    const chunk = this.#current
    const block = this.#used[chunk]
    this.#used[chunk] = block + words
    this.#assignBlock(node, words, chunk, block)
  }

  #assignBlock(node: number, words: number, chunk: number, block: number): void {
    const target = this.#chunk(chunk)
    target[block] = node
    target[block + 1] = words
    this.#live[chunk] = this.#live[chunk] + words
    this.#liveWords += words
    const at = node << headerShift
    this.header[at + nodeChunk] = chunk
    this.header[at + nodeBase] = block + blockHeadWords
    this.header[at + nodeBlockWords] = words
  }

  /** Starts a new chunk large enough for a block of `words` words. */
  #open(words: number): void {
    const taken = this.#chunkWords * 4
    let bytes = chunkBytesMin
    while (bytes < words * 4 || (bytes < chunkBytesMax && bytes * chunksWanted < taken)) bytes *= 2
    const chunk = this.#store.take(bytes, words * 4)
    const number = this.#vacant.pop() ?? this.chunks.length
    this.chunks[number] = chunk
    this.#used[number] = 0
    this.#live[number] = 0
    this.#chunkWords += chunk.length
    this.#current = number
  }

  /** Returns an empty chunk to the chunk store. */
  #releaseChunk(number: number): void {
    const chunk = this.#chunk(number)
    this.#forgetHoles(number)
    this.chunks[number] = noWords
    this.#used[number] = 0
    this.#live[number] = 0
    this.#vacant.push(number)
    this.#chunkWords -= chunk.length
    this.#store.give(chunk)
  }

  #forgetHoles(number: number): void {
    for (const [words, { chunk }] of this.#holes) if (chunk === number) this.#holes.delete(words)
  }

  /**
   * Does one step of defragmentation: moves about `words` words of blocks out of a sparsely used chunk, and frees the
   * chunk once it is empty.
   */
  #evacuate(words: number): void {
    if (this.#victim < 0 && !this.#chooseVictim()) return
    const victim = this.#victim
    const source = this.#chunk(victim)
    const end = this.#used[victim]
    let left = words
    while (left > 0 && this.#victimAt < end) {
      const block = this.#victimAt
      const node = source[block]
      const size = source[block + 1]
      assert(size > 0, 'blocks follow each other without a gap')
      this.#victimAt += size
      if (node === noNode) continue
      this.#liveWords -= size
      this.#allocateBlock(node, size)
      const at = node << headerShift
      const to = this.header[at + nodeBase] - blockHeadWords
      this.#chunk(this.header[at + nodeChunk]).set(source.subarray(block + 2, block + size), to + 2)
      left -= size
    }
    if (this.#victimAt < end) return
    this.#releaseChunk(victim)
    this.#victim = -1
  }

  /** Picks the most fragmented chunk to be emptied. Returns false if there is too little free space to be worth it. */
  #chooseVictim(): boolean {
    if (this.#current < 0) return false
    const holes = this.#chunkWords - this.#liveWords - this.#untouchedWords
    if (holes * holeRatioStart < this.#chunkWords) return false
    let best = -1
    let bestShare = 0.125
    for (let number = 0; number < this.chunks.length; number++) {
      const { length } = this.#chunk(number)
      if (number === this.#current || length === 0) continue
      const share = 1 - this.#live[number] / length
      if (share > bestShare) {
        bestShare = share
        best = number
      }
    }
    if (best < 0) return false
    this.#victim = best
    this.#victimAt = 0
    this.#forgetHoles(best)
    return true
  }
}
