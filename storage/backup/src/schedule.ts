/**
 * Scheduled backups for a server. By default it archives the log every minute, makes an incremental backup every hour and a
 * full one every day, and then prunes expired backups. Log archiving continues during a long copy. Failures are reported,
 * and retried in the next cycle. If the target has lost an object of the newest chain, a full backup follows at once.
 *
 * Between backups, a snapshot pins the last copied revision, so that compaction keeps the log after it. The pin lasts at
 * most `archiveLag`; otherwise an unreachable target or a slow copy would fill the disk. Writes made during a slow copy are
 * in the archives made alongside it.
 */

import { hasCode, Mutex, OrbitError } from '@orbitkv/base'
import type { Clock, Disk, Timer } from '@orbitkv/runtime'
import { type BackupOptions, type BackupReport, type BackupSource, backUp } from './backup.ts'
import type { Chain } from './chain.ts'
import { CheckPace } from './check-pace.ts'
import type { BackupConfig } from './config.ts'
import { backupErrors } from './errors.ts'
import type { BackupKind, Manifest } from './manifest.ts'
import { keepOf, type RetentionPolicy } from './owner.ts'
import { type PruneReport, pruneBackups } from './prune.ts'
import type { BackupRepository } from './repository.ts'

/** The fraction of the archive interval that one archive may take. */
const archiveShare = 0.5
/** The fraction that remains for an archive that starts very late. */
const lateArchiveShare = 0.2
/** The newest chain is compared with the target's listing once in this many archive intervals, unless the store is idle. */
export const cyclesPerCheck = 3
/** If the target loses this many replacements in a row, the next one waits for the schedule. */
const replacementsMax = 2

export interface ScheduleSource extends BackupSource {
  snapshot(options: { readonly name: string }): { close(): void }
}

/** The name under which the schedule's snapshots appear in the store's `stats().pins`. */
const pinName = { name: 'backup' } as const

/** An event for the server's log. */
export type ScheduleEvent =
  | { readonly kind: 'made'; readonly report: BackupReport }
  | ({ readonly kind: 'pruned' } & Omit<PruneReport, 'backupsKept'>)
  | { readonly kind: 'failed'; readonly error: Error }

export interface ScheduleOptions {
  readonly source: ScheduleSource
  readonly vault: BackupRepository
  readonly disk: Disk
  readonly clock: Clock
  readonly config: BackupConfig
  readonly settings?: BackupOptions['settings']
  /** Whether no cluster checks the store's clock, and keeps its copies from running beside it. The schedule then guards against both. */
  readonly isStandalone?: boolean
  /** As for a backup. It resolves to the policy that the target has recorded, which takes precedence over `config`. */
  readonly claim?: ((storeId: string) => Promise<RetentionPolicy>) | undefined
  readonly tell: (event: ScheduleEvent) => void
  /** Told when the store's own log archive has to wait for a backup, and when it has caught up. */
  readonly onWaiting?: (isWaiting: boolean) => void
  /** Told when the target has all writes up to a revision and a time. */
  readonly onArchived?: (revision: number, time: number) => void
  /** Told of each comparison of the newest chain with the target, and of a lost object if there is one. */
  readonly onChecked?: (chain: Chain, lost: string | undefined) => Promise<void>
  /** Resolves to the start of the retention period, which other shards may extend. Default: that of `config`. */
  readonly keepFrom?: () => Promise<number>
}

interface Pin {
  close(): void
}

export class BackupSchedule {
  readonly #options: ScheduleOptions
  readonly #stop = new AbortController()
  #timer: Timer | undefined
  #running: Promise<void> | undefined
  /** The full or incremental backup in progress. Log archiving continues alongside it. */
  #copying: Promise<void> | undefined
  #chain: Chain | undefined
  readonly #mutex = new Mutex()
  #archived: Pin | undefined
  /** Pins the revision of the last full or incremental backup, until an archive has copied the log after it. */
  #copied: Pin | undefined
  /** When the last full or incremental backup started. `#copiedAt` is when the log was last copied. */
  #copyBegunAt = 0
  #copiedAt: number
  readonly #checks: CheckPace
  /** When its recent full backups finished, by the monotonic clock. */
  readonly #fullsAtMs: number[] = []
  /** The full backups whose chains have lost an object, since the last check that passed. */
  readonly #brokenChains = new Set<number | undefined>()
  /** The error message of the last attempt, or empty if it succeeded. */
  failure = ''
  /**
   * Whether the last log archive (`archive`) and the last full or incremental backup (`copy`) succeeded. They are
   * tracked separately, so that a successful archive does not hide a failing backup.
   */
  readonly #succeeded = new Map<'archive' | 'copy', boolean>()
  /** Since when `isWorking` has been false, by the monotonic clock. */
  failingSince: number | undefined
  /** The latest failure since then. */
  lastError: OrbitError | undefined

