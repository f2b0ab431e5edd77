/** Tables are loaded once. On a read-only store, this check warns when the writer has changed one of them since. */

import { OrbitError, warnOnce } from '@orbitkv/base'
import type { RecordView } from '@orbitkv/engine'
import type { Store } from '@orbitkv/store'
import { recordKeyspace } from './catalog.ts'

/** A read examines at most this many of the writer's changes. If there are more, the tables may be behind. */
const changesMax = 100_000

export class WriterCheck {
  readonly #store: Store
  readonly #prefixes: readonly Uint8Array[]
  /** The tables are current up to this revision. It is undefined once the check has ended. */
  #revision: number | undefined

  constructor(store: Store, prefixes: readonly Uint8Array[]) {
    this.#store = store
    this.#prefixes = prefixes
    this.#revision = store.owner.revision
  }

  run(): void {
    if (this.#revision === undefined) return
    try {
      const { revision } = this.#store.owner
      if (revision !== this.#revision) this.#examine(this.#revision, revision)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      // Tables can still be read after their store has closed.
      if (error.code.endsWith('.closed')) this.#revision = undefined
      else this.#warn('may be')
    }
  }

  #examine(after: number, newest: number): void {
    this.#revision = newest
    let count = 0
    for (const { records } of this.#store.owner.changes(after)) {
      for (const record of records) {
        const isOwn = this.#isOwn(record)
        if (!isOwn && ++count <= changesMax) continue
        this.#warn(isOwn ? 'are' : 'may be')
        return
      }
    }
  }

  #isOwn({ keyspace, bytes, keyStart }: RecordView): boolean {
    return (
      keyspace === recordKeyspace &&
      this.#prefixes.some((prefix) => prefix.every((byte, index) => bytes[keyStart + index] === byte))
    )
  }

  #warn(verb: 'are' | 'may be'): void {
    this.#revision = undefined
    warnOnce(
      'ORBIT_RECORDS_BEHIND',
      `the record tables of ${this.#store.path} ${verb} behind the store's writer; close them, and call openRecords again`,
    )
  }
}
