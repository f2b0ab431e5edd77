/**
 * The segments that take no more appends, on their way to being sealed. They are written once no direct write is running.
 * Only log.ts uses it.
 *
 * Invariant: a segment keeps its image until its bytes are known to be in its file.
 */

import { OrbitError } from '@orbitkv/base'
import type { Disk } from '@orbitkv/runtime'
import type { Log } from './log.ts'
import type { LogWriter } from './log-writer.ts'
import type { Segment } from './segments/segment.ts'

/** Trailing zeros up to this fraction of a full segment are not worth truncating. */
const zerosLeftShare = 1 / 256

type SealedLog = Pick<Log, 'active' | 'segments' | 'seal'>

export class FullSegments {
  readonly #disk: Disk
  readonly #log: SealedLog
  readonly #writer: LogWriter
  /** Both are oldest first. */
  #unwritten: Segment[] = []
  #unsealed: Segment[] = []

  constructor(disk: Disk, log: SealedLog, writer: LogWriter) {
    this.#disk = disk
    this.#log = log
    this.#writer = writer
  }

  add(segment: Segment): void {
    this.#unwritten.push(segment)
  }

  /** Forgets the segments from `first` on, after a truncation or at the close. */
  forgetFrom(first: number): void {
    this.#unwritten = this.#unwritten.filter(({ number }) => number < first)
    this.#unsealed = this.#unsealed.filter(({ number }) => number < first)
  }

  /** Writes the segments, and moves the writer on to the active one. */
  write(): void {
    if (this.#unwritten.length === 0) return
    this.#writer.assertHealthy()
    const full = this.#unwritten.filter((segment) => this.#isInLog(segment))
    for (const segment of full) this.#writer.write(segment)
    this.#unwritten = []
    this.#writer.begin(this.#log.active, true)
    this.#unsealed.push(...full)
    this.seal()
  }

  /** Writes all segments, the active one included. Resolves to false if a sync must do or confirm that instead. */
  async writeOffLoop(): Promise<boolean> {
    if (this.#writer.isWritingDirectly) return false
    this.write()
    this.#writer.write()
    return this.#writer.written([...this.#unsealed.filter((segment) => this.#isInLog(segment)), this.#log.active])
  }

  /** Seals the written segments. On a disk that queues writes, that happens once they are known to be in their files. */
  seal(): void {
    if (this.#unsealed.length === 0) return
    this.#unsealed = this.#unsealed.filter((segment) => this.#isInLog(segment))
    for (const segment of this.#unsealed) void this.#seal(segment)
  }

  async #seal(segment: Segment): Promise<void> {
    try {
      truncateZeros(segment)
      if (this.#disk.queuesWrites === true) {
        const isWritten = (await this.#writer.written([segment])) || segment.durableEnd >= segment.end
        if (!isWritten || !this.#unsealed.includes(segment) || !this.#isInLog(segment)) return
      }
      this.#log.seal(segment)
    } catch (error) {
      // The segment keeps its zeros and its image, which must not fail a commit.
      if (!(error instanceof OrbitError)) throw error
    }
    this.#unsealed = this.#unsealed.filter((other) => other !== segment)
  }

  #isInLog(segment: Segment): boolean {
    return this.#log.segments[segment.number] === segment
  }
}

/** Truncates a full segment's trailing zeros, but only if there are many: on some systems truncation blocks on the disk. */
function truncateZeros(segment: Segment): void {
  if (segment.zeroedEnd - segment.end <= segment.capacity * zerosLeftShare) return
  segment.file.truncate(segment.end)
  segment.zeroedEnd = segment.end
}
