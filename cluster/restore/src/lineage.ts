/**
 * The lineage of a backup set: a node for each history of each shard, and an edge for each split and recovery.
 * Drawing: docs/decisions/backup.md. Spec: docs/formats/backup-log-v1.md
 *
 * The edges come from the names of log parts, and the nodes from those and each store's newest manifests. A shard is
 * listed when it is first asked for, so every method may throw a `Miss`.
 */

import {
  type BackupRepository,
  holds,
  type LogPart,
  Miss,
  type Moment,
  type StoreBackups,
  StoreListing,
} from '@orbitkv/backup'
import { assert } from '@orbitkv/base'
import type { ShardPoint } from '@orbitkv/cluster'
import type { SlotMapData } from '@orbitkv/routing'
import type { BackupSet } from './catalog.ts'
import { lastOwning } from './last-owning.ts'
import type { PlannedStore } from './path.ts'
import { newestSlotsOf, parentOf } from './slots.ts'
import type { BackupTarget } from './target.ts'
import { findAbandoned } from './unrecorded.ts'

/** The first batch of a history, and the last revision that it keeps of the history before it. */
export interface Start {
  readonly revision: number
  readonly time: number
  readonly parentRevision: number
}

/** A fork or a branch: a log that leaves the backups of another node. */
export interface Edge {
  readonly from: { readonly shard: number; readonly revision: number }
  readonly first: LogPart
  /** The log parts that may continue `first`. */
  readonly parts: readonly LogPart[]
}

export interface ShardLineage {
  readonly shard: number
  readonly directory: string
  readonly repository: BackupRepository
  /** One for each replica that has led the shard, with its newest manifests. */
  readonly stores: readonly StoreBackups[]
  /** In the order of their positions. */
  readonly parts: readonly LogPart[]
  /** The nodes after the first, in the order of their revisions. */
  readonly starts: readonly Start[]
  readonly fork: Edge | undefined
  readonly branches: readonly Edge[]
}

export class Lineage {
  readonly slots: SlotMapData | undefined
  readonly target: BackupTarget
  readonly set: BackupSet
  readonly #moment: Moment
  readonly #loaded = new Map<string, unknown>()

  /** With `moment`, each store is seen without the backups of a repair or an old copy that came later. */
  constructor(target: BackupTarget, set: BackupSet, moment?: Moment) {
    this.#moment = moment
    this.slots = newestSlotsOf(set)
    this.target = target
    this.set = set
  }

  listings(shard: number): StoreListing[] {
    return this.#once(`stores of ${shard}`, () => {
      const members = this.set.members.filter((member) => member.shard === shard)
      return Promise.all(
        members.map((one) => StoreListing.read(this.target.at(one.directory), one.storeId, this.#moment)),
      )
    })
  }

  /** Returns undefined if the set lacks the shard. `moment` matters only after an unrecorded recovery (unrecorded.ts). */
  of(shard: number, moment?: Moment): ShardLineage | undefined {
    const directory = this.set.members.find((member) => member.shard === shard)?.directory
    if (directory === undefined) return undefined
    const repository = this.target.at(directory)
    const all = this.listings(shard).map((listing) => listing.newest())
    const abandonedAt = this.#once(`abandoned of ${shard}`, () => findAbandoned(repository, all))
    const stores = all.filter(
      (_, i) => abandonedAt[i] === undefined || !holds({ revision: 0, time: abandonedAt[i] }, moment),
    )
    const parts = stores.flatMap((store) => store.parts ?? []).sort((a, b) => a.after - b.after)
    const branches = parts.flatMap((first) =>
      first.branch ? { from: { shard, revision: first.branch.from }, first, parts } : [],
    )
    return {
      shard,
      directory,
      repository,
      stores,
      parts,
      starts: startsIn(stores, parts),
      fork: this.forkOf(shard),
      branches,
    }
  }

  forkOf(shard: number): Edge | undefined {
    const parent = this.slots && parentOf(shard, this.slots)
    if (parent === undefined) return undefined
    assert(parent < shard, 'a shard is split off an older one')
    const parts = this.listings(shard).flatMap((store) => (store.parts.some(({ isFork }) => isFork) ? store.parts : []))
    const first = parts.find(({ isFork }) => isFork)
    return first && { from: { shard: parent, revision: first.end.revision }, first, parts }
  }

  /** The last end below the revision `before` of a shard's manifests, and of its log parts, by default of any history. */
  endBefore(shard: number, before: number, history?: number): ShardPoint | undefined {
    const ends = this.listings(shard).flatMap((listing) => {
      const newest = listing.newest()
      const { manifests } = newest.manifests.every(({ end }) => end.revision < before) ? newest : listing.all()
      const parts = listing.parts.filter((part) => part.history === (history ?? part.history))
      return [...manifests, ...parts].map(({ end }) => end)
    })
    return ends.filter(({ revision }) => revision < before).sort((a, b) => b.revision - a.revision)[0]
  }

  /** Whether a shard still owned a slot at the revision to which `path` leads. Only its log can tell. */
  owns(path: PlannedStore, slot: number, revision: number): boolean {
    const last = this.#once(`slot ${slot} of ${path.shard} at ${revision}`, () => lastOwning(path, slot, revision))
    return last?.revision === revision
  }

  #once<Value>(name: string, load: () => Promise<Value>): Value {
    if (!this.#loaded.has(name)) throw new Miss(async () => this.#loaded.set(name, await load()))
    return this.#loaded.get(name) as Value
  }
}

/** The first revision of the history at a restore point. If neither of two descends from the other, the later one counts. */
export function historyAt({ starts }: ShardLineage, moment: Moment): number {
  let current = { revision: 0, time: 0 }
  for (const start of starts) {
    assert(start.revision > current.revision, 'histories are in the order of their revisions')
    if (holds(start, moment) && (start.parentRevision >= current.revision || start.time > current.time)) current = start
  }
  return current.revision
}

/** Whether a backup or the fork belongs to a history or to one of its descendants. If not, only a branch leads into it. */
export function hasBase({ stores, parts }: ShardLineage, history: number): boolean {
  const recorded = stores.flatMap(({ manifests }) => manifests.flatMap(({ histories = [] }) => histories))
  const isForked = parts.some((part) => part.isFork && part.history === history)
  return history === 0 || isForked || recorded.some(({ revision }) => revision === history)
}

/** A log part that is no branch tells only that its history had begun by its end. */
function startsIn(stores: readonly StoreBackups[], parts: readonly LogPart[]): Start[] {
  const starts = new Map<number, Start>()
  for (const { history: revision, end, branch } of parts.filter(({ history }) => history > 0).reverse())
    starts.set(revision, { revision, time: branch?.time ?? end.time, parentRevision: branch?.parent ?? 0 })
  for (const { histories = [] } of stores.flatMap(({ manifests }) => manifests)) {
    for (const { revision, time, parent, keepsPositions } of histories)
      if (!keepsPositions) starts.set(revision, { revision, time, parentRevision: parent.revision })
  }
  return [...starts.values()].sort((a, b) => a.revision - b.revision)
}
