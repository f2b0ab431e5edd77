/** The key-value service of one shard. The shard host holds each reply until the data that it read has committed. */

import { andThen, type Eventually, hasCode } from '@orbitkv/base'
import { type At, type Change, gather, Loads, latest, published } from '@orbitkv/engine'
import { type Call, routingErrors, slotCount } from '@orbitkv/routing'
import { TimeSlice } from '@orbitkv/runtime'
import {
  type LockedKeys,
  type LockedSlots,
  loadAndRun,
  type Service,
  type ServiceDefinition,
  type Shard,
  slotKeyspacesOf,
  sweepKeys,
} from '@orbitkv/shard'
import { keyspacesOf, suppliedUpdates } from '@orbitkv/store'
import type { Participant, Vote } from '@orbitkv/transactions'
import { listKeyspaces, otherDataOf } from './catalog.ts'
import { type AttemptOutcome, giveWay, noteAttempt, noteGrouped } from './contests.ts'
import {
  changesOf,
  type Findings,
  type Memory,
  receiptMemoryOf,
  vote,
  type Work,
  writeAcrossShards,
} from './cross-shard.ts'
import { failedOutcome, kvErrors } from './errors.ts'
import { changesIndexes, runKeyspaceRequest } from './indexes/build.ts'
import { indexesOf } from './indexes/entries.ts'
import { checkFieldClaims, fieldClaimsOf, hasGlobalUniqueFields, isAdded } from './indexes/field-claims.ts'
import { withHolders } from './indexes/holders.ts'
import { checkWritable } from './indexes/updates.ts'
import { isWrite } from './is-write.ts'
import { accessKeyOf } from './keyspaces.ts'
import { LaneRecord } from './lane-record.ts'
import { lockedKeysOfRequest } from './locked-keys.ts'
import {
  type Claim,
  dataKeyspace,
  type Get,
  type GroupMember,
  type KvRequest,
  type LeaseRequest,
  type Outcome,
  replyBytesMax,
  type ShardStats,
  type SnapshotGets,
  serviceName,
  type Write,
  type WriteGroup,
  type WriteResult,
} from './messages.ts'
import { ownsKey, slotOfKey, slotOfRead } from './ranges.ts'
import { entryOf, findRecord, stateAt, ValueSlab } from './reads.ts'
import { receiptOf } from './receipt.ts'
import {
  firstKeyOf,
  isClaim,
  isGrouped,
  isLongBatch,
  keysOf,
  noteLoad,
  readsAt,
  readsNewestKeys,
  slotsOf,
  slotsOfParts,
  spansSlots,
  writesOf,
} from './requests.ts'
import { outOfOrder, RunOrder } from './run-order.ts'
import { KvSession } from './session.ts'
import { historyInSlices, partSize, scanEach, scanInSlices } from './slices.ts'
import { type GroupHost, type Parts, partsOf, SpanningGroup } from './spanning-group.ts'
import { runTokenRequest } from './tokens.ts'
import { WatchTable } from './watch-table.ts'
import { inWaves } from './waves.ts'
import { applyWriteGroup, loadWriteGroup, refuseWriteGroup } from './write-group.ts'
import { append, applyWrite } from './writes.ts'

/** Named as in Redis keyspace notifications. */
export interface KeyEvent {
  readonly name: 'set' | 'del' | 'expire'
  readonly key: Uint8Array
}

export interface KvServiceOptions {
  /** Called on the shard's thread after a write has committed. */
  readonly onCommit?: (shard: number, events: readonly KeyEvent[]) => void
}

export function kvService(options: KvServiceOptions = {}): ServiceDefinition {
  return {
    name: serviceName,
    onFollowers: true,
    slotKeyspaces: slotKeyspacesOf.kv,
    start: (shard) => new KvService(shard, options),
  }
}

class KvService implements Service<KvRequest>, Participant<Work, Findings, void> {
  readonly #shard: Shard
  readonly #options: KvServiceOptions
  readonly #watches: WatchTable
  readonly #order = new RunOrder()

  constructor(shard: Shard, options: KvServiceOptions) {
    this.#shard = shard
    this.#options = options
    this.#watches = new WatchTable(shard)
  }

