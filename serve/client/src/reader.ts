/** Reads: those that clients, snapshots and transactions derive alike, and those that go to the server. */

import { hasCode } from '@orbitkv/base'
import type { Batcher } from './batcher.ts'
import { checkInteger, decodeEntry, encodeBytes, type JsonEntry } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Transport } from './transport.ts'
import type { Bytes, CallOptions, Entry, Page, Query, RangeOptions, Reader, ReadOptions, Snapshot } from './types.ts'

const pageEntriesMax = 1000

export interface Remote {
  readonly transport: Transport
  readonly batcher: Batcher
}

export abstract class BaseReader implements Reader {
  abstract getEntry(key: Bytes, options?: ReadOptions): Promise<Entry | undefined>
  abstract range(options?: RangeOptions): AsyncIterable<Entry>

  async get(key: Bytes, options?: ReadOptions): Promise<Uint8Array | undefined> {
    return (await this.getEntry(key, options))?.value
  }

  async getMany(keys: readonly Bytes[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]> {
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

  /** An entry whose value may be left out. */
  protected getMetadata(key: Bytes, options?: ReadOptions): Promise<Entry | undefined> {
    return this.getEntry(key, options)
  }

  readonly getAsync: Reader['get'] = (key, options) => this.get(key, options)
  readonly getManyAsync: Reader['getMany'] = (keys, options) => this.getMany(keys, options)
  readonly hasAsync: Reader['has'] = (key, options) => this.has(key, options)
  readonly rangeAsync: Reader['range'] = (options) => this.range(options)
}

export class RemoteReader extends BaseReader {
  protected readonly remote: Remote

  constructor(remote: Remote) {
    super()
    this.remote = remote
  }

  getEntry(key: Bytes, options?: ReadOptions): Promise<Entry | undefined> {
    return this.#readEntry(key, options)
  }

  protected override getMetadata(key: Bytes, options?: ReadOptions): Promise<Entry | undefined> {
    return this.#readEntry(key, options, true)
  }

  async #readEntry(key: Bytes, options: ReadOptions = {}, keysOnly?: true): Promise<Entry | undefined> {
    const { transport, batcher } = this.remote
    const query = { ...transport.readQuery(options), snapshot: this.snapshotToken() }
    const operation = { op: 'get', key: encodeBytes(key, 'key'), keysOnly } as const
    const { entry } = await batcher.run<{ entry: JsonEntry | null }>(operation, query, options)
    return entry === null ? undefined : decodeEntry(entry)
  }

  async page(options: RangeOptions = {}): Promise<Page> {
    const { prefix, gt, gte, lt, lte, reverse, limit, keysOnly, cursor } = options
    const query = { prefix, gt, gte, lt, lte, reverse, limit, keysOnly, cursor, snapshot: this.snapshotToken() }
    return this.readPage('/v1/kv', query, options)
  }

  async *range(options: RangeOptions = {}): AsyncIterable<Entry> {
    checkInteger('limit', options.limit, 0)
    for (let { cursor, limit: left = Number.POSITIVE_INFINITY } = options; left > 0; ) {
      const page = await this.page({ ...options, cursor, limit: Math.min(left, pageEntriesMax) })
      yield* page.entries
      if (page.cursor === undefined) return
      left -= page.entries.length
      cursor = page.cursor
    }
  }

  protected async readPage(path: string, query: Query, options: ReadOptions): Promise<Page> {
    type Reply = { entries: JsonEntry[]; cursor: string | null }
    const { entries, cursor } = await this.remote.transport.read<Reply>({ method: 'GET', path, query }, options)
    return { entries: entries.map(decodeEntry), cursor: cursor ?? undefined }
  }

  protected snapshotToken(): string | undefined {
    return undefined
  }
}

export class RemoteSnapshot extends RemoteReader implements Snapshot {
  readonly token: string
  #isClosed = false

  static async take(remote: Remote, query: Query, options: CallOptions): Promise<RemoteSnapshot> {
    const reply = await remote.transport.call<{ snapshot: string }>(
      { method: 'GET', path: '/v1/snapshot', query },
      options,
    )
    return new RemoteSnapshot(remote, reply.snapshot)
  }

  constructor(remote: Remote, token: string) {
    super(remote)
    this.token = token
  }

  close(): void {
    this.#isClosed = true
  }

  [Symbol.dispose](): void {
    this.close()
  }

  protected override snapshotToken(): string {
    if (this.#isClosed) throw clientErrors.closed({ what: 'snapshot' })
    return this.token
  }
}
