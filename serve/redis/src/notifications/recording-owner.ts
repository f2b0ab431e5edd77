/**
 * An `Owner` wrapper that records which keys are written, as input for keyspace notifications. It sits directly over the
 * store or the running transaction.
 *
 * A change is recorded only after the write succeeds. Keys are copied, because arguments do not outlive their command.
 */

import type { Change } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { storageIndexOfKeys } from '../collections/keyspaces.ts'
import { OwnerWrapper } from '../collections/owner-wrapper.ts'

export interface RecordedChange {
  /** The storage index of the database (databases.ts). */
  readonly storageIndex: number
  readonly key: Uint8Array
  readonly isDelete: boolean
  readonly expiresAt: number
  /** Whether the key did not exist before. */
  readonly isNew: boolean
}

export class RecordingOwner extends OwnerWrapper {
  readonly #record: (change: RecordedChange) => void

  constructor(base: Owner, record: (change: RecordedChange) => void) {
    super(base)
    this.#record = record
  }

  override write(changes: readonly Change[], mayJoin?: boolean): void {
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
}
