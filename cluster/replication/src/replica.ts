/**
 * One replica of a shard: its store, its role, and its side of the protocol (docs/decisions/replication.md).
 *
 * 1. Whatever changes the fence, cuts the log or replaces the store runs exclusively, and first ends the current role.
 * 2. While `#following` is set, the log is a prefix of that leader's. Appends need nothing else.
 * 3. It leads an epoch at most once, and only if this process raised the fence to it.
 * 4. A damaged store is closed. The replica still votes and serves its peers' repairs, but neither leads nor appends.
 */

import { assert, hasCode, Mutex } from '@orbitkv/base'
import type { BatchCopy, Remains } from '@orbitkv/log'
import type { Store } from '@orbitkv/store'
import { catchUp, damagedPeers } from './catch-up.ts'
import { admits, commonPosition, compareEntries, type Entry, type Fence, type LogHead } from './core/epochs.ts'
import { electionTicks } from './core/progress.ts'
import { nodeOf, type ReplicaId, votersOf } from './core/quorum.ts'
import { DamagedStore } from './damaged-store.ts'
import { ReplicaDirectory } from './directory.ts'
import { replicationErrors } from './errors.ts'
import { Following, fetchSnapshot } from './following.ts'
import { Hosting } from './hosting.ts'
import { Leader } from './leader.ts'
import {
  type Acknowledged,
  type AttachRequest,
  type ReplicaContext,
  type ReplicaProtocol,
  type ReplicaStatus,
  type SalvagedCopy,
  snapshotWanted,
} from './protocol.ts'
import { bestCopy, restartFrom } from './salvage.ts'
import { VoteHold } from './vote-hold.ts'

const handoverPollMs = 2

export class Replica implements ReplicaProtocol {
  readonly #context: ReplicaContext
  readonly #directory: ReplicaDirectory
  readonly #hold: VoteHold
  readonly #hosting: Hosting
  #store: Store | undefined
  #damaged: DamagedStore | undefined
  #leader: Leader | undefined
  /** The last epoch that it has led since the store was opened. */
  #ledEpoch: number | undefined
  #following: Following | undefined
  /** The election that this replica may still win. */
  #candidacy: string | undefined
  readonly #mutex = new Mutex()

  constructor(context: ReplicaContext, record: () => Fence | undefined = () => undefined) {
    this.#context = context
    this.#directory = new ReplicaDirectory(context)
    this.#hold = new VoteHold(context.clock)
    this.#hosting = new Hosting(context, this, record)
  }

  get id(): ReplicaId {
    return this.#directory.id
  }

  get epoch(): number {
    return this.#directory.fence.epoch
  }

  get election(): string {
    return this.#directory.fence.election
  }

  get currentFence(): Fence {
    return this.#directory.fence
  }

