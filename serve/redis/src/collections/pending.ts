/**
 * A write buffer with read-your-writes semantics: an `Owner` (the store's read and write interface) layered over
 * another `Owner`.
 *
 * A collection command makes its changes here, element by element, and then writes them as one batch, so a crash keeps all
 * of them or none. A transaction uses the same class directly over the store, with each command's buffer layered on top.
 *
 * Invariants: nothing reaches the underlying owner before `commit`, and the buffer is empty after `commit` or `drop`. As
 * with any `Owner`, a returned record is valid until the next call.
 */

import { assert, type Random } from '@orbitkv/base'
import { compareBytes, copyBytes } from '@orbitkv/bytes'
import { Change, deleteRangeChange, type Keyspace, type Range, type RecordView } from '@orbitkv/engine'
import { noteProgress } from '@orbitkv/runtime'
import { ChangeTable, hasKey } from './change-table.ts'
import { OwnerWrapper } from './owner-wrapper.ts'
import { PendingIndex, type Stored } from './pending-index.ts'
import { PendingRecord } from './pending-record.ts'

/** Up to this many changes are searched linearly; beyond that, a hash table is used. */
const searchedMax = 8
/** Up to this many changes are compared with a range directly; beyond that, an index is built. */
const comparedMax = 64
/** `random` tries this many times to pick a key that has no pending delete, and then falls back to the first key. */
const randomTriesMax = 100
const nothing = new Uint8Array(0)
/** The buffer keeps this much key and value memory, and `sparesMax` change objects, for reuse by the next command. */
const sharedBytes = 16 * 1024
const sparesMax = 64
/** An upper bound for a record's header and padding in the log. */
const recordOverheadBytes = 64
const nothingStored: Stored = { has: () => false, count: () => 0, range: () => [] }

/** `base` is the store or enclosing transaction beneath this buffer, which serves reads and receives the commit. */
export class PendingChanges extends OwnerWrapper {
  readonly #changes: Change[] = []
  readonly #byKey = new ChangeTable()
  readonly #emptied = new Set<Keyspace>()
  readonly #indexes = new Map<Keyspace, PendingIndex>()
  readonly #record = new PendingRecord()
  readonly #spares: Change[] = []
  #bytes = nothing
  #bytesUsed = 0
  #copiedBytes = 0
  #indexedRevision = 0

  get size(): number {
    return this.#changes.length + this.#emptied.size
  }

  /** An upper bound for the size of the batch that `commit` would write. */
  get batchBytes(): number {
    return this.#copiedBytes + this.#changes.length * recordOverheadBytes
  }

  // ---- Owner

