/**
 * One replica of a standby: appends the primary's log as it arrives, and publishes it when told to.
 *
 * Invariant: its log is a prefix of the primary's committed log, so the replicas of a shard agree without a leader.
 * Publishing may run between any two steps; pulling, cutting and stopping never overlap.
 */

import { MiB, type Mutex } from '@orbitkv/base'
import { readHistories } from '@orbitkv/engine'
import { decodeShipped } from '@orbitkv/log'
import type { Replica } from '@orbitkv/replication'
import { routingErrors } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { readOwnership, type ShardHost } from '@orbitkv/shard'
import { dependenciesOf } from '@orbitkv/transactions'
import { NeedScanner } from './cut.ts'
import { holdsUserData } from './failback.ts'
import { type Answer, type IdlePoll, pollMs } from './idle-poll.ts'
import { hasFallenSilent } from './primary-link.ts'
import { type Call, divergedReason, type ReadReply, type ReplicaReport } from './protocol.ts'

export interface PullerOptions {
  readonly shard: number
  readonly origin: string
  readonly replica: Replica
  readonly host: ShardHost
  readonly clock: Clock
  readonly callPrimary: Call
  readonly idlePoll: IdlePoll
  /** A worker opens one store at a time, so that its event loop keeps turning. */
  readonly opening: Mutex
  readonly onResync: (reason: string) => void
  readonly onError: (error: unknown) => void
}

interface Unpublished {
  readonly position: number
  readonly revision: number
  readonly time: number
}

const retryMs = 500
const readBytesMax = 4 * MiB
/** Pulling pauses while this many batches wait for other shards. */
const unpublishedMax = 200_000

export class Puller {
  readonly #options: PullerOptions
  #scanner: NeedScanner
  #unpublished: Unpublished[] = []
  #state: ReplicaReport['state'] = 'disconnected'
  /** The log contains everything that the primary had committed by this time. */
  #caughtUpAt = 0
  #mayLackWrites = true
  /** Whether the last read of this store found nothing new. */
  #isIdle = false
  #isLoaded = false
  #isHosted = false
  #isPaused = true
  #running: Promise<void> | undefined

  constructor(options: PullerOptions) {
    this.#options = options
    this.#scanner = new NeedScanner(options.shard)
  }

  get isHosted(): boolean {
    return this.#isHosted
  }

  /** Whether a round could change what this replica shows. */
  get isPending(): boolean {
    return !this.#isHosted || this.#unpublished.length > 0
  }

