/**
 * The plan of a restore: a backup and a revision for each shard, and every loss. Design: docs/decisions/backup.md
 *
 * The nodes of a cluster agree on it without a leader. A verification, and a restore onto one machine, take the same
 * steps as a single node.
 *
 * Each node proposes a revision for each of its shards, and lowers it until the proposals of the others meet that
 * shard's needs. The cut is final when every shard accepts it, and the restored shards own each slot exactly once.
 *
 * Invariants:
 * 1. A proposal only falls, so the rounds end, at the cut that a single machine would have chosen.
 * 2. Each step follows from the records alone. A node may be killed at any time, and may return with an empty disk.
 */

import { createHash } from 'node:crypto'
import { backupErrors, readLog } from '@orbitkv/backup'
import { forEachConcurrently } from '@orbitkv/base'
import { highestCut, type Need, type ShardTail } from '@orbitkv/regions'
import { type SlotAssignment, type SlotMap, serviceShardMin } from '@orbitkv/routing'
import type { ShardProposal } from './cluster/records.ts'
import { describeOrphan, jumpsBefore, orphansOf } from './orphans.ts'
import type { PlannedStore } from './path.ts'
import type { PlannedShard } from './planned-shard.ts'
import { slotsOf } from './slots.ts'
import { assertNoLostNeeds, suspectEndOf } from './unrecorded.ts'

/** Each shard downloads three files at a time. */
const concurrentShardsMax = 4

export interface CutOptions {
  /** The proposals of all nodes, by shard. */
  readonly records: {
    get(shard: number): ShardProposal | undefined
    set(shard: number, proposal: ShardProposal): unknown
  }
  readonly shards: readonly number[]
  readonly own: readonly PlannedShard[]
  /** The slot map from before any split. */
  readonly base: SlotMap
  readonly where: string
  /** Pauses until the records may have changed, and refreshes them. */
  readonly waitFor: (shards: readonly number[]) => Promise<void>
}

/** Writes that the backups hold, and that a restore leaves out. */
export interface Loss {
  readonly shard: number
  readonly since: number
}

export interface FinalCut {
  readonly revisions: ReadonlyMap<number, number>
  /** The newest revision of each shard that the backups hold. */
  readonly held: ReadonlyMap<number, number>
  readonly losses: readonly Loss[]
  /** Names the shards that may hold half of a transaction, in words. */
  readonly warnings: readonly string[]
  readonly slots: SlotMap
  readonly decided: ReadonlySet<string>
}

type Proposals = ReadonlyMap<number, ShardProposal & { readonly revision: number }>

export function describeLoss({ shard, since }: Loss): string {
  const loss = `shard ${shard} is restored without its writes since ${new Date(since).toISOString()}`
  return `${loss}, because they follow a transaction or split that another shard's backup lacks, or that a recovery gave up`
}

/** The plan of a machine that has all shards. */
export function cutAlone(own: readonly PlannedShard[], base: SlotMap, where: string): Promise<FinalCut> {
  const shards = own.map(({ shard }) => shard)
  return agreeOnCut({ records: new Map(), shards, own, base, where, waitFor: async () => {} })
}

export async function agreeOnCut(options: CutOptions): Promise<FinalCut> {
  const { records, shards, waitFor } = options
  await propose(options)
  for (;;) {
    const all = shards.map((shard) => [shard, records.get(shard)] as const)
    const silent = all.filter(([, proposal]) => proposal === undefined).map(([shard]) => shard)
    const proposals = new Map(all.filter(([, proposal]) => proposal?.revision !== null)) as Proposals
    const outcome = silent.length > 0 ? silent : await step(options, proposals)
    if ('slots' in outcome) return outcome
    await waitFor(outcome)
  }
}

/** Reads the logs of this node's shards. One that an earlier process has proposed is planned for exactly that revision. */
async function propose({ records, own }: CutOptions): Promise<void> {
  const fresh: PlannedShard[] = []
  await inParallel(own, async (one) => {
    const { revision } = records.get(one.shard) ?? {}
    if (revision === null) await one.discard()
    else if (revision !== undefined) await one.plan(revision)
    else if (await one.plan()) fresh.push(one)
    else await records.set(one.shard, { revision: null, droppedFrom: await one.forkTime() })
  })
  await inParallel(fresh, async (one) => {
    const tail = await one.tail()
    const { revision, time } = tail.pointAt(tail.revisionMax)
    const jumps = jumpsBefore(one.planned!.starts ?? [], revision)
    await records.set(one.shard, { revision, held: revision, heldAt: time, jumps, suspect: suspectEndOf(tail) })
  })
}

