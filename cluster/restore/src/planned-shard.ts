/**
 * One shard's side of the cut (cut.ts). A `PlannedShard` only reads the target, and a `StagedShard` also builds the store.
 * Each method does whatever its result still needs, so it may be called again.
 */

import {
  holds,
  isBeingRestored,
  type Moment,
  type RestoreOptions,
  type RestorePlan,
  type RestoreReport,
  readLog,
  retryMisses,
  type StagedRestore,
  stageRestore,
} from '@orbitkv/backup'
import { SlotMap, serviceShardMin } from '@orbitkv/routing'
import type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
import { foreignSlotDeletes, ownershipChange, readOwnership, slotKeyspacesOf } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { dependenciesOf, readDecisions } from '@orbitkv/transactions'
import type { ShardContents } from './cluster/records.ts'
import { findInheritance } from './inheritance.ts'
import { Lineage, type Start } from './lineage.ts'
import type { PlannedStore } from './path.ts'
import { findPathBefore, planStore, type RestoreSource } from './plan.ts'
import { childrenOf, claimsOf, parentOf, slotMapOf } from './slots.ts'
import { BackupTail } from './tail.ts'

/** The machine that restores. */
export interface RestoreMachine {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Deletes a directory with its contents, if it exists. */
  readonly remove: (path: string) => Promise<void>
  /** The cold tier of the restored stores, if they have one. */
  readonly coldTier?: RestoreOptions['coldTier']
}

export class PlannedShard {
  readonly shard: number
  planned: (PlannedStore & { readonly moment: Moment }) | undefined
  /** The slot map from before any split. */
  protected readonly base: SlotMap
  readonly #source: RestoreSource
  readonly #lineage: Lineage
  #tail: BackupTail | undefined

  constructor(
    source: RestoreSource,
    shard: number,
    lineage: Lineage = new Lineage(source.repository, source.set, source.moment),
  ) {
    this.#lineage = lineage
    this.shard = shard
    this.base = slotMapOf(source.set) ?? SlotMap.even(1)
    this.#source = source
  }

  get bytesTotal(): number {
    return this.planned?.plan.bytes ?? 0
  }

