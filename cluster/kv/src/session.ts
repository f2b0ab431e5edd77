/** The key-value operations of one request: routes them to shards, merges the replies and tracks the revisions seen. */

import { OrbitError } from '@orbitkv/base'
import { type CallOptions, type Router, toPlainError } from '@orbitkv/routing'
import { kvErrors } from './errors.ts'
import {
  type Entry,
  type Get,
  type KeyRange,
  type KvRequest,
  type LeaseRequest,
  type Outcome,
  type Page,
  type Scan,
  type ShardStats,
  serviceName,
  type Version,
  type Write,
  type WriteResult,
} from './messages.ts'
import { formatPosition, type Position, revisionOfShard } from './position.ts'
import { mergePages, shardsOfRange } from './ranges.ts'

export interface SessionOptions extends Pick<CallOptions, 'consistency' | 'acknowledgement' | 'timeoutMs'> {
  /** What a read with `session` consistency must include. */
  readonly after?: Position | undefined
  /** The state that reads see, instead of the newest. */
  readonly snapshot?: Position | undefined
}

export class KvSession {
  readonly #router: Router
  readonly #options: SessionOptions
  readonly #seen = new Map<number, number>()

  constructor(router: Router, options: SessionOptions = {}) {
    this.#router = router
    this.#options = options
  }

  /** The session token that covers all replies so far. */
  get token(): string {
    return formatPosition(this.#router.slots, this.#seen)
  }

  get(key: Uint8Array): Promise<Entry | undefined> {
    const shard = this.#router.slots.shardOfKey(key)
    return this.#read(shard, { kind: 'get', key, at: this.#snapshotOf(shard) })
  }

  /** Throws `kv.cross_shard` unless all keys and ranges belong to one shard. */
  write(write: Write): Promise<WriteResult> {
    return this.#callLeader(this.#shardOf(write), write, isRepeatable(write))
  }

  /** Runs independent requests with one call per shard, in order within each. */
  async batch(requests: readonly (Get | Write)[]): Promise<Outcome[]> {
    const indexesByShard = new Map<number, number[]>()
    for (const [index, request] of requests.entries()) {
      const shard = this.#shardOf(request)
      const indexes = indexesByShard.get(shard) ?? []
      indexes.push(index)
      indexesByShard.set(shard, indexes)
    }
    const outcomes = new Array<Outcome>(requests.length)
    const calls = [...indexesByShard].map(async ([shard, indexes]) => {
      const own = indexes.map((index) => requests[index] as Get | Write)
      const results = await this.#batchOn(shard, own)
      for (const [i, index] of indexes.entries()) outcomes[index] = results[i] as Outcome
    })
    await Promise.all(calls)
    return outcomes
  }

  async scan(scan: Scan): Promise<Page> {
    const pages = shardsOfRange(this.#router.slots, scan.range).map(async (shard) =>
      this.#read<Page>(shard, { kind: 'scan', scan, at: this.#snapshotOf(shard) }),
    )
    return mergePages(await Promise.all(pages), scan)
  }

  /** Versions from revision `at` backwards. */
  history(key: Uint8Array, limit: number, at?: number): Promise<Page<Version>> {
    return this.#read(this.#router.slots.shardOfKey(key), { kind: 'history', key, limit, at })
  }

  /** Names the state of the shards that hold a range, now or at a Unix time in milliseconds. It pins nothing. */
  async snapshot(range: KeyRange, time?: number): Promise<string> {
    const { slots } = this.#router
    const revisions = shardsOfRange(slots, range).map(
      async (shard) => [shard, await this.#callLeader<number>(shard, { kind: 'revision', time })] as const,
    )
    return formatPosition(slots, new Map(await Promise.all(revisions)))
  }

  /** A lease exists on every shard under the same id, so that any key can be attached to it. */
  lease<Value>(request: LeaseRequest): Promise<Value[]> {
    return Promise.all(this.#router.slots.shards.map((shard) => this.#callLeader<Value>(shard, request)))
  }

  stats(shard: number): Promise<ShardStats> {
    return this.#read(shard, { kind: 'stats' })
  }

  async #batchOn(shard: number, own: readonly (Get | Write)[]): Promise<Outcome[]> {
    try {
      const at = this.#snapshotOf(shard)
      const requests = at === undefined ? own : own.map((one) => (one.kind === 'get' ? { ...one, at } : one))
      if (requests.every(({ kind }) => kind === 'get')) return await this.#read(shard, { kind: 'batch', requests })
      return await this.#callLeader(shard, { kind: 'batch', requests }, requests.every(isRepeatable))
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return own.map(() => ({ error: toPlainError(error) }))
    }
  }

  #shardOf(request: Get | Write): number {
    const { slots } = this.#router
    if (request.kind === 'get') return slots.shardOfKey(request.key)
    const shards = [...request.mutations, ...request.conditions].flatMap((part) =>
      'key' in part ? slots.shardOfKey(part.key) : shardsOfRange(slots, part.range),
    )
    if (shards.some((shard) => shard !== shards[0])) throw kvErrors.cross_shard()
    return shards[0] ?? slots.shardOfSlot(0)
  }

  #snapshotOf(shard: number): number | undefined {
    const { snapshot } = this.#options
    if (snapshot === undefined) return undefined
    const revision = revisionOfShard(snapshot, this.#router.slots, shard)
    if (revision === undefined) throw kvErrors.cross_shard()
    return revision
  }

  #read<Value>(shard: number, request: KvRequest): Promise<Value> {
    const { consistency, after, snapshot, timeoutMs } = this.#options
    const floor = snapshot ?? (consistency === 'session' ? after : undefined)
    const minRevision = floor && revisionOfShard(floor, this.#router.slots, shard)
    return this.#call(shard, request, { consistency, minRevision, timeoutMs, idempotent: true })
  }

  #callLeader<Value>(shard: number, request: KvRequest, idempotent = true): Promise<Value> {
    const { acknowledgement, timeoutMs } = this.#options
    return this.#call(shard, request, { acknowledgement, timeoutMs, idempotent })
  }

  async #call<Value>(shard: number, request: KvRequest, options: CallOptions): Promise<Value> {
    const { value, revision } = await this.#router.call<Value>(shard, serviceName, request, options)
    this.#seen.set(shard, Math.max(revision, this.#seen.get(shard) ?? 0))
    return value
  }
}

function isRepeatable(request: Get | Write): boolean {
  return request.kind === 'get' || request.idempotency !== undefined
}