/** Takes this node's next step. Resolves to the final cut, or to the shards of others that it must wait for. */
async function step(options: CutOptions, proposals: Proposals): Promise<FinalCut | number[]> {
  const { records, shards, where } = options
  const own = options.own.filter(({ shard }) => proposals.has(shard))
  const revisions = new Map(Array.from(proposals, ([shard, { revision }]) => [shard, revision]))
  const accepts = fingerprintOf(revisions)
  const shardsWhere = (test: (proposal: ShardProposal) => boolean): number[] =>
    [...proposals].filter(([, proposal]) => test(proposal)).map(([shard]) => shard)

  const undecided = shardsWhere((proposal) => proposal.accepts !== accepts)
  if (own.some(({ shard }) => undecided.includes(shard))) return lower(options, own, revisions).then(() => [])
  if (undecided.length > 0) return undecided

  await inParallel(own, async (one) => {
    const proposal = proposals.get(one.shard)!
    const contents = await one.contentsAt(reachFor(options, one, revisions))
    if (proposal.contents !== undefined || (await avoidLack(options, one, contents.lacks))) return
    const after = await one.planForChildren(proposal.revision, contents.claims)
    if (after === undefined) await records.set(one.shard, { ...proposal, contents })
    else await fallTo(options, one, after, undefined, { abandoned: { after, before: proposal.revision } })
  })
  const unfinished = shardsWhere(({ contents }) => contents === undefined)
  if (unfinished.length > 0) return unfinished.filter((shard) => !own.some((one) => one.shard === shard))

  const contents = Array.from(proposals, ([shard, proposal]) => ({ shard, ...proposal.contents! }))
  const claims = contents.flatMap((one) => one.claims)
  const unsplit = [...proposals.keys()].filter((shard) => isBeforeItsSplit(shard, claims, options.base))
  for (const one of own.filter(({ shard }) => unsplit.includes(shard))) {
    // Its writes are its parent's, and none is lost if the parent is restored as far.
    const parent = one.ancestors().find((shard) => revisions.has(shard))
    await drop(options, one, parent !== undefined && revisions.get(parent)! >= revisions.get(one.shard)!)
  }
  if (unsplit.length > 0) return unsplit
  const slots = slotsOf(claims, where)
  // A shard is dropped if its parent's backup lacks the split. Others may have depended on it, so the rounds start again.
  const incomplete = [...proposals.keys()].filter((shard) => shard < serviceShardMin && !slots.shards.includes(shard))
  for (const one of own.filter(({ shard }) => incomplete.includes(shard))) await drop(options, one)
  if (incomplete.length > 0) return incomplete
  const broken = contents.find(({ lacks }) => lacks !== undefined)
  if (broken !== undefined) throw backupErrors.inconsistent({ where, shard: broken.shard, other: broken.lacks })
  const losses = shards.flatMap((shard) => {
    const since = records.get(shard)!.droppedFrom
    return since === undefined ? [] : { shard, since }
  })
  const held = new Map(shards.map((shard) => [shard, records.get(shard)!.held ?? 0]))
  const warnings = [...proposals].flatMap(([shard, { orphanedBy }]) =>
    orphanedBy ? describeOrphan(shard, orphanedBy) : [],
  )
  return { revisions, held, losses, warnings, slots, decided: new Set(contents.flatMap(({ decided }) => decided)) }
}

/** Whether a new shard is cut at a state that it has from its parent, in which it has no slots of its own yet. */
function isBeforeItsSplit(shard: number, claims: readonly SlotAssignment[], base: SlotMap): boolean {
  if (shard >= serviceShardMin || base.shards.includes(shard)) return false
  const own = claims.find((claim) => claim.shard === shard)
  return own === undefined || claims.some((other) => other.shard < shard && other.first === own.first)
}

/** Lowers this node's proposals as far as those of the others require. */
async function lower(
  options: CutOptions,
  own: readonly PlannedShard[],
  cut: ReadonlyMap<number, number>,
): Promise<void> {
  const { records, where } = options
  await inParallel(own, (one) => one.tail())
  for (const one of own) if (await avoidOrphan(options, one)) return
  const tails = new Map<number, ShardTail>()
  for (const [shard, revision] of cut) tails.set(shard, { revisionMin: revision, revisionMax: revision, needs: [] })
  await inParallel(own, async (one) => {
    const tail = await one.tail()
    assertNoLostNeeds(tail, (shard) => records.get(shard)?.suspect, where)
    // A freeze needs its outcome even if that was given up, because a standalone server would never thaw it.
    const needs = tail.needs.map((need) => (need.shard === one.shard ? need : withoutAbandonedPart(options, need)))
    tails.set(one.shard, { revisionMin: tail.revisionMin, revisionMax: cut.get(one.shard)!, needs })
  })
  const lowered = highestCut(tails)
  for (const one of own) {
    const tail = await one.tail()
    if (await avoidLack(options, one, tail.lackOfBase(reachFor(options, one, lowered)))) continue
    const revision = lowered.get(one.shard)!
    const [first] = orphansOf(tail, revision, records).sort((a, b) => a.time - b.time)
    const fields = { accepts: fingerprintOf(lowered), orphanedBy: first && { shard: first.shard, time: first.time } }
    await fallTo(options, one, revision, tail.pointAt(revision).droppedFrom, fields)
  }
}

