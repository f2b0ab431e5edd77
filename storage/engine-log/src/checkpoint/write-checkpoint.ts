/**
 * Writes a checkpoint while the store keeps running. A point-in-time view of the indexes (index-snapshot.ts) is written
 * in time slices to a temporary file, which then replaces the current checkpoint. Spec: docs/formats/checkpoint-v2.md
 *
 * Invariant: the file is renamed only after the log is durable and committed up to the checkpoint's position, so
 * neither power loss nor truncation can roll back what it contains. Pending compactions are committed at that point
 * too, just before the rename. After a crash between the two, opening finds the temporary file (read-checkpoint.ts).
 */

import { hasCode, MiB } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { type BatchDirectory, checkpointPath, type Log, type LogBase } from '@orbitkv/log'
import { type Clock, type Disk, upkeepPieceBytes } from '@orbitkv/runtime'
import { type LogConfig, piecesPerSlice } from '../config.ts'
import { LeafCopy, leafEntryWords } from '../ordered/leaf-copy.ts'
import { tableCount } from '../point/point-index.ts'
import { hashBits } from '../point/point-table.ts'
import type { PendingCommit } from '../sorted/pending-commit.ts'
import type { IndexParts } from '../versions/index-parts.ts'
import type { KeyspaceIndex } from '../versions/version-index.ts'
import { endsLiveKey, linkWords, newLink } from '../versions/versions.ts'
import { blockKind, type CheckpointHead, stagedCheckpointPath, tailChecksum } from './checkpoint-format.ts'
import { CheckpointWriter, wordsOfBytes } from './checkpoint-writer.ts'
import { IndexSnapshot } from './index-snapshot.ts'

export interface WriteCheckpointOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly config: LogConfig
  readonly log: Log
  readonly parts: IndexParts
  readonly directory: BatchDirectory
  readonly pending: PendingCommit
  /** The destination directory, which must exist. */
  readonly folder: string
  readonly storeId: string
  readonly number: number
  /** The newest batch, which must be closed to further changes. */
  readonly appended: LogBase
  readonly oldestRevision: number
  /** Syncs everything appended to the log so far. */
  readonly sync: () => Promise<unknown>
  /** The position up to which the log can no longer be truncated. */
  readonly settledPosition: () => number
  /** Polled at each time slice. Returning true abandons the checkpoint and leaves no trace. */
  readonly isStopping: () => boolean
  /** How many bytes should have been written by now. While fewer have, time slices are longer. */
  readonly bytesOwed: () => number
  /** The most that one batch has added to `bytesOwed` since the last call. */
  readonly takeBatchBytesOwed: () => number
  /** Yields to the event loop between time slices. It must not sleep while the checkpoint `isBehind` the writers. */
  readonly pause: (isBehind: boolean) => Promise<void>
}

/** Abandons the checkpoint. Caught by `writeCheckpoint`. */
class Stopped extends Error {}

/** Approximate number of hash table entries written per step, a fraction of a time slice. */
const entriesPerStep = 2048
/** A checkpoint that has fallen behind the writers extends a slice by up to this many times `sliceMs`. */
const catchUpFactor = 8
/** Beyond that, it writes this many times what the largest recent batch owes, or large batches would outrun it. */
const catchUpBatches = 2
const catchUpBytesMax = 64 * MiB
/** The file's blocks are filled with items, which cannot span blocks. This many hash table entries form one item. */
const entriesPerItem = 4096
const marksPerItem = 16_384
const itemsPerCheck = 256
/**
 * Maximum event loop iterations to wait for the checkpoint's last batch to commit. If it takes longer, as when replicas
 * are slow, the checkpoint is abandoned.
 */
const settleTurnsMax = 1000

/**
 * Writes a checkpoint and returns its header and size. Returns undefined if it was stopped, the log was truncated or
 * poisoned, or its last batch did not commit in time.
 */
