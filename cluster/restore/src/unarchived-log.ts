/**
 * Keeps the log that is not archived yet on every replica, so that whichever leads next can continue the archive.
 * Followers ask the leader how far the archive has come. No log is kept for longer than `archiveLag`, outages aside.
 */

import { type BackupConfig, historyOf } from '@orbitkv/backup'
import { hasCode, minute, second } from '@orbitkv/base'
import { clusterVersions, serviceShardMin } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { backupServiceName, historiesOf, type Service, type ServiceDefinition, type Shard } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'

type ArchivedPoint = Pick<ArchiveProgress, 'revision' | 'time' | 'awaitedTime'>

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
    return this.#unlessAhead(this.awaitedTime) > 0 ? 0 : this.time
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

export function unarchivedLogName(shard: number): string {
  return `${backupServiceName(shard)}/log`
}

/** `shard` is a service shard, or 0 for all shards of keys. */
export function unarchivedLogService(shard: number, config: () => BackupConfig): ServiceDefinition {
  return {
    name: unarchivedLogName(shard),
    ...(shard >= serviceShardMin && { shard }),
    onFollowers: true,
    start: (hosted) => new UnarchivedLog(hosted, config()),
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
function keepsNoLog({ epoch, router }: Pick<Shard, 'epoch' | 'router'>): boolean {
  return epoch === 0 || router.clusterVersion < clusterVersions.fifth
}

export class UnarchivedLog implements Service {
  readonly shard: Shard
  readonly progress: ArchiveProgress
  readonly startedAt: number
  /** Whether the leader has answered that it makes no backups. */
  isNeglected = false
  readonly #config: BackupConfig
  #dueAtMs = 0
  #askAtMs = 0
  /** When the leader was last asked, unless it has answered. */
  #unansweredAtMs: number | undefined

  constructor(shard: Shard, config: BackupConfig) {
    this.shard = shard
    this.progress = ArchiveProgress.of(shard)
    this.startedAt = shard.clock.now()
    this.#config = config
  }

  call(): ArchivedPoint {
    const { revision, time, awaitedTime } = this.progress
    return { revision, time, awaitedTime }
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
    if (role === 'leader') return
    this.#unansweredAtMs = clock.monotonic()
    this.#ask(id).then(
      ({ value }) => {
        this.#unansweredAtMs = undefined
        this.isNeglected = false
        this.progress.advance(value.revision, value.time)
        this.progress.awaitedTime = value.awaitedTime
      },
      (error: unknown) => {
        this.isNeglected ||= hasCode(error, 'routing.no_such_service')
      },
    )
  }

  async #askOthers(): Promise<void> {
    const { id, clock, router } = this.shard
    const { awaitedTime } = this.progress
    this.#askAtMs = Number.POSITIVE_INFINITY
    try {
      for (const other of router.slots.shards) {
        if (other !== id && (await this.#ask(other)).value.time < awaitedTime) return
      }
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
