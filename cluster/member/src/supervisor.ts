/**
 * Keeps one shard on this node in line with its record: creates and deletes the replica, starts an election when the
 * leader is gone, and, as leader, moves replicas and leadership toward the plan.
 *
 * Each step starts from the current record and may fail at any point; the next tick tries again. Steps never overlap.
 * Handing leadership to a healthier node runs outside the steps, because a step may be waiting for the faulty disk.
 */

import { hasCode } from '@orbitkv/base'
import type { ShardRecord } from '@orbitkv/coordination'
import {
  dormantTicks,
  electionTicks,
  hasGoneBack,
  isQuorum,
  type Leader,
  nodeOf,
  Replica,
  type ReplicaContext,
  votersOf,
} from '@orbitkv/replication'
import { type ClusterClient, isNamedIn, voterNodes } from './client.ts'
import {
  elect,
  isCurrent,
  isLed,
  leaderless,
  needsElection,
  type Poll,
  pollVoters,
  raiseEpoch,
  type ShardScope,
  soundNodes,
} from './election.ts'
import { clusterErrors } from './errors.ts'
import type { NodeHealth } from './health/node-health.ts'
import type { Seed } from './options.ts'
import { nextStep } from './replica-change.ts'
import { maySeed } from './seed-order.ts'
import { SplitCopy } from './split/copy.ts'
import { SplitSource } from './split/source.ts'
import type { Splitter } from './split/splitter.ts'
import type { StepLimit } from './step-limit.ts'

/** Replicas start elections this far apart, so that they seldom collide. */
const staggerTicks = 2
const backoffFactorMax = 4
/**
 * The preferred leader must stay in sync this long before it takes over. A node that keeps failing is held back by its
 * obstacle instead.
 */
const transferTicks = electionTicks / 2
/** That time doubles, up to this factor, whenever the preferred leader loses the election that was held for it. */
const transferFactorMax = 64
/** An obstacle must last this long before a leader gives way, since its peers may be about to find the same. */
const obstacleTicks = 1.25 * electionTicks
/** The interval between attempts to repair a replica or to give up leadership. */
const retryTicks = electionTicks / 4
/** How long a suspect node leaves a necessary election to a sound one. It outlasts that node's backoff. */
const deferralTicks = (backoffFactorMax + 1) * electionTicks
const copyPollMs = 10
/** A shard that has a leader and matches the plan is checked only this often, unless its record or plan changes. */
const restTicks = electionTicks / 4

export interface SupervisorOptions {
  readonly seed: Seed | undefined
  readonly splitter: Splitter
  readonly limit: StepLimit
  readonly health: Pick<NodeHealth, 'verdict' | 'noteLostQuorum'>
  /** Whether this node's replica of another shard is open and healthy. */
  readonly hasReplica: (shard: number) => boolean
}

export class Supervisor implements ShardScope {
  readonly client: ClusterClient
  readonly shard: number
  readonly tickMs: number
  readonly replica: Replica
  /** Fills the replica while it is the child of a split. */
  readonly copy: SplitCopy
  /** Serves the replica's data while it is the parent of a split. */
  readonly source: SplitSource
  /** Elections that this node has started. */
  elections = 0
  readonly #context: ReplicaContext
  readonly #options: SupervisorOptions
  #hasFiles = false
  #step: Promise<void> | undefined
  #givingWay: Promise<void> | undefined
  #isStopping = false
  /** Whether this process has known a leader of the shard. */
  #hasHadLeader = false
  #election = ''
  #winner: string | undefined
  #leaderlessTicks = 0
  #leaderlessEpochs = 0
  /** The value of `#leaderlessTicks` when no election was last needed. */
  #unneededAtTicks = 0
  #preferredReadyTicks = 0
  /** The target of the last transfer of leadership, and its backoff factor. Cleared once the target leads. */
  #transfer: { readonly to: string; readonly factor: number } | undefined
  #obstacleTicks = 0
  #ticksUntilRepair = 0
  #hasReportedOldCopies = false
  /** The record and plan for which the last step had nothing to do, and how many more ticks may skip their checks. */
  #rest: { readonly record: ShardRecord; readonly planned: readonly string[]; ticks: number } | undefined

