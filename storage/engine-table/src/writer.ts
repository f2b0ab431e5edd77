/** Adds changes to the overlay: new ones, which it also encodes into the log, and those of batches already in the log. */

import { assert, MiB } from '@orbitkv/base'
import { copyBytes } from '@orbitkv/bytes'
import { Change } from '@orbitkv/engine'
import {
  type BatchHead,
  encodeRecord,
  forEachRecord,
  type Lineage,
  LogRecord,
  type NewestBatch,
  type RecordWriter,
  type Segment,
} from '@orbitkv/log'
import { noteProgress } from '@orbitkv/runtime'
import { type IdRange, idOf } from './keys.ts'
import { latestView, type PendingRange } from './overlay.ts'
import { Scan, type Sources } from './scan.ts'
import type { Entry } from './stored.ts'
import { inheritLineage, Version } from './version.ts'

/** A range delete of up to this many keys and value bytes becomes one tombstone per key at once. */
const expandedKeysMax = 1024
const expandedBytesMax = 4 * MiB
/** Until the table changes, the writer remembers up to this many absent keys of up to this length. */
const absentMax = { keys: 16_384, keyBytes: 256 }

type KeyChange = Pick<Change, 'keyspace' | 'key' | 'keyStart' | 'keyEnd'>

export interface WriterOptions extends Sources {
  readonly appendedPosition: () => number
  /** Throws if the table has no space for the changes. */
  readonly admit: (changes: readonly Change[]) => void
}

export class OverlayWriter implements RecordWriter {
  readonly admit: (changes: readonly Change[]) => void
  readonly #options: WriterOptions
  readonly #lineage: Lineage = { exists: false, createRevision: 0, previousRevision: 0, version: 0 }
  readonly #record = new LogRecord()
  /**
   * By id, the keyspace in which `read` did not find a key, as of the table's `#absentGeneration`. One miss repeats the reads
   * of a whole batch, and `write` repeats them again.
   */
  readonly #absent = new Map<string, number>()
  #absentGeneration = 0

  constructor(options: WriterOptions) {
    this.#options = options
    this.admit = options.admit
  }

  write(batch: NewestBatch, offset: number, changes: readonly Change[], revision: number, isJoining: boolean): number {
    const position = this.#options.appendedPosition() + (isJoining ? 0 : 1)
    const ids = changes.map(({ key, keyStart, keyEnd }) => idOf(key, keyStart, keyEnd))
    // Table reads can fail, so they come before any change to a batch that is already open.
    const inTable = changes.map((change, i) => {
      noteProgress()
      return change.kind === 'delete-range' ? undefined : this.#lookUp(change, ids[i])
    })
    try {
      for (let index = 0; index < changes.length; index++) {
        const change = changes[index]
        const id = ids[index]
        if (change.kind === 'delete-range') {
          assert(batch.changesUserData, 'a batch that deletes a range has a revision of its own')
          const end = idOf(change.value, change.valueStart, change.valueEnd) || undefined
          this.#deleteRange({ keyspace: change.keyspace, start: id, end, position, revision, index })
          this.#lineage.exists = false
          offset = batch.add(offset, encodeRecord(batch.segment, offset, change, revision, this.#lineage))
        } else if (!isJoining || !this.#rewrite(batch.segment, change, id, position)) {
          const previous = this.#previous(change.keyspace, id, inTable[index])
          offset = this.#append(
            batch,
            offset,
            change,
            id,
            position,
            newVersion(change).follow(previous, revision),
            previous,
          )
        }
      }
    } catch (error) {
      this.#options.overlay.truncateAfter(this.#options.appendedPosition())
      throw error
    }
    return offset
  }

  extend(batch: NewestBatch, change: Change, revision: number): number | undefined {
    const id = idOf(change.key, change.keyStart, change.keyEnd)
    const previous = this.#previous(change.keyspace, id, this.#lookUp(change, id))
    // Each change of a key has a revision of its own.
    if (previous?.revision === revision) return undefined
    const version = newVersion(change).follow(previous, revision)
    return this.#append(batch, batch.segment.end, change, id, this.#options.appendedPosition(), version, previous)
  }

  /** Adds the records of an encoded batch, starting at an index. Only a range delete reads the table. */
  apply(segment: Segment, head: BatchHead, firstIndex: number): void {
    const { position, revision, time } = head
    const change = new Change()
    let index = -1
    forEachRecord(segment.bytes, segment.words, head, this.#record, (record) => {
      if (++index < firstIndex) return
      const { keyspace, bytes, keyStart, valueStart, valueBytes, kind } = record
      const id = idOf(bytes, keyStart, valueStart)
      if (kind === 'delete-range') {
        const end = idOf(bytes, valueStart, valueStart + valueBytes) || undefined
        this.#deleteRange({ keyspace, start: id, end, position, revision, index })
        return
      }
      change.kind = kind
      change.keyspace = keyspace
      change.key = change.value = bytes
      change.keyStart = keyStart
      change.keyEnd = change.valueStart = valueStart
      change.valueEnd = valueStart + valueBytes
      change.expiresAt = record.expiresAt
      change.lease = record.lease
      change.tag = record.tag
      const previous = this.#previous(keyspace, id, undefined)
      const version = newVersion(change).follow(previous, revision)
      // The batch's writer may have retained different tombstones than this table has.
      inheritLineage(version, record)
      const pending = this.#options.overlay.add(id, position, version, previous)
      pending.isLinked = previous !== undefined
      pending.time = time
    })
  }

