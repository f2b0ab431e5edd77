/**
 * Keeps the log that is not archived yet on every replica, so that whichever leads next can continue the archive.
 * Followers ask the leader how far the archive has come. No log is kept for longer than `archiveLag`, outages aside.
 *
 * Each follower also looks in its own target for what its leader has written, and each leader for what the next shard's has.
 */

import { type BackupConfig, CheckPace, historyOf } from '@orbitkv/backup'
import { hasCode, minute, OrbitError, second } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { historiesOf, type Service, type ServiceDefinition, type Shard, unarchivedLogName } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { findUnshared, type Written } from './evidence.ts'
import { type Retention, type RetentionRequest, retentionIn } from './retention.ts'
import type { BackupTarget } from './target.ts'

type ArchivedPoint = Pick<ArchiveProgress, 'revision' | 'time' | 'awaitedTime'> & {
  readonly written?: Written | undefined
}

/** A time that is further in the future comes from a wrong clock, and says nothing about the archive. */
const aheadMsMax = minute
const progressByStore = new WeakMap<Store, ArchiveProgress>()

/** What a replica knows of its shard's archive. It outlasts the services, which end with each change of role. */
export class ArchiveProgress {
  /** The target has all writes up to this revision and up to `time`. Both are 0 while nothing is known. */
  revision = 0
  /**
   * A first backup cannot be cut before its oldest state, which may hold parts of transactions. This is the time of that
   * state, until every other shard has been archived up to it. Otherwise it is 0.
   */
  awaitedTime = 0
  /** Set while this replica leads. */
  written: Written | undefined
  /** What the target has lost of the backups on which this leader relies, in words. */
  loss: string | undefined
  /** What this node's target lacks of another node's backups, in words. */
  unshared: string | undefined
  pinnedAtMs: number = Number.NEGATIVE_INFINITY
  #time = 0
  readonly #store: Store
  readonly #clock: Clock
  readonly #pins: { readonly snapshot: ReturnType<Store['snapshot']>; atMs: number }[] = []

