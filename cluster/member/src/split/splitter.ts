/**
 * The parent's side of a split, run by its leader. Protocol: docs/decisions/shards.md
 *
 *   copies keep up -> freeze -> all copies reach the freeze -> the cluster record decides -> thaw
 *
 * Each step starts from the shard's ownership record and the cluster record, so a new leader can resume the split. One
 * compare-and-swap decides an attempt: it publishes the new slot map, raises the attempt or cancels the split. The
 * parent thaws only after it sees one of those outcomes. None is ever undone, so a stale copy of the record can only
 * delay the thaw.
 */

import { type ClusterRecord, coordinatorErrors, type ShardRecord, type SplitRecord } from '@orbitkv/coordination'
import { electionTicks, epochAt, isQuorum, type LogHead, nodeOf, type ReplicaContext } from '@orbitkv/replication'
import { serviceShardMin, shardCountMax } from '@orbitkv/routing'
import type { Freeze, Ownership, Shard, ShardHost } from '@orbitkv/shard'
import { isCancelled, isSameSplit, isSplitKnown, isSplitPublished, published, withSplit } from '../admin/splits.ts'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { waitFor } from '../election.ts'
import { type CopyHeadRequest, copyHeadMethod } from './copy.ts'
import { automaticSplitPoint, isHot, measure, type SplitThresholds } from './plan.ts'
import { SizeCheck } from './size.ts'

/** Copies that are further behind would keep the shard frozen for too long. */
const lagTicksMax = 0.5
const frozenTicksMax = electionTicks / 2
const pollMs = 5
const measureTicks = 2 * electionTicks

export class Splitter {
  readonly #client: ClusterClient
  readonly #host: ShardHost
  readonly #context: ReplicaContext
  readonly #thresholds: SplitThresholds
  /** Keyed by `Shard`, which a split replaces, so that no measurement outlives a split. */
  readonly #sizes = new WeakMap<Shard, SizeCheck>()
  #ticks = 0
  #measureAtTick = measureTicks
  #retryAtTick = 0
  #hotSlot: number | undefined

  constructor(client: ClusterClient, host: ShardHost, context: ReplicaContext, thresholds: SplitThresholds) {
    this.#client = client
    this.#host = host
    this.#context = context
    this.#thresholds = thresholds
  }

  /** Stands for `step` while the shard is dormant. */
  skipTick(): void {
    const shard = this.#host.shard(this.#context.shard)
    this.#ticks++
    if (shard?.role === 'leader' && shard.id < serviceShardMin) this.#checkSize(shard)
  }

  /** Call this once per tick while this node leads the record's epoch. */
  async step(record: ShardRecord): Promise<void> {
    const shard = this.#host.shard(this.#context.shard)
    if (shard?.role !== 'leader' || shard.id >= serviceShardMin) return
    const { config, metadata } = this.#client
    const { split } = config
    this.#ticks++
    if (shard.ownership?.freeze !== undefined) return this.#decide(shard, shard.ownership, record)
    if (split?.parent !== shard.id) return this.#watchLoad(shard)
    if (split.origin === undefined) return this.#begin(shard, split, record)
    if (metadata.get('shards', split.child)?.leader === undefined) return
    await metadata.swap('cluster', 'config', config, { ...config, split: undefined })
  }

