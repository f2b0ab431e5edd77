/**
 * Pins files while they are being copied. A file that compaction has replaced stays on disk until its last holder releases
 * it; reads, writes and compaction are not delayed. Closing or crashing ends all holds, and the next open removes the
 * leftover files.
 */

import { assert } from '@orbitkv/base'
import type { FilesHold, HeldFile } from '@orbitkv/engine'
import { type Disk, memoryBytesPerStore, readOrZeros } from '@orbitkv/runtime'
import { segmentFileName, shardDirectoryOf } from './layout.ts'
import type { Log } from './log.ts'
import { rewriteIdOf } from './manifest.ts'
import { segmentHeaderBytes } from './segments/format.ts'
import type { BatchHead } from './segments/scan.ts'
import { decodeHeader, type Segment } from './segments/segment.ts'

interface Held {
  readonly bytes: number
  holders: number
  /** The store no longer uses the file. */
  isObsolete: boolean
}

interface BatchEnd {
  readonly segment: Segment
  readonly head: BatchHead
}

export interface HoldSource {
  readonly disk: Disk
  /** The directory of the store. */
  readonly path: string
  readonly storeId: string
  readonly log: Log
}

/**
 * Whether a copy should drop a file from the page cache as it goes, so that it does not push out what requests use. Pages
 * that reads have mapped stay in any case. A table's file is read without a mapping, so it is left alone.
 */
export function dropsCopied({ kind }: HeldFile, totalBytes: number): boolean {
  return kind !== 'table' && totalBytes > memoryBytesPerStore()
}

export class HeldFiles {
  readonly #source: HoldSource
  readonly #held = new Map<string, Held>()
  readonly #rewriteId: string | undefined
  #isEnded = false

  constructor(source: HoldSource) {
    this.#source = source
    this.#rewriteId = rewriteIdOf(source.disk, source.path)
  }

  /**
   * Pins all live files, including the log up to position `upTo`. `newest` is the batch at that position, if it is still in
   * the log. `oldestTime` is the time of the oldest readable revision.
   */
  hold(upTo: number, newest: BatchEnd | undefined, oldestTime: number): FilesHold {
    const { storeId, log } = this.#source
    // The generation counts manifests on disk, which may lag behind compaction. Zero must mean a store never compacted.
    const contents = {
      ...log.contents,
      generation: Math.max(log.contents.generation, log.contents.logStart > 1 ? 1 : 0),
    }
    const isInLog = newest !== undefined && newest.head.position === upTo
    const { position, revision, time } = isInLog ? newest.head : contents.base
    assert(position === upTo, 'the published position is in the log or at its base')
    const files = [...this.#sortedFiles(), ...(isInLog ? this.#logFiles(newest) : [])]
    // Until the first compaction, the log holds the store's whole history.
    const isComplete = contents.generation === 0
    const oldest = { revision: isComplete ? 0 : contents.oldestRevision, time: isComplete ? 0 : oldestTime }
    for (const { path, bytes } of files) {
      const held = this.#held.get(path) ?? { bytes, holders: 0, isObsolete: false }
      held.holders++
      this.#held.set(path, held)
    }
    const left = new Set(files)
    const release = async (some: readonly HeldFile[] = files): Promise<void> => {
      for (const file of some) if (left.delete(file) && !this.#isEnded) await this.#release(file.path)
    }
    const identity = { storeId, rewriteId: this.#rewriteId, batchOffset: isInLog ? newest.head.offset : undefined }
    return { ...identity, files, contents, position, revision, time, oldest, release }
  }

  /** Removes a file that the store no longer uses, now or when its last holder releases it. */
  async discard(path: string): Promise<void> {
    const held = this.#held.get(path)
    if (held === undefined) await this.#source.disk.discard(path)
    else held.isObsolete = true
  }

  /** Disk space used by files that the store no longer needs but that are still pinned. */
  get leftBehindBytes(): number {
    let sum = 0
    for (const { bytes, isObsolete } of this.#held.values()) if (isObsolete) sum += bytes
    return sum
  }

  /** Called on close. Later releases remove nothing, because a reopened store may reuse the file names. */
  end(): void {
    this.#isEnded = true
  }

  async #release(path: string): Promise<void> {
    const held = this.#held.get(path)
    assert(held !== undefined, 'a released file is held')
    if (--held.holders > 0) return
    this.#held.delete(path)
    if (held.isObsolete) await this.#source.disk.discard(path)
  }

  #sortedFiles(): HeldFile[] {
    const { path: folder, log } = this.#source
    return log.contents.sorted.map(({ number, bytes }) => {
      const path = `${shardDirectoryOf(folder)}/${segmentFileName(number, 'sorted')}`
      const segment = log.segments[number]
      // A segment that compaction has just committed may not be in the log yet.
      const seed = segment?.kind === 'sorted' ? segment.seed : this.#readSeed(path)
      return { kind: 'sorted', number, seed, path, bytes }
    })
  }

  #logFiles({ segment: last, head }: BatchEnd): HeldFile[] {
    const { log } = this.#source
    const files: HeldFile[] = []
    for (const { kind, number, seed, file, end } of log.inOrder()) {
      if (kind !== 'log' || number < log.contents.logStart || number > last.number) continue
      const bytes = number === last.number ? head.offset + head.batchBytes : end
      files.push({ kind, number, seed, path: file.path, bytes })
    }
    return files
  }

  #readSeed(path: string): number {
    const file = this.#source.disk.open(path, 'read')
    try {
      const image = new Uint8Array(segmentHeaderBytes)
      const header = decodeHeader(path, image, readOrZeros(file, image, 0, segmentHeaderBytes, 0))
      return 'problem' in header ? 0 : header.seed
    } finally {
      file.close()
    }
  }
}
