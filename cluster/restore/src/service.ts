/**
 * The backup service of a shard. It runs on the leader, backs up the store on schedule and on request, and logs the
 * results.
 *
 * A backup can take longer than an RPC timeout, so the caller polls with the same request id until there is a result. A
 * new leader restarts the backup.
 */

import {
  type BackupConfig,
  type BackupReport,
  type BackupRepository,
  BackupSchedule,
  backupErrors,
  type Chain,
  cyclesPerCheck,
  keepOf,
  type Manifest,
  type OwnerRecord,
  removeSuperseded,
  type ScheduleEvent,
  type SetMember,
} from '@orbitkv/backup'
import { hour, messageOf, minute, OrbitError, total } from '@orbitkv/base'
import type { FilesHold } from '@orbitkv/engine'
import { type Router, serviceShardMin } from '@orbitkv/routing'
import type { Disk, Log, LogLevel, Timer } from '@orbitkv/runtime'
import { type BackedUp, backupServiceName, type Service, type Shard } from '@orbitkv/shard'
import { findBrokenPath } from './evidence.ts'
import { prunePredecessors } from './predecessors.ts'
import { keepFromOf, startOfChains } from './retention.ts'
import { ShardArchive } from './shard-archive.ts'
import { holdShard } from './shard-state.ts'
import type { BackupTarget } from './target.ts'
import { ArchiveProgress } from './unarchived-log.ts'

export type RequestedKind = 'full' | 'incremental'

export interface StoreBackup {
  /** The store's path inside the data directory; empty for the directory itself. */
  readonly directory: string
  readonly manifest: Omit<Manifest, 'pieces' | 'files' | 'contents'>
  readonly because: string
}

export interface BackupRequest {
  readonly id: string
  readonly kind: RequestedKind
}

export interface BackupServiceOptions {
  readonly top: BackupRepository
  readonly vault: BackupRepository
  /** The whole target. With it, pruning keeps what a restore of all shards still needs. */
  readonly target?: BackupTarget
  readonly directory: string
  readonly config: BackupConfig
  /** The options that the server records, which its backups carry. */
  readonly settings?: Manifest['settings']
  /** The disk of the shard's store. */
  readonly disk: Disk
  readonly logger: {
    readonly log: Log
    tell(level: LogLevel, message: string, fields: Readonly<Record<string, string | number>>): void
  }
  /**
   * Builds the member record, which tells a restore which directory or cluster and which shard the store belongs to.
   * Resolves to undefined for an unsharded store, which needs none.
   */
  readonly member: (storeId: string) => Promise<SetMember | undefined>
  /** Called before a write to the target. It rejects unless the shard's set owns the target. */
  readonly claim?: () => Promise<OwnerRecord>
}

const pollMs = 1000
const requestsKeptMax = 16
/** How often the store's member record is rewritten in the backup target, in case it was lost or has expired. */
const recordMs = hour

export class BackupService implements Service<BackupRequest>, BackedUp {
  readonly shard: Shard
  readonly schedule: BackupSchedule
  failures = 0
  readonly #options: BackupServiceOptions
  readonly #requests = new Map<string, Promise<BackupReport>>()
  readonly #recording = new AbortController()
  #member: SetMember | undefined
  #recordDueAt = 0
  /** Takes the log while the store's own archive waits for a backup. */
  #archive: ShardArchive | undefined
  #archiveTimer: Timer | undefined

