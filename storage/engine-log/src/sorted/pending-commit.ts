/**
 * The compactions that have taken effect in memory, but not yet in the segment manifest on disk.
 *
 * A compaction moves records, so a checkpoint is valid only with the manifest that it was written for. To keep the
 * checkpoint usable, the manifest is left as it is, and the input files are kept, until the next checkpoint is complete.
 * A crash meanwhile loses only the compactions' work: their outputs are unlisted files, which opening removes.
 *
 * Invariant: `log.contents` lists the segments in memory, and its `generation` is that of the manifest on disk.
 */

import {
  commitSegmentManifest,
  type HeldFiles,
  type Log,
  type Segment,
  type SegmentManifest,
  shardDirectoryOf,
  stageSegmentManifest,
} from '@orbitkv/log'
import type { Disk } from '@orbitkv/runtime'

export interface PendingCommitOptions {
  readonly disk: Disk
  readonly path: string
  readonly storeId: string
  readonly log: Log
}

export class PendingCommit {
  /** Total size of the input files that the manifest on disk still lists. */
  bytes = 0
  readonly #options: PendingCommitOptions
  readonly #held: HeldFiles
  /** Input files that are no longer in `log.contents`. */
  readonly #files: string[] = []

  constructor(options: PendingCommitOptions, held: HeldFiles) {
    this.#options = options
    this.#held = held
  }

  /** The generation of the manifest once it lists the segments in memory. */
  get generation(): number {
    return this.#options.log.contents.generation + (this.bytes > 0 ? 1 : 0)
  }

  /** The input files that the manifest on disk may still list. */
  get listedFiles(): readonly string[] {
    return this.bytes > 0 ? this.#files : []
  }

  /** Takes over the input files of a compaction. `isListed` says whether the manifest on disk still lists them. */
  add(inputs: readonly Segment[], isListed: boolean): void {
    for (const { file, end } of inputs) {
      this.#files.push(file.path)
      if (isListed) this.bytes += end
    }
  }

  /**
   * Replaces the manifest on disk. If the replacement itself fails, either manifest may be there, so the log is poisoned
   * and the files of both must be kept.
   */
  async commit(contents: SegmentManifest = this.#options.log.contents): Promise<void> {
    const { disk, path, storeId, log } = this.#options
    const directory = shardDirectoryOf(path)
    const next = { ...contents, generation: log.contents.generation + 1 }
    await disk.syncDirectory(directory)
    await stageSegmentManifest(disk, directory, storeId, next)
    try {
      await commitSegmentManifest(disk, directory)
    } catch (error) {
      throw log.poisonWith(error)
    }
    log.contents = next
    this.bytes = 0
  }

  /** Takes kept input files out of the page cache, where they would outlast the inputs of the next pass. */
  async dropCached(inputs: readonly Segment[]): Promise<void> {
    for (const { file, end } of inputs) {
      const reopened = this.#options.disk.open(file.path, 'read')
      await reopened.dropCached(0, end).finally(() => reopened.close())
    }
  }

  /** Removes the input files, unless the manifest on disk lists them. */
  async removeInputs(): Promise<void> {
    if (this.bytes > 0) return
    for (const file of this.#files.splice(0)) await this.#held.discard(file)
  }
}