  private constructor(store: Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  static of({ store, clock }: Pick<Shard, 'store' | 'clock'>): ArchiveProgress {
    if (!progressByStore.has(store)) progressByStore.set(store, new ArchiveProgress(store, clock))
    return progressByStore.get(store)!
  }

  /** The backups of an earlier history do not count until the archive has the start of the present one. */
  get time(): number {
    return this.revision < historyOf(historiesOf(this.#store)) ? 0 : this.#unlessAhead(this.#time)
  }

  get restorableUpTo(): number {
    return this.problem !== undefined || this.#unlessAhead(this.awaitedTime) > 0 ? 0 : this.time
  }

  get problem(): string | undefined {
    return this.unshared ?? this.loss
  }

  readonly advance = (revision: number, time: number): void => {
    this.revision = Math.max(this.revision, revision)
    this.#time = Math.max(this.#unlessAhead(this.#time), this.#unlessAhead(time))
    while (this.#pins[1]?.snapshot.revision <= this.revision) this.#pins.shift()!.snapshot.close()
  }

  /** Pins the newest revision, and the oldest one after a restart. Compaction keeps the log after a pin. */
  pin(nowMs: number, lagMsMax: number): void {
    const store = this.#store
    const pins = this.#pins
    this.pinnedAtMs = nowMs
    const oldest = pins.length === 0 ? [Math.min(store.stats().oldestRevision, store.publishedRevision)] : []
    for (const revision of [...oldest, store.publishedRevision]) {
      if (revision !== pins.at(-1)?.snapshot.revision)
        pins.push({ snapshot: store.snapshot({ name: 'backup', revision }), atMs: nowMs })
    }
    while (nowMs - pins[1]?.atMs > lagMsMax) pins.shift()!.snapshot.close()
  }

  /** A recovery will need the log, so a time without a leader is no lag, unless the log grows or the disk is full. */
  excuseOutage(ms: number): void {
    const { publishedRevision, log } = this.#store
    if (this.#pins.at(-1)?.snapshot.revision !== publishedRevision || log.isDiskFull) return
    for (const pin of this.#pins) pin.atMs += ms
  }

  #unlessAhead(time: number): number {
    return time > this.#clock.now() + aheadMsMax ? 0 : time
  }
}

/** `shard` is a service shard, or 0 for all shards of keys. */
export function unarchivedLogService(
  shard: number,
  config: () => BackupConfig,
  target?: BackupTarget,
): ServiceDefinition {
  return {
    name: unarchivedLogName(shard),
    ...(shard >= serviceShardMin && { shard }),
    onFollowers: true,
    start: (hosted) => new UnarchivedLog(hosted, config(), target),
    retainLog(replica) {
      if (keepsNoLog(replica)) return
      const { archiveEvery, archiveLag } = config()
      const progress = ArchiveProgress.of(replica)
      const nowMs = replica.clock.monotonic()
      if (nowMs - progress.pinnedAtMs >= archiveEvery) progress.pin(nowMs, archiveLag)
    },
  }
}

/** A standby's replicas are in epoch 0, and have no leader. */
function keepsNoLog({ epoch }: Pick<Shard, 'epoch'>): boolean {
  return epoch === 0
}

export class UnarchivedLog implements Service<RetentionRequest | undefined> {
  readonly shard: Shard
  readonly progress: ArchiveProgress
  readonly startedAt: number
  /** Whether the leader has answered that it makes no backups. */
  isNeglected = false
  readonly #config: BackupConfig
  readonly #target: BackupTarget | undefined
  readonly #looks: CheckPace | undefined
  /** While `awaitedTime` is set: the times up to which other shards have reported their archives. */
  readonly #archivedTimes = new Map<number, number>()
  #isLooking = false
  #dueAtMs = 0
  #askAtMs = 0
  /** When the leader was last asked, unless it has answered. */
  #unansweredAtMs: number | undefined

  constructor(shard: Shard, config: BackupConfig, target?: BackupTarget) {
    this.shard = shard
    this.progress = ArchiveProgress.of(shard)
    this.startedAt = shard.clock.now()
    this.#config = config
    this.#target = target
    this.#looks = target && new CheckPace(target.top, 1)
  }

  get backupProblem(): string | undefined {
    return this.#target?.problem ?? this.progress.problem
  }

  call(): ArchivedPoint
  call(request: RetentionRequest | undefined): ArchivedPoint | Promise<Retention>
  call(request?: RetentionRequest): ArchivedPoint | Promise<Retention> {
    if (request && this.#target) return retentionIn(this.#target, request)
    const { revision, time, awaitedTime, written, loss } = this.progress
    return { revision, time, awaitedTime, ...(written && loss === undefined && { written }) }
  }

  isRead(): boolean {
    return true
  }

  tick(): void {
    const { id, role, clock } = this.shard
    if (role === 'leader' && this.progress.awaitedTime > 0 && clock.monotonic() >= this.#askAtMs) void this.#askOthers()
    if (clock.monotonic() < this.#dueAtMs || keepsNoLog(this.shard)) return
    this.#dueAtMs = clock.monotonic() + this.#config.archiveEvery
    if (this.#unansweredAtMs !== undefined && !this.isNeglected)
      this.progress.excuseOutage(clock.monotonic() - this.#unansweredAtMs)
    this.progress.pin(clock.monotonic(), this.#config.archiveLag)
    if (role === 'leader') {
      const { shards } = this.shard.router.slots
      void this.#lookFor(async () => (await this.#ask(shards[(shards.indexOf(id) + 1) % shards.length])).value)
      return
    }
    this.#unansweredAtMs = clock.monotonic()
    this.#ask(id).then(
      ({ value }) => {
        this.#unansweredAtMs = undefined
        this.isNeglected = false
        this.progress.advance(value.revision, value.time)
        this.progress.awaitedTime = value.awaitedTime
        void this.#lookFor(async () => value)
      },
      (error: unknown) => {
        this.isNeglected ||= hasCode(error, 'routing.no_such_service')
      },
    )
  }

  async #lookFor(ask: () => Promise<ArchivedPoint>): Promise<void> {
    if (this.#target === undefined || this.#isLooking) return
    this.#isLooking = true
    try {
      const { written, revision } = await ask()
      // Both revisions only rise, so their sum changes with a write to either shard.
      if (!this.#looks?.isDue(revision + this.shard.store.publishedRevision)) return
      this.progress.unshared = written && (await findUnshared(this.#target, written))
      this.#looks.note(written !== undefined && this.progress.unshared === undefined)
    } catch (error) {
      // The last finding stands. A leader that is down, or cannot reach the target, stops its own shard's time.
      if (!(error instanceof OrbitError)) this.shard.reportError(error)
    } finally {
      this.#isLooking = false
    }
  }

  async #askOthers(): Promise<void> {
    const { id, clock, router } = this.shard
    const { awaitedTime } = this.progress
    this.#askAtMs = Number.POSITIVE_INFINITY
    try {
      for (const other of router.slots.shards) {
        if (other === id || (this.#archivedTimes.get(other) ?? 0) >= awaitedTime) continue
        const { time } = (await this.#ask(other)).value
        if (time < awaitedTime) return
        this.#archivedTimes.set(other, time)
      }
      this.#archivedTimes.clear()
      if (this.progress.awaitedTime === awaitedTime) this.progress.awaitedTime = 0
    } catch {
      // A shard that does not answer is not known to be archived.
    } finally {
      this.#askAtMs = clock.monotonic() + second
    }
  }

  #ask(shard: number): Promise<{ readonly value: ArchivedPoint }> {
    return this.shard.router.call<ArchivedPoint>(shard, unarchivedLogName(shard), undefined, { idempotent: true })
  }
}