  call(request: KvRequest, call: Call): unknown {
    if (request.kind === 'batch' && isLongBatch(request)) return this.#batchInSlices(request, call)
    const shard = this.#shard
    const { store, load } = shard
    const { minRevision } = call
    // A new leader may hold a snapshot's revision before it knows that the revision has committed.
    const isEarly =
      minRevision > store.publishedRevision && readsAt(request, minRevision) && minRevision <= store.owner.revision
    const result = isEarly
      ? shard.commit().then(() => loadAndRun(shard, () => this.#admit(request, call)))
      : this.#admit(request, call)
    noteLoad(load, request)
    return result
  }

  /** A poll consumes its changes, so watch requests must not run twice. The watcher loads cold changes itself. */
  isRestartable({ kind }: KvRequest): boolean {
    return kind !== 'watch' && kind !== 'poll' && kind !== 'unwatch'
  }

  /** Loads the keys of all the request's writes in advance, because a disk read after the first write would block. */
  load(request: KvRequest): void {
    if (this.isRead(request) || isLongBatch(request)) return
    const { owner } = this.#shard.store
    const writes = writesOf(request)
    const keys = [...keysOf(request), ...writes.flatMap(({ conditions }) => conditions.filter((one) => 'key' in one))]
    gather(keys.length, (index) => findRecord(owner, keys[index]))
    if (writes.length > 1) gather(writes.length, (index) => receiptOf(writes[index])?.find(owner))
    if (request.kind === 'writes') loadWriteGroup(this.#shard, request.writes)
  }

  /** Keeps the write groups of one client in order across all of its lanes. */
  orderOf(request: KvRequest): string | undefined {
    return request.kind === 'writes' ? request.lane?.key.slice(0, request.lane.key.lastIndexOf('.')) : undefined
  }

  readonly isWrite = isWrite

  isRead(request: KvRequest): boolean {
    if (request.kind === 'batch') return request.requests.every(({ kind }) => kind === 'get')
    return request.kind === 'get' || request.kind === 'scan' || request.kind === 'scans' || request.kind === 'history'
  }

  vote(work: Work): Vote<Findings> {
    const cast = vote(this.#shard, work)
    // A part that only reads is never applied.
    this.#noteAttempt(work, !cast.canCommit ? 'lost' : work.mutations.length > 0 ? 'undecided' : 'won')
    return cast
  }

  apply(work: Work, records: readonly Change[]): void {
    const changes = changesOf(this.#shard, work)
    append(this.#shard.store.owner, [...changes, ...records])
    this.#announce(changes)
    this.#noteAttempt(work, 'won')
  }

  #noteAttempt({ conditions, mutations, intent }: Work, outcome: AttemptOutcome): void {
    noteAttempt(
      this.#shard,
      outcome,
      conditions.map(([, condition]) => condition),
      mutations,
      intent,
    )
  }

  /** Deletes the keys of slots that the shard does not own, and their index entries. The Redis service sweeps collections. */
  *sweep(): Iterable<Promise<void> | undefined> {
    yield* sweepKeys(this.#shard, dataKeyspace, ({ tag }) => (tag === 0 ? [] : undefined))
    const { owner } = this.#shard.store
    for (const keyspace of owner.keyspaces.all()) {
      yield* sweepKeys(this.#shard, keyspace.id, (_, deletion) => {
        suppliedUpdates.set(deletion, [])
        return []
      })
      for (const index of [...indexesOf(owner, keyspace)]) yield* keyspacesOf(owner).staleEntries.sweep(index)
    }
  }

  /** Runs a request, after waiting for any transaction that has locked the keys it needs. */
  #admit(request: KvRequest, call: Call): unknown {
    const shard = this.#shard
    const { locks } = shard
    const isAtomic = request.kind === 'write' || (request.kind === 'writes' && request.writes.some(isGrouped))
    // Finding the slots of every key would be wasted on a server with one shard.
    if (isAtomic && locks.isEmpty && this.#ownsAll('all')) return this.#run(request, call)
    if (request.kind === 'write') request = withHolders(shard.store.owner, request)
    const slots = isAtomic ? slotsOf(request) : (call.slots ?? [])
    if (request.kind === 'writes' && isAtomic && !this.#ownsAll(slots)) {
      const isOwned = (write: GroupMember): boolean =>
        this.#ownsAll(isGrouped(write) && !write.maySpan ? slotsOfParts(write) : [slotOfKey(firstKeyOf(write))])
      const { writes, lane } = request
      return writes.every(isOwned)
        ? this.#writeSpanningGroup(request, call)
        : refuseWriteGroup(shard.store.owner, writes, lane)
    }
    if (request.kind === 'write' && !this.#ownsAll(slots)) return this.#writeAcrossShards(request, call)
    if (locks.isEmpty || call.consistency !== 'strong') return this.#run(request, call)
    if (request.kind === 'keyspace' && changesIndexes(request)) return this.#runLocked(request, call, 'all')
    if (!readsNewestKeys(request)) return this.#run(request, call)
    const isOfAllSlots = spansSlots(request)
    const keys = lockedKeysOfRequest(request)
    if (locks.isFree(isOfAllSlots ? 'all' : slots, keys)) return this.#run(request, call)
    if (isOfAllSlots) return locks.barrier(keys).then(() => loadAndRun(shard, () => this.#run(request, call)))
    return this.#runLocked(request, call, slots, keys)
  }

  /** Holds the locks while the request loads. A long scan releases them once it has chosen its revision. */
  async #runLocked(request: KvRequest, call: Call, slots: LockedSlots, keys?: LockedKeys): Promise<unknown> {
    const shard = this.#shard
    const unlock = await shard.locks.acquire(slots, keys)
    try {
      return await loadAndRun(shard, () => {
        if (shard.store.owner.mayMiss) this.load(request)
        const result = this.#run(request, call)
        unlock()
        return result
      })
    } finally {
      unlock()
    }
  }

  #ownsAll(slots: LockedSlots): boolean {
    const shard = this.#shard
    if (slots !== 'all') return slots.every((slot) => shard.owns(slot))
    return shard.router.slots.shards.length === 1 && shard.owns(slotCount - 1)
  }

  #run(request: KvRequest, call: Call): unknown {
    const { store } = this.#shard
    // The reply may name the newest revision, so later Redis writes must not join it.
    store.owner.endBatch()
    switch (request.kind) {
      case 'get':
        return entryOf(request, findRecord(store.owner, request, this.#state(request.at, call)))
      case 'write':
        return this.#claimsElsewhere(request)
          ? this.#writeAcrossShards(request, call)
          : this.#writeGivingWay(request, call)
      case 'writes':
        return (
          (this.#mayClaimElsewhere(request) && this.#writeSpanningGroup(request, call)) || this.#writeGroup(request)
        )
      case 'keyspace':
        return runKeyspaceRequest(this.#shard, request)
      case 'token':
        return runTokenRequest(store.owner, request)
      case 'batch':
        if (!this.isRead(request) && this.#mayClaimElsewhere(request))
          return this.#runBatchSeparately(request.requests, call)
        return this.#batch(request.requests, call)
      case 'scan':
        return scanInSlices(this.#shard, request.scan, this.#state(request.at, call))
      case 'scans':
        return scanEach(this.#shard, request.scans, this.#state(request.at, call))
      case 'history': {
        const { revision } = stateAt(store, request.at ?? store.publishedRevision)
        return historyInSlices(this.#shard, request, request.limit, revision)
      }
      case 'otherData':
        return otherDataOf(store.owner)
      case 'keyspaces':
        return listKeyspaces(store.owner, request.name)
      case 'revision':
        return this.#revision(request, call)
      case 'lease':
        return this.#lease(request)
      case 'stats':
        return this.#stats()
      case 'watch':
        return this.#watches.open(request.id, request.range, request.after, request.keyspace)
      case 'poll':
        return this.#watches.poll(request.id)
      case 'unwatch':
        return this.#watches.close(request.id)
    }
  }

  tick(): void {
    this.#watches.closeIdle()
    this.#watches.followNewKeyspaces()
  }

  drain(): void {
    this.#watches.closeAll()
  }

  stop(): void {
    this.#watches.closeAll()
  }

  #state(revision: number | undefined, { consistency }: Call): At {
    if (revision !== undefined) return stateAt(this.#shard.store, revision).revision
    return consistency === 'strong' ? latest : published
  }

  #revision(
    { time, lastSlot, gets }: Extract<KvRequest, { kind: 'revision' }>,
    call: Call,
  ): Eventually<number | SnapshotGets> {
    const { id, store } = this.#shard
    if (lastSlot !== undefined && !this.#shard.owns(lastSlot))
      throw routingErrors.wrong_shard({ shard: id, slot: lastSlot })
    if (time !== undefined) return stateAt(store, new Date(time)).revision
    // The gets come first, because they may miss, and catching up may write.
    const read = gets && this.#batch(gets, call)
    store.owner.catchUpWithExpiry?.()
    const { revision } = store.owner
    return read === undefined ? revision : andThen(read, (outcomes) => ({ revision, outcomes }))
  }

  #write(write: Write): WriteResult {
    const isInOrder = this.#order.allows(write.order)
    // A repetition gets its first result in any order, since a new leader knows no names. No later write may rely on it.
    if (!isInOrder && !receiptOf(write)?.find(this.#shard.store.owner)) throw outOfOrder()
    const { result, changes } = applyWrite(this.#shard, write)
    if (isInOrder) this.#order.noteRun(write.order)
    this.#announce(changes)
    checkFieldClaims(this.#shard.store.owner, write.mutations, write.conditions.length, result)
    return result
  }

  /** Whether a request writes to a keyspace with a unique index of fields, whose values other shards may hold. */
  #mayClaimElsewhere(request: KvRequest): boolean {
    if (this.#ownsAll('all')) return false
    const { owner } = this.#shard.store
    if (request.kind === 'batch') return writesOf(request).some((write) => this.#mayClaimElsewhere(write))
    return keysOf(request).some((key) => hasGlobalUniqueFields(owner, key))
  }

  #claimsElsewhere(write: Write): boolean {
    const { owner } = this.#shard.store
    const isAddedGlobally = (claim: Claim): boolean => slotOfRead(claim) === undefined && isAdded(owner, claim)
    return this.#mayClaimElsewhere(write) && fieldClaimsOf(owner, write.mutations).some(isAddedGlobally)
  }

  /**
   * Returns undefined if no write needs another shard. Otherwise the request does not count as run, since its writes may be
   * waiting, and so no later one may start early.
   */
  #writeSpanningGroup(group: WriteGroup, call: Call): Promise<Outcome[]> | undefined {
    const shard = this.#shard
    const { writes, lane, order, timeoutMs, ticket } = group
    const spans = writes.map((write) => write.op !== 'increment' && this.#needsOthers(partsOf(write)))
    if (!spans.includes(true)) return undefined
    // A repetition gets its first results in any order, since a new leader knows no names.
    const isRepeated = lane !== undefined && new LaneRecord(shard.store.owner, lane).results.size > 0
    if (!isRepeated && !this.#order.allows(order)) throw outOfOrder()
    const host: GroupHost = {
      shard,
      runHere: async (own) => {
        const request = { ...group, writes: own, order: undefined }
        return await loadAndRun(shard, () => {
          if (shard.store.owner.mayMiss) this.load(request)
          return this.#admit(request, call) as Outcome[]
        })
      },
      coordinate: async (parts, memory) =>
        await loadAndRun(shard, () => this.#coordinate({ ...parts, kind: 'write', timeoutMs, ticket }, memory, call)),
    }
    return new SpanningGroup(host, writes, lane).run(spans)
  }

  #needsOthers(parts: Parts): boolean {
    try {
      return !this.#ownsAll(slotsOfParts(parts)) || this.#claimsElsewhere({ ...parts, kind: 'write' })
    } catch (error) {
      // The write itself reports its values that collide or cannot be indexed.
      if (hasCode(error, 'store.index_failed') || hasCode(error, 'store.not_unique')) return false
      throw error
    }
  }

  /** Sends each write that may add a unique value as a request of its own. */
  #runBatchSeparately(requests: readonly (Get | Write)[], { acknowledgement }: Call): Promise<Outcome[]> {
    const session = new KvSession(this.#shard.router, { acknowledgement })
    const send = (at: number): Promise<Outcome> =>
      session.write(requests[at] as Write).then((value) => ({ value }), failedOutcome)
    return inWaves(
      requests.map((one) => ({ keys: keysOf(one), isApart: one.kind === 'write' && this.#mayClaimElsewhere(one) })),
      (positions) => session.batch(positions.map((at) => requests[at])),
      (positions) => Promise.all(positions.map(send)),
    )
  }

  #writeGroup({ writes, lane, order }: WriteGroup): Outcome[] {
    const { owner } = this.#shard.store
    const isInOrder = this.#order.allows(order)
    if (!isInOrder && !(lane && new LaneRecord(owner, lane).results.size)) throw outOfOrder()
    const { outcomes, changes } = applyWriteGroup(this.#shard, writes, lane)
    // The client may send a failed write again.
    if (isInOrder && outcomes.every((outcome) => 'value' in outcome)) this.#order.noteRun(order)
    this.#announce(changes)
    for (const [at, write] of writes.entries()) {
      if (write.op === 'put' || write.op === 'delete' || 'error' in outcomes[at]) continue
      const result = outcomes[at].value as WriteResult
      if (noteGrouped(this.#shard, write, result)) outcomes[at] = { value: { ...result, isContested: true } }
    }
    return outcomes
  }

  #writeGivingWay(write: Write, { acknowledgement }: Call): WriteResult | Promise<WriteResult> {
    const shard = this.#shard
    const { conditions, mutations, giveWayMs, intent } = write
    const result = this.#write(write)
    if (!giveWayMs || (mutations.length === 0 && intent !== 'merge')) return result
    const hasWon = result.failedCondition < 0
    noteAttempt(shard, hasWon ? 'won' : 'lost', conditions, mutations, intent)
    const pause = hasWon ? giveWay(shard, write, giveWayMs) : undefined
    return pause === undefined ? result : Promise.all([shard.commit(acknowledgement), pause]).then(() => result)
  }

  /** A merge spans shards if it claims a unique value. The votes have noted its outcome. */
  async #writeAcrossShards(write: Write, call: Call): Promise<WriteResult> {
    const shard = this.#shard
    const { owner } = shard.store
    // The other shards may not have run the earlier writes.
    if (write.order?.after !== undefined && !receiptOf(write)?.find(owner)) throw outOfOrder()
    const result = await this.#coordinate(write, receiptMemoryOf(owner, write), call)
    checkFieldClaims(owner, write.mutations, write.conditions.length, result)
    if (write.giveWayMs && result.failedCondition < 0) await giveWay(shard, write, write.giveWayMs)
    return result
  }

  #coordinate(write: Write, memory: Memory | undefined, { acknowledgement }: Call): Promise<WriteResult> {
    // A client may have guessed that its key is new. Its overwrite must not depend on the shards that a claim needs.
    const [only, other] = write.mutations
    const isGuess =
      write.intent && other === undefined && only?.indexed?.replaces === 0 && write.conditions.every(isClaim)
    if (isGuess && memory?.recall() === undefined) checkWritable(this.#shard.store.owner, only)
    return writeAcrossShards(this.#shard, write, memory, acknowledgement, (work, records) => this.apply(work, records))
  }

  #announce(changes: readonly Change[]): void {
    const shard = this.#shard
    const { onCommit } = this.#options
    if (onCommit === undefined || !changes.some(({ keyspace }) => keyspace === dataKeyspace)) return
    shard
      .commit()
      .then(() => onCommit(shard.id, eventsOf(changes)))
      .catch((error: unknown) => shard.reportError(error))
  }

  /** Runs a long batch in parts. Each part waits for a time slice and for locks, as a separate call would. */
  async #batchInSlices(batch: Extract<KvRequest, { kind: 'batch' }>, call: Call): Promise<Outcome[]> {
    const slice = new TimeSlice(this.#shard.clock, call)
    const outcomes: Outcome[] = []
    let bytes = 0
    for (let start = 0; start < batch.requests.length; start += partSize) {
      await slice.next()
      const requests = batch.requests.slice(start, start + partSize)
      // Earlier parts have already run, so an error fails only this part's requests.
      const run = async (): Promise<Outcome[]> =>
        loadAndRun(this.#shard, () => {
          if (this.#shard.store.owner.mayMiss) this.load({ ...batch, requests })
          return this.call({ ...batch, requests }, call) as Outcome[]
        })
      const part = await run().catch((error: unknown) => new Array<Outcome>(requests.length).fill(failedOutcome(error)))
      for (const [index, outcome] of part.entries()) {
        const isRefused = bytes >= replyBytesMax && requests[index]?.kind === 'get'
        outcomes.push(isRefused ? failedOutcome(kvErrors.reply_too_large({ max: replyBytesMax })) : outcome)
        if ('value' in outcome && outcome.value !== undefined && 'key' in outcome.value)
          bytes += outcome.value.value.length
      }
    }
    return outcomes
  }

  /** Runs every request now, in order. Keys on disk are loaded together, and so are values in cold storage. */
  #batch(requests: readonly (Get | Write)[], call: Call): Outcome[] | Promise<Outcome[]> {
    let bytes = 0
    let isFetching = false
    const values = new ValueSlab(requests.length)
    // Checking a revision takes a search in the log, and the gets of a batch have few different ones.
    let states: Map<number | undefined, At> | undefined
    const outcomes = requests.map((request): Outcome | Promise<Outcome> | undefined => {
      try {
        if (request.kind === 'write') return { value: this.#write(request) }
        if (bytes >= replyBytesMax) throw kvErrors.reply_too_large({ max: replyBytesMax })
        const at = states?.get(request.at) ?? this.#state(request.at, call)
        if (request.at !== undefined && requests.length > 1) states = (states ?? new Map()).set(request.at, at)
        const record = findRecord(this.#shard.store.owner, request, at)
        const entry = entryOf(request, record, values)
        if (!request.keysOnly) bytes += record?.valueBytes ?? 0
        if (!(entry instanceof Promise)) return { value: entry }
        isFetching = true
        return entry.then((value) => ({ value }), failedOutcome)
      } catch (error) {
        return Loads.hasMissed ? undefined : failedOutcome(error)
      }
    })
    Loads.throwIfMissed()
    return (isFetching ? Promise.all(outcomes) : outcomes) as Outcome[] | Promise<Outcome[]>
  }

  /** Every action is idempotent, so a caller can repeat one that reached only some shards. */
  #lease(request: LeaseRequest): unknown {
    const { leases } = this.#shard.store
    const { id, action } = request
    if (action === 'revoke' && this.#shard.store.owner.mayMiss) this.#leasedKeys(id)
    switch (request.action) {
      case 'grant':
        return leases.ttl(id) === request.ttl ? id : leases.grant(request.ttl, { id })
      case 'keepAlive':
        return leases.keepAlive(id)
      case 'revoke':
        return leases.ttl(id) === undefined ? undefined : leases.revoke(id)
      case 'timeLeft':
        return leases.timeLeft(id)
      case 'keys':
        return leases.ttl(id) === undefined ? [] : this.#leasedKeys(id)
    }
  }

  /** Returns the lease's keys under the names that access rules use. */
  #leasedKeys(lease: number): Uint8Array[] {
    const { leases, owner } = this.#shard.store
    return [undefined, ...owner.keyspaces.all()].flatMap((named) =>
      leases
        .keys(lease, named?.id ?? dataKeyspace)
        .filter((key) => ownsKey(this.#shard, key))
        .map((key) => accessKeyOf(named, key)),
    )
  }

  #stats(): ShardStats {
    const { id, store } = this.#shard
    const { oldestRevision, backend, diskBytes, indexBytes, watchesOpen, leasesHeld } = store.stats()
    return {
      shard: id,
      keys: store.owner.count(dataKeyspace),
      revision: store.publishedRevision,
      oldestRevision,
      backend,
      diskBytes,
      indexBytes,
      watches: watchesOpen,
      leases: leasesHeld,
    }
  }
}

function eventsOf(changes: readonly Change[]): KeyEvent[] {
  const events: KeyEvent[] = []
  for (const { kind, keyspace, key, expiresAt } of changes) {
    if (keyspace !== dataKeyspace) continue
    events.push({ name: kind === 'put' ? 'set' : 'del', key })
    if (expiresAt !== 0) events.push({ name: 'expire', key })
  }
  return events
}
