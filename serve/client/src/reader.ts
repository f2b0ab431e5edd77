/**
 * The read methods. `BaseReader` has those that clients, snapshots and transactions share, which are built on
 * `getEntry` and `range`. `RemoteReader` sends the reads to the server.
 */

import { hasCode } from '@orbitkv/base'
import type { RetryQueues } from '@orbitkv/store/typed-codec'
import type { PackedEntry, PackedResult } from '@orbitkv/wire'
import { type Batcher, type Scope, scopeOf } from './batcher.ts'
import type { Declaration } from './declaration.ts'
import { checkInteger, checkNames, decodeEntry, type JsonEntry, type NamedKeyspace, toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { KeyTurns } from './key-turns.ts'
import type * as Queries from './queries/index.ts'
import type { Transport } from './transport.ts'
import type {
  ApiCall,
  Bytes,
  CallOptions,
  Entry,
  Page,
  Query,
  RangeOptions,
  ReadBytes,
  Reader,
  ReadOptions,
  Snapshot,
} from './types.ts'

export const pageEntriesMax = 1000
/** A failover can outlast one request's search for a whole snapshot. */
const searchesMax = 5

interface SnapshotReply {
  readonly snapshot: string
  readonly whole?: boolean
  readonly retry?: boolean
}

export interface PageOfRange extends Page<ReadBytes> {
  /** The reader of the next page. */
  readonly reader: RemoteReader
}

type IsEnough = (page: Page<ReadBytes>) => boolean

export interface Remote {
  readonly transport: Transport
  readonly batcher: Batcher
  readonly loadQueries: () => Promise<typeof Queries>
  readonly turns: KeyTurns
  readonly retries: RetryQueues<string>
  /** What this client has declared of each typed keyspace, by name. All handles of a keyspace share it. */
  readonly declarations: Map<string, Declaration>
}

export abstract class BaseReader implements Reader {
  abstract getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined>
  abstract range(options?: RangeOptions): AsyncIterable<Entry<ReadBytes>>

  async get(key: Bytes, options?: ReadOptions): Promise<ReadBytes | undefined> {
    return (await this.getEntry(key, options))?.value
  }

  async getMany(keys: readonly Bytes[], options?: ReadOptions): Promise<(ReadBytes | undefined)[]> {
    if (!Array.isArray(keys)) throw clientErrors.bad_argument({ name: 'keys', expected: 'an array' })
    return Promise.all(keys.map((key) => this.get(key, options)))
  }

  async has(key: Bytes, options?: ReadOptions): Promise<boolean> {
    try {
      return (await this.getMetadata(key, options)) !== undefined
    } catch (error) {
      if (hasCode(error, 'kv.wrong_type')) return true
      throw error
    }
  }

  /** Like `getEntry`, for callers that do not need the value. Subclasses may skip fetching it. */
  protected getMetadata(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    return this.getEntry(key, options)
  }

  readonly getAsync: Reader['get'] = (key, options) => this.get(key, options)
  readonly getManyAsync: Reader['getMany'] = (keys, options) => this.getMany(keys, options)
  readonly hasAsync: Reader['has'] = (key, options) => this.has(key, options)
  readonly rangeAsync: Reader['range'] = (options) => this.range(options)
}

export class RemoteReader extends BaseReader {
  protected readonly remote: Remote
  protected readonly scope: Scope
  /** Set only when reading from a snapshot. It throws if that snapshot has been closed. */
  readonly #assertOpen: (() => void) | undefined

  constructor(remote: Remote, scope: Scope, assertOpen?: () => void) {
    super()
    this.remote = remote
    this.scope = scope
    this.#assertOpen = assertOpen
  }

  /** Returns a reader with the same snapshot, if any, for a typed keyspace or (given undefined) for the raw keys. */
  in(keyspace: NamedKeyspace | undefined): RemoteReader {
    return new RemoteReader(this.remote, scopeOf(keyspace, this.scope.snapshot), this.#assertOpen)
  }

  override get(key: Bytes, options?: ReadOptions): Promise<ReadBytes | undefined> {
    if (this.#assertOpen !== undefined) return super.get(key, options)
    try {
      checkNames(options, 'get', this.remote.transport.isStrict)
    } catch (error) {
      return Promise.reject(error)
    }
    return this.remote.batcher.run({ op: 'get', key }, this.scope, options, valueOf)
  }

  getEntry(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    return this.#readEntry(key, options)
  }

  protected override getMetadata(key: Bytes, options?: ReadOptions): Promise<Entry<ReadBytes> | undefined> {
    return this.#readEntry(key, options, true)
  }

  async #readEntry(given: Bytes, options?: ReadOptions, keysOnly?: true): Promise<Entry<ReadBytes> | undefined> {
    this.#assertOpen?.()
    checkNames(options, 'get', this.remote.transport.isStrict)
    const key = new Uint8Array(toBytes(given, 'key'))
    const entry = await this.remote.batcher.run<ReadEntry | undefined>(
      { op: 'get', key, keysOnly },
      this.scope,
      options,
    )
    if (entry === undefined) return undefined
    const { value, revision, expiresAt } = entry
    return { key, value, revision, ...(expiresAt !== 0 && { expiresAt }) }
  }

  async page(options: RangeOptions = {}): Promise<Page<ReadBytes>> {
    this.#assertOpen?.()
    const { prefix, gt, gte, lt, lte, reverse, limit, keysOnly, cursor } = options
    const { snapshot, keyspace } = this.scope
    if (keyspace !== undefined) this.remote.transport.requireUpgraded('a typed keyspace')
    const bounds = { prefix, gt, gte, lt, lte, keyspace: keyspace?.name, keyCodec: keyspace?.keyCodec }
    const { name: index, version: indexVersion, isPartial: partial } = keyspace?.index ?? {}
    checkNames(options, 'range', this.remote.transport.isStrict)
    return this.readPage(
      {
        path: '/v1/kv',
        query: { ...bounds, index, indexVersion, partial, reverse, limit, keysOnly, cursor, snapshot },
      },
      options,
    )
  }

  range(options: RangeOptions = {}): AsyncIterable<Entry<ReadBytes>> {
    return this.scan(options, pageEntriesMax)
  }

  /**
   * Like `range`, for a caller that is likely to stop after `expected` entries. Each further page is twice as long. A caller
   * that can tell whether it will stop within a page passes `isEnough`.
   */
  async *scan(options: RangeOptions, expected: number, isEnough?: IsEnough): AsyncIterable<Entry<ReadBytes>> {
    checkInteger('limit', options.limit, 0)
    let reader: RemoteReader = this
    for (let { cursor, limit: left = Infinity } = options; left > 0; expected *= 2) {
      const limit = Math.min(left, expected, pageEntriesMax)
      if (limit === left) isEnough = ({ entries }) => entries.length === left
      const page: PageOfRange = await reader.pageOfRange({ ...options, cursor, limit }, isEnough)
      yield* page.entries
      if (page.cursor === undefined) return
      left -= page.entries.length
      cursor = page.cursor
      reader = page.reader
    }
  }

  /**
   * Fetches the next page of a range. A strict client fixes the revisions with the first page, unless that page is all that
   * its caller needs, which spares the server a hold.
   */
  async pageOfRange(options: RangeOptions, isEnough?: IsEnough): Promise<PageOfRange> {
    const { remote, scope } = this
    const { cursor } = options
    if (!remote.transport.isStrict || scope.snapshot !== undefined || isFixed(cursor))
      return { ...(await this.page(options)), reader: this }
    const first = isEnough && (await this.page(options))
    if (first && (first.cursor === undefined || isEnough(first))) return { ...first, reader: this }
    const page = await this.page({ ...options, cursor: cursor === undefined ? 'fixed' : `${cursor}~fixed` }).catch(
      (error) => {
        if (!hasCode(error, 'kv.bad_token')) throw error
      },
    )
    if (page && (page.cursor === undefined || isFixed(page.cursor))) return { ...page, reader: this }
    // An older server or cluster cannot hold revisions for a range, so the range depends on its history.
    return (await RemoteSnapshot.take(remote, {}, options)).in(scope.keyspace).pageOfRange(options)
  }

  protected async readPage(call: Omit<ApiCall, 'method'>, options: ReadOptions): Promise<Page<ReadBytes>> {
    type Reply = { entries: JsonEntry[]; cursor: string | null }
    const { entries, cursor } = await this.remote.transport.read<Reply>({ method: 'GET', ...call }, options)
    return { entries: entries.map(decodeEntry), cursor: cursor ?? undefined }
  }
}

export class RemoteSnapshot extends RemoteReader implements Snapshot {
  readonly token: string
  readonly isWhole: boolean | undefined
  #isClosed = false

  static async take(remote: Remote, query: Query, options: CallOptions): Promise<RemoteSnapshot> {
    // The server searches for a whole snapshot, so it must know how long a request may take.
    const timeout = remote.transport.readQuery({ timeout: options.timeout }).timeout as number
    const call: ApiCall = { method: 'GET', path: '/v1/snapshot', query: { ...query, timeout }, key: query.key as Bytes }
    let reply = await remote.transport.call<SnapshotReply>(call, options)
    let searches = Math.min(searchesMax, remote.transport.timeoutOf(options) / timeout)
    while (reply.retry && --searches >= 1)
      reply = await remote.transport.call<SnapshotReply>(call, { ...options, timeout }).catch(() => reply)
    options.signal?.throwIfAborted()
    return new RemoteSnapshot(remote, reply.snapshot, reply.whole)
  }

  constructor(remote: Remote, token: string, isWhole?: boolean) {
    super(remote, scopeOf(undefined, token), () => {
      if (this.#isClosed) throw clientErrors.closed({ what: 'snapshot' })
    })
    this.token = token
    this.isWhole = isWhole
  }

  close(): void {
    this.#isClosed = true
  }

  [Symbol.dispose](): void {
    this.close()
  }
}

/** The batcher copies each value out of its reply, so no value is in shared memory. */
type ReadEntry = Omit<PackedEntry, 'value'> & { readonly value: ReadBytes }

/** Whether a cursor names the revisions of its range. */
function isFixed(cursor: string | undefined): boolean {
  return String(cursor).includes('~')
}

function valueOf(result: PackedResult): ReadBytes | undefined {
  return (result as ReadEntry | undefined)?.value
}