  /** Reads what `write` would read for a change. */
  read(change: Change): void {
    const id = idOf(change.key, change.keyStart, change.keyEnd)
    if (change.kind !== 'delete-range') this.#lookUp(change, id, true)
    else
      this.#entriesOf(change.keyspace, {
        start: id,
        end: idOf(change.value, change.valueStart, change.valueEnd) || undefined,
      })
  }

  /** The key's newest version in the table, unless the overlay has a newer one. */
  #lookUp({ keyspace, key, keyStart, keyEnd }: KeyChange, id: string, remembers = false): Version | undefined {
    const { overlay, stored } = this.#options
    const absent = this.#absent
    if (this.#absentGeneration !== stored.generation && absent.size > 0) absent.clear()
    this.#absentGeneration = stored.generation
    if (absent.get(id) === keyspace || overlay.find(keyspace, id, latestView) !== undefined) return undefined
    const version = stored.newest(keyspace, key, keyStart, keyEnd)
    if (remembers && version === undefined && absent.size < absentMax.keys && id.length <= absentMax.keyBytes)
      absent.set(id, keyspace)
    return version
  }

  #previous(keyspace: number, id: string, inTable: Version | undefined): Version | undefined {
    const { overlay } = this.#options
    const pending = overlay.find(keyspace, id, latestView)
    return overlay.afterRanges(id, pending?.version ?? inTable, pending, latestView)
  }

  #append(
    batch: NewestBatch,
    offset: number,
    change: Change,
    id: string,
    position: number,
    version: Version,
    previous: Version | undefined,
  ): number {
    const lineage = this.#lineage
    lineage.exists = previous !== undefined
    lineage.createRevision = version.createRevision
    lineage.previousRevision = version.previousRevision
    lineage.version = version.version
    const end = encodeRecord(batch.segment, offset, change, version.revision, lineage)
    this.#options.overlay.add(id, position, version, previous).logValueStart = end - version.valueBytes
    return batch.add(offset, end)
  }

  /** Replaces the open batch's put of the same key, if only the bytes of the value differ. */
  #rewrite(segment: Segment, change: Change, id: string, position: number): boolean {
    const { overlay } = this.#options
    const pending = overlay.find(change.keyspace, id, latestView)
    if (change.kind !== 'put' || pending?.position !== position || overlay.hasRange(change.keyspace)) return false
    const { kind, valueBytes, expiresAt, lease, tag } = pending.version
    if (kind !== 'put' || valueBytes !== change.valueEnd - change.valueStart) return false
    if (expiresAt !== change.expiresAt || lease !== change.lease || tag !== change.tag) return false
    copyBytes(segment.bytes, pending.logValueStart, change.value, change.valueStart, change.valueEnd)
    const version = newVersion(change).follow(pending.previous, pending.revision)
    inheritLineage(version, pending.version)
    pending.version = version
    return true
  }

  #deleteRange(range: Omit<PendingRange, 'sequence'>): void {
    const { overlay } = this.#options
    const entries = this.#entriesOf(range.keyspace, range)
    if (entries === undefined) overlay.addRange(range)
    for (const { id, version } of entries ?? [])
      overlay.add(id, range.position, version.deletedAt(range.revision), version)
  }

  /** The entries that a range delete removes, or undefined if they are too many to expand. */
  #entriesOf(keyspace: number, ids: IdRange): Entry[] | undefined {
    const scan = new Scan(this.#options, keyspace, ids, false)
    const entries: Entry[] = []
    let bytes = 0
    for (let entry = scan.next(latestView); entry !== undefined; entry = scan.next(latestView)) {
      bytes += entry.version.valueBytes
      if (entries.push(entry) > expandedKeysMax || bytes > expandedBytesMax) return undefined
    }
    return entries
  }
}

function newVersion(change: Change): Version {
  const version = new Version(
    change.keyspace,
    change.key,
    change.keyStart,
    change.keyEnd,
    change.valueEnd - change.valueStart,
    true,
  )
  copyBytes(version.bytes, version.valueStart, change.value, change.valueStart, change.valueEnd)
  version.kind = change.kind === 'put' ? 'put' : 'delete'
  version.expiresAt = change.expiresAt
  version.lease = change.lease
  version.tag = change.tag
  return version
}
