/**
 * Decides whether an engine asks the kernel if a page is in memory, which costs a system call for each read. It asks while
 * its store is larger than the memory that can cache it, and while its thread has lately needed the disk. A store that
 * fits in memory therefore pays only after opening, and after something has evicted its pages.
 */

import { type Disk, memoryBytesPerStore, threadDiskReads } from '@orbitkv/runtime'
import { loadCounts } from './loads.ts'

/** The gate reviews its decision after this many uses, which bounds the reads that block before it opens. */
const usesPerReview = 64
/** The gate of a small store closes after this many reviews without a sign of the disk. */
const quietReviewsMax = 128
/** The share of a store's memory that the page cache can expect. */
const cacheShare = 3 / 4

export class MissGate {
  readonly #isLarge: (cacheBytes: number) => boolean
  readonly #misses: () => number
  #isOpen: boolean
  #usesLeft: number
  #quietReviews = 0
  #diskUse = 0

  /** `isLarge` tells whether the store exceeds the given size of page cache. `misses` counts loads that read the disk. */
  constructor(
    { kind }: Pick<Disk, 'kind'>,
    isLarge: (cacheBytes: number) => boolean,
    misses: () => number = () => loadCounts.misses,
  ) {
    this.#misses = misses
    this.#isLarge = isLarge
    this.#isOpen = kind === 'native' || kind === 'simulated'
    // The other disks keep their mappings in memory, and a simulation must not depend on the machine.
    this.#usesLeft = kind === 'native' ? usesPerReview : -1
  }

  /** Implements `State.mayMiss`. */
  get isOpen(): boolean {
    if (this.#usesLeft > 0 && --this.#usesLeft === 0) this.#review()
    return this.#isOpen
  }

  /** A count that grows when a read of the thread waits for the disk. */
  protected blockedSoFar(): number {
    const { faults, bytes } = threadDiskReads()
    return faults + bytes
  }

  #review(): void {
    const diskUse = this.#misses() + this.blockedSoFar()
    this.#quietReviews = diskUse === this.#diskUse ? this.#quietReviews + 1 : 0
    this.#diskUse = diskUse
    this.#usesLeft = usesPerReview
    this.#isOpen = this.#quietReviews < quietReviewsMax || this.#isLarge(cacheShare * memoryBytesPerStore())
  }
}

/** The gate of an engine that reads only through mappings. It ignores the metadata that the file system reads for writes. */
export class MappingGate extends MissGate {
  protected override blockedSoFar(): number {
    return threadDiskReads().faults
  }
}

/** How many reads have blocked this thread on the disk: those that engines counted, and its page faults. */
export function blockedReads(): number {
  return loadCounts.blocked + threadDiskReads().faults
}
