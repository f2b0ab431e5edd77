/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { checkValueCodec, type KeyspaceDefinition, partitionedCodec } from '@orbitkv/store/typed-rules'
import type { NamedKeyspace } from './encoding.ts'
import { describeMsMax } from './limits.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'
import type { ReadOptions } from './types.ts'

interface Comparison {
  readonly isWriting: boolean
  running?: Promise<void> | undefined
  refusal?: unknown
  /** The server did not answer, so the next use asks again. */
  isUnanswered?: true
}

export class Declaration {
  declare readonly remote: Remote
  declare readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** Whether a write must first declare an index, or must carry entries. The server maintains a declared index of fields. */
  declare isIndexed: boolean | undefined
  /** For each value codec, its comparison with the stored one: first for reads, and then for writes. */
  readonly #codecs = new Map<string, Comparison>()

  constructor(remote: Remote, keyspace: NamedKeyspace) {
    this.remote = remote
    this.keyspace = keyspace
  }

  /** The request for the description that calls wait for. Those of one partition must not wait for a shard that is down. */
  get describing(): object {
    return { action: 'describe', isLenient: this.keyspace.keyCodec === partitionedCodec || undefined }
  }

  /** Asks every shard to describe the keyspace, or to act on its indexes. */
  async send(request: object, options: ReadOptions): Promise<Description> {
    const body = { ...request, keyspace: this.keyspace }
    return this.remote.transport.read({ method: 'POST', path: '/v1/keyspace', body }, options)
  }

  /**
   * Throws `store.value_codec` if the keyspace is known to have another value codec. Until that is known, it returns a promise
   * to wait for. The server records the codec of the first writer.
   */
  checkCodec(name: string, isWriting: boolean): Promise<void> | undefined {
    const known = this.#codecs.get(name)
    if (known?.refusal) throw known.refusal
    if (known && !known.isUnanswered && (known.isWriting || !isWriting)) return known.running
    const comparison: Comparison = { isWriting }
    const request = { ...this.describing, valueCodec: isWriting ? name : undefined }
    const running = this.send(request, { timeout: describeMsMax })
      .then(
        ({ shards }) => {
          for (const { valueCodec } of shards) checkValueCodec(this.keyspace.name, valueCodec, name)
        },
        // One shard may be down, and the program's own calls report an outage of theirs.
        () => {
          comparison.isUnanswered = true
        },
      )
      .finally(() => (comparison.running = undefined))
    running.catch((error) => (comparison.refusal = error))
    // Calls wait for one attempt only, so that a shard that stays down does not slow the others.
    if (!known?.isUnanswered) comparison.running = running
    this.#codecs.set(name, comparison)
    return comparison.running
  }
}
