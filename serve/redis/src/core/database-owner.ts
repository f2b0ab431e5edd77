/**
 * An `Owner` (the store's read and write interface) for one Redis database. It maps the keyspace numbers that commands
 * use (keys, elements, GC markers and generations) to that database's own keyspaces. databases.ts creates these
 * wrappers; the database at storage index 0 needs none.
 *
 * Invariants: `base` is the store or the running transaction. `write` restores the keyspace numbers of the changes
 * passed to it.
 */

import type { Random } from '@orbitkv/base'
import type { Change, Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { keyspaceAt } from '../collections/keyspaces.ts'
import { OwnerWrapper } from '../collections/owner-wrapper.ts'

export class DatabaseOwner extends OwnerWrapper {
  readonly #storageIndex: number

  constructor(base: Owner, storageIndex: number) {
    super(base)
    this.#storageIndex = storageIndex
  }

  override get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    return this.base.get(keyspaceAt(this.#storageIndex, keyspace), key, start, end)
  }

  override prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.base.prefetch(keyspaceAt(this.#storageIndex, keyspace), bytes, spans, count)
  }

  override range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.base.range(keyspaceAt(this.#storageIndex, keyspace), range)
  }

  override count(keyspace: Keyspace, range?: Range): number {
    return this.base.count(keyspaceAt(this.#storageIndex, keyspace), range)
  }

  override random(keyspace: Keyspace, source?: Pick<Random, 'uint32'>): RecordView | undefined {
    return this.base.random(keyspaceAt(this.#storageIndex, keyspace), source)
  }

  override write(changes: readonly Change[], mayJoin?: boolean): void {
    const asked = changes.map(({ keyspace }) => keyspace)
    for (const change of changes) change.keyspace = keyspaceAt(this.#storageIndex, change.keyspace)
    try {
      this.base.write(changes, mayJoin)
    } finally {
      changes.forEach((change, i) => {
        change.keyspace = asked[i]
      })
    }
  }
}