/**
 * A shard that awaits its recovery stops before the first transaction that it will give up, and that another shard has
 * given up already. Resolves to whether this has lowered the proposal.
 */
async function avoidOrphan(options: CutOptions, one: PlannedShard): Promise<boolean> {
  const { records } = options
  const { revision: cut, held, jumps = [] } = records.get(one.shard)!
  const next = one.planned!.starts?.find(({ revision }) => revision > held!)
  if (next === undefined) return false
  const tail = await one.tail()
  const kept = Math.max(next.parentRevision, tail.revisionMin)
  const need = orphansOf(tail, cut!, records).find(({ at }) => at > kept)
  if (need === undefined) return false
  const abandoned = { after: need.at - 1, before: next.revision }
  const fields = { abandoned, jumps: [{ ...abandoned, time: need.time }, ...jumps] }
  await fallTo(options, one, abandoned.after, tail.pointAt(abandoned.after).droppedFrom, fields)
  return true
}

/** The other shards went on without the revisions that a recovery gave up, so a restore does not cut them back for those. */
function withoutAbandonedPart({ records }: CutOptions, need: Need): Need {
  const { after = 0, before = 0 } = records.get(need.shard)?.abandoned ?? {}
  return after < need.revision && need.revision < before ? { ...need, revision: after } : need
}

/**
 * Returns the revisions against which this shard's needs are checked. If shard 2 is cut at 100 and its recovery abandoned
 * 101 to 120, a need of 110 counts as met.
 */
function reachFor({ records }: CutOptions, one: PlannedShard, cut: ReadonlyMap<number, number>): Map<number, number> {
  const reach = new Map(cut)
  for (const [shard, revision] of cut) {
    const abandoned = records.get(shard)?.abandoned
    if (shard !== one.shard && abandoned?.after === revision) reach.set(shard, abandoned.before - 1)
  }
  return reach
}

/**
 * A base backup cannot be cut. If it holds part of a transaction that the shard `lacks` does not reach, this goes back
 * to the base before it. Resolves to whether it has lowered the proposal.
 */
async function avoidLack(options: CutOptions, one: PlannedShard, lacks: number | undefined): Promise<boolean> {
  // After an unrecorded recovery, that would discard all that the cluster has written since.
  if (lacks === undefined || options.records.get(lacks)?.suspect !== undefined) return false
  const { histories = [] } = (await one.tail()).plan.base
  const newer = one.planned!
  if (await one.planOlder()) {
    const tail = await one.tail()
    const left = histories.find(
      ({ revision, parent }) => revision > tail.revisionMax && parent.revision >= tail.revisionMin,
    )
    const revision = Math.min(tail.revisionMax, left?.parent.revision ?? tail.revisionMax)
    // The last write that is kept may be much older than the first that is dropped.
    const droppedAt = (await timeOfRevision(newer, revision + 1)) ?? tail.pointAt(revision).time
    const since = Math.min(droppedAt, left?.parent.time ?? Number.POSITIVE_INFINITY)
    const fields = left && { abandoned: { after: left.parent.revision, before: left.revision } }
    await fallTo(options, one, revision, since, fields)
  } else if (options.base.shards.includes(one.shard)) return false
  else await drop(options, one)
  return true
}

/** Resolves to undefined if the planned log lacks the revision. */
async function timeOfRevision({ vault, plan }: PlannedStore, revision: number): Promise<number | undefined> {
  for await (const batches of readLog(vault, plan)) {
    for (const batch of batches)
      if (batch.revision >= revision) return batch.revision === revision ? batch.time : undefined
  }
  return undefined
}

async function drop(options: CutOptions, one: PlannedShard, isInParent = false): Promise<void> {
  const since = (await one.tail()).firstWriteTime(options.records.get(one.shard)!.revision!)
  await fallTo(options, one, null, isInParent ? undefined : since)
  await one.discard()
}

async function fallTo(
  { records }: CutOptions,
  { shard }: PlannedShard,
  revision: number | null,
  since: number | undefined,
  fields?: Pick<ShardProposal, 'accepts' | 'abandoned' | 'jumps' | 'orphanedBy'>,
): Promise<void> {
  const { accepts: _accepts, contents: _contents, ...lasting } = records.get(shard)!
  await records.set(shard, { ...lasting, revision, droppedFrom: since ?? lasting.droppedFrom, ...fields })
}

function fingerprintOf(cut: ReadonlyMap<number, number>): string {
  return createHash('sha256')
    .update(JSON.stringify([...cut]))
    .digest('hex')
    .slice(0, 16)
}

function inParallel(shards: readonly PlannedShard[], run: (shard: PlannedShard) => Promise<unknown>): Promise<void> {
  return forEachConcurrently(shards, concurrentShardsMax, async (shard) => void (await run(shard)))
}
