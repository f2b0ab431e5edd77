/** What a client has declared of one typed keyspace. The code that uses its indexes is loaded on first use. */

import { checkValueCodec, type KeyspaceDefinition } from '@orbitkv/store/typed-codec'
import type { NamedKeyspace } from './encoding.ts'
import type { Description } from './queries/remote-indexes.ts'
import type { Remote } from './reader.ts'

/** No call waits for the comparison of codecs, but `close` does. */
const describeMsMax = 1000

export class Declaration {
  readonly remote: Remote
  readonly keyspace: NamedKeyspace
  /** For each index, the keyspace definition that declared it last. */
  readonly indexes: Map<string, KeyspaceDefinition<unknown, unknown, string>> = new Map()
  /** The value codecs that were compared with the stored one, and whether each has written. */
  readonly #codecs = new Map<string, boolean>()

  constructor(remote: Remote, keyspace: NamedKeyspace) {
    this.remote = remote
    this.keyspace = keyspace
  }

  /** Warns if the keyspace has another value codec. The server records that of the first writer. */
  noteValueCodec(name: string, isWriting: boolean): void {
    const hasWritten = this.#codecs.get(name)
    if (hasWritten || hasWritten === isWriting) return
    this.#codecs.set(name, isWriting)
    const { keyspace } = this
    const body = { action: 'describe', keyspace, valueCodec: isWriting ? name : undefined }
    this.remote.transport
      .read<Description>({ method: 'POST', path: '/v1/keyspace', body }, { timeout: describeMsMax })
      .then(({ shards }) => {
        for (const { valueCodec } of shards) checkValueCodec(keyspace.name, valueCodec, name)
      })
      // An older server has no such route, and the program's own calls report an outage.
      .catch(() => {})
  }
}
