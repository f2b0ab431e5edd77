/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { hasCode, raceAbort } from '@orbitkv/base'
import { checkValueCodec, type KeyspaceDefinition } from '@orbitkv/store/typed-codec'
import type { DeclaredIndex } from '@orbitkv/store/typed-queries'
import { type JsonBytes, type NamedKeyspace, toLatin1 } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'
import type { Entry, ReadOptions } from './types.ts'

/** No call waits for the comparison of codecs, but `close` does. */
const describeMsMax = 1000
const matchedBytesMax = 8_000_000

export class Declaration {
  readonly remote: Remote
  readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** The last rebuild of each unique index that this client has taken part in, by the index's name. */
  readonly rebuilds: Map<string, Promise<void>> = new Map()
  /** The ids of the indexes that the server has recorded with another source text. Their entries may be stale. */
  readonly unconfirmed: Set<string> = new Set()
  /** The value codecs that were compared with the stored one, and whether each has written. */
  readonly #codecs = new Map<string, boolean>()
  /** The names of the entries of those indexes that counts have found to match their records. */
  readonly #matched = new Set<string>()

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

  /** Whether an entry can be counted without its record's value. */
  isTrusted(index: DeclaredIndex, entry: Entry): boolean {
    return !this.unconfirmed.has(index.id) || this.#matched.has(nameOf(index, entry))
  }

  noteMatch(index: DeclaredIndex, entry: Entry): void {
    const name = nameOf(index, entry)
    // The names of a keyspace have similar lengths, so this estimates their memory.
    if (this.#matched.size * name.length > matchedBytesMax) this.#matched.clear()
    this.#matched.add(name)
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

/** An entry has the revision of its record, so each write of the record gives it a new name. */
function nameOf(index: DeclaredIndex, entry: Entry): string {
  return entry.revision + index.id + toLatin1(entry.key)
}