  async #watchLoad(shard: Shard): Promise<void> {
    const { config, metadata } = this.#client
    const bytes = this.#checkSize(shard)
    if (this.#ticks < this.#measureAtTick) return
    this.#measureAtTick = this.#ticks + measureTicks
    const load = measure(shard, bytes)
    const hotSlot = isHot(load) ? load.hotSlot?.slot : undefined
    // The key itself is user data, and stays out of the log.
    if (hotSlot !== undefined && hotSlot !== this.#hotSlot) {
      this.#context.report('warn', 'one key or hash tag has most of the load; orbit cluster split --dry-run names it', {
        slot: hotSlot,
      })
    }
    this.#hotSlot = hotSlot
    const first = automaticSplitPoint(load, this.#thresholds)
    if (first === undefined || config.split !== undefined || config.slots.ranges.length >= shardCountMax) return
    if (await metadata.swap('cluster', 'config', config, withSplit(config, shard.id, first))) {
      this.#context.report('info', 'splitting', {
        slot: first,
        operationsPerSecond: load.operationsPerSecond,
        ...(bytes > 0 && { bytes }),
      })
    }
  }

  #checkSize(shard: Shard): number {
    if (this.#thresholds.bytes === 0 || shard.ownership?.isSwept === false) return 0
    const check = this.#sizes.get(shard) ?? new SizeCheck(shard.store, this.#thresholds.bytes)
    this.#sizes.set(shard, check)
    check.step().catch((error: unknown) => shard.reportError(error))
    return check.bytes
  }

  async #begin(shard: Shard, { child, first, attempt }: SplitRecord, record: ShardRecord): Promise<void> {
    const { clock, tickMs } = this.#context
    const { first: ownFirst, last } = shard.ownership ?? shard.router.slots.rangesOf(shard.id)[0]
    if (last < first || record.next !== undefined || this.#ticks < this.#retryAtTick) return
    const { committed } = shard.store.log
    await clock.sleep(lagTicksMax * tickMs)
    const copies = await this.#copies({ child, attempt }, record)
    if (!copies.every((copy) => copy && copy.position >= committed)) return
    this.#retryAtTick = this.#ticks + electionTicks
    // No transaction may be prepared across the split. A stuck one fails the barrier, which blocks no other request.
    await shard.locks.barrier()
    await shard.locks.acquire('all')
    if (shard.signal.aborted) return
    await waitFor(clock, [this.#host.drain(shard.id)], tickMs)
    const isSwept = shard.ownership?.isSwept ?? true
    await this.#host.changeOwnership(shard, (position) => ({
      first: ownFirst,
      last,
      isSwept,
      freeze: { child, first, attempt, position },
    }))
    const frozen = this.#host.shard(shard.id)
    if (frozen?.role === 'leader' && frozen.ownership?.freeze) await this.#decide(frozen, frozen.ownership, record)
  }

  async #decide(shard: Shard, ownership: Ownership, record: ShardRecord): Promise<void> {
    const freeze = ownership.freeze as Freeze
    const { metadata } = this.#client
    const { config } = this.#client
    const { split } = config
    if (!isSplitKnown(config, freeze)) return this.#cancelUnknown(freeze, config, record)
    if (isSameSplit(split, freeze) && split?.attempt === freeze.attempt && split.origin === undefined) {
      // Followers learn from this round that the freeze has committed.
      await shard.commit()
      const copies = await this.#copiesAt(freeze, epochAt(shard.store.log.epochs(), freeze.position), record)
      await metadata.swap(
        'cluster',
        'config',
        config,
        copies ? published(config, split, copies) : givenUp(config, split),
      )
    }
    const latest = this.#client.config
    if (isSplitPublished(latest, freeze)) {
      await this.#host.changeOwnership(shard, () => ({
        first: ownership.first,
        last: freeze.first - 1,
        isSwept: false,
      }))
      this.#context.report('info', 'split', { child: freeze.child, slot: freeze.first })
      return
    }
    const isRetried = isSameSplit(latest.split, freeze) && latest.split!.attempt > freeze.attempt
    if (!(isCancelled(latest, freeze) || isRetried) || !(await this.#isUnpublished(freeze, record))) return
    await this.#host.changeOwnership(shard, () => ({ ...ownership, freeze: undefined }))
    if (isCancelled(latest, freeze)) return
    this.#context.report('warn', 'a copy did not keep up; the split will be tried again', { child: freeze.child })
  }

  /** Cancels an attempt that a restored coordinator has lost, and any undecided attempt that replaced it. */
  async #cancelUnknown(freeze: Freeze, config: ClusterRecord, record: ShardRecord): Promise<void> {
    if (!(await this.#isUnpublished(freeze, record))) return
    const { split } = config
    const cancelledAttempt = Math.max(freeze.attempt, split?.attempt ?? 0)
    const cancelled = { ...config, split: split?.origin && split, cancelledAttempt }
    if (await this.#client.metadata.swap('cluster', 'config', config, cancelled)) {
      this.#context.report('warn', 'cancelled a split that the coordinator does not know', { child: freeze.child })
    }
  }

  /**
   * Whether a quorum confirms that the new shard has not begun. A restored coordinator may have lost the publication
   * before this node saw it, and taking the slots back would give them two owners. Throws `coordinator.outdated`.
   */
  async #isUnpublished(freeze: Freeze, record: ShardRecord): Promise<boolean> {
    const { clock, tickMs } = this.#context
    const answers = new Map<string, NodeDescription>()
    const calls = record.members.map(async (id) => answers.set(id, await this.#client.call(nodeOf(id), 'describe')))
    await waitFor(clock, calls, 2 * tickMs)
    for (const { node, cluster, replicas } of answers.values()) {
      // The next split reuses a cancelled split's shard id, so a fence counts only if the slot map lacks that shard.
      const isMapped = cluster?.slots.ranges.some(({ shard }) => shard === freeze.child)
      const hasBegun = isMapped ? isSplitPublished(cluster!, freeze) : replicas.get(freeze.child)?.fence.epoch
      if (hasBegun) throw coordinatorErrors.outdated({ known: `what node ${node} knows of shard ${freeze.child}` })
    }
    return isQuorum({ members: record.members }, [...answers.keys()])
  }

  /**
   * Waits until every member's copy has reached the freeze, so that the new shard can lose a replica from the start.
   * A copy from before a forced recovery may have that position in another `epoch`. Returns undefined on a timeout.
   */
  async #copiesAt(
    { child, attempt, position }: Freeze,
    epoch: number,
    record: ShardRecord,
  ): Promise<LogHead[] | undefined> {
    const { clock, tickMs } = this.#context
    for (
      const endMs = clock.monotonic() + frozenTicksMax * tickMs;
      clock.monotonic() < endMs;
      await clock.sleep(pollMs)
    ) {
      const copies = await this.#copies({ child, attempt }, record)
      if (copies.every((copy) => copy?.position === position && copy.epoch === epoch)) return copies as LogHead[]
    }
    return undefined
  }

  async #copies(request: CopyHeadRequest, { members }: ShardRecord): Promise<(LogHead | undefined)[]> {
    const { clock, tickMs } = this.#context
    const copies = members.map((): LogHead | undefined => undefined)
    const calls = members.map(async (member, i) => {
      copies[i] = await this.#client.callShard(nodeOf(member), request.child, copyHeadMethod, request)
    })
    await waitFor(clock, calls, 2 * tickMs)
    return [...copies]
  }
}

function givenUp(config: ClusterRecord, split: SplitRecord): ClusterRecord {
  return { ...config, split: { ...split, attempt: split.attempt + 1 } }
}
