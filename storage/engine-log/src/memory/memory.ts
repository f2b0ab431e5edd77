/**
 * The log engine's memory management outside the index: how large buffers are allocated, which segment pages stay
 * resident, and the related stats.
 */

import { MiB } from '@orbitkv/base'
import { largeBufferPlacement, placeLargeBuffers } from '@orbitkv/bytes'
import type { Log, SegmentIndex } from '@orbitkv/log'
import {
  type Clock,
  comfortBytes,
  type Disk,
  type MemoryShare,
  numaNodeCount,
  recentHugePageBytes,
} from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import type { Accesses } from './accesses.ts'
import { Residency } from './residency.ts'

export interface MemoryOptions {
  readonly disk: Pick<Disk, 'kind'>
  readonly clock: Clock
  readonly config: LogConfig
  readonly log: Log
  readonly index: VersionIndex
  readonly accesses: Accesses
  readonly memory?: MemoryShare | undefined
}

/**
 * Fraction of the store's memory budget that the index shares with in-memory copies of sealed segments ("images"). The
 * copies get whatever the index does not use.
 */
const indexAndImagesFraction = 5 / 8

/** What Node and the program take. A budget excludes this, but a container's limit does not. */
const runtimeBytes = 128 * MiB

/**
 * The indexes may take this share of the usable memory. The rest is for log buffers, compaction and a little page cache. The
 * minimum leaves room for keys beside the default history, which takes 35 MiB.
 */
const indexBudget = { share: 0.7, bytesMin: 56 * MiB }

/** Refresh interval of the huge page statistic, which is slow to obtain. */
const hugePageRefreshMs = 60_000

const withoutAddon = 'not without the native addon'

/** Applies the store's huge page and NUMA settings to all large buffers of the process. Call before allocating any. */
export function configureBuffers({ hugePages, numaNode }: LogConfig): void {
  placeLargeBuffers({ hugePages, numaNode: numaNode < 0 ? undefined : numaNode })
}

/** A store's share of memory: of the budget if there is one, and otherwise half of the container or the machine. */
export function shareBytesOf(memory: MemoryShare | undefined): number {
  return memory?.bytes ?? 4 * comfortBytes()
}

/** All the memory that a store's part of the process may take: its share, and as much again, which is otherwise cache. */
export function usableBytesOf(memory: MemoryShare | undefined): number {
  return 2 * shareBytesOf(memory) - (memory === undefined ? runtimeBytes : 0)
}

/**
 * The limit on the indexes of all stores in a process. It follows from the container or the machine, where the alternative
 * is a kill. `memoryBytesMax` only sizes buffers, and refuses no request.
 */
export function indexBudgetBytes(): number {
  return Math.max(indexBudget.bytesMin, Math.floor(usableBytesOf(undefined) * indexBudget.share))
}

/** The index as the log sees it. */
export function segmentIndexOf(index: VersionIndex, memory: MemoryShare | undefined): SegmentIndex {
  return {
    begin: ({ number, capacity }) => index.parts.references.begin(number, capacity),
    liveBytes: (number) => index.parts.superseded.liveBytes(number),
    isSuperseded: (number, offset8) => index.parts.superseded.has(number, offset8),
    imageRoomBytes: () => shareBytesOf(memory) * indexAndImagesFraction - index.bytes,
  }
}

export class Memory {
  readonly #options: MemoryOptions
  readonly #residency: Residency
  #hugeBytes: number | undefined
  #refreshedMs = Number.NEGATIVE_INFINITY

  constructor(options: MemoryOptions) {
    this.#options = options
    this.#residency = new Residency(options)
  }

  start(): void {
    // Prefault mapped segments only if there is no `residentBytesMax`. With one, residency.ts decides which pages stay
    // in memory.
    this.#options.log.prefaults = this.#options.config.residentBytesMax === 0
    this.#residency.start()
    this.#refreshHugePages()
  }

  stop(): Promise<void> {
    return this.#residency.stop()
  }

  stats(): Record<string, string | number> {
    this.#refreshHugePages()
    const imageBytes = this.#options.log.images.heldBytes
    return { imageBytes, hugePages: this.#hugePagesText(), numa: this.#numaText(), ...this.#residency.stats() }
  }

  /** Refreshes the huge page statistic in the background, for the next `stats` call. */
  #refreshHugePages(): void {
    const { clock, disk, config } = this.#options
    if (disk.kind !== 'native' || !config.hugePages || clock.monotonic() < this.#refreshedMs + hugePageRefreshMs) return
    this.#refreshedMs = clock.monotonic()
    void recentHugePageBytes(hugePageRefreshMs / 2).then((bytes) => {
      this.#hugeBytes = bytes
    })
  }

  #hugePagesText(): string {
    if (!this.#options.config.hugePages) return 'off'
    const { hugePages: taken, isPossible } = largeBufferPlacement()
    if (!isPossible) return withoutAddon
    if (taken === undefined) return 'asked for with the first large buffer'
    if (!taken) return 'the system has none to give'
    if (this.#hugeBytes === undefined) return 'asked for'
    return `asked for; the process has ${this.#hugeBytes} bytes on huge pages`
  }

  #numaText(): string {
    const { numaNode } = this.#options.config
    if (numaNode < 0) return 'off'
    const { node: taken, isPossible } = largeBufferPlacement()
    if (!isPossible) return withoutAddon
    if (taken === undefined) return `node ${numaNode}, with the first large buffer`
    if (!taken) return `node ${numaNode} is refused by the system`
    return numaNodeCount() === 1 ? `node ${numaNode}, the only one: unverified` : `node ${numaNode}`
  }
}