  constructor(options: ScheduleOptions) {
    this.#options = options
    this.#copiedAt = options.clock.now()
    this.#checks = new CheckPace(options.vault, cyclesPerCheck)
  }

  /** Starts the schedule. The first cycle runs immediately. */
  start(): void {
    this.#schedule(0)
  }

  /** Stops the schedule, aborts running backups and waits for them. The next backup reuses what they copied. */
  async stop(): Promise<void> {
    this.#stop.abort()
    this.#timer?.cancel()
    await this.#running
    await this.#copying
    this.#release()
  }

  /** Makes a backup as soon as any running backup has finished. Rejects if the new backup fails. */
  async request(kind: 'full' | 'incremental'): Promise<BackupReport> {
    while ((this.#running ?? this.#copying) !== undefined) await (this.#running ?? this.#copying)
    if (this.#stop.signal.aborted) throw backupErrors.stopped()
    return this.#startCopy(kind)
  }

  /** Archives the rest of the log, without a rate limit. Call it after `stop`. */
  async archiveRest(signal: AbortSignal): Promise<void> {
    const options = { ...this.#common, bytesPerSecond: 0, signal, chain: this.#chain }
    this.#reportMade(await backUp(this.#options.source, { ...options, kind: 'archive' }))
  }

  /** When the log was last copied or found up to date, in Unix milliseconds. */
  get copiedAt(): number {
    return this.#copiedAt
  }

  /** Whether the latest archive and the latest backup both succeeded. Undefined until the first attempt has ended. */
  get isWorking(): boolean | undefined {
    return this.#succeeded.size === 0 ? undefined : [...this.#succeeded.values()].every(Boolean)
  }

  #schedule(delayMs: number): void {
    const { clock, config } = this.#options
    if (this.#stop.signal.aborted) return
    this.#timer = clock.after(delayMs, () => {
      // The interval counts from the start of a cycle, so that a slow upload does not also delay the next one.
      const nextAtMs = clock.monotonic() + config.archiveEvery
      this.#running = this.#runCycle().finally(() => {
        this.#running = undefined
        this.#schedule(Math.max(0, nextAtMs - clock.monotonic()))
      })
    })
  }

  async #runCycle(): Promise<void> {
    await this.#archive()
    const kind = this.#kindDue()
    if (kind === undefined || this.#copying !== undefined || this.#stop.signal.aborted) return
    void this.#startCopy(kind)
  }