  override get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    const change = this.#find(keyspace, key, start, end)
    if (change === undefined) {
      return this.#emptied.has(keyspace) ? undefined : this.base.get(keyspace, key, start, end)
    }
    return this.#seen(change)
  }

  override range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.#touches(keyspace, range) ? this.#merged(keyspace, range) : this.base.range(keyspace, range)
  }

  *#merged(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    let left = range.limit ?? Number.POSITIVE_INFINITY
    if (left <= 0) return
    for (const entry of this.#indexOf(keyspace).range(range)) {
      const record = entry instanceof Change ? this.#seen(entry) : entry
      if (record === undefined) continue
      yield record
      if (--left <= 0) return
    }
  }

  override count(keyspace: Keyspace, range: Range = {}): number {
    return this.#touches(keyspace, range) ? this.#indexOf(keyspace).count(range) : this.base.count(keyspace, range)
  }

  /**
   * Whether any change may lie in the range; false is certain. For a few changes, this is cheaper than building an
   * index.
   */
  #touches(keyspace: Keyspace, { gt, gte = gt, lt, lte = lt }: Range): boolean {
    if (this.#changes.length > comparedMax || this.#emptied.has(keyspace)) return true
    for (const { keyspace: own, key, keyStart, keyEnd } of this.#changes) {
      if (own !== keyspace || (gte && compareBytes(key, keyStart, keyEnd, gte, 0, gte.length) < 0)) continue
      if (lte === undefined || compareBytes(key, keyStart, keyEnd, lte, 0, lte.length) <= 0) return true
    }
    return false
  }

  /**
   * Returns the ordered index of a keyspace's changes. It is built on first use, so a command that reads no range pays
   * nothing.
   */
  #indexOf(keyspace: Keyspace): PendingIndex {
    // An index caches counts from the store, so discard it if the store has changed. That happens when a large result
    // is written ahead of its transaction (`Collections.stage`).
    if (this.#indexedRevision !== this.revision) this.#indexes.clear()
    this.#indexedRevision = this.revision
    const known = this.#indexes.get(keyspace)
    if (known !== undefined) return known
    const stored: Stored = {
      has: (key) => this.base.get(keyspace, key, 0, key.length) !== undefined,
      count: (range) => this.base.count(keyspace, range),
      range: (range) => this.base.range(keyspace, range),
    }
    const index = new PendingIndex(this.#emptied.has(keyspace) ? nothingStored : stored)
    for (const change of this.#changes) if (change.keyspace === keyspace) index.add(change)
    this.#indexes.set(keyspace, index)
    return index
  }

  override random(keyspace: Keyspace, source?: Pick<Random, 'uint32'>): RecordView | undefined {
    if (this.size === 0) return this.base.random(keyspace, source)
    for (let tries = 0; tries < randomTriesMax && !this.#emptied.has(keyspace); tries++) {
      const record = this.base.random(keyspace, source)
      if (record === undefined) break
      const { bytes, keyStart, keyBytes } = record
      const change = this.#find(keyspace, bytes, keyStart, keyStart + keyBytes)
      if (change === undefined) return record
      if (change.kind === 'put') return this.#seen(change)
    }
    for (const record of this.range(keyspace, { limit: 1 })) return record
    return undefined
  }

  /** Buffers the changes, copying their bytes. */
  override write(changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.kind === 'delete-range') this.empty(change.keyspace)
      else this.#take(change)
    }
  }

  // ---- buffering changes

  /** Puts `value[valueStart, valueEnd)` under `key[keyStart, keyEnd)`; both are copied. */
  put(
    keyspace: Keyspace,
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    tag = 0,
    expiresAt = 0,
  ): void {
    const change = this.#changeOf(keyspace, key, keyStart, keyEnd)
    change.kind = 'put'
    const at = this.#copy(value, valueStart, valueEnd)
    change.value = this.#bytes
    change.valueStart = at
    change.valueEnd = this.#bytesUsed
    change.tag = tag
    change.expiresAt = expiresAt
  }

  delete(keyspace: Keyspace, key: Uint8Array, start: number, end: number): void {
    const change = this.#changeOf(keyspace, key, start, end)
    change.kind = 'delete'
    change.value = nothing
    change.valueStart = 0
    change.valueEnd = 0
    change.tag = 0
    change.expiresAt = 0
  }

  /** Deletes every key of a keyspace. */
  empty(keyspace: Keyspace): void {
    this.#emptied.add(keyspace)
    this.extract(keyspace, nothing)
  }

  /** Removes and returns the changes whose keys start with a prefix. They are valid until `commit` or `drop`. */
  extract(keyspace: Keyspace, prefix: Uint8Array): Change[] {
    const all = this.#changes.slice()
    const extracted: Change[] = []
    this.#forget()
    for (const change of all) {
      const { key, keyStart, keyEnd, valueStart, valueEnd } = change
      const prefixEnd = Math.min(keyEnd, keyStart + prefix.length)
      if (change.keyspace === keyspace && compareBytes(key, keyStart, prefixEnd, prefix, 0, prefix.length) === 0) {
        extracted.push(change)
      } else {
        this.#add(change)
        this.#copiedBytes += keyEnd - keyStart + valueEnd - valueStart
      }
    }
    return extracted
  }

  /**
   * Writes all changes as one batch. With `mayJoin`, they may share a batch with other writes (see `Owner.write`). On
   * error, nothing is written and the buffer is still cleared.
   */
  commit(mayJoin: boolean): void {
    if (this.size === 0) return
    try {
      this.base.write(this.#emptied.size === 0 ? this.#changes : [...this.#emptyings(), ...this.#changes], mayJoin)
    } finally {
      this.drop()
    }
  }

  #emptyings(): Change[] {
    return Array.from(this.#emptied, (keyspace) => deleteRangeChange(keyspace, nothing))
  }

  drop(): void {
    if (this.size === 0) return
    if (this.#emptied.size > 0) this.#emptied.clear()
    for (let i = 0; i < this.#changes.length && this.#spares.length < sparesMax; i++) {
      const change = this.#changes[i]
      // A change that is kept for reuse may sit idle for a long time, so it must not keep large buffers alive.
      change.key = nothing
      change.value = nothing
      this.#spares.push(change)
    }
    this.#forget()
    this.#bytesUsed = 0
    if (this.#bytes.length > sharedBytes) this.#bytes = new Uint8Array(sharedBytes)
  }

  #forget(): void {
    this.#changes.length = 0
    if (this.#byKey.size > 0) this.#byKey.clear()
    if (this.#indexes.size > 0) this.#indexes.clear()
    this.#copiedBytes = 0
  }

  #take(change: Change): void {
    const { keyspace, key, keyStart, keyEnd, value, valueStart, valueEnd, tag, expiresAt } = change
    if (change.kind === 'delete') this.delete(keyspace, key, keyStart, keyEnd)
    else this.put(keyspace, key, keyStart, keyEnd, value, valueStart, valueEnd, tag, expiresAt)
  }

  /** Returns the change for a key, creating it if necessary. */
  #changeOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Change {
    const change = this.#find(keyspace, key, start, end) ?? this.#newChange(keyspace, key, start, end)
    if (this.#indexes.size > 0) this.#indexes.get(keyspace)?.add(change)
    return change
  }

  #newChange(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Change {
    const change = this.#spares.pop() ?? new Change()
    change.keyspace = keyspace
    change.keyStart = this.#copy(key, start, end)
    change.key = this.#bytes
    change.keyEnd = this.#bytesUsed
    this.#add(change)
    return change
  }

  /**
   * Copies bytes to `#bytes` and returns their offset. If they do not fit, it starts a new buffer; earlier changes keep the
   * old one.
   */
  #copy(source: Uint8Array, start: number, end: number): number {
    const bytes = end - start
    if (this.#bytesUsed + bytes > this.#bytes.length) {
      this.#bytes = new Uint8Array(Math.max(sharedBytes, bytes))
      this.#bytesUsed = 0
    }
    const at = this.#bytesUsed
    copyBytes(this.#bytes, at, source, start, end)
    this.#bytesUsed = at + bytes
    this.#copiedBytes += bytes
    return at
  }

  #add(change: Change): void {
    this.#changes.push(change)
    if (this.#changes.length <= searchedMax) return
    if (this.#byKey.size === 0) for (const each of this.#changes) this.#byKey.add(each)
    else this.#byKey.add(change)
  }

  #find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Change | undefined {
    const { length } = this.#changes
    if (length === 0) return undefined
    noteProgress()
    if (length > searchedMax) return this.#byKey.find(keyspace, key, start, end)
    for (let i = 0; i < length; i++) {
      const change = this.#changes[i]
      if (hasKey(change, keyspace, key, start, end)) return change
    }
    return undefined
  }

  #seen(change: Change): RecordView | undefined {
    assert(change.kind !== 'delete-range', 'range deletes are not mixed with single-key changes')
    if (change.kind === 'delete') return undefined
    const isOver = change.expiresAt !== 0 && change.expiresAt <= this.now()
    return isOver ? undefined : this.#record.moveTo(change)
  }
}
