/** The key-value operations of one request: routes them to shards, merges the replies and tracks the revisions seen. */

import { andThen, type Eventually, hasCode, orRejected } from '@orbitkv/base'
import type { CallOptions, Router, SlotMap } from '@orbitkv/routing'
import { CallOrigin } from '@orbitkv/routing'
import type { StoredKeyspace } from '@orbitkv/store/stored'
import { ticketFor } from '@orbitkv/transactions'
import { mergeKeyspaces } from './catalog.ts'
import { failedOutcome, kvErrors } from './errors.ts'
import { checkClaims, withClaims } from './indexes/updates.ts'
import {
  type Entry,
  type Get,
  type GroupMember,
  type Keyed,
  type KeyRange,
  type KeyspaceRequest,
  type KeyspaceState,
  type KvRequest,
  type Lane,
  type LeaseRequest,
  type NamedKeyspace,
  type Order,
  type Outcome,
  type Page,
  type Scan,
  type ShardStats,
  type SnapshotGets,
  type SnapshotRead,
  serviceName,
  type TokenRequest,
  type Version,
  type Write,
  type WriteResult,
} from './messages.ts'
import { formatPosition, formatSession, type Position, parsePosition, partsWith, revisionOfShard } from './position.ts'
import {
  mergePages,
  readInShares,
  slotOfKey,
  slotOfRange,
  slotOfRead,
  type Target,
  targetsOf,
  withinReply,
} from './ranges.ts'
import { firstKeyOf, isGrouped, positionsByAncestor } from './requests.ts'
import { partSize } from './slices.ts'
import { type Revisions, takeSnapshot } from './snapshot.ts'
import { type StoredGrant, slotOfToken } from './tokens.ts'
import { type CodecWriter, type Describe, lenientWaitMs, valueCodecsOf } from './value-codecs.ts'

export interface SessionOptions extends Pick<CallOptions, 'consistency' | 'acknowledgement' | 'timeoutMs' | 'job'> {
  /** What a read with `session` consistency must include. */
  readonly after?: Position | undefined
  /** The state that reads see, instead of the newest. */
  readonly snapshot?: Position | undefined
}

type TimedTarget = Target & Pick<CallOptions, 'timeoutMs'>

export class KvSession {
  readonly #router: Router
  readonly #options: SessionOptions
  readonly #origin = CallOrigin.current
  readonly #seen = new Map<number, number>()
  /** The errors of the shards that stayed down for as long as `#onceUp` waited. */
  #failures: Map<number, unknown> | undefined

  constructor(router: Router, options: SessionOptions = {}) {
    this.#router = router
    this.#options = options
  }

  /** The session token that covers all replies so far. */
  get token(): string {
    return formatSession(this.#router.slots, this.#seen)
  }

  get(key: Uint8Array, keysOnly = false): Promise<Entry | undefined> {
    return this.#onShardOf(key, (to) => this.#read(to, { kind: 'get', key, keysOnly, at: this.#snapshotOf(to) }))
  }

  /** Sends the write to the shard of its first key, which coordinates it if it spans shards. Throws `store.not_unique`. */
  async write(given: Write): Promise<WriteResult> {
    const write = withClaims(given)
    const first = write.mutations.at(0) ?? write.conditions.at(0) ?? { key: new Uint8Array(0) }
    const key = 'key' in first ? first.key : 'range' in first ? first.range.gte : first.claimant
    const ticket = ticketFor(this.#router, this.#options.job)
    const result = await this.#onShardOf(key, (to) =>
      this.#callLeader<WriteResult>(to, { ...write, timeoutMs: to.timeoutMs, ticket }, isRepeatable(write)),
    )
    this.#noteWritten(result)
    checkClaims(write, result)
    return result
  }

  /** Sends the request to every shard, each with its own records. If `isLenient`, a shard that is down answers undefined. */
  keyspace(request: KeyspaceRequest, isLenient = false): Promise<(KeyspaceState | undefined)[]> {
    return this.#router.withSlotMap((map, leftMs) => {
      const send = (target: Target, timeoutMs: number): Promise<KeyspaceState> => {
        const own =
          'records' in request
            ? { ...request, records: request.records.filter(({ key }) => map.shardOfKey(key) === target.shard) }
            : request
        const isRead = own.action === 'check' || own.action === 'describe'
        return isRead ? this.#read({ ...target, timeoutMs }, own) : this.#callLeader({ ...target, timeoutMs }, own)
      }
      const sendLeniently = (target: Target): Promise<KeyspaceState | undefined> =>
        send(target, Math.min(leftMs, lenientWaitMs)).catch((error) => {
          if (!hasCode(error, 'routing.unavailable') && !hasCode(error, 'routing.timeout')) throw error
          return this.#router.down.has(target.shard) ? undefined : send(target, leftMs)
        })
      return Promise.all(targetsOf(map, undefined).map((to) => (isLenient ? sendLeniently(to) : send(to, leftMs))))
    }, this.#options.timeoutMs)
  }

