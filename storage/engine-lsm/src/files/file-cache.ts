/** What the sorted files of a tree keep in memory: blocks, indexes with their filters, and pieces read ahead of their use. */

import { MiB } from '@orbitkv/base'
import type { LsmSizes } from '../config.ts'
import { BlockCache } from './block-cache.ts'

/** Pieces only have to last until the request that loaded them runs again. */
const pieceBytesMax = 8 * MiB

/** Memory that its owner can read again from the file. */
export interface Evictable {
  readonly memoryBytes: number
  /** Set by the owner on each use, which spares it from one eviction. */
  isUsed: boolean
  evict(): void
}

/** Evicts in the order of the CLOCK algorithm. */
class Pool {
  bytes = 0
  readonly #members = new Set<Evictable>()

  /** Makes room first, so the new member stays even if it exceeds the limit. */
  add(member: Evictable, bytesMax: number): void {
    for (const oldest of this.#members) {
      if (this.bytes + member.memoryBytes <= bytesMax) break
      this.#members.delete(oldest)
      if (oldest.isUsed) this.#members.add(oldest)
      else {
        this.bytes -= oldest.memoryBytes
        oldest.evict()
      }
      oldest.isUsed = false
    }
    this.#members.add(member)
    this.bytes += member.memoryBytes
  }

  delete(member: Evictable): void {
    if (this.#members.delete(member)) this.bytes -= member.memoryBytes
  }
}

export class FileCache {
  readonly blocks: BlockCache
  readonly #sizes: LsmSizes
  readonly #indexes = new Pool()
  readonly #pieces = new Pool()

  constructor(capacityBytes: number, sizes: LsmSizes) {
    this.blocks = new BlockCache(capacityBytes, () => sizes.lsmCacheBytes)
    this.#sizes = sizes
  }

  get indexBytes(): number {
    return this.#indexes.bytes
  }

  get pieceBytes(): number {
    return this.#pieces.bytes
  }

  addIndex(index: Evictable): void {
    this.#indexes.add(index, this.#sizes.indexBytesMax ?? Number.POSITIVE_INFINITY)
    this.#sizes.indexBytes = this.#indexes.bytes
  }

  deleteIndex(index: Evictable): void {
    this.#indexes.delete(index)
    this.#sizes.indexBytes = this.#indexes.bytes
  }

  addPiece(piece: Evictable): void {
    this.#pieces.add(piece, Math.min(pieceBytesMax, Math.max(2 * MiB, this.#sizes.lsmCacheBytes / 8)))
  }

  deletePiece(piece: Evictable): void {
    this.#pieces.delete(piece)
  }
}
