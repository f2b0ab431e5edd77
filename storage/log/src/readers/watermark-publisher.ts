/**
 * Tells read-only openers how far they may read the log, by writing the watermark file (published-watermark.ts).
 *
 * Writing the watermark costs about as much as a small batch, so only while a reader is registered is it written every
 * time batches become visible. Ten times a second the writer checks for readers and writes the watermark if it has
 * changed, so readers that cannot register, for lack of write access, are never far behind.
 *
 * A writer that has published nothing for a while is dormant. It does not look for readers, and instead treats its next
 * batch as if it had some.
 */

import { OrbitError } from '@orbitkv/base'
import { type Clock, type Disk, every, type Timer } from '@orbitkv/runtime'
import { readersFolder } from '../layout.ts'
import type { Log, LogAddress } from '../log.ts'
import { updateMode, WatermarkWriter } from './published-watermark.ts'
import { countReaders } from './registration.ts'

export const readerPollMs = 100
const idlePollsMax = 20
/** A dormant writer only notices that a compaction has replaced segments. */
const dormantPollMs = 1000

export interface WatermarkPublisherOptions {
  readonly disk: Disk
  readonly clock: Clock
  /** The directory of the store. */
  readonly path: string
  readonly log: Log
}

/** The position and end address of the newest batch that is visible to reads. */
export interface PublishedEnd {
  readonly position: number
  readonly segment: number
  readonly end: number
}

export class WatermarkPublisher {
  readonly #options: WatermarkPublisherOptions
  #writer = 0
  #file: WatermarkWriter | undefined
  #published: PublishedEnd = { position: 0, segment: 0, end: 0 }
  #written: PublishedEnd | undefined
  #writtenGeneration = 0
  #idlePolls = 0
  #updateMode: number = updateMode.opening
  #timer: Timer | undefined
  #readers = 0

  /** Like the constructor, but a server creates the readers' directory off its event loop. */
  static async open(options: WatermarkPublisherOptions): Promise<WatermarkPublisher> {
    // Each write of the watermark tries again.
    await options.disk.makeDirectoryAsync?.(`${options.path}/${readersFolder}`).catch(() => {})
    return new WatermarkPublisher(options)
  }

  /**
   * Writes a watermark in `opening` mode, which tells readers not to trust the uncommitted end of the log. Construct
   * the publisher before modifying the log.
   */
  constructor(options: WatermarkPublisherOptions) {
    this.#options = options
    this.#write()
  }

  get readers(): number {
    if (this.#isDormant) this.#countReaders()
    return this.#readers
  }

  /** Whether a batch must be in its file before it is published. */
  get isImmediate(): boolean {
    return this.#updateMode === updateMode.immediate
  }

  get #isDormant(): boolean {
    return this.#idlePolls >= idlePollsMax
  }

  /** Called once the store is open, with the position of the newest visible batch and the address at which it ends. */
  start(position: number, { segment, bytes }: LogAddress): void {
    this.#published = { position, segment, end: bytes }
    this.#updateMode = updateMode.periodic
    this.#wake()
  }

  /** Called whenever batches become visible to reads, before their writes are acknowledged. */
  published(end: PublishedEnd): void {
    this.#published = end
    if (this.isImmediate) this.#write()
    if (this.#isDormant) this.#wake()
  }

  /** Writes the final watermark for any remaining readers. */
  close(): void {
    this.#timer?.cancel()
    this.#idlePolls = 0
    if (this.#updateMode !== updateMode.opening) {
      this.#updateMode = updateMode.periodic
      this.#write()
    }
    this.#file?.close()
    this.#file = undefined
  }

  #wake(): void {
    this.#idlePolls = 0
    this.#pollEvery(readerPollMs)
    this.#poll()
  }

  #pollEvery(periodMs: number): void {
    this.#timer?.cancel()
    this.#timer = every(this.#options.clock, periodMs, () => this.#poll())
  }

  #poll(): void {
    const { log } = this.#options
    const isWritten = this.#written === this.#published && this.#writtenGeneration === log.contents.generation
    if (this.#isDormant) {
      if (!isWritten) this.#wake()
      return
    }
    this.#countReaders()
    this.#idlePolls = isWritten && this.#readers === 0 ? this.#idlePolls + 1 : 0
    if (this.#isDormant) this.#pollEvery(dormantPollMs)
    const before = this.#updateMode
    this.#updateMode = this.#readers > 0 || this.#isDormant ? updateMode.immediate : updateMode.periodic
    if (isWritten && this.#updateMode === before) return
    this.#write()
    if (this.#updateMode === before || this.isImmediate) return
    // A reader that registered after the count may have read the previous watermark, which promised immediate updates.
    this.#countReaders()
    if (this.#readers === 0) return
    this.#updateMode = updateMode.immediate
    this.#write()
  }

  #countReaders(): void {
    const { disk, path } = this.#options
    try {
      this.#readers = countReaders(disk, path)
    } catch (error) {
      // Keep the previous count. The next poll tries again.
      if (!(error instanceof OrbitError)) throw error
    }
  }

  /** Writes the watermark. A disk error only delays readers and does not affect the store. */
  #write(): void {
    const { disk, path, log } = this.#options
    const { position, segment, end } = this.#published
    const { generation } = log.contents
    try {
      this.#file ??= new WatermarkWriter(disk, path)
      this.#writer ||= (this.#file.previousWriter + 1) >>> 0
      const capacity = log.segments[segment]?.capacity ?? 0
      this.#file.write({
        writer: this.#writer,
        updateMode: this.#updateMode,
        position,
        generation,
        segment,
        bytes: end,
        capacity,
      })
      this.#written = this.#published
      this.#writtenGeneration = generation
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      this.#written = undefined
      this.#file?.close()
      this.#file = undefined
    }
  }
}
