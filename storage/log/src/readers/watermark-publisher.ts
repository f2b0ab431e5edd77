/**
 * Tells read-only openers how far they may read the log, by writing the watermark file (published-watermark.ts).
 *
 * Writing the watermark costs about as much as a small batch, so only while a reader is registered is it written every
 * time batches become visible. Ten times a second the writer checks for readers and writes the watermark if it has
 * changed, so readers that cannot register, for lack of write access, are never far behind.
 */

import { OrbitError } from '@orbitkv/base'
import { type Clock, type Disk, every, type Timer } from '@orbitkv/runtime'
import { readersFolder } from '../layout.ts'
import type { Log, LogAddress } from '../log.ts'
import { updateMode, WatermarkWriter } from './published-watermark.ts'
import { countReaders } from './registration.ts'

export const readerPollMs = 100
/** An idle replica polls less often, since a node may have thousands and each lists a directory. A reader waits for a second. */
const idlePollMs = 6 * readerPollMs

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
  #pollMs = 0
  #updateMode: number = updateMode.opening
  #timer: Timer | undefined
  readers = 0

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

  /** Called once the store is open, with the position of the newest visible batch and the address at which it ends. */
  start(position: number, { segment, bytes }: LogAddress): void {
    this.#published = { position, segment, end: bytes }
    this.#updateMode = updateMode.periodic
    this.#poll()
  }

  /** Called whenever batches become visible to reads, before their writes are acknowledged. */
  published(end: PublishedEnd): void {
    this.#published = end
    if (this.#updateMode === updateMode.immediate) this.#write()
    else if (this.#pollMs === idlePollMs) this.#pollEvery(readerPollMs)
  }

  /** Writes the final watermark for any remaining readers. */
  close(): void {
    this.#timer?.cancel()
    this.#pollMs = 0
    if (this.#updateMode !== updateMode.opening) {
      this.#updateMode = updateMode.periodic
      this.#write()
    }
    this.#file?.close()
    this.#file = undefined
  }

  #pollEvery(periodMs: number): void {
    if (periodMs === this.#pollMs) return
    this.#pollMs = periodMs
    this.#timer?.cancel()
    this.#timer = every(this.#options.clock, periodMs, () => this.#poll())
  }

  #poll(): void {
    const { log } = this.#options
    const isWritten = this.#written === this.#published && this.#writtenGeneration === log.contents.generation
    this.#pollEvery(isWritten && log.isReplica ? idlePollMs : readerPollMs)
    this.#countReaders()
    const before = this.#updateMode
    this.#updateMode = this.readers > 0 ? updateMode.immediate : updateMode.periodic
    if (isWritten && this.#updateMode === before) return
    this.#write()
    if (this.#updateMode === before || this.readers > 0) return
    // A reader that registered after the count may have read the previous watermark, which promised immediate updates.
    this.#countReaders()
    if (this.readers === 0) return
    this.#updateMode = updateMode.immediate
    this.#write()
  }

  #countReaders(): void {
    const { disk, path } = this.#options
    try {
      this.readers = countReaders(disk, path)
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