  /** The value codecs that the shards have recorded for a keyspace. A writer records its own if there is none. */
  valueCodecs(keyspace: NamedKeyspace, writer?: CodecWriter): Promise<string[]> {
    const describerOf =
      (target: Target): Describe =>
      (consistency, timeoutMs, valueCodec) => {
        const request = { kind: 'keyspace', action: 'describe', keyspace, ...(valueCodec && { valueCodec }) } as const
        return this.#call({ ...target, timeoutMs }, request, { consistency, idempotent: true })
      }
    return this.#router.withSlotMap(
      (map, leftMs) => valueCodecsOf(targetsOf(map, undefined).map(describerOf), leftMs, writer),
      this.#options.timeoutMs,
    )
  }

  /** Runs independent requests of one key each, with one call per shard, in order within each. */
  batch(requests: readonly (Get | Write)[]): Promise<Outcome[]> {
    const slots = requests.map((one) => slotOfKey(one.kind === 'get' ? one.key : one.mutations[0].key))
    const run = (): Promise<Outcome[]> => this.#perShard(requests, slots, (target, own) => this.#batchOn(target, own))
    return requests.every(({ kind }) => kind === 'get') ? this.#onceUp(slots, run) : run()
  }

  /** Like `batch`, but it returns no promise if one shard of this thread answers all the gets without waiting. */
  getAtOnce(gets: readonly Get[]): Eventually<Outcome[]> {
    const { snapshot, timeoutMs } = this.#options
    const map = this.#router.slots
    const slots = gets.map(({ key }) => slotOfKey(key))
    const shard = map.shardOfSlot(slots[0] ?? 0)
    const isOfOneShard = slots.length > 0 && slots.every((slot) => map.shardOfSlot(slot) === shard)
    if (snapshot !== undefined || !isOfOneShard || this.#router.down.has(shard)) return this.batch(gets)
    const outcomes = this.#readAtOnce<Outcome[]>({ shard, slots, timeoutMs }, { kind: 'batch', requests: gets }, gets)
    if (!(outcomes instanceof Promise)) return outcomes
    return this.#perShard(gets, slots, (target, own) => this.#batchOn(target, own), outcomes)
  }

  /** Takes a snapshot of each shard that the gets need, and reads them at it. */
  getAtNewSnapshots(gets: readonly Get[]): Promise<Outcome<SnapshotRead>[]> {
    const slots = gets.map(({ key }) => slotOfKey(key))
    const read = async (target: TimedTarget, own: readonly Get[]): Promise<Outcome<SnapshotRead>[]> => {
      const map = this.#router.slots
      const { revision, outcomes } = await this.#snapshotGets(target, map.lastSlotOf(target.shard), own)
      const snapshot = formatPosition(map, new Map([[target.shard, revision]]))
      return outcomes.map((one) =>
        'error' in one ? one : { value: { snapshot, result: one.value as Entry | undefined } },
      )
    }
    return this.#onceUp(slots, () => this.#perShard(gets, slots, read))
  }

  async #snapshotGets(target: TimedTarget, lastSlot: number, gets: readonly Get[]): Promise<SnapshotGets> {
    const request = { kind: 'revision', time: undefined, slot: target.slots[0], lastSlot } as const
    if (gets.length <= partSize) return await this.#callLeader(target, { ...request, gets })
    const revision = await this.#callLeader<number>(target, request)
    return {
      revision,
      outcomes: await this.#batchOn(
        target,
        gets.map((get) => ({ ...get, at: revision })),
      ),
    }
  }

  /**
   * Works like `batch`, but writes to different keys may share a revision. With a lane, each is applied only once. A group that
   * cannot be divided among its shards fails with `kv.spans_shards`.
   */
  writeGroup(writes: readonly GroupMember[], lane: Lane | undefined, order?: Order): Promise<Outcome[]> {
    const hasShards = this.#router.slots.shards.length > 1
    const ticket = hasShards ? ticketFor(this.#router, this.#options.job) : undefined
    const call = (target: TimedTarget, own: readonly GroupMember[]): Promise<Outcome[]> => {
      const group = { kind: 'writes', writes: own, lane, order } as const
      if (!hasShards) return this.#callLeader(target, group, lane !== undefined)
      const called = this.#callLeader<Outcome[]>(
        target,
        { ...group, timeoutMs: target.timeoutMs, ticket },
        lane !== undefined,
      )
      return called.then((outcomes) => {
        for (const one of outcomes) if ('value' in one) this.#noteWritten(one.value as WriteResult)
        return outcomes
      })
    }
    const slots = writes.map((write) => slotOfKey(firstKeyOf(write)))
    if (writes.length !== 1 && !writes.some(isGrouped)) return this.#perShard(writes, slots, call)
    const sendWhole = (own: readonly GroupMember[], ownSlots: readonly number[]): Promise<Outcome[]> => {
      const send = (map: SlotMap, timeoutMs: number): Promise<Outcome[]> => {
        const shard = map.shardOfSlot(ownSlots[0])
        return call({ shard, slots: ownSlots.filter((slot) => map.shardOfSlot(slot) === shard), timeoutMs }, own)
      }
      return this.#router
        .withSlotMap(send, this.#options.timeoutMs)
        .catch((error) => new Array<Outcome>(own.length).fill(failedOutcome(error)))
    }
    const parts = hasShards ? positionsByAncestor(this.#router.slots, writes, slots) : []
    if (parts.length <= 1) return sendWhole(writes, slots)
    const outcomes = new Array<Outcome>(writes.length)
    const sendPart = async (positions: readonly number[]): Promise<void> => {
      const own = await sendWhole(
        positions.map((at) => writes[at]),
        positions.map((at) => slots[at]),
      )
      for (const [index, at] of positions.entries()) outcomes[at] = own[index]
    }
    return Promise.all(parts.map(sendPart)).then(() => outcomes)
  }

  async scan(scan: Scan): Promise<Page> {
    const slot = slotOfRead(scan)
    const narrow = slot === undefined && this.#isWide(scan) ? (await this.#scanKeysFirst([scan]))[0] : undefined
    return narrow ?? this.#withTargets(slot, (targets) => this.#scanShards(targets, scan))
  }

  /** A shard that is read again gets only the time that is left. */
  #scanShards(targets: readonly TimedTarget[], scan: Scan): Promise<Page> {
    const { clock } = this.#router
    const endMs = clock.monotonic() + targets[0].timeoutMs!
    return readInShares(targets, scan, async (to, limit) => {
      const timeoutMs = Math.max(1, Math.ceil(endMs - clock.monotonic()))
      return this.#read({ ...to, timeoutMs }, { kind: 'scan', scan: { ...scan, limit }, at: this.#snapshotOf(to) })
    })
  }

  /** Whether the shards would send so many values that the page does not return that a second round costs less. */
  #isWide({ limit, keysOnly, fixed }: Scan): boolean {
    return !keysOnly && fixed === undefined && limit > 2 && this.#router.slots.shards.length > 2
  }

  /**
   * Merges the keys of all shards, and then fetches only the values that each page returns. A page is undefined if that has
   * failed, or if one of its records has changed in between.
   */
  async #scanKeysFirst(scans: readonly Scan[]): Promise<(Page | undefined)[]> {
    const keysOnly = scans.map((scan) => ({ ...scan, keysOnly: true }))
    const outcomes = scans.length === 1 ? [{ value: await this.scan(keysOnly[0]) }] : await this.scanEach(keysOnly)
    const pages = outcomes.map((outcome) => ('value' in outcome ? withinReply(outcome.value) : undefined))
    const gets = scans.flatMap(({ keyspace, ifCached }, at) =>
      (pages[at]?.entries ?? []).map(
        ({ key, keyOffset }): Get => ({ kind: 'get', keyspace, key: key.slice(keyOffset), ifCached }),
      ),
    )
    const fetched = (await this.batch(gets)).map((outcome) =>
      'value' in outcome ? (outcome.value as Entry) : undefined,
    )
    return pages.map((page) => {
      const records = fetched.splice(0, page?.entries.length ?? 0)
      if (!page?.entries.every(({ revision }, at) => records[at]?.revision === revision)) return undefined
      return { ...page, entries: page.entries.map((entry, at) => ({ ...entry, value: records[at]!.value })) }
    })
  }

  /** Like `scan`, but it returns no promise if one shard of this thread has the whole page and answers without waiting. */
  scanAtOnce(scan: Scan): Eventually<Page> {
    const { snapshot, timeoutMs } = this.#options
    const [target, other] = targetsOf(this.#router.slots, slotOfRead(scan))
    if (snapshot !== undefined || other !== undefined || this.#router.down.has(target.shard)) return this.scan(scan)
    const page = this.#readAtOnce<Page>({ ...target, timeoutMs }, { kind: 'scan', scan, at: undefined })
    if (!(page instanceof Promise)) return page
    return page.catch((error) => (hasCode(error, 'routing.wrong_shard') ? this.scan(scan) : Promise.reject(error)))
  }

  /** Takes a snapshot of the shards that the scan needs, and reads at it. A shard in the session's snapshot keeps that revision. */
  async scanAtNewSnapshot(scan: Scan): Promise<SnapshotRead<Page>> {
    const { snapshot: known = [], timeoutMs } = this.#options
    const slot = slotOfRead(scan)
    const take = (): Promise<Revisions> => this.#revisions(slot, undefined, timeoutMs)
    const token = formatPosition(...(await this.#onceUp(slot === undefined ? undefined : [slot], take)))
    const added = parsePosition(token, 'snapshot').filter(({ first }) => partsWith(known, [first]).length === 0)
    const session = new KvSession(this.#router, { ...this.#options, snapshot: [...known, ...added] })
    const result = await session.scan(scan)
    for (const [shard, revision] of session.#seen) this.#note(shard, revision)
    return { snapshot: token, result }
  }

  /** Like `scanEach`, but it returns no promise if one shard of this thread answers all the scans without waiting. */
  scanEachAtOnce(scans: readonly Scan[]): Eventually<Outcome<Page>[]> {
    const { snapshot, timeoutMs } = this.#options
    const map = this.#router.slots
    const slots = map.shards.length === 1 ? [map.lastSlotOf(map.shards[0])] : scans.map(slotOfRead)
    const shard = map.shardOfSlot(slots[0] ?? 0)
    const isOfOneShard = slots.every((slot): slot is number => slot !== undefined && map.shardOfSlot(slot) === shard)
    if (snapshot !== undefined || !isOfOneShard || this.#router.down.has(shard)) return this.scanEach(scans)
    const outcomes = this.#readAtOnce<Outcome<Page>[]>(
      { shard, slots, timeoutMs },
      { kind: 'scans', scans, at: undefined },
    )
    if (!(outcomes instanceof Promise)) return outcomes
    return outcomes.catch((error) =>
      hasCode(error, 'routing.wrong_shard') ? this.scanEach(scans) : Promise.reject(error),
    )
  }

  /** Runs short scans with one call for each shard that they need. Each has its own outcome. */
  async scanEach(scans: readonly Scan[]): Promise<Outcome<Page>[]> {
    const read = (to: TimedTarget, own = scans) =>
      this.#read<Outcome<Page>[]>(to, { kind: 'scans', scans: own, at: this.#snapshotOf(to) })
    const slots = scans.map(slotOfRead)
    if (slots.every((slot) => slot !== undefined)) return this.#onceUp(slots, () => this.#perShard(scans, slots, read))
    const narrow = scans.every((scan) => this.#isWide(scan)) ? await this.#scanKeysFirst(scans) : []
    if (narrow.length > 0 && narrow.every((page) => page !== undefined)) return narrow.map((value) => ({ value }))
    const byShard = await this.#onShards(undefined, read)
    if (byShard.length === 1) return byShard[0]
    return scans.map((scan, at) => {
      const outcomes = byShard.map((own) => own[at])
      const pages = outcomes.flatMap((outcome) => ('value' in outcome ? outcome.value : []))
      return outcomes.find((outcome) => 'error' in outcome) ?? { value: mergePages(pages, scan) }
    })
  }

  /** Versions from revision `at` backwards. */
  history({ key, keyspace }: Keyed, limit: number, at?: number): Promise<Page<Version>> {
    return this.#onceUp([slotOfKey(key)], () =>
      this.#onShardOf(key, (target) => this.#read(target, { kind: 'history', key, keyspace, limit, at })),
    )
  }

  /** Describes the typed keyspaces of all shards, or only the one with this name. */
  async keyspaces(name?: string): Promise<StoredKeyspace[]> {
    const request = { kind: 'keyspaces', name } as const
    return mergeKeyspaces(await this.#onShards(undefined, (target) => this.#read<StoredKeyspace[]>(target, request)))
  }

  /** Names what any shard holds besides database 0 and the typed keyspaces. */
  async otherData(): Promise<string[]> {
    return (await this.#onShards(undefined, (target) => this.#read<string[]>(target, { kind: 'otherData' }))).flat()
  }

  /**
   * Returns a token for the revisions of the shards that hold `range`, now or at `time` (Unix ms). It pins nothing. Each shard
   * answers separately, so the caller must validate what it reads from several, or else use `wholeSnapshot`.
   */
  async snapshot(range: KeyRange, time?: number): Promise<string> {
    return formatPosition(...(await this.#revisions(slotOfRange(range), time, this.#options.timeoutMs)))
  }

  /** Like `snapshot`, but with all or nothing of each transaction. If that cannot be had, it says so instead of failing. */
  async wholeSnapshot(range: KeyRange, time?: number): Promise<{ token: string; isWhole: boolean }> {
    const slot = slotOfRange(range)
    const separately = (timeoutMs: number | undefined) => this.#revisions(slot, time, timeoutMs)
    const { timeoutMs } = this.#options
    const { position, isWhole } = await takeSnapshot(this.#router, { slot, time, timeoutMs, separately })
    for (const { shard, revision } of position) this.#note(shard, revision)
    return { token: position.map(({ first, last, revision }) => `${first}-${last}.${revision}`).join(), isWhole }
  }

  #revisions(slot: number | undefined, time: number | undefined, withinMs: number | undefined): Promise<Revisions> {
    const ask = async (to: TimedTarget, lastSlot: number) =>
      [to.shard, await this.#callLeader<number>(to, { kind: 'revision', time, slot, lastSlot })] as const
    return this.#router.withSlotMap(async (map, timeoutMs) => {
      const revisions = targetsOf(map, slot).map((to) => ask({ ...to, timeoutMs }, map.lastSlotOf(to.shard)))
      return [map, new Map(await Promise.all(revisions))]
    }, withinMs)
  }

  /** A lease exists on every shard under the same id, so that any key can be attached to it. */
  lease<Value>(request: LeaseRequest): Promise<Value[]> {
    return this.#onShards(undefined, (target) => this.#callLeader<Value>(target, request))
  }

  async accessToken(request: TokenRequest): Promise<StoredGrant | undefined> {
    const options = { idempotent: true, timeoutMs: this.#options.timeoutMs }
    const slot = slotOfToken(request.digest)
    return (await this.#router.callSlot<StoredGrant | undefined>(slot, serviceName, request, options)).value
  }

  stats(shard: number): Promise<ShardStats> {
    return this.#read({ shard, slots: [], timeoutMs: this.#options.timeoutMs }, { kind: 'stats' })
  }

  /**
   * Sends each shard its items. If a split has moved their slots, it sends them again to the new owner. `started` is the
   * first call, if the caller has just made it with all the items.
   */
  async #perShard<Item, Value>(
    items: readonly Item[],
    slots: readonly number[],
    call: (target: TimedTarget, own: readonly Item[]) => Promise<Outcome<Value>[]>,
    started?: Promise<Outcome<Value>[]>,
  ): Promise<Outcome<Value>[]> {
    const outcomes = new Array<Outcome<Value> | undefined>(items.length).fill(undefined)
    const sendTo = async (shard: number, indexes: readonly number[], timeoutMs: number): Promise<void> => {
      const target = { shard, slots: indexes.map((index) => slots[index]), timeoutMs }
      try {
        const own = indexes.map((index) => items[index])
        const called = started ?? call(target, own)
        started = undefined
        const results = await called
        for (let i = 0; i < indexes.length; i++) outcomes[indexes[i]] = results[i]
      } catch (error) {
        if (hasCode(error, 'routing.wrong_shard')) throw error
        const failure = failedOutcome(error)
        for (const index of indexes) outcomes[index] = failure
      }
    }
    const send = async (map: SlotMap, timeoutMs: number): Promise<void> => {
      const open: number[][] = []
      for (let index = 0; index < items.length; index++) {
        if (outcomes[index] !== undefined) continue
        const shard = map.shardOfSlot(slots[index])
        open[shard] ??= []
        open[shard].push(index)
      }
      const calls = open.flatMap((indexes, shard) => sendTo(shard, indexes, timeoutMs))
      // Only the items that a shard refused may be sent again, so all calls must have ended.
      for (const ended of await Promise.allSettled(calls)) if (ended.status === 'rejected') throw ended.reason
    }
    const failure = await this.#router.withSlotMap(send, this.#options.timeoutMs).catch(failedOutcome)
    return outcomes.map((outcome) => outcome ?? (failure as Outcome<never>))
  }

  #batchOn(target: TimedTarget, own: readonly (Get | Write)[]): Promise<Outcome[]> {
    const at = this.#snapshotOf(target)
    const requests = at === undefined ? own : own.map((one) => (one.kind === 'get' ? { ...one, at } : one))
    if (requests.every((one) => one.kind === 'get'))
      return this.#call(target, { kind: 'batch', requests }, this.#readOptionsOf(target, requests))
    // Only a quorum confirms that the node which answered the gets is still the leader.
    const { acknowledgement: asked, consistency = 'strong' } = this.#options
    const hasStrongGet = consistency === 'strong' && requests.some(({ kind }) => kind === 'get')
    const acknowledgement = asked === 'one' && hasStrongGet ? 'quorum' : asked
    return this.#call(
      target,
      { kind: 'batch', requests },
      { acknowledgement, idempotent: requests.every(isRepeatable) },
    )
  }

  #onShardOf<Value>(key: Uint8Array, call: (target: TimedTarget) => Promise<Value>): Promise<Value> {
    const slot = slotOfKey(key)
    return this.#router.withSlotMap(
      (map, timeoutMs) => call({ shard: map.shardOfSlot(slot), slots: [slot], timeoutMs }),
      this.#options.timeoutMs,
    )
  }

  /** Calls the shard that owns `slot`, or all shards if `slot` is undefined. The call must be idempotent. */
  #onShards<Value>(slot: number | undefined, call: (target: TimedTarget) => Promise<Value>): Promise<Value[]> {
    return this.#withTargets(slot, (targets) => Promise.all(targets.map(async (target) => call(target))))
  }

  #withTargets<Value>(slot: number | undefined, run: (targets: TimedTarget[]) => Promise<Value>): Promise<Value> {
    return this.#onceUp(slot === undefined ? undefined : [slot], () =>
      this.#router.withSlotMap(
        (map, timeoutMs) => run(targetsOf(map, slot).map((target) => ({ ...target, timeoutMs }))),
        this.#options.timeoutMs,
      ),
    )
  }

  /**
   * A read that has reserved memory gives it back while it waits for those of its shards that are known to be down. It reads
   * the others only afterwards, so that it holds no replies meanwhile. Undefined `slots` stand for all.
   */
  #onceUp<Value>(slots: readonly number[] | undefined, read: () => Promise<Value>): Promise<Value> {
    const { job, timeoutMs, consistency = 'strong' } = this.#options
    const { down, slots: map } = this.#router
    if (down.size === 0 || job?.waitWithoutMemory === undefined) return read()
    const shards = [...down].filter(
      (shard) => slots?.some((slot) => map.shardOfSlot(slot) === shard) ?? map.shards.includes(shard),
    )
    if (shards.length === 0) return read()
    const failures = new Map<number, unknown>()
    const readNothing = (shard: number): Promise<unknown> =>
      this.#call(
        { shard, slots: [], timeoutMs },
        { kind: 'batch', requests: [] },
        { consistency, idempotent: true },
      ).catch((error) => failures.set(shard, error))
    return job.waitWithoutMemory(Promise.all(shards.map(readNothing))).then(() => {
      this.#failures = failures
      return read()
    })
  }

  #snapshotOf({ shard, slots }: Target): number | undefined {
    const { snapshot } = this.#options
    if (snapshot === undefined) return undefined
    const revision = revisionOfShard(partsWith(snapshot, slots), this.#router.slots, shard)
    if (revision === undefined) throw kvErrors.cross_shard()
    return revision
  }

  #read<Value>(target: TimedTarget, request: KvRequest): Promise<Value> {
    return this.#call(target, request, this.#readOptionsOf(target))
  }

  #readAtOnce<Value>(target: TimedTarget, request: KvRequest, gets?: readonly Get[]): Eventually<Value> {
    const { shard, slots, timeoutMs } = target
    const { consistency, minRevision } = this.#readOptionsOf(target, gets)
    const { job } = this.#options
    const options = { consistency, minRevision, idempotent: true, slots, timeoutMs, origin: this.#origin, job }
    const reply = orRejected(() => this.#router.callAtOnce<Value>(shard, serviceName, request, options))
    return andThen(reply, ({ value, revision }) => {
      this.#note(shard, revision)
      return value
    })
  }

  #readOptionsOf({ shard, slots }: Target, gets: readonly Get[] = []): CallOptions {
    const { consistency, after, snapshot } = this.#options
    const floor = (snapshot && partsWith(snapshot, slots)) ?? (consistency === 'session' ? after : undefined)
    let minRevision = floor && revisionOfShard(floor, this.#router.slots, shard)
    for (const { at } of gets) if (at !== undefined) minRevision = Math.max(at, minRevision ?? 0)
    // A read of a lost snapshot has errors of its own, and must not report a lost session.
    const toleratesLoss = snapshot || floor?.some((part) => part.revision === minRevision && part.toleratesLoss)
    const level = toleratesLoss && consistency === 'session' ? 'eventual' : consistency
    return { consistency: level, minRevision, idempotent: true }
  }

  #callLeader<Value>(target: TimedTarget, request: KvRequest, idempotent = true): Promise<Value> {
    return this.#call(target, request, { acknowledgement: this.#options.acknowledgement, idempotent })
  }

  async #call<Value>(
    { shard, slots, timeoutMs }: TimedTarget,
    request: KvRequest,
    { consistency, minRevision, acknowledgement, idempotent }: CallOptions,
  ): Promise<Value> {
    if (this.#failures?.has(shard)) throw this.#failures.get(shard)
    const { value, revision } = await this.#router.call<Value>(shard, serviceName, request, {
      consistency,
      minRevision,
      acknowledgement,
      idempotent,
      slots,
      timeoutMs,
      origin: this.#origin,
      job: this.#options.job,
    })
    this.#note(shard, revision)
    return value
  }

  #noteWritten({ revisions = [] }: WriteResult): void {
    for (const [shard, revision] of revisions) this.#note(shard, revision)
  }

  #note(shard: number, revision: number): void {
    this.#seen.set(shard, Math.max(revision, this.#seen.get(shard) ?? 0))
  }
}

function isRepeatable(request: Get | Write): boolean {
  return request.kind === 'get' || request.idempotency !== undefined
}
