/** Loads the typed keyspaces, and pages of their records. */

import { type ByteRange, KeyspaceView, pageOf, type StoredIndex, type StoredKeyspace } from '@orbitkv/store/stored'
import { api, labelled } from './api.ts'
import { fromJson, type JsonBytes, percentEncode } from './bytes.ts'
import type { Entry } from './entries.ts'
import { sum } from './format.ts'
import { type Params, type Query, queryString, useQuery } from './hooks.ts'
import { useRights } from './rights.tsx'

export interface RecordPage {
  readonly entries: readonly { readonly key: Uint8Array; readonly value: JsonBytes }[]
  readonly cursor?: string
  readonly previous?: string
}

const pollMs = 2000
const pageRecords = 25

/** All that the user may read, or only the one with this name. */
export function useKeyspaces(name?: string): Query<KeyspaceView[]> {
  return useQuery(() => loadKeyspaces(name), [name], pollMs)
}

/** The number of records in those keyspaces. It is undefined while that is unknown. */
export function useRecordCount(): number | undefined {
  const [mayList] = useRights({ command: 'orbit.range' })
  const { data } = useQuery(async () => (mayList ? loadKeyspaces() : undefined), [mayList], pollMs)
  return data && recordsIn(data)
}

export function recordsIn(views: readonly KeyspaceView[]): number {
  return sum(views.map(({ stored }) => stored.records))
}

async function loadKeyspaces(name?: string): Promise<KeyspaceView[]> {
  const { keyspaces } = await api<{ keyspaces: StoredKeyspace[] }>(`v1/keyspaces${queryString({ name })}`)
  return keyspaces.map((stored) => new KeyspaceView(stored))
}

export async function loadRecords(
  view: KeyspaceView,
  index: StoredIndex | undefined,
  { prefix, from, reverse, cursor }: Params,
): Promise<RecordPage> {
  const { name: keyspace, keyCodec } = view.named
  labelled('Prefix', () => view.rangeOf({ prefix }, index))
  const bounds = labelled('From', () => view.rangeOf({ prefix, [reverse ? 'lte' : 'gte']: from }, index))
  const source = queryString({ keyspace, keyCodec, index: index?.name, indexVersion: index && `${index.version}` })
  const scan = async ({ reverse, ...range }: ByteRange, limit: number) => {
    const limits = Object.entries(range).map(([name, bound]) => `&${name}=${percentEncode(bound)}`)
    const entries: Entry[] = []
    // A reply with large values ends before its limit.
    for (let next: string | null = ''; next !== null && entries.length < limit; ) {
      const path: string = `v1/kv${source}${limits.join('')}&reverse=${reverse}&limit=${limit - entries.length}${next && `&cursor=${next}`}`
      const page = await api<{ entries: Entry[]; cursor: string | null }>(path)
      entries.push(...page.entries)
      next = page.cursor
    }
    return entries.map(({ key, keyOffset, value = '', revision }) => {
      const position = fromJson(key)
      return [position, { key: position.subarray(keyOffset), value, revision }] as const
    })
  }
  const range = { ...bounds, reverse: reverse !== undefined }
  return pageOf(source + prefix, range, { limit: pageRecords, ...(cursor && { cursor }) }, scan)
}
