/**
 * Everything that writes versions to the table: draining the overlay, and dropping history.
 *
 * Invariants:
 * 1. A table write ends at a batch boundary, unless that batch is durable in the log. A crash never shows part of one.
 * 2. The metadata is written with the entries that it counts.
 * 3. A step that throws a miss (loads.ts of @orbitkv/engine) has written nothing, and can be repeated.
 */

import { compareBytes, copyBytes, keyAfter } from '@orbitkv/bytes'
import { readEach, TableBatch } from '@orbitkv/engine'
import {
  idOf,
  parseUndoKey,
  scratchKey,
  section,
  setKeyOf,
  setUndoKey,
  undoKind,
  undoPrefixBytes,
  undoRevisionOf,
  undoStart,
} from './keys.ts'
import type { Overlay, Pending, PendingRange, PendingVersion } from './overlay.ts'
import type { Sources } from './scan.ts'
import { copyMeta, countsOf, type Meta, type StoredVersions } from './stored.ts'
import { putVersion, type Version } from './version.ts'

/** Keys processed per step of a large range delete, or of dropping history. */
const keysPerStep = 512
const keysPerCheck = 32
/** One step drains the logged batches that hold this many changes, since it must first load what each replaces. */
const changesPerStep = 1024
/** A batch buffer that has grown beyond this is not kept. */
const keptBatchBytesMax = 8 * 1024 * 1024

export interface LogMarks {
  readonly publishedPosition: number
  readonly publishedRevision: number
  readonly publishedTime: number
  readonly durablePosition: number
  readonly oldestRevision: number
}

/** Looks up the versions that pending changes replace. No range delete may be pending before them. */
export function link({ stored, overlay }: Sources, changes: readonly Pending[]): void {
  readEach(changes.length, (index) => {
    const pending = changes[index] as PendingVersion
    if (pending.isLinked) return
    const { keyspace, bytes, keyStart, valueStart } = pending.version
    overlay.link(pending, stored.newest(keyspace, bytes, keyStart, valueStart))
  })
}

export class Applier {
  /** The size of dropped old versions, whose space only the table's compaction reclaims. The reader of this field resets it. */
  droppedBytes = 0
  /** The size of the undo entries that were dropped since the store was opened. */
  retiredBytes = 0
  readonly #stored: StoredVersions
  readonly #overlay: Overlay
  readonly #marks: LogMarks
  #batch = new TableBatch()
  /** The size of old versions that the batch drops without an undo entry, since no retained state needs them. */
  #batchDroppedBytes = 0
  /** Where the range delete at the head of the overlay continues. */
  #rangeResume: string | undefined
  /** No undo entry sorts before this key. Starting here avoids the table's own tombstones. */
  #undoResume: Buffer
  #undoResumeRevision: number

  constructor({ stored, overlay }: Sources, marks: LogMarks) {
    this.#stored = stored
    this.#overlay = overlay
    this.#marks = marks
    this.#undoResumeRevision = stored.meta.undoFrom
    this.#undoResume = undoStart(stored.meta.undoFrom)
  }

  /** The number of published changes that are not in the table yet. */
  get backlog(): number {
    return this.#overlay.countUpTo(this.#marks.publishedPosition)
  }

  /** The next large range delete, if it is published. */
  get range(): PendingRange | undefined {
    const range = this.#overlay.firstRange
    return range !== undefined && range.position <= this.#marks.publishedPosition ? range : undefined
  }

  /** Whether `drain` can do nothing until the log is synced. */
  get needsSync(): boolean {
    return (this.range?.position ?? 0) > this.#marks.durablePosition
  }