  constructor(shard: Shard, options: BackupServiceOptions) {
    this.shard = shard
    this.#options = options
    this.schedule = new BackupSchedule({
      source: { holdFiles: () => this.#holdFiles(), snapshot: (name) => shard.store.snapshot(name) },
      settings: options.settings,
      vault: options.vault,
      disk: options.disk,
      clock: shard.clock,
      config: options.config,
      isStandalone: shard.epoch === 0,
      claim: options.claim,
      tell: (event) => this.#onEvent(event),
      onWaiting: (isWaiting) => this.#onWaiting(isWaiting),
      onArchived: ArchiveProgress.of(shard).advance,
      onChecked: (chain, lost) => this.#onChecked(chain, lost),
      keepFrom: () => this.#keepFrom(),
    })
    this.schedule.start()
  }

  /** Starts or polls the backup with this request id. Resolves to undefined if it is still running after `pollMs`. */
  async call({ id, kind }: BackupRequest): Promise<StoreBackup | undefined> {
    if (!this.#requests.has(id)) this.#recordDueAt = 0
    const running = this.#requests.get(id) ?? this.schedule.request(kind)
    this.#requests.set(id, running)
    if (this.#requests.size > requestsKeptMax) this.#requests.delete(this.#requests.keys().next().value!)
    const report = await Promise.race([running, this.shard.clock.sleep(pollMs)])
    return report ? describeBackup(this.#options.directory, report) : undefined
  }

  get restorableUpTo(): number {
    return ArchiveProgress.of(this.shard).restorableUpTo
  }

  /** Archives the rest of the log at a clean shutdown. Call it after `stop`. */
  async archiveRest(signal: AbortSignal): Promise<void> {
    try {
      await this.#archive?.catchUp(signal)
    } finally {
      await this.schedule.archiveRest(signal)
    }
  }

  stop(): void {
    this.#archiveTimer?.cancel()
    if (!this.#recording.signal.aborted)
      Object.assign(ArchiveProgress.of(this.shard), { written: undefined, loss: undefined })
    this.#recording.abort()
    this.schedule.stop().catch((error: unknown) => this.shard.reportError(error))
  }

  #onWaiting(isWaiting: boolean): void {
    const member = this.#member
    if (!isWaiting) this.#archive = undefined
    else if (this.#archive === undefined && member !== undefined && this.shard.epoch > 0) {
      const onArchived = ArchiveProgress.of(this.shard).advance
      this.#archive = new ShardArchive(this.shard, { ...this.#options, member, onArchived })
      this.#archiveTimer?.cancel()
      void this.#continueArchive(this.#archive)
    }
  }

  async #continueArchive(archive: ShardArchive, cycle = 1): Promise<void> {
    const { clock } = this.shard
    const { signal } = this.#recording
    try {
      // The target may not list this cycle's log yet.
      const { revision, time } = ArchiveProgress.of(this.shard)
      await this.#options.claim?.()
      await archive.catchUp(signal)
      if (cycle % cyclesPerCheck === 0 && time > 0) await this.#checkPath(archive, revision)
    } catch (error) {
      if (signal.aborted) return
      if (error instanceof OrbitError) this.#onEvent({ kind: 'failed', error })
      else this.shard.reportError(error)
    }
    if (signal.aborted || archive !== this.#archive) return
    this.#archiveTimer = clock.after(
      this.#options.config.archiveEvery,
      () => void this.#continueArchive(archive, cycle + 1),
    )
  }

  async #checkPath(archive: ShardArchive, revision: number): Promise<void> {
    const { target } = this.#options
    if (target === undefined || this.#member === undefined) return
    const lost = await findBrokenPath(target, this.#member, revision)
    if (archive === this.#archive) this.#setLoss(lost)
  }

  async #onChecked({ sequence }: Chain, lost: string | undefined): Promise<void> {
    const member = this.#member
    this.#setLoss(lost)
    this.#setWritten(sequence)
    if (member !== undefined && !(await this.#options.top.hasMember(member))) this.#recordDueAt = 0
  }

  #setLoss(object: string | undefined): void {
    if (this.#recording.signal.aborted) return
    const { vault, logger } = this.#options
    const progress = ArchiveProgress.of(this.shard)
    const error = object === undefined ? undefined : backupErrors.lost({ object, where: vault.where })
    if (error && progress.loss === undefined)
      logger.log('warn', `the backups of shard ${this.shard.id} are incomplete`, error)
    progress.loss = error?.message
  }

  #setWritten(sequence: number): void {
    if (this.#member === undefined || this.#recording.signal.aborted) return
    const { slots: _slots, ...member } = this.#member
    ArchiveProgress.of(this.shard).written = { ...member, sequence }
  }

  async #keepFrom(): Promise<number> {
    const { target, top, config, claim } = this.#options
    const keepMs = keepOf(await claim?.(), config.keep, top.where)
    if (target === undefined || this.#member === undefined) return this.shard.clock.now() - keepMs
    const keepFrom = await keepFromOf(this.shard, target, this.#member, keepMs)
    // The schedule of a single server counts its chains itself. The newest chain always stays.
    const chainsMin = this.shard.epoch === 0 ? 0 : Math.floor(keepMs / config.fullEvery)
    return keepFrom > 0 && chainsMin > 1
      ? Math.min(keepFrom, await startOfChains(target, this.#member, chainsMin))
      : keepFrom
  }

  async #holdFiles(): Promise<FilesHold> {
    const { id, store, router } = this.shard
    const isAlone = this.#options.directory === '' || id >= serviceShardMin
    const hold: FilesHold & Pick<Manifest, 'shardState'> = await (isAlone
      ? store.holdFiles()
      : holdShard(id, store, router.slots))
    const progress = ArchiveProgress.of(this.shard)
    const canAskOthers = this.shard.epoch > 0
    if (canAskOthers && progress.time === 0 && hold.shardState?.needs.length) progress.awaitedTime = hold.oldest.time
    try {
      const now = this.shard.clock.now()
      const member = now >= this.#recordDueAt ? await this.#options.member(hold.storeId) : undefined
      if (member !== undefined) await this.#options.claim?.()
      // Write the member record even after `stop`, because the final log archive at shutdown cannot be restored without
      // it.
      const { signal } = this.#recording
      if (member !== undefined) await this.#options.top.writeMember(member, signal.aborted ? undefined : signal)
      if (member !== undefined) [this.#member, this.#recordDueAt] = [member, now + recordMs]
      if (progress.written === undefined) this.#setWritten(0)
      return hold
    } catch (error) {
      await hold.release()
      throw error
    }
  }

  #onEvent(event: ScheduleEvent): void {
    const { logger, directory } = this.#options
    const where = directory === '' ? {} : { directory }
    if (event.kind === 'failed') {
      this.failures++
      logger.log('warn', `a backup of shard ${this.shard.id} failed and will be retried`, event.error)
    } else if (event.kind === 'pruned') {
      const { backupsRemoved: backups, piecesRemoved: objects, backupsRetained, piecesRetained = 0 } = event
      if (backups + objects > 0) logger.tell('info', 'old backups removed', { backups, objects, ...where })
      if (backupsRetained !== undefined) {
        const fields = { backups: backupsRetained, objects: piecesRetained, ...where }
        logger.tell('info', 'the bucket still retains old backups', fields)
      }
    } else {
      const { manifest, because } = describeBackup(directory, event.report)
      const { kind, sequence, end, bytesCopied } = manifest
      this.#setWritten(sequence)
      const fields = { kind, backup: sequence, revision: end.revision, bytes: bytesCopied, ...where }
      // Archives are written every minute, so log them only at debug level.
      logger.tell(kind === 'archive' ? 'debug' : 'info', 'backed up', because === '' ? fields : { ...fields, because })
      if (kind === 'full') void this.#pruneFormerLeaders()
      if (kind === 'full' && this.shard.id === 0) void this.#prunePredecessors()
    }
  }

  async #prunePredecessors(): Promise<void> {
    const { target, claim, config, logger } = this.#options
    if (target === undefined || claim === undefined) return
    try {
      const record = await claim()
      const keepMs = keepOf(record, config.keep, target.top.where)
      const options = { clock: this.shard.clock, keepMs, signal: this.#recording.signal }
      const backups = total(await prunePredecessors(target, record, options), 'backupsRemoved')
      if (backups > 0) logger.tell('info', 'old backups of former owners removed', { backups })
    } catch (error) {
      if (!this.#recording.signal.aborted)
        logger.tell('warn', 'cannot remove the backups of former owners', { reason: messageOf(error) })
    }
  }

  async #pruneFormerLeaders(): Promise<void> {
    const { top, logger } = this.#options
    const own = this.#member
    if (own === undefined || this.shard.epoch === 0) return
    try {
      const members = (await top.storesOf(own)).map((storeId) => ({ ...own, storeId }))
      if (members.length > 1) await removeSuperseded(this.#options, members, await this.#keepFrom())
    } catch (error) {
      logger.tell('warn', 'cannot remove the backups of former leaders', { reason: messageOf(error) })
    }
  }
}

export function describeBackup(directory: string, { manifest, because }: BackupReport): StoreBackup {
  const { pieces: _pieces, files: _files, contents: _contents, ...summary } = manifest!
  return { directory, manifest: summary, because }
}

/** Backs up every shard of keys, and the given service shards. */
export async function backUpAll(
  router: Router,
  serviceShards: readonly number[],
  request: BackupRequest,
): Promise<StoreBackup[]> {
  const backUp = async (shard: number): Promise<StoreBackup> => {
    for (;;) {
      const { value } = await router.call<StoreBackup | undefined>(shard, backupServiceName(shard), request, {
        idempotent: true,
        // All shards begin together, and one that answers late must not fail the whole request.
        runMs: minute,
      })
      if (value !== undefined) return value
    }
  }
  return Promise.all([...router.slots.shards, ...serviceShards].map(backUp))
}
