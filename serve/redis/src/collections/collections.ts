/**
 * State shared by the collections of a database: pending changes, generation numbers and GC markers. A generation is the
 * unique number under which one collection's elements are stored.
 *
 * Deleting a collection writes two records: a delete of its key and a GC marker. Its elements become unreachable,
 * and garbage-collector.ts removes them incrementally. A collection with an expiry has its GC marker from the start, dated at the
 * expiry time.
 *
 * Invariants:
 * - No generation is issued twice, even across restarts.
 * - Every generation that has elements has a live header or a GC marker.
 */

import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyValue, putChange, type RecordView } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import type { CompactLimits } from './compact-limits.ts'
import { ElementKey, generationStart } from './element-keys.ts'
import { type GcMarker, groupAt, markerKey, trimmedAt } from './gc-markers.ts'
import { type Header, type HeaderBytes, readHeader } from './header.ts'
import { elementKeyspace, generationKeyspace, markerKeyspace, redisKeyspace, stringTag } from './keyspaces.ts'
import { PendingChanges } from './pending.ts'

/** The number of generations reserved by one write. After a restart, the unused remainder is skipped. */
const generationsReserved = 2 ** 20
const markKey = new Uint8Array(0)

export class Collections {
  readonly pending: PendingChanges
  readonly keys = new ElementKey()
  readonly compactLimits: CompactLimits
  /** Whether the store lacks a rank index, so that counting requires a scan. */
  readonly scansToCount: boolean
  /** Called with the time at which a new GC marker is due. */
  onMarker: (at: number) => void = () => {}
  /** Called with the key, `key[start, end)`, of a collection that was written or deleted, to wake the clients blocked on it. */
  onReady: (key: Uint8Array, start: number, end: number) => void = () => {}
  /**
   * False only if the database has had no collection since startup. String writes then skip checking whether they
   * overwrite one.
   */
  any: boolean
  /** The generation of the collection last opened or created. Only a prefetch hint; it may have been deleted since. */
  lastGeneration = 0
  readonly #owner: Owner
  #generation: number
  /** The stored high-water mark: no higher generation has been issued. */
  #generationMark: number

  constructor(owner: Owner, compactLimits: CompactLimits, scansToCount: boolean) {
    this.scansToCount = scansToCount
    this.#owner = owner
    this.compactLimits = compactLimits
    this.pending = new PendingChanges(owner)
    this.any = owner.count(elementKeyspace) > 0 || owner.count(markerKeyspace) > 0
    this.#generation = readMark(owner)
    this.#generationMark = this.#generation
  }

  newGeneration(): number {
    this.any = true
    if (this.#generation === this.#generationMark) this.#reserve()
    return ++this.#generation
  }

  /**
   * Reserves more generation numbers by raising the stored high-water mark. The mark is written in its own batch before
   * any of them is used, so that a failed command cannot roll it back.
   */
  #reserve(): void {
    const mark = this.#generationMark + generationsReserved
    this.#owner.write([putChange(generationKeyspace, markKey, encodeText(String(mark)))])
    this.#generationMark = mark
  }

  /** Schedules the elements of a deleted or overwritten key for garbage collection. Does nothing for a string. */
  discardValue(record: RecordView, key: Uint8Array, start: number, end: number): void {
    if (record.tag === stringTag) return
    this.discard(headerOf(record).generation, record.expiresAt, key, start, end)
    // Clients blocked on a consumer group must learn that it is gone.
    this.onReady(key, start, end)
  }

  /** Schedules the elements of a generation for garbage collection. */
  discard(generation: number, expiresAt: number, key: Uint8Array, start: number, end: number): void {
    this.removeExpiry(generation, expiresAt)
    this.#addMarker({ at: 0, generation }, key, start, end)
  }

  /**
   * Writes the pending elements of a new generation ahead of the command's batch, so that a result can be larger than a
   * batch. They stay unreachable until that batch writes the header and removes their GC marker. If it never does, they
   * are garbage-collected.
   *
   * Returns false, without writing the elements, if the running transaction has flushed the database: the flush would
   * delete them when it commits.
   */
  stage(generation: number): boolean {
    const marker = markerKey({ at: 0, generation })
    this.#owner.write([putChange(markerKeyspace, marker, markKey)])
    this.onMarker(0)
    if (this.pending.base.get(markerKeyspace, marker, 0, marker.length) === undefined) return false
    this.#owner.write(this.pending.extract(elementKeyspace, generationStart(generation)))
    this.#removeMarker({ at: 0, generation })
    return true
  }

  /** Like `discardValue`, for the current value of a key. */
  discardKey(key: Uint8Array, start: number, end: number): void {
    const record = this.pending.get(redisKeyspace, key, start, end)
    if (record !== undefined) this.discardValue(record, key, start, end)
  }

  /** Removes the GC marker for a generation's expiry time, if it has one. */
  removeExpiry(generation: number, expiresAt: number): void {
    if (expiresAt !== 0) this.#removeMarker({ at: expiresAt, generation })
  }

  /** Moves the GC marker of the collection at `key[start, end)` to a new expiry time. 0 means no expiry. */
  changeExpiry(generation: number, from: number, until: number, key: Uint8Array, start: number, end: number): void {
    if (from !== 0) this.#removeMarker({ at: from, generation })
    if (until !== 0) this.#addMarker({ at: until, generation }, key, start, end)
  }

  /** Schedules the trimmed entries of the stream at `key[start, end)` for garbage collection. */
  discardTrimmed(generation: number, key: Uint8Array, start: number, end: number): void {
    this.#addMarker({ at: trimmedAt, generation }, key, start, end)
  }

  /** Schedules a deleted consumer group of the stream at `key[start, end)`, given by its key prefix, for garbage collection. */
  discardGroup(generation: number, head: Uint8Array, key: Uint8Array, start: number, end: number): void {
    this.#addMarker({ at: groupAt, generation, head }, key, start, end)
  }

  /** Updates the GC markers of a collection that has moved to another key. */
  moveMarkers(generation: number, expiresAt: number, key: Uint8Array, start: number, end: number): void {
    this.changeExpiry(generation, expiresAt, expiresAt, key, start, end)
    // If the old key is evicted before the enclosing transaction commits, the eviction writes a GC marker for this
    // generation. Delete that marker, because the elements now belong to the new key.
    this.#removeMarker({ at: 0, generation })
    const trimmed = markerKey({ at: trimmedAt, generation })
    const hasTrimmed = this.pending.get(markerKeyspace, trimmed, 0, trimmed.length) !== undefined
    if (hasTrimmed) this.discardTrimmed(generation, key, start, end)
  }

  #addMarker(marker: GcMarker, key: Uint8Array, start: number, end: number): void {
    const bytes = markerKey(marker)
    this.pending.put(markerKeyspace, bytes, 0, bytes.length, key, start, end)
    this.onMarker(marker.at)
  }

  #removeMarker(marker: GcMarker): void {
    const bytes = markerKey(marker)
    this.pending.delete(markerKeyspace, bytes, 0, bytes.length)
  }
}

function readMark(owner: Owner): number {
  const record = owner.get(generationKeyspace, markKey, 0, 0)
  return record === undefined ? 0 : Number(decodeText(copyValue(record)))
}

const scratch: Header = { flags: 0, sizeBytes: 0, generation: 0, length: 0, head: 0, tail: 0, state: new Uint8Array(0) }

/** Decodes the header in a record. The result is valid until the next call. */
export function headerOf(record: HeaderBytes): Readonly<Header> {
  readHeader(record, scratch)
  return scratch
}
