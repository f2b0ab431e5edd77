/**
 * How the nodes of a restore agree on one consistent cut, without a leader. Design: docs/decisions/backup.md
 *
 * Each node proposes a revision for each of its shards, and lowers it until the proposals of the others meet that
 * shard's needs. The cut is final when every shard accepts it, and the restored shards own each slot exactly once.
 *
 * Invariants:
 * 1. A proposal only falls, so the rounds end, at the cut that a single machine would have chosen.
 * 2. Each step follows from the records alone. A node may be killed at any time, and may return with an empty disk.
 */

import { createHash } from 'node:crypto'
import { backupErrors } from '@orbitkv/backup'
import { highestCut, type ShardTail } from '@orbitkv/regions'
import { type SlotMap, serviceShardMin } from '@orbitkv/routing'
import { dependenciesOf, readDecisions } from '@orbitkv/transactions'
import { claimsOf, slotsOf } from '../plan.ts'
import { assertNoLostNeeds, type SuspectEnd, suspectEndOf } from '../unrecorded.ts'
import type { Agreement, RestoreRecords, ShardProposal } from './records.ts'
import type { RestoredShard } from './shard.ts'

/** Each shard downloads three files at a time. */
const concurrentShardsMax = 4

export interface CutOptions {
  readonly records: RestoreRecords
  readonly agreement: Agreement
  readonly own: readonly RestoredShard[]
  /** The slot map from before any split. */
  readonly base: SlotMap
  readonly where: string
  readonly onDropped: ((shard: number, since: number) => void) | undefined
  /** Pauses until the records may have changed, and refreshes them. */
  readonly waitFor: (shards: readonly number[]) => Promise<void>
}

export interface FinalCut {
  readonly revisions: ReadonlyMap<number, number>
  readonly slots: SlotMap
  readonly decided: ReadonlySet<string>
}

type Proposals = ReadonlyMap<number, ShardProposal & { readonly revision: number }>

export async function agreeOnCut(options: CutOptions): Promise<FinalCut> {
  const { records, agreement, waitFor } = options
  await propose(options)
  for (;;) {
    const all = agreement.shards.map((shard) => [shard, records.get(`restore/shards/${shard}`)] as const)
    const silent = all.filter(([, proposal]) => proposal === undefined).map(([shard]) => shard)
    const proposals = new Map(all.filter(([, proposal]) => proposal?.revision !== null)) as Proposals
    const outcome = silent.length > 0 ? silent : await step(options, proposals)
    if ('slots' in outcome) return outcome
    await waitFor(outcome)
  }
}

/** Downloads this node's shards. One that an earlier process has proposed is planned for exactly that revision. */
async function propose({ records, agreement, own }: CutOptions): Promise<void> {
  const fresh: RestoredShard[] = []
  await inParallel(own, async (one) => {
    const { revision } = records.get(`restore/shards/${one.shard}`) ?? {}
    if (revision === null) await one.discard()
    else if (revision !== undefined) await one.plan({ revision }, { isRequired: true })
    else if (await one.plan(agreement.moment)) fresh.push(one)
    else await records.put(`restore/shards/${one.shard}`, { revision: null })
  })
  await inParallel(fresh, async (one) => {
    const tail = await one.tail()
    await records.put(`restore/shards/${one.shard}`, { revision: tail.revisionMax, suspect: suspectEndOf(tail) })
  })
}

