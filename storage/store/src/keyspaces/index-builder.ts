/**
 * Builds indexes over existing data in the background, one slice of keys at a time. keyspaces.ts starts it.
 *
 * Each slice scans the next keys in order, and appends their missing entries and the new cursor as one batch, so after
 * a crash the build resumes from the last complete slice. Concurrent writes maintain their own entries on both sides of
 * the cursor. A slice changes no user data and creates no revision.
 *
 * Invariant: an index is readable from the revision of its last slice, and only once that slice has committed.
 */

import { isError, OrbitError } from '@orbitkv/base'
import { copyKey, latest, retryCold } from '@orbitkv/engine'
import { pause } from '@orbitkv/runtime'
import { storeErrors } from '../errors.ts'
import { type IndexRecord, indexChange } from './directory.ts'
import { IndexWriter } from './index-writer.ts'
import type { KeyspaceHost, NamedKeyspace } from './keyspaces.ts'
import type { StoreIndex } from './store-index.ts'

/** Keys per slice, which takes about a millisecond. */
const keysPerSlice = 256
/** The retry interval after a transient failure, such as a full disk. */
const retryMs = 1000

export class IndexBuilder {
  readonly #host: KeyspaceHost
  readonly #writePending: (keyspace: NamedKeyspace) => void
  readonly #stopping = new AbortController()

  constructor(host: KeyspaceHost, writePending: (keyspace: NamedKeyspace) => void) {
    this.#host = host
    this.#writePending = writePending
  }

  stop(): void {
    this.#stopping.abort()
  }

  start(keyspace: NamedKeyspace, index: StoreIndex): void {
    index.failure = undefined
    index.building ??= this.#build(keyspace, index)
      .catch((error: unknown) => {
        index.failure = isError(error) ? error : new Error(String(error))
      })
      .finally(() => {
        index.building = undefined
      })
  }

  /** Resolves once the index is built. Resumes a failed build. */
  async ready(keyspace: NamedKeyspace, index: StoreIndex): Promise<void> {
    if (index.record.builtAt === undefined) this.start(keyspace, index)
    while (index.building !== undefined) await index.building
    if (index.failure !== undefined) throw index.failure
    this.#host.assertOpen()
    if (index.record.builtAt === undefined) {
      throw storeErrors.no_such_index({ keyspace: keyspace.record.name, index: index.record.name })
    }
  }

  async #build(keyspace: NamedKeyspace, index: StoreIndex): Promise<void> {
    const { clock } = this.#host
    const isWanted = (): boolean => !this.#stopping.signal.aborted && keyspace.indexes.includes(index)
    await clock.turn()
    while (isWanted() && index.record.builtAt === undefined) {
      try {
        this.#writePending(keyspace)
        const record = await retryCold(() => (isWanted() ? this.#slice(index) : undefined))
        if (record === undefined) return
        // A slice lost in a power cut is redone, so only the last one needs to wait for a sync.
        await this.#host.settle(record.builtAt === undefined ? { durability: 'interval' } : {})
        index.record = record
      } catch (error) {
        if (!(error instanceof OrbitError) || error.retry !== 'later') throw error
        await pause(clock, retryMs, this.#stopping.signal)
      }
      await clock.turn()
    }
  }

  /** Appends the next slice, and returns the index's updated directory record. */
  #slice(index: StoreIndex): IndexRecord {
    const { engine } = this.#host
    const { cursor, ...rest } = index.record
    const writer = new IndexWriter(engine, this.#host.now())
    const after = cursor === undefined ? {} : { gt: Uint8Array.from(Buffer.from(cursor, 'hex')) }
    let scanned = 0
    let last: Uint8Array | undefined
    for (const found of engine.range(rest.of, { ...after, limit: keysPerSlice, at: latest })) {
      last = copyKey(found)
      writer.addMissing(index, last, found.bytes, found.valueStart, found.valueBytes)
      scanned++
    }
    writer.assertUnique()
    const isLast = scanned < keysPerSlice
    const record = isLast
      ? { ...rest, builtAt: engine.appendedRevision }
      : { ...rest, cursor: Buffer.from(last as Uint8Array).toString('hex') }
    this.#host.appendHousekeeping([...writer.changes, indexChange(record)])
    return record
  }
}