export async function writeCheckpoint(
  options: WriteCheckpointOptions,
): Promise<{ head: CheckpointHead; bytes: number } | undefined> {
  const task = new CheckpointTask(options)
  try {
    await task.write()
    return await task.commit()
  } catch (error) {
    await task.discard()
    if (error instanceof Stopped || hasCode(error, 'engine.poisoned')) return undefined
    throw error
  }
}

class CheckpointTask {
  readonly #options: WriteCheckpointOptions
  readonly #snapshot: IndexSnapshot
  readonly #head: CheckpointHead
  readonly #cutsBefore: number
  readonly #spaces: readonly { readonly space: KeyspaceIndex; readonly live: number; readonly size: number }[]
  readonly #used: readonly number[]
  readonly #links: { readonly from: number; readonly to: number }
  readonly #directoryEntries: number
  readonly #writer: CheckpointWriter
  #isWritten = false
  /** Whether the manifest on disk may be the one that only this checkpoint matches. */
  #mayBeNeeded = false
  #sliceEndMs = Number.NEGATIVE_INFINITY
  #sliceEndBytes = 0
  #catchUpEndBytes = 0

  constructor(options: WriteCheckpointOptions) {
    this.#options = options
    const { disk, clock, log, parts, directory, folder, oldestRevision, number } = options
    const { position, revision, time } = options.appended
    this.#cutsBefore = log.cuts
    const snapshot = new IndexSnapshot(log, parts)
    this.#snapshot = snapshot
    const { tailSegment, tailBytes } = snapshot
    const { generation } = options.pending
    const createdAt = clock.now()
    this.#head = {
      ...{ createdAt, number, generation, oldestRevision, position, revision, time, tailSegment, tailBytes },
      tailChecksum: tailChecksum(log.active.bytes, tailBytes),
    }
    this.#spaces = Array.from(parts.index.spaces(), (space) => ({
      space,
      live: space.index.size,
      size: space.index.size + space.tombstones,
    }))
    this.#used = Array.from({ length: tableCount }, (_, table) => parts.point.usedOf(table))
    this.#links = { from: parts.versions.firstNumber, to: parts.versions.nextNumber }
    this.#directoryEntries = directory.count
    this.#writer = new CheckpointWriter(disk, stagedCheckpointPath(folder), log.randomUint32())
  }

  /**
   * Writes the segment list and the index metadata without yielding, so they reflect the same instant as the snapshot.
   */
  #writeSmall(): void {
    const { log, parts } = this.#options
    const writer = this.#writer
    for (const segment of log.inOrder()) {
      writer.item(blockKind.segments, 15)
      writer.push(segment.number)
      writer.push(segment.seed)
      writer.push(segment.kind === 'log' ? 1 : 2)
      writer.push64(segment.end)
      writer.push64(segment.lastBatch.position)
      writer.push64(segment.lastBatch.revision)
      writer.push64(segment.lastBatch.time)
      writer.push64(parts.superseded.deadBytes(segment.number))
      writer.push64(segment.checkedAt || this.#head.createdAt)
    }
    writer.item(blockKind.pointHash, 3)
    for (const number of parts.point.hash.numbers) writer.push(number)
    parts.point.windows.forEach((segment, start) => {
      writer.item(blockKind.pointWindows, 2)
      writer.push(segment)
      writer.push(start)
    })
    writer.item(blockKind.pointTables, 2 * tableCount)
    for (const used of this.#used) writer.push64(used)
    for (const { space, live, size } of this.#spaces) {
      writer.item(blockKind.spaces, 5)
      writer.push(space.id)
      writer.push64(live)
      writer.push64(size)
    }
  }

  /**
   * Writes every section to the temporary file. Must be called immediately after the constructor, before the indexes
   * change.
   */
  async write(): Promise<void> {
    this.#writeSmall()
    await this.#slice()
    await this.#writeDirectory()
    await this.#writeLinks()
    for (let table = 0; table < tableCount; table++) await this.#writeTable(table)
    for (const { space } of this.#spaces) await this.#writeLeaves(space)
    await this.#writeLateEntries()
    // The bits that mark superseded records are only ever set, so it is harmless to include those set after the
    // snapshot.
    await this.#writeMarks()
  }

  async #writeDirectory(): Promise<void> {
    const { directory } = this.#options
    const writer = this.#writer
    for (let i = 0; i < this.#directoryEntries; i++) {
      if (i % itemsPerCheck === 0 && !this.#hasTimeLeft()) await this.#slice()
      const { position, revision, segment, offset } = directory.at(i)
      writer.item(blockKind.directory, 6)
      writer.push64(position)
      writer.push64(revision)
      writer.push(segment)
      writer.push(offset)
    }
  }

  async #writeLinks(): Promise<void> {
    const { versions } = this.#options.parts
    const writer = this.#writer
    const { from, to } = this.#links
    for (let number = from; number < to; ) {
      if (!this.#hasTimeLeft()) await this.#slice()
      const words = versions.wordsFrom(number, Math.min(itemsPerCheck, to - number))
      writer.item(blockKind.links, words.length)
      writer.pushWords(words, 0, words.length)
      number += words.length / linkWords
    }
  }

  /** Writes one of the point index's hash tables, in descending hash order, which is the order that loading needs. */
  async #writeTable(table: number): Promise<void> {
    const { point } = this.#options.parts
    const writer = this.#writer
    const hashes = 2 ** hashBits
    const steps = Math.max(1, Math.ceil(this.#used[table] / entriesPerStep))
    const step = Math.ceil(hashes / steps)
    for (let to = hashes; to > 0; to -= step) {
      if (!this.#hasTimeLeft()) await this.#slice()
      const entries = point.copyDown(table, [Math.max(0, to - step), to], this.#snapshot)
      for (let start = 0; start < entries.length; start += 3 * entriesPerItem) {
        const end = Math.min(entries.length, start + 3 * entriesPerItem)
        writer.item(blockKind.pointEntries, 2 + end - start)
        writer.push(table)
        writer.push((end - start) / 3)
        writer.pushWords(entries, start, end)
      }
    }
  }

  /**
   * Writes a keyspace's ordered index, leaf by leaf. It stops at the key that is last now, because concurrent writes
   * could otherwise keep adding leaves forever.
   */
  async #writeLeaves({ id, index }: KeyspaceIndex): Promise<void> {
    const writer = this.#writer
    const leaf = new LeafCopy()
    const { records } = this.#options.parts
    if (!index.select(index.size - 1)) return
    const { segment, offset8 } = index
    const last = records.isIntact(segment, offset8) ? records.keyCopy(segment, offset8) : undefined
    const copyLeaf = (key: Uint8Array): Uint8Array | undefined =>
      records.trust.run('refuse', () =>
        index.copyLeaf(key, leaf, this.#snapshot.locateLive, this.#snapshot.isSegmentSettled),
      )
    let from: Uint8Array | undefined = new Uint8Array(0)
    while (from !== undefined && (last === undefined || compareKeys(from, last) <= 0)) {
      if (!this.#hasTimeLeft()) await this.#slice()
      const next: Uint8Array | undefined = copyLeaf(from)
      if (leaf.count > 0) {
        const words = leaf.count * leafEntryWords
        writer.item(blockKind.leaves, 3 + wordsOfBytes(leaf.prefix) + wordsOfBytes(from) + words)
        writer.push(id)
        writer.push(leaf.slots)
        writer.push(leaf.count)
        writer.pushBytes(leaf.prefix)
        writer.pushBytes(from)
        writer.pushWords(leaf.words, 0, words)
      }
      from = next
    }
  }

  /**
   * Writes the keys that existed when the checkpoint started and have been deleted since. They may have left the
   * ordered index before their leaf was written.
   */
  async #writeLateEntries(): Promise<void> {
    const { versions, records } = this.#options.parts
    const writer = this.#writer
    const link = newLink()
    for (let number = this.#links.to, end = versions.nextNumber; number < end; number++) {
      if (number % itemsPerCheck === 0 && !this.#hasTimeLeft()) await this.#slice()
      versions.load(number, link)
      if (!endsLiveKey(link)) continue
      const { olderSegment, olderOffset8 } = link
      // Skip a key that was created or recreated after the snapshot. Only a key's first delete since then matters.
      const isRecent = this.#snapshot.isAfter(olderSegment, olderOffset8)
      if (isRecent && records.read(olderSegment, olderOffset8).createRevision > this.#head.revision) continue
      const entry = this.#snapshot.locateLive(olderSegment, olderOffset8)
      if (entry === undefined) continue
      writer.item(blockKind.lateEntries, 3)
      writer.push(link.keyspace)
      writer.push(entry.segment)
      writer.push(entry.offset8)
    }
  }

  async #writeMarks(): Promise<void> {
    const { log, parts } = this.#options
    const writer = this.#writer
    for (const { number } of [...log.inOrder()]) {
      const marks = parts.superseded.marksOf(number)
      if (marks === undefined) continue
      for (let from = 0; from < marks.length; from += marksPerItem) {
        if (!this.#hasTimeLeft()) await this.#slice()
        const to = Math.min(from + marksPerItem, marks.length)
        writer.item(blockKind.superseded, 4 + to - from)
        writer.push(number)
        writer.push(marks.length)
        writer.push(from)
        writer.push(to - from)
        writer.pushWords(marks, from, to)
      }
    }
  }

  async commit(): Promise<{ head: CheckpointHead; bytes: number }> {
    const { disk, clock, log, pending, folder, storeId, sync, settledPosition } = this.#options
    const bytes = await this.#writer.finish(storeId, this.#head)
    this.#isWritten = true
    await sync()
    this.#throwIfStopped()
    for (let turns = 0; settledPosition() < this.#head.position; turns++) {
      if (turns === settleTurnsMax) throw new Stopped()
      await clock.turn()
      this.#throwIfStopped()
    }
    const commitsManifest = pending.bytes > 0
    try {
      if (commitsManifest) await pending.commit()
      await disk.replace(stagedCheckpointPath(folder), checkpointPath(folder))
      await disk.syncDirectory(folder)
    } catch (error) {
      this.#mayBeNeeded = commitsManifest && (pending.bytes === 0 || log.poison !== undefined)
      // No later checkpoint may be staged beside the outdated one, since opening would take it for a committed one.
      throw this.#mayBeNeeded ? log.poisonWith(error) : error
    }
    return { head: this.#head, bytes }
  }

  async discard(): Promise<void> {
    const { disk, folder } = this.#options
    const staged = stagedCheckpointPath(folder)
    if (!this.#isWritten) await this.#writer.discard()
    else if (!this.#mayBeNeeded && disk.exists(staged)) await disk.discard(staged)
  }

  #hasTimeLeft(): boolean {
    const { clock, config, bytesOwed } = this.#options
    const overMs = clock.monotonic() - this.#sliceEndMs
    const { bytes } = this.#writer
    if (overMs < 0 && bytes < this.#sliceEndBytes) return true
    return bytes < bytesOwed() && (overMs < catchUpFactor * config.sliceMs || bytes < this.#catchUpEndBytes)
  }

  /** Yields to the event loop, then starts the next time slice. */
  async #slice(): Promise<void> {
    const { clock, config, pause, bytesOwed, takeBatchBytesOwed } = this.#options
    await this.#writer.syncSome()
    await pause(this.#writer.bytes < bytesOwed())
    this.#throwIfStopped()
    this.#sliceEndMs = clock.monotonic() + config.sliceMs / piecesPerSlice
    this.#sliceEndBytes = this.#writer.bytes + upkeepPieceBytes
    this.#catchUpEndBytes = this.#writer.bytes + Math.min(catchUpBatches * takeBatchBytesOwed(), catchUpBytesMax)
  }

  #throwIfStopped(): void {
    this.#options.parts.records.trust.assertTrusted()
    if (this.#options.isStopping() || this.#options.log.cuts !== this.#cutsBefore) throw new Stopped()
  }
}