/** Takes this node's next step. Resolves to the final cut, or to the shards of others that it must wait for. */
async function step(options: CutOptions, proposals: Proposals): Promise<FinalCut | number[]> {
  const { records, base, where } = options
  const own = options.own.filter(({ shard }) => proposals.has(shard))
  const revisions = new Map(Array.from(proposals, ([shard, { revision }]) => [shard, revision]))
  const accepts = fingerprintOf(revisions)
  const shardsWhere = (test: (proposal: ShardProposal) => boolean): number[] =>
    [...proposals].filter(([, proposal]) => test(proposal)).map(([shard]) => shard)

  const undecided = shardsWhere((proposal) => proposal.accepts !== accepts)
  if (own.some(({ shard }) => undecided.includes(shard))) return lower(options, own, revisions).then(() => [])
  if (undecided.length > 0) return undecided

  await inParallel(own, async (one) => {
    const { shard } = one
    const revision = revisions.get(shard)!
    const store = await one.storeAt(revision)
    if (proposals.get(shard)!.contents !== undefined) return
    const contents = { claims: [], decided: [] }
    // The logs alone do not show the dependencies that compaction has moved out of them.
    const ofKeys = shard < serviceShardMin && {
      claims: claimsOf(shard, store, base),
      decided: readDecisions(store.owner).map(({ id }) => id),
      lacks: [...dependenciesOf(store)].find(([other, needed]) => needed > (revisions.get(other) ?? 0))?.[0],
    }
    await records.put(`restore/shards/${shard}`, { revision, accepts, contents: ofKeys || contents })
  })
  const unfinished = shardsWhere(({ contents }) => contents === undefined)
  if (unfinished.length > 0) return unfinished.filter((shard) => !own.some((one) => one.shard === shard))

  const contents = Array.from(proposals, ([shard, proposal]) => ({ shard, ...proposal.contents! }))
  const slots = slotsOf(
    contents.flatMap(({ claims }) => claims),
    where,
  )
  // A shard is dropped if its parent's backup lacks the split. Others may have depended on it, so the rounds start again.
  const incomplete = [...proposals.keys()].filter((shard) => shard < serviceShardMin && !slots.shards.includes(shard))
  for (const one of own.filter(({ shard }) => incomplete.includes(shard))) {
    const since = (await one.tail()).firstWriteTime(revisions.get(one.shard)!)
    if (since !== undefined) options.onDropped?.(one.shard, since)
    await records.put(`restore/shards/${one.shard}`, { revision: null })
    await one.discard()
  }
  if (incomplete.length > 0) return incomplete
  const broken = contents.find(({ lacks }) => lacks !== undefined)
  if (broken !== undefined) throw backupErrors.inconsistent({ where, shard: broken.shard, other: broken.lacks })
  return { revisions, slots, decided: new Set(contents.flatMap(({ decided }) => decided)) }
}

/** Lowers this node's proposals as far as those of the others require. */
async function lower(
  { records, where, onDropped }: CutOptions,
  own: readonly RestoredShard[],
  cut: ReadonlyMap<number, number>,
): Promise<void> {
  const tails = new Map<number, ShardTail>()
  for (const [shard, revision] of cut) tails.set(shard, { revisionMin: revision, revisionMax: revision, needs: [] })
  const suspectEnd = (shard: number): SuspectEnd | undefined => records.get(`restore/shards/${shard}`)?.suspect
  await inParallel(own, async (one) => {
    const tail = await one.tail()
    assertNoLostNeeds(tail, suspectEnd, where)
    tails.set(one.shard, { revisionMin: tail.revisionMin, revisionMax: cut.get(one.shard)!, needs: tail.needs })
  })
  const lowered = highestCut(tails)
  const accepts = fingerprintOf(lowered)
  for (const one of own) {
    const { shard } = one
    const { droppedFrom } = (await one.tail()).pointAt(lowered.get(shard)!)
    if (droppedFrom !== undefined && lowered.get(shard) !== cut.get(shard)) onDropped?.(shard, droppedFrom)
    await records.put(`restore/shards/${shard}`, { revision: lowered.get(shard)!, accepts, suspect: suspectEnd(shard) })
  }
}

function fingerprintOf(cut: ReadonlyMap<number, number>): string {
  return createHash('sha256')
    .update(JSON.stringify([...cut]))
    .digest('hex')
    .slice(0, 16)
}

/** After a failure, starts nothing more, and rejects once the running tasks have ended. */
async function inParallel(
  shards: readonly RestoredShard[],
  run: (shard: RestoredShard) => Promise<void>,
): Promise<void> {
  const queue = [...shards]
  const work = async (): Promise<void> => {
    try {
      while (queue.length > 0) await run(queue.shift()!)
    } finally {
      queue.length = 0
    }
  }
  const ended = await Promise.allSettled(Array.from({ length: concurrentShardsMax }, work))
  for (const result of ended) if (result.status === 'rejected') throw result.reason
}
