/** What the log of a shard's backup says about the points to which the shard can be cut. */

import type { RestorePlan } from '@orbitkv/backup'
import type { ShardPoint } from '@orbitkv/cluster'
import type { CommittedBatch } from '@orbitkv/engine'
import { holdsUserData, type Need, NeedScanner, type ShardTail } from '@orbitkv/regions'
import { type SlotAssignment, type SlotRange, serviceShardMin, slotCount } from '@orbitkv/routing'
import { ownershipKeyspace } from '@orbitkv/shard'
import type { Fork } from './path.ts'
import { slotsIn } from './shard-state.ts'

/** A batch before which a cut may fall. */
interface Boundary {
  readonly time: number
  readonly timeBefore: number
  /** The time of the first user's write from this batch on. */
  writtenAt?: number
}

const allSlots: SlotRange = { first: 0, last: slotCount - 1 }

export class BackupTail implements ShardTail {
  readonly shard: number
  readonly plan: RestorePlan
  readonly revisionMin: number
  revisionMax: number
  /** The epoch of the last batch. */
  epoch = 0
  readonly #scanner: NeedScanner
  readonly #fork: Fork | undefined
  readonly #children: readonly SlotAssignment[]
  /** By revision. */
  readonly #boundaries = new Map<number, Boundary>()
  /** The boundaries that no user's write has followed yet. */
  #unwritten: Boundary[] = []
  readonly #owned: { readonly revision: number; readonly slots: SlotRange; readonly isNarrower?: boolean }[] = []
  #time: number
  /** The first user's write in the log that does not come from the shard's parent. */
  #firstWrite: ShardPoint | undefined

  /** `children` are the shards that were split off this one. */
  constructor(shard: number, plan: RestorePlan, fork?: Fork, children: readonly SlotAssignment[] = []) {
    this.#children = children
    this.#fork = fork
    this.shard = shard
    this.plan = plan
    this.revisionMin = plan.base.oldest.revision
    this.revisionMax = this.revisionMin
    this.#time = plan.base.oldest.time
    this.#scanner = new NeedScanner(shard)
  }

  get needs(): readonly Need[] {
    return this.shard < serviceShardMin ? this.#scanner.needs : []
  }

  /** The batches must be added in log order. */
  add(batches: Iterable<CommittedBatch>): this {
    for (const batch of batches) {
      const { revision, time } = batch
      const needCount = this.needs.length
      this.#scanner.add(batch)
      for (const record of batch.records) {
        if (record.keyspace === ownershipKeyspace) this.#addOwned(revision, slotsIn(this.shard, record))
      }
      if (this.needs.length > needCount) {
        const boundary = { time, timeBefore: this.#time }
        this.#boundaries.set(revision, boundary)
        this.#unwritten.push(boundary)
      }
      if (this.#fork?.revision === revision) this.#completeSplit(this.#fork)
      if (this.#scanner.forkedAt === revision) this.#firstWrite = undefined
      else if (this.#firstWrite === undefined && holdsUserData(batch)) this.#firstWrite = { revision, time }
      if (this.#unwritten.length > 0 && holdsUserData(batch)) {
        for (const boundary of this.#unwritten) boundary.writtenAt = time
        this.#unwritten = []
      }
      this.revisionMax = Math.max(this.revisionMax, revision)
      this.epoch = batch.epoch
      this.#time = time
    }
    return this
  }

  /** A shard that is recovered to before a split gives up the slots without a freeze, and then needs their owners too. */
  #addOwned(at: number, slots: SlotRange): void {
    const { shardState } = this.plan.base
    const atBase = shardState === undefined ? slots : (shardState.slots ?? allSlots)
    const before = this.#owned.at(-1)?.slots ?? atBase
    const heirs = this.#children.filter(({ first }) => slots.last < first && first <= before.last)
    this.#owned.push({ revision: at, slots, isNarrower: heirs.length > 0 })
    // Any state of an heir will do.
    for (const { shard } of heirs) this.#scanner.needs.push({ at, shard, revision: 1 })
    // A need of the shard itself marks the end of a split, so that the others are not taken for a transaction's.
    if (heirs.length > 0) this.#scanner.needs.push({ at, shard: this.shard, revision: at })
  }

  /** The log ends with the freeze, but the new shard's backups prove its outcome. */
  #completeSplit({ child, revision }: Fork): void {
    const others = this.needs.filter(({ at, shard }) => at < revision || shard !== this.shard)
    this.#scanner.needs = [...others, { at: revision, shard: child.shard, revision }]
    this.#owned.push({ revision, slots: { first: this.slotsAt(revision)!.first, last: child.first - 1 } })
  }

  /** The slots that the shard owns at a revision. Undefined if nothing shows that it has been part of a split. */
  slotsAt(revision: number): SlotRange | undefined {
    // A split begins with a record that changes no slots, so the first record also tells what was owned before it.
    const first = this.#owned[0]?.isNarrower ? undefined : this.#owned[0]
    const record = this.#owned.findLast((one) => one.revision <= revision) ?? first
    return record?.slots ?? this.plan.base.shardState?.slots
  }

  /** What even the oldest state of the base backup needs of other shards. */
  get needsOfBase(): Need[] {
    const { revision: recordedAt = 0, needs: recorded = [] } = this.plan.base.shardState ?? {}
    const since = this.needs.filter(({ at }) => this.revisionMin < at && at <= recordedAt)
    const raised = new Set(since.map(({ shard }) => shard))
    return [
      ...this.needs.filter(({ at }) => at <= this.revisionMin),
      ...recorded.flatMap(([shard, revision]) => (raised.has(shard) ? [] : { at: this.revisionMin, shard, revision })),
    ].filter(({ shard }) => shard !== this.shard)
  }

  /** What the base backup and the log need of other shards, except for splits. */
  get needsOfTransactions(): Need[] {
    const splitEnds = new Set(this.needs.filter(({ shard }) => shard === this.shard).map(({ revision }) => revision))
    return [...this.needsOfBase, ...this.needs].filter(({ at, shard }) => shard !== this.shard && !splitEnds.has(at))
  }

  /** A shard of which the base backup needs more than the cut has. */
  lackOfBase(cut: ReadonlyMap<number, number>): number | undefined {
    return this.needsOfBase.find(({ shard, revision }) => revision > (cut.get(shard) ?? 0))?.shard
  }

  /** When the batch with this need was written. */
  timeOf({ at }: Need): number {
    return this.#boundaries.get(at)!.time
  }

  /**
   * For a shard that a split made: when it took its first user's write, if that is at or before `revision`. If the log
   * starts after the split, that write may be older, and the result is the start of the log.
   */
  firstWriteTime(revision: number): number | undefined {
    if (this.#scanner.forkedAt === undefined && this.revisionMin > 0) return this.plan.base.oldest.time
    return this.#firstWrite !== undefined && this.#firstWrite.revision <= revision ? this.#firstWrite.time : undefined
  }

  /** Describes a result of `highestCut`. `droppedFrom` is the time of the first user's write that it leaves out. */
  pointAt(revision: number): ShardPoint & { readonly droppedFrom?: number | undefined } {
    const next = revision < this.revisionMax ? this.#boundaries.get(revision + 1) : undefined
    return { revision, time: next?.timeBefore ?? this.#time, droppedFrom: next?.writtenAt }
  }
}