  resume(): void {
    this.#isPaused = false
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined
    })
  }

  /** Resolves once the puller has stopped appending. */
  async pause(): Promise<void> {
    this.#isPaused = true
    await this.#running
  }

  /** Opens the replica, if need be, and finds what it has yet to publish. */
  async load(): Promise<void> {
    const { replica, shard } = this.#options
    if (this.#isLoaded && replica.isHealthy) return
    this.unhost()
    this.#isLoaded = false
    this.#isIdle = false
    await this.#options.opening.run(() => replica.open())
    // A standby has no leader to rebuild a damaged store. Anything dropped here is pulled from the primary again.
    await replica.repair(replica.status().fence)
    await replica.abandonDamaged()
    const { store } = replica
    this.#scanner = new NeedScanner(shard)
    this.#unpublished = []
    await store.log.sync()
    for (let position = store.log.committed; position < store.log.head; ) {
      const batches = store.log.read(position, readBytesMax)!
      this.#scan(batches.bytes)
      position = batches.last
    }
    this.#isLoaded = true
  }

  /** Undefined until the replica has been loaded. */
  report(): ReplicaReport | undefined {
    const { replica, shard, clock } = this.#options
    if (!this.#isLoaded || !replica.isHealthy) return undefined
    const { store } = replica
    const ownership = readOwnership(store.owner)
    // A batch that takes no revision repeats the time of the one before it.
    const oldest = this.#unpublished.find(({ revision }) => revision > store.publishedRevision)
    const visibleAt = oldest?.time ?? this.#caughtUpAt
    return {
      shard,
      replica: replica.id,
      epoch: store.log.epochs().at(-1)?.epoch ?? 0,
      history: readHistories(store.owner).at(-1)?.revision ?? 0,
      revisionMin: store.publishedRevision,
      revisionMax: this.#unpublished.at(-1)?.revision ?? store.publishedRevision,
      needs: this.#scanner.needs,
      forkedAt: this.#scanner.forkedAt,
      owned: ownership && {
        first: ownership.first,
        last: ownership.last,
        isFrozen: ownership.freeze !== undefined && ownership.freeze.child !== shard,
      },
      dependencies: [...dependenciesOf(store)],
      state: this.#state,
      lagMs: visibleAt === 0 ? undefined : Math.max(0, clock.now() - visibleAt),
      mayLackWrites: this.#mayLackWrites,
    }
  }

  publish(revision: number): void {
    const { replica, host, shard } = this.#options
    if (!this.#isLoaded || !replica.isHealthy) return
    const { store } = replica
    const count = this.#unpublished.findLastIndex((batch) => batch.revision <= revision) + 1
    if (count > 0) store.log.commit(this.#unpublished.splice(0, count)[count - 1].position)
    this.#scanner.forgetUpTo(store.publishedRevision)
    // A new or restarted replica serves nothing until it has caught up with the others.
    if (this.#isHosted || store.publishedRevision < revision || store.log.head === 0) return
    host.attach(shard, store, { role: 'follower', epoch: 0 })
    this.#isHosted = true
  }

  /** Publishes up to `revision` and truncates the rest of the log. The puller must be paused. */
  async cut(revision: number): Promise<void> {
    await this.load()
    this.publish(revision)
    this.unhost()
    const { log } = this.#options.replica.store
    this.#unpublished = []
    this.#scanner.needs = []
    if (log.committed < log.head) await log.truncateAfter(log.committed)
    await log.sync()
  }

  unhost(): void {
    if (this.#isHosted) this.#options.host.detach(this.#options.shard)
    this.#isHosted = false
  }

  async #run(): Promise<void> {
    const { clock, onError } = this.#options
    while (!this.#isPaused) {
      try {
        await this.load()
        const mayContinue = this.#unpublished.length < unpublishedMax && (await this.#pull())
        if (!mayContinue) await clock.sleep(pollMs)
      } catch (error) {
        this.#state = 'disconnected'
        this.#isIdle = false
        this.#mayLackWrites ||= hasFallenSilent(error)
        onError(error)
        await clock.sleep(retryMs)
      }
    }
  }

  async #read(): Promise<Answer> {
    const { replica, shard, origin, clock, callPrimary, idlePoll } = this.#options
    const { log } = replica.store
    const { head } = log
    const epochs = log.epochs()
    const polled = this.#isIdle ? await idlePoll.ask(origin, [shard, head, epochs.at(-1)?.epoch ?? 0]) : undefined
    if (polled !== undefined) return polled
    const askedAt = clock.now()
    const revision = this.#unpublished.at(-1)?.revision ?? replica.store.publishedRevision
    const request = { replica: replica.id, origin, shard, head, epochs, revision }
    return { reply: await callPrimary('region.read', request), askedAt }
  }

  /** Resolves to whether the next pull may start at once, because the primary has more or the idle poll sets the pace. */
  async #pull(): Promise<boolean> {
    const { replica } = this.#options
    const { log } = replica.store
    const { reply, askedAt } = await this.#read()
    this.#isIdle = reply.kind === 'log' && reply.isCaughtUp && reply.batches === undefined
    // The replica lacks the reply's batches until it has stored them, which may fail.
    this.#mayLackWrites = !this.#isIdle
    if (reply.kind === 'log' && reply.batches !== undefined) await log.load?.(reply.batches)
    if (this.#isPaused) return true
    if (reply.kind === 'snapshot') return this.#resync(reply).then(() => true)
    this.#state = 'following'
    if (reply.batches !== undefined) {
      log.append(reply.batches)
      await log.sync()
      this.#mayLackWrites = !reply.isCaughtUp
      this.#scan(reply.batches)
    }
    if (!reply.isCaughtUp) return true
    this.#caughtUpAt = askedAt
    await replica.forgetLoss()
    return this.#isIdle
  }

  #scan(batches: Uint8Array): void {
    for (const batch of decodeShipped(batches)) {
      const { position, revision, time } = batch
      this.#scanner.add(batch)
      // A client that was still writing may have been answered again since.
      this.#mayLackWrites ||= holdsUserData(batch)
      this.#unpublished.push({ position, revision, time })
      this.#caughtUpAt = Math.max(this.#caughtUpAt, time)
    }
  }

  /** The old store stays in place until the new one is complete. */
  async #resync(offer: ReadReply & { kind: 'snapshot' }): Promise<void> {
    this.#options.onResync(offer.reason)
    this.#state = 'snapshot'
    await this.#options.replica.seed(this.#chunks(offer), { keepsOld: offer.reason === divergedReason })
  }

  async *#chunks({ node, transfer }: ReadReply & { kind: 'snapshot' }): AsyncGenerator<Uint8Array> {
    for (;;) {
      const chunk = await this.#options.callPrimary('region.chunk', { node, transfer })
      if (this.#isPaused) throw routingErrors.disconnected({ reason: 'replication has stopped' })
      if (chunk === undefined) break
      yield chunk
    }
    // The installer reads to the end of the stream before the stores are switched.
    this.unhost()
    this.#isLoaded = false
  }
}