  /** Makes at most one table write. True if the table then holds everything published. */
  drain(): boolean {
    if (this.needsSync) return false
    const { range } = this
    const { publishedPosition, publishedRevision, publishedTime, oldestRevision } = this.#marks
    const before = this.#stored.meta
    if (range === undefined && publishedPosition <= before.position && oldestRevision === before.oldestRevision)
      return true
    const meta = this.#begin()
    const { queue } = this.#overlay
    let count = range === undefined ? this.backlog : queue.indexOf(range)
    const last = count > changesPerStep ? (queue[changesPerStep - 1] as PendingVersion) : undefined
    const isPartial = last?.time !== undefined && last.position < (range?.position ?? publishedPosition)
    if (isPartial) count = this.#overlay.countUpTo(last.position)
    const changes = queue.slice(0, count) as PendingVersion[]
    link({ stored: this.#stored, overlay: this.#overlay }, changes)
    for (const { version, previous, time } of changes) {
      // The skips of a logged change were computed before it, or an earlier change of its key, was linked.
      if (time !== undefined && previous !== undefined) version.skipFrom(previous)
      this.#replace(meta, previous, version)
    }
    let rangeResume: string | undefined
    if (isPartial) {
      Object.assign(meta, { position: last.position, revision: last.revision, time: last.time, resumeIndex: undefined })
    } else if (range === undefined) {
      Object.assign(meta, { position: publishedPosition, revision: publishedRevision, time: publishedTime })
      meta.resumeIndex = undefined
    } else {
      Object.assign(meta, { position: range.position - 1, revision: range.revision, resumeIndex: range.index })
      // A range delete reads the table, so write the changes before it first, separately.
      if (count === 0) {
        rangeResume = this.#deleteSome(meta, range)
        if (rangeResume === undefined) count = 1
      }
    }
    this.#write(meta)
    this.droppedBytes += this.#batchDroppedBytes
    this.#rangeResume = rangeResume
    if (count > 0) this.#overlay.shift(count)
    return range === undefined && !isPartial
  }

  /** Drops some of the undo entries and tombstones that no retained state needs. True if none is left. */
  retire(isOver?: () => boolean): boolean {
    const stored = this.#stored
    const { oldestRevision } = this.#marks
    if (stored.meta.undoVersions === 0 && stored.total('deleted') === 0) return true
    const end = undoStart(oldestRevision + 1)
    const { keys, bytes, isDone } = this.#undoEntries(end, isOver)
    if (keys.length > 0) this.#drop(keys, bytes)
    this.#undoResume = isDone ? end : Buffer.from(keyAfter(keys.at(-1) as Buffer))
    this.#undoResumeRevision = oldestRevision + 1
    return isDone
  }

  #begin(): Meta {
    if (this.#batch.bytes.length > keptBatchBytesMax) this.#batch = new TableBatch()
    this.#batch.clear()
    this.#batchDroppedBytes = 0
    return { ...copyMeta(this.#stored.meta), oldestRevision: this.#marks.oldestRevision }
  }

  #write(meta: Meta): void {
    this.#stored.write(this.#batch, { ...meta, undoFrom: undoRevisionOf(this.#undoResume) })
  }

  /** Returns the id to continue at, or undefined if the range is empty. */
  #deleteSome(meta: Meta, { keyspace, start, end, revision }: PendingRange): string | undefined {
    const entries = this.#stored.scan(
      section.live,
      keyspace,
      { start: this.#rangeResume ?? start, end },
      false,
      keysPerStep,
    )
    for (const { version } of entries) this.#replace(meta, version, version.deletedAt(revision))
    return entries.at(-1)?.id
  }

  #replace(meta: Meta, previous: Version | undefined, version: Version): void {
    const counts = countsOf(meta, version.keyspace)
    const isPut = version.kind === 'put'
    putVersion(this.#batch, scratchKey, setKeyOf(isPut ? section.live : section.deleted, version), version)
    if (previous?.kind !== version.kind) {
      counts[isPut ? 'live' : 'deleted']++
      if (previous !== undefined) {
        counts[isPut ? 'deleted' : 'live']--
        this.#addScratchKey(setKeyOf(isPut ? section.deleted : section.live, version), -1)
      }
    }
    // Only the last change at a revision is ever read, so only the first one needs undoing.
    const isUndone = previous !== undefined && previous.revision < version.revision
    if (isUndone && version.revision > meta.oldestRevision) {
      meta.undoBytes += putVersion(this.#batch, scratchKey, this.#setUndoKey(undoKind.version, version), previous)
      meta.undoVersions++
      return
    }
    if (isUndone) this.#batchDroppedBytes += previous.valueBytes
    if (!isPut) this.#addScratchKey(this.#setUndoKey(undoKind.tombstone, version), 0)
  }

  #setUndoKey(kind: number, version: Version): number {
    const keyBytes = setUndoKey(version.revision, kind, version)
    const resume = this.#undoResume
    if (
      version.revision <= this.#undoResumeRevision &&
      compareBytes(scratchKey, 0, keyBytes, resume, 0, resume.length) < 0
    ) {
      this.#undoResume = Buffer.from(scratchKey.subarray(0, keyBytes))
    }
    return keyBytes
  }

  #addScratchKey(keyBytes: number, valueBytes: 0 | -1): void {
    const start = this.#batch.add(keyBytes, valueBytes)
    copyBytes(this.#batch.bytes, start, scratchKey, 0, keyBytes)
  }

  #undoEntries(end: Uint8Array, isOver?: () => boolean): { keys: Buffer[]; bytes: number; isDone: boolean } {
    const keys: Buffer[] = []
    let bytes = 0
    const start = this.#undoResume
    if (Buffer.compare(start, end) >= 0) return { keys, bytes, isDone: true }
    const cursor = this.#stored.table.cursor({ start, end, reverse: false, entries: keysPerStep })
    try {
      while (cursor.next()) {
        keys.push(Buffer.from(cursor.key))
        bytes += cursor.value.length
        if (keys.length === keysPerStep || (keys.length % keysPerCheck === 0 && isOver?.()))
          return { keys, bytes, isDone: false }
      }
    } finally {
      cursor.close()
    }
    return { keys, bytes, isDone: true }
  }

  #drop(undoKeys: readonly Buffer[], undoBytes: number): void {
    const meta = this.#begin()
    meta.undoBytes = Math.max(0, meta.undoBytes - undoBytes)
    const tombstones = new Map<string, Version>()
    readEach(undoKeys.length, (index) => {
      const key = undoKeys[index]
      const { revision, kind, keyspace } = parseUndoKey(key)
      this.#batch.delete(key)
      if (kind === undoKind.version) meta.undoVersions--
      const tombstone = this.#stored.find(section.deleted, keyspace, key, undoPrefixBytes, key.length)
      if (tombstone?.revision === revision) tombstones.set(key.toString('latin1', undoPrefixBytes - 4), tombstone)
    })
    for (const tombstone of tombstones.values()) {
      this.#addScratchKey(setKeyOf(section.deleted, tombstone), -1)
      countsOf(meta, tombstone.keyspace).deleted--
    }
    this.#write(meta)
    this.droppedBytes += undoBytes
    this.retiredBytes += undoBytes
    for (const { keyspace, bytes, keyStart, valueStart } of tombstones.values()) {
      this.#overlay.forgetTombstone(keyspace, idOf(bytes, keyStart, valueStart))
    }
  }
}
