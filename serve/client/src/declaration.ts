/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { hasCode } from '@orbitkv/base'
import { checkValueCodec, type KeyspaceDefinition } from '@orbitkv/store/typed-rules'
import type { NamedKeyspace } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { describeMsMax } from './limits.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'
import type { ReadOptions } from './types.ts'

export class Declaration {
  declare readonly remote: Remote
  declare readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** The value codecs that were compared with the stored one, and whether each has written. */
  readonly #codecs = new Map<string, boolean>()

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
