/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { checkValueCodec, type KeyspaceDefinition } from '@orbitkv/store/typed-rules'
import { bytesFrom, type NamedKeyspace, toBase64 } from './encoding.ts'
import { describeMsMin } from './limits.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'
import type { Bytes, CallOptions, ReadOptions } from './types.ts'

/** By the name of a value codec, its running comparison with the stored one, or null once it has passed. */
type Comparisons = Map<string, Promise<void> | null>

export class Declaration {
  declare readonly remote: Remote
  declare readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** Whether a write must first declare an index, or must carry entries. The server maintains a declared index of fields. */
  declare isIndexed: boolean | undefined
  readonly ofWrites: Comparisons = new Map()
  readonly #ofReads: Comparisons = new Map()

  constructor(remote: Remote, keyspace: NamedKeyspace) {
    this.remote = remote
    this.keyspace = keyspace
  }

  /** Asks every shard to describe the keyspace, or to act on its indexes. */
  send(request: object, options: ReadOptions): Promise<Description> {
    const body = { ...request, keyspace: this.keyspace }
    return this.remote.transport.read({ method: 'POST', path: '/v1/keyspace', body }, options)
  }

  /**
   * Returns a promise unless the codec is known to fit. That fails with `store.value_codec`, or if the stored codec cannot be
   * found out. A write passes its options, and the server records the codec of the first writer. `key` shows the right to ask.
   */
  checkCodec(name: string, key: Bytes, write?: CallOptions): Promise<void> | undefined {
    const comparisons = write ? this.ofWrites : this.#ofReads
    const known = comparisons.get(name)
    if (known !== undefined) return known?.then(() => this.checkCodec(name, key, write))
    const timeout = Math.max(describeMsMin, this.remote.transport.timeoutOf(write ?? {}))
    const request = { action: 'describe', valueCodec: write && name, key: { base64: toBase64(bytesFrom(key)) } }
    const running = this.send(request, { timeout })
      .finally(() => comparisons.delete(name))
      .then(({ shards, isPartial }) => {
        for (const { valueCodec } of shards) checkValueCodec(this.keyspace.name, valueCodec, name)
        // The user may not use this key, so its call fails, and the next one asks with its own.
        if (isPartial) return
        comparisons.set(name, null)
        this.#ofReads.set(name, null)
      })
    comparisons.set(name, running)
    return running
  }
}