  /** Chooses the backup for the restore point, or for exactly this revision. Resolves to false if the shard did not exist. */
  async plan(revision?: number): Promise<boolean> {
    if (revision !== undefined) return this.planRequired({ revision })
    if (this.planned !== undefined) return true
    const start = await retryMisses(() => this.#awaitedStart())
    // The batch after the start records the shard's slots, before it serves any write.
    return (
      (start !== undefined && (await this.#plan({ revision: start + 1 }, []))) ||
      this.#plan(this.#source.moment, this.base.shards)
    )
  }

  /**
   * If a recovery has taken a parent back to before a split, the new shard starts again from the parent's copy, perhaps seconds
   * later. For a time between the two, this returns the revision of that start, which has the keys that the parent has given up.
   */
  #awaitedStart(): number | undefined {
    const { moment } = this.#source
    const fork = moment !== undefined && 'time' in moment ? this.#lineage.forkOf(this.shard)?.from : undefined
    if (fork === undefined) return undefined
    const undoingOf = (shard: number): Start | undefined =>
      this.#lineage
        .of(shard, moment)
        ?.starts.find(({ revision, parentRevision }) => parentRevision < fork.revision && fork.revision < revision)
    const own = undoingOf(this.shard)
    const parent = own && !holds(own, moment) ? undoingOf(fork.shard) : undefined
    return parent !== undefined && holds(parent, moment) ? own!.revision : undefined
  }

  /** Like `plan`, but throws if the set has the shard, and no backup of it for this point. */
  planRequired(moment: Moment): Promise<boolean> {
    return this.#plan(moment, [this.shard])
  }

  /** Chooses the newest state before the planned base backup. Resolves to false if there is none from `lowest` on. */
  async planOlder(lowest = 0): Promise<boolean> {
    const { revisionMin } = await this.tail()
    const older = await findPathBefore(this.#lineage, this.shard, revisionMin)
    return older !== undefined && older.revision >= lowest && this.#choose(older, { revision: older.revision })
  }

  /**
   * A recovery after a split keeps only the shard's own slots, so its first state is no source for those of a child.
   * For such a `cut`, this plans the last state that is one, and resolves to its revision.
   */
  async planForChildren(cut: number, claims: ShardContents['claims']): Promise<number | undefined> {
    if (!this.planned!.starts?.some(({ revision }) => revision === cut)) return undefined
    const child = childrenOf(this.shard, this.#lineage.slots).findLast(({ first }) => first <= claims[0]?.last)
    const inheritance = child && (await findInheritance(this.#lineage, child.shard))
    if (inheritance?.shard !== this.shard || inheritance.revision >= cut) return undefined
    await this.plan(inheritance.revision)
    return inheritance.revision
  }

  /** When the shard was split off, if its archive shows that this was before the restore point. */
  async forkTime(): Promise<number | undefined> {
    const end = await retryMisses(() => this.#lineage.forkOf(this.shard)?.first.end)
    return end && holds(end, this.#source.moment) ? end.time : undefined
  }

  /** The shards from which this one descends, nearest first. */
  ancestors(shard: number = this.shard): number[] {
    const parent = this.#lineage.slots && parentOf(shard, this.#lineage.slots)
    return parent === undefined ? [] : [parent, ...this.ancestors(parent)]
  }

  /** What the planned log needs of other shards. */
  async tail(): Promise<BackupTail> {
    this.#tail ??= await this.readTail()
    return this.#tail
  }

  async contentsAt(cut: ReadonlyMap<number, number>): Promise<ShardContents> {
    const { shard } = this
    const tail = await this.tail()
    const slots = tail.slotsAt(cut.get(shard)!)
    const lacks = tail.lackOfBase(cut)
    if (slots !== undefined) return { claims: [{ shard, ...slots }], decided: [], lacks }
    // Of a backup by release 0.5.0 or earlier, only the member record tells what compaction has removed from the log.
    const { shardState, contents, storeId } = tail.plan.base
    const isKnown = shardState !== undefined || contents.base.position === 0
    const recorded = this.#source.set.members.find((member) => member.storeId === storeId)?.slots
    return { claims: (isKnown || !recorded ? this.base : new SlotMap(recorded)).rangesOf(shard), decided: [], lacks }
  }

  /** Leaves the shard out of the restore. */
  async discard(): Promise<void> {
    this.planned = undefined
  }

  protected emptyTail(plan: RestorePlan): BackupTail {
    return new BackupTail(this.shard, plan, this.planned!.fork, childrenOf(this.shard, this.#lineage.slots))
  }

  protected async readTail(): Promise<BackupTail> {
    const { vault, plan, moment } = this.planned!
    const tail = this.emptyTail(plan)
    for await (const batches of readLog(vault, plan)) {
      for (const batch of batches) if (holds(batch, moment)) tail.add([batch])
    }
    return tail
  }

  async #plan(moment: Moment, required: readonly number[]): Promise<boolean> {
    return this.#choose(await planStore({ ...this.#source, moment }, this.shard, required, this.#lineage), moment)
  }

  #choose(store: PlannedStore | undefined, moment: Moment): boolean {
    if (store === undefined) return false
    this.planned = {
      ...store,
      moment: store.fork && holds(store.fork, moment) ? { revision: store.fork.revision } : moment,
    }
    this.#tail = undefined
    return true
  }
}

export interface StagedShardOptions {
  readonly machine: RestoreMachine
  /** The store's directory. */
  readonly path: string
  readonly open: (store: Pick<RestorePlan, 'coldObjects'> & { shard: number; path: string }) => Promise<Store>
  readonly onProgress?: () => void
}

export class StagedShard extends PlannedShard {
  bytesDone = 0
  /** Set while the directory holds a store that this process has completed. */
  report: RestoreReport | undefined
  readonly #options: StagedShardOptions
  #staged: { readonly plan: RestorePlan; readonly restore: StagedRestore } | undefined
  #completeAt: number | undefined
  #store: Store | undefined

  constructor(source: RestoreSource, shard: number, options: StagedShardOptions) {
    super(source, shard)
    this.#options = options
  }

  /** The store shows all that compaction has moved out of the log, also in the backups of earlier releases. */
  override async contentsAt(cut: ReadonlyMap<number, number>): Promise<ShardContents> {
    const store = await this.storeAt(cut.get(this.shard)!)
    if (this.shard >= serviceShardMin) return { claims: [], decided: [] }
    return {
      claims: claimsOf(this.shard, store, this.base),
      decided: readDecisions(store.owner).map(({ id }) => id),
      lacks: [...dependenciesOf(store)].find(([other, needed]) => needed > (cut.get(other) ?? 0))?.[0],
    }
  }

  /** Completes the store at a revision, by default at the restore point. */
  async complete(revision?: number): Promise<void> {
    if (revision === undefined || this.completeAt() !== revision) {
      this.report = await (await this.#stage()).finish(revision)
      this.#staged = undefined
      await this.setCompleteAt(revision)
    }
    this.bytesDone = this.bytesTotal
  }

  /** Completes the store at a revision, and opens it. */
  async storeAt(revision: number): Promise<Store> {
    const { path, open } = this.#options
    await this.complete(revision)
    this.#store ??= await open({ shard: this.shard, path, coldObjects: this.planned!.plan.coldObjects })
    const { fork } = this.planned!
    if (fork?.revision === revision) completeSplit(this.#store)
    return this.#store
  }

  override async discard(): Promise<void> {
    await this.close()
    await super.discard()
    this.bytesDone = 0
    await this.#options.machine.remove(this.#options.path)
  }

  async close(): Promise<void> {
    const store = this.#store
    this.#store = undefined
    await store?.close()
  }

  /** The revision at which the store is complete. */
  protected completeAt(): number | undefined {
    return this.#completeAt
  }

  protected async setCompleteAt(revision: number | undefined): Promise<void> {
    this.#completeAt = revision
  }

  protected override async readTail(): Promise<BackupTail> {
    const staged = await this.#stage()
    return this.emptyTail(staged.plan).add(staged.batches())
  }

  async #stage(): Promise<StagedRestore> {
    const { vault, plan, moment } = this.planned!
    if (this.#staged?.plan === plan) return this.#staged.restore
    const { machine, path, onProgress } = this.#options
    await this.close()
    await this.setCompleteAt(undefined)
    // The files of a completed store are no longer those of the backup.
    if (!isBeingRestored(machine.disk, path)) await machine.remove(path)
    const progress = (bytesDone: number): void => {
      this.bytesDone = bytesDone
      onProgress?.()
    }
    this.#staged = { plan, restore: await stageRestore(plan, { ...machine, vault, path, moment, progress }) }
    return this.#staged.restore
  }
}

/** Gives up the slots of the new shard, as the parent did in the batch after its freeze. */
function completeSplit({ owner }: Store): void {
  owner.beginTurn()
  const { first, freeze } = readOwnership(owner)!
  if (freeze === undefined) return
  const kept = { first, last: freeze.first - 1, isSwept: false }
  const keyspaces = Object.values(slotKeyspacesOf).flat()
  owner.write([...keyspaces.flatMap((keyspace) => foreignSlotDeletes(keyspace, kept)), ownershipChange(kept)])
}
