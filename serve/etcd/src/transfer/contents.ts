/**
 * Copies the contents of an etcd server (keys, leases and accounts) at one revision. The contents are read through the
 * etcd API or directly from a shard, and are loaded into an empty shard.
 */

import { assert, MiB } from '@orbitkv/base'
import type { Change } from '@orbitkv/engine'
import { GrpcError, type Infer, status } from '@orbitkv/grpc'
import type { RandomUint32 } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { noAccounts, type StoredAccounts } from '../auth/accounts.ts'
import { etcdErrors } from '../errors.ts'
import { allKeys } from '../key-range.ts'
import { keyBytesMax, valueBytesMax } from '../limits.ts'
import {
  attachChange,
  documentChange,
  grantChange,
  keyValueChange,
  readDocument,
  readLeases,
} from '../shard/records.ts'
import { newMetadata, State } from '../shard/state.ts'
import { type KeyValue, RangeRequest } from '../wire/kv.ts'
import type { RequestOf, rpc } from '../wire/methods.ts'

/** One chunk of the keys, leases and accounts. A lease appears no later than the first key attached to it. */
export interface Page {
  revision: number
  leases: { id: bigint; ttlSeconds: number }[]
  kvs: KeyValue[]
  /** Present in at most one page. */
  accounts?: StoredAccounts | undefined
}

/**
 * The accounts to use if the source requires a login but does not return its users. Authentication is enabled, so that
 * the copy does not start out open to everyone.
 */
export const lockedAccounts: StoredAccounts = { ...noAccounts, isEnabled: true }

export type Source = <Name extends 'range' | 'leaseLeases' | 'leaseTimeToLive'>(
  name: Name,
  request: RequestOf<Name>,
) => Promise<Infer<(typeof rpc)[Name]['response']>>

const pageBytes = 4 * MiB
const pageKeysMax = 10_000

/** The keys of one revision, in key order. There is at least one page, which may be empty. */
export type KeyPages = AsyncIterable<Pick<Page, 'revision' | 'kvs'>>

/**
 * Reads the keys and leases of a source. By default the keys come from Range calls with a limit, which any etcd serves.
 */
export async function* readContents(source: Source, keys: KeyPages = readKeys(source)): AsyncGenerator<Page> {
  const seen = new Set([0n])
  async function newLeases(ids: readonly bigint[]): Promise<Page['leases']> {
    const leases: Page['leases'] = []
    for (const id of ids) {
      if (seen.has(id)) continue
      seen.add(id)
      // A lease that has ended since its keys were read reports a TTL of 0, so the copied keys expire at once.
      leases.push({ id, ttlSeconds: (await source('leaseTimeToLive', { ID: id, keys: false })).grantedTTL })
    }
    return leases
  }

  let revision = 0
  for await (const page of keys) {
    revision = page.revision
    yield { ...page, leases: await newLeases(page.kvs.map(({ lease }) => lease)) }
  }
  const { leases } = await source('leaseLeases', {})
  yield { revision, leases: await newLeases(leases.map(({ ID }) => ID)), kvs: [] }
}

async function* readKeys(source: Source): KeyPages {
  const request = RangeRequest.create({ ...allKeys, limit: 16 })
  for (;;) {
    const { header, kvs, more } = await readPage(source, request)
    request.revision ||= header?.revision ?? 0
    yield { revision: request.revision, kvs }
    if (!more) break
    const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
    request.limit = Math.min(Math.ceil((kvs.length * pageBytes) / bytes), 4 * kvs.length, pageKeysMax)
    request.key = Buffer.concat([kvs.at(-1)!.key, Buffer.of(0)])
  }
}

/** Reads one page of keys. If the response is too large, retries with a smaller limit. */
function readPage(source: Source, request: RangeRequest): Promise<Infer<typeof rpc.range.response>> {
  return source('range', request).catch((error: unknown) => {
    if (!(error instanceof GrpcError) || error.status !== status.resourceExhausted || request.limit === 1) throw error
    return readPage(source, { ...request, limit: Math.ceil(request.limit / 16) })
  })
}

