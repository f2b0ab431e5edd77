/**
 * A table addressed by row number: the layer below the typed API, for services that cannot afford an object per operation.
 *
 * To write, fill the draft row and call `insert` or `replace`. Changes are visible immediately, and can be undone until
 * `commit`; see transaction.ts. A refused write changes nothing. Spec: docs/formats/records-v1.md
 */

import { assert } from '@orbitkv/base'
import { grown, prefixEnd } from '@orbitkv/bytes'
import type { Keyspace, RecordView } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import type { TableDefinition } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { TextField } from './fields.ts'
import { createIndex, GroupIndex, type Index, UniqueIndex } from './indexes.ts'
import { draft, Rows } from './rows.ts'
import type { WriteBatch } from './write-batch.ts'

const isLive = 1
const isTouched = 2
const wasLive = 4

export class RowTable {
  readonly definition: TableDefinition
  readonly rows: Rows
  readonly primary: UniqueIndex
  readonly indexes: ReadonlyMap<string, Index>
  /** Undefined if the table's owner persists the changes in its own format. */
  readonly keyspace: Keyspace | undefined
  size = 0
  /** Called before a transaction first changes a row, and before a stored change is applied; `existed` is false for an insert. */
  beforeChange: ((row: number, existed: boolean) => void) | undefined
  #secondary: readonly Index[]
  readonly #prefix: Uint8Array
  /** For each byte of a stored key after the prefix, its offset in the record. */
  readonly #keyOffsets: Int32Array
  #flags = new Uint8Array(0)
  readonly #touched: number[] = []
  /** The previous contents of the touched rows that were live, in the same order. */
  #undo = new Int32Array(0)
  #undoEnd = 0

