/**
 * The read methods. `BaseReader` has those that clients, snapshots and transactions share, which are built on
 * `getEntry` and `range`. `RemoteReader` sends the reads to the server.
 */

import { hasCode } from '@orbitkv/base'
import type { RetryQueues } from '@orbitkv/store/typed-queries'
import { boundNames, type PackedEntry, type PackedOperation, sharedScanEntriesMax } from '@orbitkv/wire'
import type { Batcher } from './batcher.ts'
import type { Declaration } from './declaration.ts'
import { checkBytes, checkInteger, checkNames, type NamedKeyspace, toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { KeyTurns } from './key-turns.ts'
import { batchWeightMax, scanEntriesMax } from './limits.ts'
import type { Transport } from './transport.ts'
import type { Bytes, Entry, Page, RangeOptions, ReadBytes, Reader, ReadOptions, Snapshot } from './types.ts'

/** The keyspace and snapshot that a reader reads. Undefined means the raw keys and the latest state. */
export interface Scope {
  readonly keyspace?: NamedKeyspace | undefined
  readonly snapshot?: string | undefined
}

export interface Remote {
  readonly transport: Transport
  readonly batcher: Batcher
  readonly turns: KeyTurns
  /** Set by the first call that can conflict. */
  retries?: RetryQueues<string>
  /** What this client has declared of each typed keyspace, by name. All handles of a keyspace share it. */
  readonly declarations: Map<string, Declaration>
}

/** The reads that follow from `get`, `has` and `range`, for raw and for typed keys. */
export abstract class Reads<Key, Value, Range, Found> {
  abstract get(key: Key, options?: ReadOptions): Promise<Value | undefined>
  abstract has(key: Key, options?: ReadOptions): Promise<boolean>
  abstract range(options?: Range): AsyncIterable<Found>

  async getMany(keys: readonly Key[], options?: ReadOptions): Promise<(Value | undefined)[]> {
    if (!Array.isArray(keys)) throw clientErrors.bad_argument({ name: 'keys', expected: 'an array' })
    checkNames(options, 'get')
    return Promise.all(Array.from(keys, (key) => this.get(key, options)))
  }

  getAsync(key: Key, options?: ReadOptions): Promise<Value | undefined> {
    return this.get(key, options)
  }

  getManyAsync(keys: readonly Key[], options?: ReadOptions): Promise<(Value | undefined)[]> {
    return this.getMany(keys, options)
  }

  hasAsync(key: Key, options?: ReadOptions): Promise<boolean> {
    return this.has(key, options)
  }

  rangeAsync(options?: Range): AsyncIterable<Found> {
    return this.range(options)
  }
}

export abstract class BaseReader extends Reads<Bytes, ReadBytes, RangeOptions, Entry<ReadBytes>> implements Reader {
  /** With `keysOnly`, the entry may lack its value. */
  abstract getEntry(key: Bytes, options?: ReadOptions, keysOnly?: true): Promise<Entry<ReadBytes> | undefined>

  async get(key: Bytes, options?: ReadOptions): Promise<ReadBytes | undefined> {
    return (await this.getEntry(key, options))?.value
  }

  async has(key: Bytes, options?: ReadOptions): Promise<boolean> {
    try {
      return (await this.getEntry(key, options, true)) !== undefined
    } catch (error) {
      if (hasCode(error, 'kv.wrong_type')) return true
      throw error
    }
  }
}

export class RemoteReader extends BaseReader {
  declare readonly remote: Remote
  declare readonly scope: Scope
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
    return new RemoteReader(this.remote, { keyspace, snapshot: this.scope.snapshot }, this.#assertOpen)
  }

  override get(key: Bytes, options?: ReadOptions): Promise<ReadBytes | undefined> {
    if (this.#assertOpen !== undefined) return super.get(key, options)
    try {
      checkNames(options, 'get')
    } catch (error) {
      return Promise.reject(error)
    }
    const { keyspace, snapshot } = this.scope
    return this.remote.batcher.run({ op: 'get', key, keyspace }, options, { snapshot, decode: valueOf })
  }

  async getEntry(given: Bytes, options?: ReadOptions, keysOnly?: true): Promise<Entry<ReadBytes> | undefined> {
    this.#assertOpen?.()
    checkNames(options, 'get')
    const key = new Uint8Array(toBytes(given, 'key'))
    const { keyspace, snapshot } = this.scope
    const decode = (entry: PackedEntry | undefined): Entry<ReadBytes> | undefined => entryOf(key, entry)
    return await this.remote.batcher.run({ op: 'get', key, keyspace, keysOnly }, options, { snapshot, decode })
  }

  async page(options: RangeOptions = {}): Promise<Page<ReadBytes>> {
    this.#assertOpen?.()
    return await readPage(this.remote, this.scope, options)
  }

  async *range(options: RangeOptions = {}): AsyncIterable<Entry<ReadBytes>> {
    const { remote, scope } = this
    checkNames(options, 'range')
    if (options.limit !== 0) this.#assertOpen?.()
    // The snapshot may be closed before the code has loaded, and the range then still reads its first page.
    let pages = 0
    const reader = new RemoteReader(remote, scope, () => pages++ && this.#assertOpen?.())
    // `close` waits for a turn, so a range that has begun can send its first request.
    yield* (await remote.turns.run('batch', [], remote.transport.loadQueries, {}, 0)).scan(reader, options)
  }
}

export class RemoteSnapshot extends RemoteReader implements Snapshot {
  declare readonly '~sealed': 'snapshot'
  declare readonly token: string
  declare readonly isWhole: boolean | undefined
  #isClosed = false

  constructor(remote: Remote, token: string, isWhole?: boolean) {
    super(remote, { snapshot: token }, () => {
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

export function readPage<Result>(
  { transport, batcher }: Remote,
  { snapshot, keyspace, takesSnapshot }: Scope & Pick<PackedOperation, 'takesSnapshot'>,
  options: RangeOptions,
): Promise<Result> {
  const { prefix, gt, gte, lt, lte, reverse, limit = 100, keysOnly } = options
  const cursor = (options.cursor ?? '') === '' ? undefined : options.cursor!
  checkNames(options, 'range')
  const index = keyspace?.index
  const scan = { prefix, gt, gte, lt, lte, reverse, limit, cursor, index }
  const operation = { op: 'scan', key: '', keyspace, keysOnly, takesSnapshot, scan } as const
  for (const name of boundNames) if (scan[name] !== undefined) checkBytes(scan[name], name)
  checkInteger('limit', limit, 1, scanEntriesMax)
  if (cursor !== undefined && typeof cursor !== 'string')
    throw clientErrors.bad_argument({ name: 'cursor', expected: 'that of the previous page' })
  const slot = transport.nodes.hasShards ? transport.loadQueries.loaded?.slotOfRange(scan) : 0
  // Scans without a slot that share a request go to every shard, which a range of one hash tag need not depend on.
  const isShared = !takesSnapshot && cursor === undefined && (index ?? slot) !== undefined
  const weight = isShared ? (limit * batchWeightMax) / sharedScanEntriesMax : Infinity
  return batcher.run(operation, options, { snapshot, weight, slot })
}

/** The batcher copies each key and value out of its reply, so none is in shared memory. */
export function entryOf(key: Uint8Array, found: PackedEntry | undefined): Entry<ReadBytes> | undefined {
  if (found === undefined) return undefined
  const { value, revision, expiresAt } = found
  return (expiresAt === 0 ? { key, value, revision } : { key, value, revision, expiresAt }) as Entry<ReadBytes>
}

function valueOf(entry: PackedEntry | undefined): ReadBytes | undefined {
  return entry?.value as ReadBytes | undefined
}
