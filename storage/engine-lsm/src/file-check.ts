/** One verification of sorted files. It reads in large pieces, off the event loop and past the block cache. */

import { KiB } from '@orbitkv/base'
import { type Pace, retryCold } from '@orbitkv/engine'
import type { Block } from './files/block.ts'
import type { OpenFiles } from './files/file-bytes.ts'
import { RunSource } from './files/run-source.ts'
import { type ReadAhead, SortedFile } from './files/sorted-file.ts'
import type { FileMeta } from './manifest.ts'
import { Merge, type Source } from './merge.ts'

/** A check yields to the event loop after this many bytes or entries. */
const slice = { bytes: 512 * KiB, entries: 8192 }
const firstKey = new Uint8Array(0)

/** The part of a tree's state that is in memory. */
export interface Unflushed {
  /** Newest first. */
  readonly memtables: readonly Source[]
  /** Whether the tree has changed since the sources were made. */
  readonly isOutdated: () => boolean
}

export class FileCheck {
  /** The files that were read to their end. */
  readonly checked = new Set<FileMeta>()
  /** The bytes read since the last pause. */
  unpacedBytes = 0
  /** Their size once they are decompressed, which sets the time that they take. */
  decodedBytes = 0
  readonly #openFiles: OpenFiles
  readonly #pace: Pace

  constructor(openFiles: OpenFiles, pace: Pace) {
    this.#openFiles = openFiles
    this.#pace = pace
  }

  /**
   * Merges runs, and resolves to the number of keys with each first byte, or to undefined once the state is outdated.
   * Damage is `engine.corrupt`.
   */
  async read(runs: readonly (readonly FileMeta[])[], state: Unflushed): Promise<number[] | undefined> {
    const opened = runs.map((files) => files.map((meta) => new CheckedFile(meta, this.#openFiles, this)))
    const merge = new Merge([...state.memtables, ...opened.map((files) => new RunSource(files))], false)
    const counts = new Array<number>(256).fill(0)
    let hasEntry: boolean | undefined
    // A move that misses leaves the merge where it was, so the next attempt continues from there.
    const readSlice = (): boolean => {
      if (state.isOutdated()) return false
      for (let entries = 0; entries < slice.entries && this.decodedBytes < slice.bytes; entries++) {
        hasEntry = hasEntry === undefined ? merge.seek(firstKey) : merge.next()
        if (!hasEntry) break
        const { bytes, keyStart, valueEnd } = merge.entry
        if (valueEnd >= 0) counts[bytes[keyStart]!]!++
      }
      return true
    }
    try {
      while (hasEntry !== false && (await retryCold(readSlice))) {
        await this.#pace(Math.round(this.unpacedBytes))
        this.unpacedBytes = 0
        this.decodedBytes = 0
      }
      return hasEntry === false ? counts : undefined
    } finally {
      merge.close()
      for (const file of opened.flat()) file.close()
    }
  }
}

class CheckedFile extends SortedFile {
  readonly #check: FileCheck

  constructor(meta: FileMeta, openFiles: OpenFiles, check: FileCheck) {
    super(meta, openFiles)
    this.#check = check
  }

  override loadBlock(index: number, into: Block, fillsCache: boolean, ahead?: ReadAhead): void {
    super.loadBlock(index, into, fillsCache, ahead)
    this.#check.unpacedBytes += this.meta.bytes / this.blockCount
    this.#check.decodedBytes += into.end - into.start
    if (index === this.blockCount - 1) this.#check.checked.add(this.meta)
  }
}