  constructor(definition: TableDefinition, keyspace?: Keyspace, prefix: Uint8Array = new Uint8Array(0)) {
    this.definition = definition
    this.keyspace = keyspace
    this.#prefix = prefix
    const rows = new Rows(definition)
    this.rows = rows
    this.primary = new UniqueIndex(rows, definition, { on: definition.key, unique: true })
    const indexes = Object.entries(definition.indexes)
    this.indexes = new Map(indexes.map(([name, index]) => [name, createIndex(rows, definition, index)]))
    this.#secondary = [...this.indexes.values()]
    this.#keyOffsets = Int32Array.from(
      this.primary.key.fields.flatMap((field) => {
        const offsets = Array.from({ length: field.bytes }, (_, i) => field.offset + i)
        return field instanceof TextField ? offsets : offsets.reverse()
      }),
    )
  }

  has(row: number): boolean {
    return row < this.#flags.length && (this.#flags[row]! & isLive) !== 0
  }

  /** Reads the table from the store. Throws `records.duplicate` or `records.overflow` if the data breaks a new index. */
  load(owner: Owner): void {
    assert(this.keyspace !== undefined, 'the table is stored by key')
    const end = prefixEnd(this.#prefix)
    for (const record of owner.range(this.keyspace, { gte: this.#prefix, ...(end && { lt: end }) })) {
      this.rows.loadDraft(record.bytes, record.valueStart, record.valueBytes)
      this.#check(0)
      this.#add()
    }
  }

  /** Whether a stored record belongs to this table. */
  owns({ keyspace, bytes, keyStart }: RecordView): boolean {
    return keyspace === this.keyspace && this.#prefix.every((byte, index) => bytes[keyStart + index] === byte)
  }

  /** Applies a change replicated from the leader. Returns the row, or 0 for a delete. */
  apply(record: RecordView): number {
    const { rows } = this
    const keyOffsets = this.#keyOffsets
    const start = record.keyStart + this.#prefix.length
    for (let i = 0; i < keyOffsets.length; i++) rows.bytes[keyOffsets[i]!] = record.bytes[start + i]!
    if (record.kind !== 'put') {
      this.applyDelete()
      return 0
    }
    rows.loadDraft(record.bytes, record.valueStart, record.valueBytes)
    return this.applyPut()
  }

  /** Inserts or overwrites a row with the draft, without a transaction or checks. For changes that are already stored. */
  applyPut(): number {
    const row = this.primary.find()
    if (row === 0) return this.#add()
    this.beforeChange?.(row, true)
    this.#overwrite(row)
    return row
  }

  #add(): number {
    const row = this.#allocate()
    this.beforeChange?.(row, false)
    this.#link(row)
    return row
  }

  /** Like `applyPut`, but deletes the row with the draft's key. */
  applyDelete(): void {
    const row = this.primary.find()
    if (row === 0) return
    this.beforeChange?.(row, true)
    this.#unlink(row)
    this.rows.free(row)
  }

  /** Lets `fill` apply changes to an empty table, and then builds the secondary indexes from the result. */
  restore(fill: () => void): void {
    assert(this.size === 0, 'the table is empty')
    const secondary = this.#secondary
    this.#secondary = []
    fill()
    this.#secondary = secondary
    for (const index of secondary)
      for (let row = 1; row < this.rows.end; row++) if (this.has(row) && index.covers(row)) index.add(row)
  }

  /** Stores the draft. Throws `records.duplicate`, `records.overflow` or `records.table_full`. */
  insert(): number {
    if (this.primary.find() !== 0) throw this.#duplicate(this.primary)
    this.#check(0)
    return this.insertUnchecked()
  }

  /** Like `insert`, for a caller that has already checked unique keys and sums. */
  insertUnchecked(): number {
    const row = this.#allocate()
    this.#touch(row)
    this.#link(row)
    return row
  }

  /** Overwrites a row with the draft, which has the same primary key. Throws as `insert` does. */
  replace(row: number): void {
    assert(this.primary.key.equals(row, draft), 'a primary key does not change')
    this.#check(row)
    this.#touch(row)
    this.#overwrite(row)
  }

  delete(row: number): void {
    this.#touch(row)
    this.#unlink(row)
  }

  /** Adds the transaction's net changes to a batch. Values point into the rows. */
  writeTo(batch: WriteBatch): void {
    const { rows, keyspace } = this
    if (keyspace === undefined) return
    const prefix = this.#prefix
    const keyOffsets = this.#keyOffsets
    const source = rows.bytes
    for (const row of this.#touched) {
      const flags = this.#flags[row]!
      if (flags === isTouched) continue
      const base = row * rows.recordBytes
      const start = batch.reserve(prefix.length + keyOffsets.length)
      const key = batch.bytes
      let end = start
      for (let i = 0; i < prefix.length; i++) key[end++] = prefix[i]!
      for (let i = 0; i < keyOffsets.length; i++) key[end++] = source[base + keyOffsets[i]!]!
      if ((flags & isLive) === 0) batch.delete(keyspace, start, end)
      else batch.put(keyspace, start, end, source, base, base + rows.usedBytes(row))
    }
  }

  commit(): void {
    for (const row of this.#touched) {
      this.#flags[row]! &= isLive
      // Free the row only now: a deleted row needs its key until it is written, and its number for a rollback.
      if (this.#flags[row] === 0) this.rows.free(row)
    }
    this.#touched.length = 0
    this.#undoEnd = 0
  }

  rollback(): void {
    const { words, recordWords } = this.rows
    for (const row of this.#touched) if (this.has(row)) this.#unlink(row)
    let at = 0
    for (const row of this.#touched) {
      if ((this.#flags[row]! & wasLive) === 0) continue
      for (let i = 0; i < recordWords; i++) words[row * recordWords + i] = this.#undo[at++]!
      this.#link(row)
    }
    this.commit()
  }

  /** Checks the draft against the secondary indexes, as a replacement of `row` or, for 0, as a new record. */
  #check(row: number): void {
    for (const index of this.#secondary) {
      const { unique, sum } = index.definition
      if ((!unique && sum === undefined) || !index.covers(draft)) continue
      const isInGroup = row !== 0 && index.key.equals(row, draft) && index.covers(row)
      if (unique && !isInGroup && index.find() !== 0) throw this.#duplicate(index)
      if (sum === undefined || !(index instanceof GroupIndex)) continue
      const others = index.sum(index.findGroup()) - (isInGroup ? index.termOf(row) : 0)
      if (index.termOf(draft) > Number.MAX_SAFE_INTEGER - others) {
        throw recordsErrors.overflow({ table: this.definition.name, field: sum })
      }
    }
  }

  #duplicate(index: Index): Error {
    return recordsErrors.duplicate({ table: this.definition.name, fields: index.definition.on.join(', ') })
  }

  #allocate(): number {
    const row = this.rows.allocate()
    if (row >= this.#flags.length) this.#flags = grown(this.#flags, 2 * (row + 1))
    this.rows.copy(draft, row)
    return row
  }

  #touch(row: number): void {
    const flags = this.#flags[row]!
    if ((flags & isTouched) !== 0) return
    this.beforeChange?.(row, flags === isLive)
    this.#touched.push(row)
    this.#flags[row] = flags === isLive ? isLive | isTouched | wasLive : isTouched
    if (flags !== isLive) return
    const { words, recordWords } = this.rows
    if (this.#undoEnd + recordWords > this.#undo.length)
      this.#undo = grown(this.#undo, 2 * (this.#undoEnd + recordWords))
    const undo = this.#undo
    for (let i = 0; i < recordWords; i++) undo[this.#undoEnd + i] = words[row * recordWords + i]!
    this.#undoEnd += recordWords
  }

  #link(row: number): void {
    this.primary.add(row)
    for (const index of this.#secondary) if (index.covers(row)) index.add(row)
    this.#flags[row]! |= isLive
    this.size++
  }

  #unlink(row: number): void {
    this.primary.remove(row)
    for (const index of this.#secondary) if (index.covers(row)) index.remove(row)
    this.#flags[row]! &= ~isLive
    this.size--
  }

  /** Copies the draft over a row, and moves it only in the indexes where its key or membership changes. */
  #overwrite(row: number): void {
    let entering: Index[] | undefined
    for (const index of this.#secondary) {
      const wasIn = index.covers(row)
      const isIn = index.covers(draft)
      if (wasIn && isIn && index.key.equals(row, draft)) {
        if (index instanceof GroupIndex) index.addToSum(row, index.termOf(draft) - index.termOf(row))
        continue
      }
      if (wasIn) index.remove(row)
      if (isIn) entering = [...(entering ?? []), index]
    }
    this.rows.copy(draft, row)
    for (const index of entering ?? []) index.add(row)
  }
}