/** Reads the committed contents of a shard, even while another process is writing to it. */
export function* readShard(store: Store): Generator<Page> {
  const state = State.ofReplica(store)
  if (state === undefined) throw etcdErrors.source_failed({ source: store.path, reason: 'it has no etcd data' })
  const { owner, revision, at } = state
  const accounts = readDocument<StoredAccounts>(owner, 'auth', at) ?? noAccounts
  yield { revision, leases: [...readLeases(owner)], kvs: [], accounts }
  for (let key = allKeys.key; ; ) {
    const kvs = paged(state.scan({ ...allKeys, key }, { revision, withValues: true })).next().value
    if (kvs === undefined) return
    yield { revision, leases: [], kvs }
    key = Buffer.concat([kvs.at(-1)!.key, Buffer.of(0)])
  }
}

/** Groups keys into pages of a limited size. None is empty. */
export function* paged(kvs: Iterable<KeyValue>): Generator<KeyValue[], undefined> {
  let page: KeyValue[] = []
  let bytes = 0
  for (const kv of kvs) {
    bytes += kv.key.length + kv.value.length
    if (page.push(kv) < pageKeysMax && bytes < pageBytes) continue
    yield page
    page = []
    bytes = 0
  }
  if (page.length > 0) yield page
}

export interface Loaded {
  readonly keys: number
  readonly leases: number
  /**
   * The revision of the copy: the source's revision plus 1 plus `bumpRevision`. The copy is compacted at this revision.
   * Without a bump, a watcher that had seen every event can resume. All other watchers must list their keys again.
   */
  readonly revision: number
  /** Undefined if the source did not provide its accounts. */
  readonly accounts?: StoredAccounts | undefined
}

export interface LoadOptions {
  /** Added to the revision, to put it beyond any that clients saw after the source was saved. */
  readonly bumpRevision?: number | undefined
}

/** Returns the totals in `loaded`, updated to include one more page. */
export function withPage(loaded: Loaded, page: Page, { bumpRevision = 0 }: LoadOptions): Loaded {
  return {
    keys: loaded.keys + page.kvs.length,
    leases: loaded.leases + page.leases.length,
    revision: page.revision + 1 + bumpRevision,
    accounts: page.accounts ?? loaded.accounts,
  }
}

export const nothingLoaded: Loaded = { keys: 0, leases: 0, revision: 1 }

/**
 * Loads pages into an empty store. Keys keep their revisions, versions and leases. After a failure the store must be
 * discarded.
 */
export async function loadContents(
  store: Store,
  pages: AsyncIterable<Page>,
  random: RandomUint32,
  options: LoadOptions = {},
): Promise<Loaded> {
  const { owner } = store
  assert(owner.revision === 0, 'contents are loaded into an empty store')
  let loaded = nothingLoaded
  for await (const page of pages) {
    owner.beginTurn()
    for (const { id, ttlSeconds } of page.leases) owner.write([grantChange(id, ttlSeconds)], true)
    for (const kv of page.kvs) owner.write(changesOf(kv), true)
    if (page.accounts !== undefined) owner.write([documentChange('auth', page.accounts)], true)
    await store.flush()
    loaded = withPage(loaded, page, options)
  }
  // Write the metadata as a separate revision, so that a watch from that revision gets no events for the loaded keys.
  const revisions = { revisionBase: loaded.revision - (owner.revision + 1), compactRevision: loaded.revision }
  owner.endBatch()
  owner.write([documentChange('meta', { ...newMetadata(random), ...revisions })])
  await store.flush()
  return loaded
}

function changesOf(kv: KeyValue): Change[] {
  for (const [part, max] of [
    ['key', keyBytesMax],
    ['value', valueBytesMax],
  ] as const) {
    if (kv[part].length <= max) continue
    const key = JSON.stringify(Buffer.from(kv.key.subarray(0, 80)).toString())
    throw etcdErrors.entry_too_large({ part, key, bytes: kv[part].length, max })
  }
  return kv.lease === 0n ? [keyValueChange(kv)] : [keyValueChange(kv), attachChange(kv.lease, kv.key)]
}
