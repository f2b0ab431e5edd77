/**
 * An `Owner` wrapper that records which keys are written, as input for keyspace notifications. It sits directly over the
 * store or the running transaction.
 *
 * A change is recorded only after the write succeeds. Keys are copied, because arguments do not outlive their command.
 */

import type { Random } from '@orbitkv/base'
import type { Change, Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { Durability, Owner } from '@orbitkv/store'
import { storageIndexOfKeys } from '../collections/keyspaces.ts'

export interface RecordedChange {
  /** The storage index of the database (databases.ts). */
  readonly storageIndex: number
  readonly key: Uint8Array
  readonly isDelete: boolean
  readonly expiresAt: number
  /** Whether the key did not exist before. */
  readonly isNew: boolean
}

export class RecordingOwner implements Owner {
  readonly base: Owner
  readonly #record: (change: RecordedChange) => void

  constructor(base: Owner, record: (change: RecordedChange) => void) {
    this.base = base
    this.#record = record
  }

  beginTurn(): void {
    this.base.beginTurn()
  }

  now(): number {
    return this.base.now()
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    return this.base.get(keyspace, key, start, end)
  }

  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.base.prefetch(keyspace, bytes, spans, count)
  }

  range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.base.range(keyspace, range)
  }

  count(keyspace: Keyspace, range?: Range): number {
    return this.base.count(keyspace, range)
  }

  random(keyspace: Keyspace, source?: Pick<Random, 'uint32'>): RecordView | undefined {
    return this.base.random(keyspace, source)
  }

  write(changes: readonly Change[], mayJoin?: boolean): void {
    const recorded: RecordedChange[] = []
    for (const { kind, keyspace, key, keyStart, keyEnd, expiresAt } of changes) {
      const storageIndex = storageIndexOfKeys(keyspace)
      if (storageIndex === undefined || kind === 'delete-range') continue
      const isNew = this.base.get(keyspace, key, keyStart, keyEnd) === undefined
      const isDelete = kind === 'delete'
      // Deleting a missing key changes nothing.
      if (isDelete && isNew) continue
      recorded.push({ storageIndex, key: key.slice(keyStart, keyEnd), isDelete, expiresAt, isNew })
    }
    this.base.write(changes, mayJoin)
    for (const change of recorded) this.#record(change)
  }

  get revision(): number {
    return this.base.revision
  }

  endBatch(): void {
    this.base.endBatch()
  }

  get settled(): boolean {
    return this.base.settled
  }

  settle(done: (error?: Error) => void, durability?: Durability): void {
    this.base.settle(done, durability)
  }
}