  #startCopy(kind: BackupKind): Promise<BackupReport> {
    const copy = this.#copy(kind)
    this.#copying = this.#attempt('copy', () => copy).finally(() => {
      this.#copying = undefined
    })
    return copy
  }

  /** Archives the newest part of the log, or backs up the whole store if there is no backup yet. */
  #archive(): Promise<void> {
    const { source, clock, config } = this.#options
    return this.#attempt('archive', async () => {
      // Take the snapshot before pinning the files, so that they include its revision.
      const pin = source.snapshot(pinName)
      const isCopying = this.#copying !== undefined
      const startedAt = clock.now()
      try {
        const report = await this.#mutex.run(() =>
          backUp(source, {
            ...this.#common,
            kind: 'archive',
            chain: this.#chain,
            onBase: () => this.#options.onWaiting?.(true),
          }),
        )
        this.#chain = report.chain
        this.#archived?.close()
        this.#archived = pin
        if (!isCopying || startedAt - this.#copyBegunAt > config.archiveLag) this.#copied?.close()
        this.#copiedAt = startedAt
        this.#options.onArchived?.(report.chain.newest!.end.revision, startedAt)
        if ((report.manifest?.kind ?? 'archive') === 'archive') this.#options.onWaiting?.(false)
        this.#reportMade(report)
      } catch (error) {
        pin.close()
        if (clock.now() - this.#copiedAt > config.archiveLag) this.#release()
        if (!hasCode(error, 'backup.lost')) throw error
        this.#checks.note(false)
      }
      if (this.#checks.isDue(this.#chain?.newest?.end.revision ?? 0)) await this.#mutex.run(() => this.#check())
    })
  }

  async #check(): Promise<void> {
    const chain = this.#chain
    if (chain === undefined) return
    const lost = await chain.findUnlisted(this.#options.vault)
    this.#checks.note(lost === undefined)
    if (lost === undefined) this.#brokenChains.clear()
    else if (this.#brokenChains.size < replacementsMax) this.#brokenChains.add(chain.newestFull?.sequence)
    await this.#options.onChecked?.(chain, lost)
  }

  async #copy(kind: BackupKind): Promise<BackupReport> {
    const { source, clock } = this.#options
    const startedAt = clock.now()
    this.#copied?.close()
    this.#copied = source.snapshot(pinName)
    this.#copyBegunAt = startedAt
    const exclusive = <Result>(run: () => Promise<Result>): Promise<Result> => this.#mutex.run(run)
    const report = await backUp(source, { ...this.#common, kind, chain: this.#chain, exclusive })
    this.#chain = report.chain
    this.#copiedAt = Math.max(this.#copiedAt, startedAt)
    this.#options.onArchived?.(report.manifest!.end.revision, startedAt)
    this.#reportMade(report)
    if (report.manifest?.kind === 'full') await this.#prune(report.manifest.storeId)
    return report
  }

  get #common(): Omit<BackupOptions, 'kind'> {
    const { vault, disk, clock, config, settings, isStandalone, claim } = this.#options
    const writing = { claim, isReplica: !isStandalone, watchesTarget: isStandalone, marksStore: isStandalone }
    const pace = { bytesPerSecond: config.bytesPerSecond, archiveMsMax: this.#archiveMsMax }
    return { vault, disk, clock, settings, ...pace, ...writing, signal: this.#stop.signal, isScheduled: true }
  }

  /**
   * An archive that starts late has less time, because more writes are at risk. The delay counts twice, since the timers
   * that pace it may be as late. After a failure, the larger backlog keeps the whole share.
   */
  get #archiveMsMax(): number {
    const { clock, config } = this.#options
    const lateMs = this.failure === '' ? Math.max(0, clock.now() - this.#copiedAt - config.archiveEvery) : 0
    return Math.max(config.archiveEvery * lateArchiveShare, config.archiveEvery * archiveShare - 2 * lateMs)
  }

  async #attempt(kind: 'archive' | 'copy', work: () => Promise<unknown>): Promise<void> {
    try {
      await work()
      this.failure = ''
      this.#succeeded.set(kind, true)
      if (this.isWorking) this.failingSince = this.lastError = undefined
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      if (this.#stop.signal.aborted) return
      // Another process may have written to the repository, so read the chain again next time.
      this.#chain = undefined
      this.failure = error.message
      this.#succeeded.set(kind, false)
      this.failingSince ??= this.#options.clock.monotonic()
      this.lastError = error
      this.#options.tell({ kind: 'failed', error })
    }
  }

  /** The kind of backup that is due besides the archive. Undefined if none is, or while the repository is unreadable. */
  #kindDue(): BackupKind | undefined {
    const { clock, config } = this.#options
    if (this.#chain === undefined) return undefined
    const { newestFull, newestComplete } = this.#chain
    // A backup whose clock was ahead must not hold up the next until that time has come.
    const ageOf = ({ startedAt }: Manifest): number => Math.abs(clock.now() - startedAt)
    if (newestFull === undefined || ageOf(newestFull) >= config.fullEvery) return 'full'
    if (this.#brokenChains.has(newestFull.sequence)) return 'full'
    if (newestComplete === undefined || ageOf(newestComplete) >= config.incrementalEvery) return 'incremental'
    return undefined
  }

  /**
   * How many chains span the retention period, whatever a clock that has jumped ahead says. The settings give an estimate, until
   * this schedule has run for that long.
   */
  #chainsMin(keepMs: number): number {
    const { clock, config } = this.#options
    const estimate = Math.floor(keepMs / config.fullEvery)
    const oldest = this.#fullsAtMs.findLastIndex((atMs) => clock.monotonic() - atMs >= keepMs)
    if (oldest === -1) return estimate
    this.#fullsAtMs.splice(0, oldest)
    return Math.min(estimate, this.#fullsAtMs.length)
  }

  async #prune(storeId: string): Promise<void> {
    const { vault, clock, config, tell, claim, isStandalone } = this.#options
    const { signal } = this.#stop
    this.#fullsAtMs.push(clock.monotonic())
    try {
      const keepMs = keepOf(await claim?.(storeId), config.keep, vault.where)
      const chainsMin = isStandalone ? this.#chainsMin(keepMs) : 0
      const keepFrom = await this.#options.keepFrom?.()
      const report = await pruneBackups({ vault, clock, storeId, keepMs, keepFrom, chainsMin, signal })
      if (report.backupsRemoved + report.piecesRemoved > 0 || 'backupsRetained' in report)
        tell({ kind: 'pruned', ...report })
    } catch (error) {
      // Only report the error: the backup itself has succeeded.
      if (!(error instanceof OrbitError)) throw error
      tell({ kind: 'failed', error })
    }
  }

  #reportMade(report: BackupReport): void {
    if (report.manifest !== undefined) this.#options.tell({ kind: 'made', report })
  }

  #release(): void {
    this.#archived?.close()
    this.#copied?.close()
    this.#archived = undefined
    this.#copied = undefined
  }
}
