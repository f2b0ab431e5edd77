/** The typed keyspaces of a directory or a server. Records are read and written as bytes, through the store's or the client's own keyspaces. */

import { bytes as bytesCodec } from '@orbitkv/codecs'
import type { OrbitKeyspace } from '@orbitkv/store/database'
import type { KeyspaceView, StoredKeyspace } from '@orbitkv/store/stored'
import { bytesFromJson } from '@orbitkv/transfer/basics'
import type { Scanner } from '@orbitkv/transfer/typed'
import type { Client } from 'orbitkv/client'

export type Records = Pick<OrbitKeyspace<Uint8Array, Uint8Array>, 'getEntry' | 'put' | 'delete'>

export interface Place {
  /** Lists all keyspaces, or only the one with this name. */
  list(name?: string): Promise<StoredKeyspace[]>
  /** The keyspace of the store or server that has this key. */
  recordsOf(view: KeyspaceView, key: Uint8Array): Records
  /** Throws `store.not_unique` for a duplicate that a put would not find by itself. */
  checkUnique?(view: KeyspaceView, key: Uint8Array, value: Uint8Array): Promise<void>
  /** It reads one state of each shard. */
  readonly scan: Scanner
  close(): Promise<void>
}

const pageRecordsMax = 1000

/** Codecs that have the recorded names, and pass encoded bytes through. */
export function byteCodecsOf(view: KeyspaceView): Record<'key' | 'value', typeof bytesCodec> {
  return { key: { ...bytesCodec, name: view.named.keyCodec }, value: { ...bytesCodec, name: view.valueCodec } }
}

interface JsonPage {
  readonly entries: readonly { key: unknown; value?: unknown; revision: number; keyOffset?: number }[]
  readonly cursor: string | null
}

export function placeOf(client: Client): Place {
  const read = <Reply>(path: string, query: object): Promise<Reply> =>
    client.api.read({ method: 'GET', path, query: { ...query } })
  return {
    list: async (name) => (await read<{ keyspaces: StoredKeyspace[] }>('/v1/keyspaces', { name })).keyspaces,
    recordsOf: (view) => client.keyspace(view.named.name, byteCodecsOf(view)),
    async *scan({ named: { name: keyspace, keyCodec } }, { range, index, keysOnly, limit: left }) {
      const query = { ...range, keyspace, keyCodec, keysOnly, index: index?.name, indexVersion: index?.version }
      for (let cursor: string | null = 'fixed'; left > 0 && cursor !== null; ) {
        const limit = Math.min(left, pageRecordsMax)
        const page: JsonPage = await read('/v1/kv', { ...query, cursor, limit })
        for (const { key, value = '', revision, keyOffset } of page.entries) {
          const [entry, stored] = [key, value].map((json) => bytesFromJson(json) as Uint8Array)
          yield { position: entry, key: entry.subarray(keyOffset), value: stored, revision }
        }
        left -= page.entries.length
        cursor = page.cursor
      }
    },
    close: () => client.close(),
  }
}