  /** Throws `replication.not_ready` while the replica is closed. */
  get store(): Store {
    if (this.#store === undefined) throw this.#notReady()
    return this.#store
  }

  get isHealthy(): boolean {
    return this.#store?.health.status === 'ok'
  }

  /** Whether its store is closed because of damage. */
  get isDamaged(): boolean {
    return this.#damaged !== undefined
  }

  /** What is wrong with its store. */
  get damage(): string | undefined {
    return this.#damaged?.reason
  }

  /** Asks the file system. An error counts as not full, because the disk's syncs will reveal the failure. */
  get isDiskFull(): boolean {
    try {
      return this.isHealthy && this.store.log.isDiskFull
    } catch {
      return false
    }
  }

  get isOldCopy(): boolean {
    return this.#directory.oldCopyAt !== undefined
  }

  /** Whether it has a status to report. */
  get isOpen(): boolean {
    return this.isHealthy || this.isDamaged
  }

  /** Why it would make a poor leader (rule 9). */
  get obstacle(): string | undefined {
    return this.#context.nodeObstacle?.(this.#directory.fence)
  }

  /** Present while this replica leads. */
  get leader(): Leader | undefined {
    return this.#leader
  }

  /** The leader of this epoch, if it is this replica or was heard just now. */
  get activeLeader(): ReplicaId | undefined {
    return this.#following?.isHeard ? this.#following.leader : this.#leader?.id
  }

  /** How long the leader that it follows has been silent. */
  get silentTicks(): number {
    return this.#following?.silentTicks ?? 0
  }

  /** Opens the replica, reopens it after a disk failure, or closes its store after damage. */
  open(): Promise<void> {
    return this.#mutex.run(async () => {
      const health = this.#store?.health
      if (health?.status === 'ok' || this.isDamaged) return
      if (health?.status === 'failed') {
        this.#context.report('warn', 'reopening a failed store', { reason: health.reason })
        this.#directory.noteEnd(this.store.log.head)
        await this.restoreState(new Mutex())
      }
      if (health?.status !== 'damaged') return this.#reopen()
      await this.#closeStore()
      this.#adopt(await this.#directory.markDamaged(health.reason))
    })
  }

  /** Tries to repair a damaged store from the voters of the newest known fence. Otherwise a snapshot replaces it. */
  async repair(fence: Fence, voters: readonly ReplicaStatus[] = []): Promise<void> {
    if (!this.#predates(fence.forcedAt)) await this.#mutex.run(() => this.#repair(fence, { hasLeader: false, voters }))
  }

  /** While there is no leader, takes the end of the log from each damaged voter that is ahead. */
  async catchUpWithDamaged(voters: readonly ReplicaStatus[] = []): Promise<void> {
    for (const { head, fence } of damagedPeers(this.#directory, voters)) {
      await this.#mutex.run(async () => {
        if (this.activeLeader !== undefined || compareEntries(head, this.#lastEntry()) <= 0) return
        if (head.epoch > this.epoch) await this.#raiseFence(fence)
        this.#following = undefined
        await catchUp(this.store.log, head, this.#context.call)
      })
    }
  }

  /** If the store is damaged and not yet part of a shard, replaces it with an empty one under a new identity. */
  abandonDamaged(): Promise<void> {
    return this.#mutex.run(async () => {
      const reason = this.#damaged?.reason
      if (reason !== undefined && this.epoch === 0) await this.#reopen(() => this.#directory.abandon(reason))
    })
  }

  /** Call this if the directory is an old copy, with the shard's current record. Its log and its fence may have gone back. */
  doubt(record: Fence | undefined): Promise<void> {
    return this.#mutex.run(async () => {
      this.#ledEpoch = undefined
      await this.#leaveEpoch()
      await this.#directory.markOldCopy(record)
      this.#hosting.update()
    })
  }

  /** Clears the recorded loss, and removes the stores that were set aside, once the log has caught up with it. */
  async settleLoss(): Promise<void> {
    const isInDoubt = (): boolean =>
      this.#directory.lost !== undefined || (this.isOldCopy && this.#leader !== undefined)
    const hasMadeUp = (): boolean => this.isHealthy && isInDoubt() && this.#head().lost === undefined
    if (!hasMadeUp()) return
    await this.#mutex.run(async () => {
      if (!hasMadeUp()) return
      await this.store.log.sync()
      await this.#directory.clearLoss()
    })
  }

  /** Clears the loss of a replica that is not yet part of a shard, once it has synced all that its source committed. */
  async forgetLoss(): Promise<void> {
    if (this.#directory.lost === undefined) return
    await this.#mutex.run(async () => {
      if (this.epoch === 0 && this.isHealthy) await this.#directory.clearLoss()
    })
  }

  /** Replaces the store of a replica that is not part of a shard yet. */
  seed(chunks: AsyncIterable<Uint8Array>, { keepsOld = false } = {}): Promise<void> {
    return this.#mutex.run(async () => {
      if (this.epoch > 0) throw this.#fenced()
      const staged = await this.#directory.stage(chunks)
      await this.#reopen(() => this.#directory.switchTo(staged, { keepsOld }))
    })
  }

  /** Adds batches that have committed elsewhere, up to position `limit`, to a replica that is not part of a shard yet. */
  extend(batches: Uint8Array | undefined, limit: number): Promise<void> {
    return this.#mutex.run(async () => {
      const loaded = batches && this.epoch === 0 ? this.store.log.load?.(batches) : undefined
      if (loaded !== undefined) await loaded
      if (this.epoch > 0) throw this.#fenced()
      const { log } = this.store
      if (batches !== undefined) log.append(batches)
      if (log.head > limit) await log.truncateAfter(limit)
      log.commit(await log.sync())
    })
  }

  /** The durable head of a replica that a split is still filling; undefined once it is part of a shard. */
  copied(): LogHead | undefined {
    const { head, durable } = this.store.log
    return this.epoch > 0 || head === 0 ? undefined : { ...this.#head(), position: Math.min(head, durable) }
  }

  close(): Promise<void> {
    return this.#mutex.run(() => this.#closeStore())
  }

  /** Deletes the replica. If it dates from before the forced recovery at `forcedAt`, its files are kept instead. */
  destroy(forcedAt?: number): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#closeStore()
      await (this.#predates(forcedAt) ? this.#directory.keep() : this.#directory.destroy())
    })
  }

  /** A caller that holds the mutex passes a new one. */
  restoreState(writes: Mutex = this.#mutex): Promise<void> {
    return this.#directory.restoreState(writes, () => this.#store !== undefined).catch(this.#context.onError)
  }

  /** Returns true if the shard is dormant, and then stands for `tick`. Call `tick` at least once in `dormantTicks`. */
  skipTick(): boolean {
    return this.#leader?.maySkipTick ?? this.#following?.skipTick() ?? false
  }

  tick(): void {
    this.#hosting.tick()
    const following = this.#following
    if (following !== undefined)
      following.silentTicks = this.#context.isBusy?.(nodeOf(following.leader)) ? 0 : following.silentTicks + 1
    if (this.isHealthy) this.store.log.markCommitted()
    this.#leader?.tick()
    if (this.#leader === undefined || this.#leader.progress.hasQuorum) return
    this.#context.report('warn', 'stepping down without a quorum', { epoch: this.epoch })
    this.#endRole()
  }

  /** Stops leading after a bounded wait for requests in flight to finish and for followers to reach the head. */
  async resign(): Promise<void> {
    const { host, shard, clock, tickMs } = this.#context
    const leader = this.#leader
    if (leader === undefined) return
    let isDrained = false
    void host.drain(shard).then(() => {
      isDrained = true
    })
    const isLevel = (): boolean =>
      leader.followers.every(({ state, lagBatches }) => state !== 'in-sync' || lagBatches === 0)
    const startedMs = clock.monotonic()
    while (leader === this.#leader) {
      await clock.sleep(handoverPollMs)
      const ticks = (clock.monotonic() - startedMs) / tickMs
      // Long polls and slow followers get less time than commits, whose outcome would be unknown.
      const isDone = leader.progress.isIdle && ((isDrained && isLevel()) || ticks > electionTicks / 4)
      if (leader === this.#leader && (isDone || ticks > electionTicks / 2)) this.#endRole()
    }
  }

  status(): ReplicaStatus {
    return {
      fence: this.#directory.fence,
      head: this.#head(),
      revision: this.#damaged?.revision ?? this.store.publishedRevision,
      hasLeader: this.activeLeader !== undefined,
      isCandidate: this.#candidacy !== undefined,
      isDiskFull: this.isDiskFull,
      followers: this.#leader?.followers,
    }
  }

  fence(fence: Fence): Promise<LogHead> {
    return this.#mutex.run(async () => {
      if (await this.#raiseFence(fence)) this.#candidacy = fence.election
      await this.#store?.log.sync()
      return this.#head()
    })
  }

  lead(election: string): Promise<void> {
    return this.#mutex.run(async () => {
      if (election !== this.#candidacy) throw this.#fenced()
      this.#candidacy = undefined
      const { id, fence } = this.#directory
      assert(fence.election === election, 'a replica leads only the epoch of its fence')
      const leader = new Leader(this.#context, { id, fence, log: this.store.log }, () => this.#hosting.update())
      const forced =
        fence.forcedAt === undefined ? undefined : { epoch: fence.forcedAt, revision: fence.forcedRevision }
      this.store.lead(fence.epoch, leader, forced && { ...forced, keepsPositions: fence.keepsPositions })
      this.#leader = leader
      this.#ledEpoch = fence.epoch
      leader.setLearners([])
      if (forced !== undefined) this.#context.host.narrowOwnership(this.#context.shard, this.store)
      this.#hosting.update()
      this.#context.report('info', 'leading', { epoch: fence.epoch })
    })
  }

  attach({ fence, leader, epochs, head, acknowledged, holdMs = 0 }: AttachRequest): Promise<Acknowledged> {
    return this.#mutex.run(async () => {
      await this.#raiseFence(fence)
      this.#endRole()
      await this.#repair(fence, { hasLeader: true, voters: [] })
      // Nothing after the leader's head matters: it has all committed entries and all that this replica acknowledged.
      await this.#directory.limitLoss({ epoch: fence.epoch, position: head })
      await this.#directory.setHold(holdMs)
      if (this.isDamaged) {
        this.#follow(leader, fence.election)
        return { replica: this.id, position: snapshotWanted }
      }
      const { log } = this.store
      const position = commonPosition(epochs, log.epochs(), log.head)
      if (position < log.committed) {
        const reason = 'it has committed entries that the leader lacks'
        this.#context.report('warn', 'replica has diverged and will be rebuilt', { reason })
        await this.#startOver(() => this.#directory.keep())
      }
      // Entries are missing with no recorded loss. The fence may have gone back too, so the identity is unsafe.
      if (acknowledged?.replica === this.id && position < acknowledged.position && this.#directory.lost === undefined)
        await this.#startOver(() => this.#directory.abandon('it has lost entries that it acknowledged'))
      if (position < log.head) await log.truncateAfter(position)
      await log.sync()
      // Nodes of cluster version 1 set stores aside without recording a loss, so such stores are removed here.
      if (fence.members.includes(this.id) && this.#directory.lost === undefined) await this.#directory.clearLoss()
      this.#follow(leader, fence.election)
      return { replica: this.id, position: log.head }
    })
  }

  async append(election: string, committed: number, batches?: Uint8Array, isDormant = false): Promise<number> {
    const following = this.#following
    if (following?.election !== election) throw this.#notReady()
    following.hear(isDormant)
    this.#hold.noteConfirmation()
    // The store is damaged, or being replaced by a snapshot.
    if (this.#store === undefined && batches === undefined) return 0
    const { log } = this.store
    if (batches !== undefined) {
      // Batches load concurrently, but are appended in the order in which they arrived.
      if (this.store.owner.mayMiss || following.loaded !== undefined) {
        // The bytes are a view of the link's buffer, so they are copied before the wait.
        batches = Buffer.from(batches)
        const turn = Promise.all([following.loaded, log.load?.(batches)])
        following.loaded = turn
        await turn
        if (following.loaded === turn) following.loaded = undefined
        if (following !== this.#following) throw this.#notReady()
      }
      log.append(batches)
      await log.sync()
      if (following !== this.#following) throw this.#notReady()
    }
    const visible = Math.min(committed, log.durable)
    if (visible > log.committed) log.commit(visible)
    return log.durable
  }

  release(election: string): void {
    if (election === this.#directory.fence.election) this.#hold.release()
  }

  async install(election: string, transfer: string): Promise<number> {
    const following = this.#following
    if (following?.election !== election) throw this.#notReady()
    const staged = await this.#directory.stage(fetchSnapshot(this.#context, following.leader, transfer))
    return this.#mutex.run(async () => {
      if (following !== this.#following) {
        await this.#directory.remove(staged)
        throw this.#notReady()
      }
      const { id } = this
      const damaged = this.#damaged
      await this.#closeStore()
      // Opening a large store takes a while, during which heartbeats are answered.
      this.#following = following
      try {
        if (damaged?.hasStrandedBatches) await this.#directory.keep(damaged.path)
        await this.#directory.switchTo(staged)
        this.#adopt(await this.#directory.open())
      } finally {
        this.#endRole()
      }
      if (id !== this.id || this.isDamaged) throw this.#notReady()
      this.#follow(following.leader, election)
      return this.store.log.sync()
    })
  }

  async chunk(node: string, transfer: string): Promise<Uint8Array | undefined> {
    const sender = this.#leader?.senders.get(node)
    if (sender === undefined) throw this.#notReady()
    return sender.chunk(transfer)
  }

  batch(position: number, replica: ReplicaId): BatchCopy | undefined {
    if (replica !== this.id) return undefined
    if (this.#damaged !== undefined) return this.#damaged.batch(position)
    const { log } = this.store
    try {
      const batches = log.read(position - 1, 0)
      return batches && { bytes: batches.bytes, isCommitted: position <= log.committed }
    } catch (error) {
      if (hasCode(error, 'engine.compacted')) return undefined
      throw error
    }
  }

  batches(position: number, head: LogHead): Uint8Array | undefined {
    const isUnchanged = head.replica === this.id && compareEntries(head, this.#lastEntry()) === 0
    return isUnchanged ? this.#damaged?.batches(position) : undefined
  }

  async records(wanted: readonly Remains[]): Promise<(Uint8Array | undefined)[]> {
    if (this.#damaged === undefined) throw this.#notReady()
    return this.#damaged.records(wanted)
  }

  salvage({ dryRun }: { readonly dryRun: boolean }): Promise<SalvagedCopy> {
    return this.#mutex.run(async () => {
      const current = { path: this.#damaged?.path, head: this.#lastEntry(), revision: this.status().revision }
      const { copy, losses, problem } = await bestCopy(this.#context, this.#directory, current)
      if (copy === undefined) throw replicationErrors.cannot_salvage({ problem })
      const { path, head, revision } = copy
      if (!dryRun) {
        if (path === undefined) for (const former of this.#directory.setAside) await this.#directory.keep(former)
        else await this.#reopen(() => restartFrom(this.#context, this.#directory, path), { mayCut: true })
        if (this.#damaged !== undefined) throw replicationErrors.cannot_salvage({ problem: this.#damaged.reason })
      }
      return { head: { ...head, replica: this.id }, revision, losses, problem }
    })
  }

  /** For a forced recovery: makes the closed store at `path` its store, under a new identity. */
  restartFrom(path: string): Promise<void> {
    const move = async (target: string): Promise<void> => this.#context.storage.disk.replace(path, target)
    return this.#mutex.run(() => this.#reopen(() => this.#directory.restartFrom(move)))
  }

  async #repair(
    fence: Fence,
    { hasLeader, voters }: { hasLeader: boolean; voters: readonly ReplicaStatus[] },
  ): Promise<void> {
    const damaged = this.#damaged
    if (damaged === undefined) return
    const outcome = await damaged.patchLog(votersOf(fence))
    const searchable = damagedPeers(this.#directory, voters).map(({ head }) => nodeOf(head.replica))
    const isPatched = outcome === 'patched' || (await damaged.patchSorted(searchable))
    // The batches after a hole are dropped only if a leader exists or no voter can fill the hole.
    const mayCut = damaged.mayBeTorn && (hasLeader || outcome === 'beyond-help')
    if (!isPatched && !mayCut) return
    await this.#closeStore()
    this.#adopt(await this.#directory.open({ mayCut }))
    if (this.isDamaged) return
    this.#context.report('info', 'repaired the replica', {})
    // Opening does not read every file, so a scrub looks for further damage.
    if (!damaged.mayBeTorn) this.store.verify().catch(() => {})
  }

  /** False if the replica is at this fence already. */
  async #raiseFence(fence: Fence): Promise<boolean> {
    if (!this.isOpen) throw this.#notReady()
    if (!admits(this.#directory.fence, fence)) throw this.#fenced()
    if (fence.election === this.#directory.fence.election) return false
    if (!votersOf(fence).includes(this.id)) {
      if (this.#predates(fence.forcedAt)) await this.#startOver(() => this.#directory.keep())
      // The shard did not start from this copy. Its epochs belong to another log, so truncation cannot repair it.
      if (this.epoch === 0 && this.#lastEntry().position > 0) await this.#startOver(() => this.#directory.destroy())
    }
    await this.#leaveEpoch()
    await this.#directory.setFence(fence)
    this.#hosting.update()
    return true
  }

  #leaveEpoch(): Promise<void> {
    this.#endRole()
    return this.#hold.waitOut(this.#directory.holdMs)
  }

  #follow(leader: ReplicaId, election: string): void {
    assert(this.#leader === undefined, 'a leader does not follow')
    assert(election === this.#directory.fence.election, 'a replica follows only in the epoch of its fence')
    this.#following = new Following(leader, election)
  }

  #endRole(): void {
    const leader = this.#leader
    this.#leader = this.#following = this.#candidacy = undefined
    if (leader !== undefined) {
      leader.stop()
      this.#hosting.stop()
      this.store.follow()
    }
    this.#hosting.update()
  }

  /** Whether the replica may hold writes that the forced recovery at epoch `forcedAt` lost. */
  #predates(forcedAt = 0): boolean {
    return this.epoch < forcedAt && (this.epoch > 0 || this.#directory.setAside.length > 0)
  }

  /** Reopens under a new identity, then fails the request, which was meant for the old identity. */
  async #startOver(giveUpIdentity: () => Promise<void>): Promise<never> {
    await this.#reopen(giveUpIdentity)
    throw this.#notReady()
  }

  async #reopen(whileClosed?: () => Promise<void>, options: { mayCut?: boolean } = {}): Promise<void> {
    await this.#closeStore()
    await whileClosed?.()
    this.#adopt(await this.#directory.open(options))
  }

  #adopt(store: Store | DamagedStore): void {
    if (store instanceof DamagedStore) this.#damaged = store
    else this.#store = store
    this.#hosting.update()
  }

  async #closeStore(): Promise<void> {
    this.#endRole()
    this.#hosting.stop()
    const store = this.#store
    this.#store = this.#damaged = this.#ledEpoch = undefined
    await store?.close().catch(this.#context.onError)
  }

  #head(): LogHead {
    const last = this.#lastEntry()
    const { lost, oldCopyAt } = this.#directory
    const isWhole = lost === undefined || compareEntries(last, lost) >= 0 || this.#leader?.isEstablished
    return {
      replica: this.id,
      ...last,
      lost: isWhole ? undefined : lost,
      ...(oldCopyAt !== undefined && { oldCopyAt }),
      damage: this.damage,
      ...(this.#damaged?.isEndHidden && { isEndHidden: true }),
      obstacle: this.obstacle,
      hasLed: last.epoch === this.#ledEpoch,
    }
  }

  #lastEntry(): Entry {
    if (this.#damaged !== undefined) return this.#damaged.head
    const { log } = this.store
    return { epoch: log.epochs().at(-1)?.epoch ?? 0, position: log.head }
  }

  #notReady(): Error {
    return replicationErrors.not_ready({ shard: this.#context.shard })
  }

  #fenced(): Error {
    return replicationErrors.fenced({ shard: this.#context.shard, epoch: this.epoch })
  }
}
