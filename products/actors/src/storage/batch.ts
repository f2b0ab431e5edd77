/**
 * Collects writes to actor records, and appends them as one atomic batch with its own revision. Build and write a batch
 * without awaiting in between.
 *
 * Invariant: every timer has exactly one entry in the due index, which orders timers by due time.
 */

import { type Change, deleteChange, deleteRangeChange, putChange } from '@orbitkv/engine'
import type { ShardOwner } from '@orbitkv/store'
import type { Trace } from '../protocol.ts'
import { type ActorAddress, dueKeyOf, dueKeyspace, keyspaces, sequencesPerRevision } from './keys.ts'
import { encodeRecord, formatOf, type Headers, type Records, type Table, type Timer } from './records.ts'

export interface BatchTarget {
  readonly owner: ShardOwner
  readonly records: Records
  /** Throws unless every node reads format 6. */
  assertFormat6(): void
  /** Called after the write, for each new entry of the due index. */
  onScheduled(dueKey: Buffer): void
}

interface TimerChange {
  readonly key: Buffer
  readonly timer: Timer | undefined
  readonly text: string
}

const empty = new Uint8Array(0)

export class Batch {
  /** Stored with each message, reminder and run that the batch adds. */
  trace: Trace | undefined
  /** The sequence number of the last event that it adds. */
  lastEvent: number | undefined
  readonly #target: BatchTarget
  readonly #changes: Change[] = []
  /** Pending timer changes by key. If a timer is set twice, the last change wins. */
  #timers: Map<string, TimerChange> | undefined
  #sequences = 0
  #completions: (() => void)[] | undefined
  #announcements: (() => void)[] | undefined

  constructor(target: BatchTarget) {
    this.#target = target
  }

  get now(): number {
    return this.#target.owner.now()
  }

  /** Returns a number greater than any in a written batch of this shard, or of a shard that it was split from. */
  nextSequence(): number {
    return (this.#target.owner.revision + 1) * sequencesPerRevision + this.#sequences++
  }

  put<Name extends Table>(table: Name, key: Buffer, header: Headers[Name], text = '', ttlMs?: number): void {
    const format = formatOf(table, header, text)
    if (format === 6) this.#target.assertFormat6()
    const options = ttlMs === undefined ? undefined : { expiresAt: this.now + ttlMs }
    this.#changes.push(putChange(keyspaces[table], key, encodeRecord(format, header, text), options))
  }

  delete(table: Table, key: Buffer): void {
    this.#changes.push(deleteChange(keyspaces[table], key))
  }

  deleteAll(table: Table, address: ActorAddress, suffix = ''): void {
    const range = address.range(suffix)
    if (this.#target.records.count(table, range) === 0) return
    this.#changes.push(deleteRangeChange(keyspaces[table], range.gte, range.lt))
  }

  index(keyspace: number, key: Buffer, ttlMs?: number): void {
    this.#changes.push(
      putChange(keyspace, key, empty, ttlMs === undefined ? undefined : { expiresAt: this.now + ttlMs }),
    )
  }

  unindex(keyspace: number, key: Buffer): void {
    this.#changes.push(deleteChange(keyspace, key))
  }

  /** Sets a timer, or removes it if `timer` is undefined. `write` updates the due index to match. */
  setTimer(key: Buffer, timer: Timer | undefined, text = ''): void {
    this.#timers ??= new Map()
    this.#timers.set(key.toString('latin1'), { key, timer, text })
  }

  setsTimer(key: Buffer): boolean {
    return this.#timers?.has(key.toString('latin1')) === true
  }

  /** Calls `complete` at the start of `write`, to add a record that has been changed several times. */
  beforeWrite(complete: () => void): void {
    this.#completions ??= []
    this.#completions.push(complete)
  }

  /** Calls `announce` once the batch is written. A batch that has to wait for the disk is dropped, and built again. */
  afterWrite(announce: () => void): void {
    this.#announcements ??= []
    this.#announcements.push(announce)
  }

  /** Appends the batch. If the store refuses it, this throws the store's error and changes nothing. */
  write(): void {
    const { owner } = this.#target
    if (this.#completions !== undefined) for (const complete of this.#completions) complete()
    const scheduled = this.#timers && [...this.#timers.values()].flatMap((change) => this.#applyTimer(change) ?? [])
    if (this.#changes.length === 0) return
    owner.endBatch()
    // Numbers beyond those of one revision belong to the following ones, so writes that change nothing use those up first.
    for (let left = this.#sequences; left > sequencesPerRevision; left -= sequencesPerRevision) {
      owner.write([deleteChange(dueKeyspace, dueKeyOf(0, Buffer.alloc(0)))])
      owner.endBatch()
    }
    owner.write(this.#changes)
    owner.endBatch()
    for (const dueKey of scheduled ?? []) this.#target.onScheduled(dueKey)
    for (const announce of this.#announcements ?? []) announce()
  }

  #applyTimer({ key, timer, text }: TimerChange): Buffer | undefined {
    const old = this.#target.records.get('timers', key)?.header
    if (old !== undefined && old.dueAt !== timer?.dueAt) this.unindex(dueKeyspace, dueKeyOf(old.dueAt, key))
    if (timer === undefined) {
      if (old !== undefined) this.delete('timers', key)
      return undefined
    }
    const dueKey = dueKeyOf(timer.dueAt, key)
    this.put('timers', key, timer, text)
    this.index(dueKeyspace, dueKey)
    return dueKey
  }
}