  constructor(client: ClusterClient, context: ReplicaContext, options: SupervisorOptions) {
    this.client = client
    this.shard = context.shard
    this.tickMs = context.tickMs
    this.replica = new Replica(context, () => this.#record)
    this.copy = new SplitCopy(this.replica, context, client)
    this.source = new SplitSource(this.shard, () => this.replica.store, context.clock)
    this.#context = context
    this.#options = options
  }

  get #record(): ShardRecord | undefined {
    return this.client.metadata.get('shards', this.shard)
  }

  get #planned(): readonly string[] {
    return this.client.plan.get(this.shard) ?? []
  }

  /**
   * Set while the replica leads or follows in an election that a restored coordinator has replaced with another of the
   * same epoch. That leader has a quorum, so no election starts, but other nodes cannot find it.
   */
  get lostElection(): Error | undefined {
    const { replica, shard } = this
    const record = this.#record
    if (!replica.isOpen || replica.activeLeader === undefined || replica.epoch !== record?.epoch) return undefined
    return replica.election === record.election
      ? undefined
      : clusterErrors.election_lost({ shard, epoch: record.epoch })
  }

  /** If the disk is too full to open the replica, the node still starts, and a later tick tries again. */
  async open(): Promise<void> {
    try {
      await this.#open()
    } catch (error) {
      if (!hasCode(error, 'disk.full') && !hasCode(error, 'engine.full')) throw error
      this.#context.onError(error)
    }
  }

  /** Like `Replica.skipTick`. The caller must know that neither the record nor the plan has changed. */
  skipTick(): boolean {
    const isSkipped = this.#rest !== undefined && this.#obstacleTicks === 0 && this.replica.skipTick()
    if (isSkipped && this.replica.leader !== undefined) this.#options.splitter.skipTick()
    return isSkipped
  }

  tick(): void {
    const { leader } = this.replica
    this.replica.tick()
    if (leader?.progress.hasQuorum === false) this.#options.health.noteLostQuorum()
    this.#watchLeader()
    if (this.#isStopping || (this.replica.leader === undefined && this.#rests())) return
    this.#step ??= this.#reconcile()
      .catch(this.#context.onError)
      .finally(() => {
        this.#step = undefined
        this.#options.limit.release(this.shard)
      })
    this.#watchObstacle()
  }

  /**
   * A follower takes whatever its leader has accepted. Otherwise a part that has just shrunk could keep a put from
   * committing, and every delete behind it. A standby's replica has no leader, and so enforces its own part.
   */
  shareQuota(parts: number): void {
    const { replica } = this
    if (replica.isHealthy)
      replica.store.log.shareQuota?.({ parts, isEnforced: replica.leader !== undefined || replica.epoch === 0 })
  }

  /** Takes no further steps, and passes leadership on if another replica can take it. */
  async handOver(): Promise<void> {
    this.#isStopping = true
    await Promise.all([this.#step, this.#givingWay])
    const record = this.#record
    const { leader } = this.replica
    if (record === undefined || leader?.fence.election !== record.election) return
    const successors = this.#successors(leader)
    if (successors.length > 0) await this.#elect(record, {}, successors)
  }

  async close(): Promise<void> {
    this.#isStopping = true
    await Promise.all([this.#step, this.#givingWay])
    await this.source.release().catch(this.#context.onError)
    await this.replica.close()
  }

  #open(): Promise<void> {
    this.#hasFiles = true
    return this.replica.open()
  }

  #admit(): boolean {
    return this.#options.limit.admit(this.shard)
  }

  /** Whether this tick may skip its checks because nothing has changed. Each call uses up one tick of the rest. */
  #rests(): boolean {
    const rest = this.#rest
    if (rest === undefined) return false
    const isUnchanged = rest.record === this.#record && rest.planned === this.#planned
    if (isUnchanged && this.#leaderlessTicks === 0 && this.replica.isHealthy && rest.ticks-- > 0) return true
    this.#rest = undefined
    return false
  }

  #watchLeader(): void {
    const record = this.#record
    if (record === undefined) return
    if (record.election !== this.#election) {
      this.#election = record.election
      this.#leaderlessTicks = 0
      this.#leaderlessEpochs++
    }
    // The winner of a slow election needs time to make itself heard.
    if (record.leader !== this.#winner) this.#leaderlessTicks = 0
    this.#winner = record.leader
    if (record.leader !== undefined && nodeOf(record.leader) === this.#transfer?.to) this.#transfer = undefined
    const { epoch, activeLeader, silentTicks } = this.replica
    if (epoch !== record.epoch) this.#leaderlessTicks++
    // The leader of a dormant shard is missed later, but replaced as soon.
    else if (activeLeader === undefined)
      this.#leaderlessTicks = Math.max(this.#leaderlessTicks + 1, silentTicks - dormantTicks)
    else this.#leaderlessTicks = this.#leaderlessEpochs = 0
    this.#hasHadLeader ||= this.replica.activeLeader !== undefined
  }

  #watchObstacle(): void {
    const { leader } = this.replica
    this.#obstacleTicks = leader === undefined || this.replica.obstacle === undefined ? 0 : this.#obstacleTicks + 1
    const isStopped = this.#options.health.verdict.standing === 'stopped'
    if (leader === undefined || !(isStopped || this.#obstacleTicks > obstacleTicks)) return
    this.#givingWay ??= this.#giveWay(leader, isStopped)
      .catch(this.#context.onError)
      .then(() => this.client.clock.sleep(retryTicks * this.tickMs))
      .finally(() => {
        this.#givingWay = undefined
      })
  }

  /**
   * Hands over only if the fit successors form a quorum without this node; otherwise a new leader would do no better.
   * If this node is stopped, a successor with an obstacle is fit too.
   */
  async #giveWay(leader: Leader, isStopped: boolean): Promise<void> {
    const record = this.#record
    if (record === undefined) return
    const fit = isStopped ? this.#successors(leader) : await this.#soundSuccessors(record, leader)
    const fitVoters = votersOf(record).filter((id) => fit.includes(nodeOf(id)))
    const { obstacle } = this.replica
    if (leader !== this.replica.leader || obstacle === undefined || !isQuorum(record, fitVoters)) return
    this.#context.report('warn', 'giving up leadership', { reason: obstacle })
    try {
      if (leader.fence.election === record.election) await this.#elect(record, {}, fit)
    } finally {
      // A stopped leader can commit nothing, so it resigns even if the election failed. Others may then run one.
      if (isStopped && leader === this.replica.leader) await this.replica.resign()
    }
  }

  async #reconcile(): Promise<void> {
    const record = this.#record
    const { replica } = this
    if (record === undefined && this.copy.isCancelled) return this.#discardCopy()
    if (record === undefined) return this.client.config.split?.child === this.shard ? this.#fork() : this.#create()
    if (!isNamedIn(record, this.#context.node)) return this.#retire()
    if (replica.isDamaged) return this.#repair(record)
    if (!replica.isHealthy) return this.#admit() ? this.#open() : undefined
    await replica.settleLoss()
    if (replica.leader?.fence.election === record.election) return this.#lead(record, replica.leader)
    if (this.lostElection !== undefined) throw this.lostElection
    if (this.#leaderlessTicks === 0) this.#rest = { record, planned: this.#planned, ticks: restTicks }
    if (record === this.#record) await this.#replaceLeader(record)
  }

  /** Starts an election if the shard has no leader, and this node is the one to do so. */
  async #replaceLeader(record: ShardRecord): Promise<void> {
    const { replica, client } = this
    const rank = votersOf(record).indexOf(replica.id)
    const ticks = this.#leaderlessTicks - rank * staggerTicks
    if (rank < 0 || ticks <= staggerTicks) {
      this.#unneededAtTicks = 0
      return
    }
    if (!this.#admit()) return
    // Slow disks must not make elections interrupt each other forever.
    const hasTimedOut = ticks >= electionTicks * Math.min(Math.max(1, this.#leaderlessEpochs), backoffFactorMax)
    const isNeeded = (poll: Poll): boolean => needsElection(record, poll, hasTimedOut)
    const isClear = (poll: Poll): boolean => isNeeded(poll) && poll.statuses.every(({ head }) => !head.obstacle)
    const poll = await pollVoters(this, record, isClear)
    await replica.catchUpWithDamaged(poll.statuses).catch(this.#context.onError)
    const isGoneBack = hasGoneBack(
      record,
      poll.statuses.map(({ head }) => head),
    )
    if (isGoneBack && !this.#hasReportedOldCopies)
      this.#context.report('warn', 'the replicas of the shard are old copies, and wait for orbit cluster recover', {})
    this.#hasReportedOldCopies = isGoneBack
    if (!(await isCurrent(this, record, poll)) || !isNeeded(poll)) {
      this.#unneededAtTicks = this.#leaderlessTicks
      return
    }
    // A node with an obstacle defers to a sound one. Its own view is unreliable, and it may not finish an election.
    const deputies = soundNodes(record, leaderless(record, poll)).filter((node) => client.isLive(node))
    const mayDefer = replica.obstacle !== undefined && this.#leaderlessTicks - this.#unneededAtTicks < deferralTicks
    if (mayDefer && deputies.some((node) => node !== this.#context.node)) return
    // After a restart the preferred leader may be a moment behind, and waiting for it saves a handover.
    const [first] = this.#planned
    const isAbsent =
      voterNodes(record).includes(first) && !poll.statuses.some(({ head }) => nodeOf(head.replica) === first)
    if (isAbsent && !this.#hasHadLeader && !hasTimedOut) return
    await this.#elect(record, {}, this.#bestFirst(soundNodes(record, poll.statuses)))
  }

  async #repair(record: ShardRecord): Promise<void> {
    // If the shard has a leader, that leader sends a snapshot.
    if (this.replica.activeLeader !== undefined || this.#ticksUntilRepair-- > 0) return
    this.#ticksUntilRepair = retryTicks
    await this.replica.repair(record, (await pollVoters(this, record)).statuses)
  }

  /** Creates a shard with one replica, since only one log can be its origin. Replica changes then add the others. */
  async #create(): Promise<void> {
    const { client, shard, replica } = this
    const { size, replicas, seed } = client.config
    const isSeeded = seed?.shards.includes(shard) === true
    const isCreator = isSeeded ? this.#options.seed !== undefined : this.#planned[0] === this.#context.node
    if (!isCreator || client.metadata.all('nodes').size < size) return
    if (isSeeded && !maySeed(client, this.#context.node, shard)) return
    // A new shard takes no place in the queue, so the shards that exist are completed first.
    if (!this.#options.limit.hasRoom || !this.#admit()) return
    await client.metadata.refresh()
    if (this.#record !== undefined || client.config.split?.child === shard) return
    await this.#open()
    await replica.abandonDamaged()
    if (replica.epoch > 0) throw clusterErrors.coordinator_stale({ shard, epoch: replica.epoch })
    if (isSeeded) await replica.seed(this.#options.seed!.read(shard))
    const record = await client.metadata.swap('shards', shard, undefined, {
      epoch: replica.status().head.epoch + 1,
      election: client.newId(),
      members: [replica.id],
      learners: this.#planned.filter((node) => node !== this.#context.node),
      forming: replicas > 1,
    })
    if (record !== undefined) await elect(this, record, [])
  }

  /** Copies the parent while the split is undecided, then starts the new shard from the copies that were chosen. */
  async #fork(): Promise<void> {
    const { client, shard, replica, copy } = this
    const { cancelledAttempt } = client.config
    const isWanted = (): boolean => !this.#isStopping && client.config.cancelledAttempt === cancelledAttempt
    for (let { split } = client.config; split?.child === shard && isWanted(); { split } = client.config) {
      if (split.origin !== undefined) {
        const first = { ...split.origin, election: client.newId(), learners: [], forming: false }
        const record = await client.metadata.swap('shards', shard, undefined, first)
        return record && elect(this, record, this.#planned)
      }
      if (!this.#options.hasReplica(split.parent)) return
      await copy.begin(split)
      if (replica.isDamaged && replica.epoch > 0) return
      if (!replica.isHealthy) await this.#open().then(() => replica.abandonDamaged())
      else if (!(await copy.advance(split, isWanted))) await client.clock.sleep(copyPollMs)
    }
  }

  async #discardCopy(): Promise<void> {
    await this.copy.discard()
    this.#hasFiles = false
  }

  async #retire(): Promise<void> {
    const { replica, shard } = this
    // A standby opens its replicas without the supervisor, and they stay open through a promotion.
    this.#hasFiles ||= replica.isOpen
    if (!this.#hasFiles || this.#record?.leader === undefined) return
    // A replica stays open for recovery if it is ahead of its record, or may be the last copy.
    if (replica.epoch <= this.#record.epoch) {
      if (!(await isLed(this, this.#record))) return
      await replica.close()
    }
    // A closed replica cannot be promoted. If the refreshed shard record omits it, it is safe to delete.
    await this.client.metadata.refresh()
    const record = this.#record
    if (record === undefined || isNamedIn(record, this.#context.node)) return
    if (record.epoch < replica.epoch) throw clusterErrors.coordinator_stale({ shard, epoch: replica.epoch })
    if (replica.isOpen) return
    await replica.destroy(record.forcedAt)
    this.#hasFiles = false
    this.#context.report('info', 'deleted a replica that has moved', {})
  }

  async #lead(record: ShardRecord, leader: Leader): Promise<void> {
    const rests = this.#rests()
    if (!rests) leader.setLearners(record.learners)
    if (!leader.isEstablished) return
    // A restored coordinator may have this epoch's record from before its election ended.
    if (record.leader === undefined)
      return void (await this.client.metadata.swap('shards', this.shard, record, { ...record, leader: leader.id }))
    // The split runs first, because a frozen shard must thaw. Its errors are caught, so that it cannot block a repair.
    await this.#options.splitter.step(record).catch(this.#context.onError)
    if (rests || leader !== this.replica.leader) return
    const { client, shard } = this
    const planned = this.#planned
    const inSync = [
      leader.id,
      ...leader.followers.filter(({ state }) => state === 'in-sync').map(({ replica }) => replica!),
    ]
    const step = nextStep({ record, planned, replicas: client.config.replicas, inSync })
    const isPreferredInSync = planned.length > 0 && this.#successors(leader)[0] === planned[0]
    this.#preferredReadyTicks = isPreferredInSync ? this.#preferredReadyTicks + 1 : 0
    if (step !== undefined && !step.needsEpoch)
      return void (await client.metadata.swap('shards', shard, record, { ...record, ...step.change }))
    const needsEpoch = step !== undefined || leader.isEpochContested
    const isAsPlanned = planned[0] === this.#context.node && record.learners.length === 0
    if (isAsPlanned && !needsEpoch) this.#rest = { record, planned, ticks: restTicks }
    const factor = this.#transfer?.to === planned[0] ? (this.#transfer?.factor ?? 1) : 1
    // A new leader would have to start a learner's snapshot again.
    if (!needsEpoch && (this.#preferredReadyTicks <= factor * transferTicks || record.learners.length > 0)) return
    if (!this.#admit()) return
    this.#preferredReadyTicks = 0
    const isPreferredReady = isPreferredInSync && (await this.#soundSuccessors(record, leader))[0] === planned[0]
    if (leader !== this.replica.leader || !(needsEpoch || isPreferredReady)) return
    if (isPreferredReady) this.#transfer = { to: planned[0], factor: Math.min(2 * factor, transferFactorMax) }
    await this.#elect(record, step?.change ?? {}, isPreferredReady ? planned : [this.#context.node])
  }

  async #elect(record: ShardRecord, change: Partial<ShardRecord>, preferred: readonly string[]): Promise<void> {
    this.#preferredReadyTicks = this.#obstacleTicks = 0
    // The leader resigns only after it has the next epoch, so it keeps serving if the coordinator is unreachable.
    const raised = await raiseEpoch(this, record, change)
    if (raised === undefined) return
    this.elections++
    this.#context.report('info', 'electing a leader', { epoch: raised.epoch, nodes: voterNodes(raised).join(',') })
    await this.replica.resign()
    await elect(this, raised, preferred)
  }

  /** Polls the voters, and returns the successors that report no obstacle. */
  async #soundSuccessors(record: ShardRecord, leader: Leader): Promise<string[]> {
    const sound = soundNodes(record, (await pollVoters(this, record)).statuses)
    return this.#successors(leader).filter((node) => sound.includes(node))
  }

  /** The nodes that could lead instead of this one, best first. */
  #successors(leader: Leader): string[] {
    const ready = votersOf(leader.fence)
      .filter((id) => leader.followers.some(({ replica, state }) => replica === id && state === 'in-sync'))
      .map(nodeOf)
      .filter((node) => this.client.isLive(node))
    return this.#bestFirst(ready)
  }

  #bestFirst(nodes: readonly string[]): string[] {
    return [...new Set([...this.#planned.filter((node) => nodes.includes(node)), ...nodes])]
  }
}
