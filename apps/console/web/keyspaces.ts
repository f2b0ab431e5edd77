/** Loads the typed keyspaces, and pages of their records. */

import { type ByteRange, KeyspaceView, pageOf, type StoredIndex, type StoredKeyspace } from '@orbitkv/store/stored'
import { KeyReader, type Scan, type StoredRecord } from '@orbitkv/transfer/typed'
import { api, labelled } from './api.ts'
import { fromJson, percentEncode, toJson } from './bytes.ts'
import type { Entry } from './entries.ts'
import { sum } from './format.ts'
import { type Params, type Query, queryString, useQuery } from './hooks.ts'
import { type Right, useRights } from './rights.tsx'

export interface RecordPage {
  readonly entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]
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
  const list = async (path: string): Promise<StoredKeyspace[]> =>
    (await api<{ keyspaces: StoredKeyspace[] }>(path)).keyspaces
  const inPart = (await list('v1/partitions')).filter((one) => (name ?? one.name) === one.name)
  const whole = name !== undefined && inPart.length > 0 ? [] : await list(`v1/keyspaces${queryString({ name })}`)
  return [...whole, ...inPart].map((stored) => new KeyspaceView(stored))
}

/** The JSON of each partition that the user is limited to. There is none if the user may read the whole keyspace. */
export function partitionsOf({ stored }: KeyspaceView): string[] {
  return (stored as { partitions?: string[] }).partitions?.map((name) => JSON.stringify(name)) ?? []
}

/** The right that stands for creating records. */
export function creatingIn(view: KeyspaceView): Right[] {
  const [partition] = partitionsOf(view)
  return [{ command: 'set', keyspace: view.named, key: partition ? toJson(view.keyFrom(partition)) : '', write: true }]
}

export function readerOf(view: KeyspaceView, index?: StoredIndex): KeyReader {
  return new KeyReader(view, scan, index)
}

function sourceOf({ named: { name: keyspace, keyCodec } }: KeyspaceView, index: StoredIndex | undefined): string {
  return queryString({ keyspace, keyCodec, index: index?.name, indexVersion: index && `${index.version}` })
}

async function* scan(
  view: KeyspaceView,
  { range: { reverse = false, ...range }, index, limit }: Scan,
): AsyncGenerator<StoredRecord> {
  const [partition] = partitionsOf(view)
  // Only a range across partitions ends at a single byte. The user's own partition stands for them all.
  const bounds = partition && range.lt?.length === 1 ? view.rangeOf({ prefix: partition }) : range
  const limits = Object.entries(bounds).map(([name, bound]) => `&${name}=${percentEncode(bound)}`)
  // A reply with large values ends before its limit.
  for (let next: string | null = ''; next !== null && limit > 0; ) {
    const path: string = `v1/kv${sourceOf(view, index)}${limits.join('')}&reverse=${reverse}&limit=${limit}${next && `&cursor=${next}`}`
    const page = await api<{ entries: Entry[]; cursor: string | null }>(path)
    for (const { key, keyOffset, value = '', revision } of page.entries) {
      const position = fromJson(key)
      yield { position, key: position.subarray(keyOffset), value: fromJson(value), revision }
    }
    limit -= page.entries.length
    next = page.cursor
  }
}

export async function loadRecords(
  view: KeyspaceView,
  index: StoredIndex | undefined,
  { prefix = partitionsOf(view)[0], from, reverse, cursor }: Params,
): Promise<RecordPage> {
  const reader = readerOf(view, index)
  await labelled('Prefix', () => reader.range({ prefix }))
  const bounds = await labelled('From', () => reader.range({ prefix, [reverse ? 'lte' : 'gte']: from }))
  async function read(range: ByteRange, limit: number) {
    const records: [Uint8Array, StoredRecord][] = []
    for await (const record of scan(view, { range, index, limit })) records.push([record.position, record])
    return records
  }
  const range = { ...bounds, reverse: reverse !== undefined }
  return pageOf(sourceOf(view, index) + prefix, range, { limit: pageRecords, ...(cursor && { cursor }) }, read)
}
