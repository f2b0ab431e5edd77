/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { hasCode, KiB, raceAbort } from '@orbitkv/base'
import { checkValueCodec, type KeyspaceDefinition } from '@orbitkv/store/typed-codec'
import type { DeclaredIndex } from '@orbitkv/store/typed-queries'
import type { JsonBytes, NamedKeyspace } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'
import type { Entry, ReadOptions } from './types.ts'

/** No call waits for the comparison of codecs, but `close` does. */
const describeMsMax = 1000
/** A minifier also changes a function's source text, so the function is trusted once it has agreed with this much data. */
const comparedBytesMax = 256 * KiB

export class Declaration {
  readonly remote: Remote
  readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** The last rebuild of each unique index that this client has taken part in, by the index's name. */
  readonly rebuilds: Map<string, Promise<void>> = new Map()
  /** The value codecs that were compared with the stored one, and whether each has written. */
  readonly #codecs = new Map<string, boolean>()
  /** For each index that was built from another source text, the bytes of records that counts must still compare with it. */
  readonly #bytesToCompare = new Map<string, number>()

  constructor(remote: Remote, keyspace: NamedKeyspace) {
    this.remote = remote
    this.keyspace = keyspace
  }

  /** Asks every shard to describe the keyspace, or to act on its indexes. */
  async send(request: object, options: ReadOptions): Promise<Description> {
    const body = { ...request, keyspace: this.keyspace }
    try {
      return await this.remote.transport.read({ method: 'POST', path: '/v1/keyspace', body }, options)
    } catch (error) {
      if (!hasCode(error, 'http.no_such_route')) throw error
      throw clientErrors.unsupported({ what: 'an index', needs: 'a newer server on every node' }, error)
    }
  }

  /** The server finds a duplicate only among the entries that exist, so a new unique value waits for its index's rebuild. */
  async awaitRebuilds(
    updates: readonly { readonly name: string; readonly before: JsonBytes[]; readonly after: JsonBytes[] }[],
    signal: AbortSignal | undefined,
  ): Promise<void> {
    for (const { name, before, after } of updates) {
      const rebuild = this.rebuilds.get(name)
      if (rebuild === undefined || after.length === 0 || JSON.stringify(before) === JSON.stringify(after)) continue
      // After a failed build, writes must be able to correct the records.
      await raceAbort(
        rebuild.catch(() => {}),
        signal ?? undefined,
        () => signal?.throwIfAborted(),
      )
    }
  }

  /** Whether a count must compare the index's entries with their records. */
  isInDoubt({ id }: DeclaredIndex): boolean {
    return (this.#bytesToCompare.get(id) ?? 0) > 0
  }

  noteOtherSource({ id }: DeclaredIndex): void {
    if (!this.#bytesToCompare.has(id)) this.#bytesToCompare.set(id, comparedBytesMax)
  }

  noteCompared({ id }: DeclaredIndex, { key, value }: Entry): void {
    this.#bytesToCompare.set(id, (this.#bytesToCompare.get(id) ?? 0) - key.length - value.length)
  }

  noteMismatch(index: DeclaredIndex): void {
    if (this.#bytesToCompare.has(index.id)) this.#bytesToCompare.set(index.id, Infinity)
    index.warnOfChange()
  }

  noteConfirmed({ id }: DeclaredIndex): void {
    this.#bytesToCompare.delete(id)
  }

  /** Warns if the keyspace has another value codec. The server records that of the first writer. */
  noteValueCodec(name: string, isWriting: boolean): void {
    const hasWritten = this.#codecs.get(name)
    if (hasWritten || hasWritten === isWriting) return
    this.#codecs.set(name, isWriting)
    const { keyspace } = this
    this.send({ action: 'describe', valueCodec: isWriting ? name : undefined }, { timeout: describeMsMax })
      .then(({ shards }) => {
        for (const { valueCodec } of shards) checkValueCodec(keyspace.name, valueCodec, name)
      })
      // An older server has no such route, and the program's own calls report an outage.
      .catch(() => {})
  }
}
