/**
 * The public backup API: `store.backup(target)` and `restore(source, path)`. The implementation is in @orbitkv/backup, which
 * is loaded on first use.
 *
 * Invariant: closing a store aborts its backups and waits for them, so none is copying files that the next open may remove.
 */

import { resolve } from 'node:path'
import type { BackupKind, BackupRepository, BackupRepositoryOptions, Moment, RestoreReport } from '@orbitkv/backup'
import { hasCode, isBytes, isDate, warnOnce } from '@orbitkv/base'
import { readSettingsRecord, retainsHistory } from '@orbitkv/engine'
import type { S3Config } from '@orbitkv/objects'
import {
  type Clock,
  type Disk,
  isRealDisk,
  type OwnedDirectory,
  placeOf,
  realClock,
  realDisk,
  realRandomUint32,
  resolvePath,
  type Timer,
} from '@orbitkv/runtime'
import {
  type CompactOptions,
  checkOptionNames,
  EngineStore,
  type EngineStoreOptions,
  storeErrors,
} from '@orbitkv/store'
import { openErrors } from './engines.ts'
import type { Store } from './store.ts'

/** Options for accessing a backup repository. */
export interface RepositoryOptions {
  /** The encryption key: 32 bytes, as a Uint8Array, 64 hexadecimal digits or base64. */
  readonly key?: Uint8Array | string
  /** Settings for `s3://` targets that the URL does not specify. */
  readonly s3?: Readonly<Partial<S3Config>>
  /** Called during the transfer, with the bytes done and the total. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
}

export interface BackupOptions extends RepositoryOptions {
  /**
   * An `incremental` backup copies what is new since the target's last backup, or everything if there is none. Default: `full` once
   * the last full backup is a week old, and otherwise `incremental`.
   */
  readonly kind?: 'full' | 'incremental'
  /** Limits the copy rate. Default: 0, for no limit. */
  readonly bytesPerSecond?: number
  readonly signal?: AbortSignal
}

/** Describes a completed backup. */
export interface Backup {
  readonly kind: BackupKind
  /** Why `kind` differs from the requested kind, or empty. */
  readonly because: string
  /** The id of the store that was backed up. `sequence` is the number of this backup among that store's backups. */
  readonly storeId: string
  readonly sequence: number
  /** The newest revision in the backup. */
  readonly revision: number
  /** When that revision was written (not when the backup ran), in Unix milliseconds. */
  readonly time: number
  /** Bytes copied by this backup. `bytesTotal` also counts the files that it shares with earlier backups. */
  readonly bytesCopied: number
  readonly bytesTotal: number
}

export interface RestoreOptions extends RepositoryOptions {
  /**
   * The state to restore, by revision or by time. A time selects the state after the last write at or before it.
   * Default: the newest state.
   */
  readonly at?: number | Date
  /** The backup to restore, by the `sequence` that `store.backup` returned or `orbit backup list` shows. */
  readonly backup?: number
  /** Selects a store, if the repository holds backups of several. Default: the one that owns the repository. */
  readonly storeId?: string
  /**
   * Makes the restored store the owner of the repository, so that it can back up to it. The backups of the original are then
   * refused. Leave it out for a rehearsal. It fails with `backup.owner_alive` while a server backs up there. Default: false.
   */
  readonly takeOver?: boolean
  /** The disk and clock to use instead of the real ones. */
  readonly disk?: Disk
  readonly clock?: Clock
}

const repositoryOptions = ['key', 's3', 'progress']

interface Environment {
  readonly disk: Disk
  readonly clock: Clock
}

/** Restores a store from a backup repository into a new or empty directory. Fails with the same errors as `Store.backup`. */
export async function restore(source: string, path: string, options: RestoreOptions = {}): Promise<RestoreReport> {
  checkOptions(options)
  checkOptionNames(options, [...repositoryOptions, 'at', 'backup', 'storeId', 'takeOver', 'disk', 'clock'], 'restore')
  const { at, backup, storeId, takeOver = false, progress, disk = realDisk(), clock = realClock } = options
  const moment = momentOf(at)
  if (backup !== undefined && (!Number.isSafeInteger(backup) || at !== undefined))
    throw badArgument('backup', 'the number of a backup, without the option at', backup)
  if (typeof takeOver !== 'boolean') throw badArgument('takeOver', 'a boolean', takeOver)
  const location = resolvePath(disk, path)
  // The source is resolved before the first await, after which the working directory may have changed.
  const repository = await openRepository(
    source,
    options,
    { disk, clock },
    { isPatient: true, onWithheld: (...found) => withheld.add(...found) },
  )
  const { restore: restoreBackup, assertOwnerStopped, Ownership, WithheldObjects } = await import('@orbitkv/backup')
  const withheld = new WithheldObjects()
  try {
    if (takeOver) await assertOwnerStopped(repository, clock)
    const report = await restoreBackup({
      vault: repository,
      disk,
      clock,
      randomUint32: realRandomUint32,
      path: location,
      moment,
      sequence: backup,
      onWarning: (warning) => warnOnce('ORBIT_BACKUP_DIVERGED', `in ${repository.where}, ${warning}`),
      ...(storeId === undefined ? {} : { storeId }),
      ...(progress === undefined ? {} : { progress }),
    })
    if (takeOver) await new Ownership(repository, clock).transfer(report.storeId, report.sourceId)
    for (const warning of withheld.warnings) warnOnce('ORBIT_BACKUP_UNREAD', warning)
    return report
  } finally {
    repository.objects.close()
  }
}

const replacementCheckMs = 1000

export class EmbeddedStore extends EngineStore implements Store {
  readonly #directory: OwnedDirectory
  /** The directory's resolved path. */
  readonly #location: string
  readonly #environment: Environment
  /** The disk that backups to a directory are written to. Without one, another thread uses the real disk. */
  readonly #targetDisk: Disk | undefined
  readonly #closing = new AbortController()
  readonly #running = new Set<Promise<unknown>>()
  #closed: Promise<void> | undefined
  #drain: (() => Promise<void>) | undefined
  #replacementCheck: Timer | undefined
  /** Why a reader no longer follows its directory. It is no private field, since the base class reads while it is constructed. */
  declare private detached: Error | undefined

  constructor(
    engine: ConstructorParameters<typeof EngineStore>[0],
    options: EngineStoreOptions & {
      readonly directory: OwnedDirectory
      readonly location: string
      readonly targetDisk: Disk | undefined
    },
  ) {
    super(engine, options)
    this.#directory = options.directory
    this.#location = options.location
    this.#environment = { disk: options.directory.disk, clock: options.clock }
    this.#targetDisk = options.targetDisk
  }

  async backup(target: string, options: BackupOptions = {}): Promise<Backup> {
    this.assertReadable()
    checkOptions(options)
    checkOptionNames(options, [...repositoryOptions, 'kind', 'bytesPerSecond', 'signal'], 'backup')
    const running = this.#backUp(target, options)
    this.#running.add(running)
    try {
      return await running
    } finally {
      this.#running.delete(running)
    }
  }

  async #backUp(target: string, options: BackupOptions): Promise<Backup> {
    const { kind, bytesPerSecond = 0, signal, progress } = options
    if (kind !== undefined && kind !== 'full' && kind !== 'incremental')
      throw badArgument('kind', 'full or incremental', kind)
    if (signal !== undefined && !(signal instanceof AbortSignal)) throw badArgument('signal', 'an AbortSignal', signal)
    if (!Number.isSafeInteger(bytesPerSecond) || bytesPerSecond < 0) {
      throw badArgument('bytesPerSecond', 'a non-negative integer', bytesPerSecond)
    }
    const { disk, clock } = this.#environment
    const closing = this.#closing.signal
    const repository = await openRepository(target, options, { disk: this.#targetDisk, clock })
    try {
      const { backUp, Ownership, SignOfLife } = await import('@orbitkv/backup')
      const writer = { disk, directory: this.#location, place: isRealDisk(disk) ? placeOf(this.#location) : '' }
      const { manifest, because } = await backUp(this, {
        vault: repository,
        disk,
        clock,
        kind,
        marksStore: true,
        async claim(storeId) {
          await new SignOfLife(repository, clock, writer).check(storeId)
          await new Ownership(repository, clock).claim(storeId)
        },
        settings: readSettingsRecord(disk, this.#location)?.options,
        bytesPerSecond,
        signal: signal === undefined ? closing : AbortSignal.any([signal, closing]),
        ...(progress === undefined ? {} : { progress }),
      })
      if (manifest === undefined) throw new TypeError('only an archive may find nothing to copy')
      const { storeId, sequence, end, bytesCopied, bytesTotal } = manifest
      const { revision, time } = end
      return { kind: manifest.kind, because, storeId, sequence, revision, time, bytesCopied, bytesTotal }
    } finally {
      repository.objects.close()
    }
  }

  /** It keeps the history for which the store has recorded a retention, unless the options say otherwise. */
  override compact(options: CompactOptions = {}): Promise<number> {
    if (
      options?.keepHistory !== undefined ||
      !retainsHistory(readSettingsRecord(this.#environment.disk, this.#location))
    )
      return super.compact(options)
    return super.compact({ ...options, keepHistory: true })
  }

  /** A reader's open files stay readable if its store is converted or replaced, but the next writer uses other files. */
  reportReplacement(disk: Disk): void {
    this.#replacementCheck = this.#environment.clock.after(replacementCheckMs, () => {
      this.reportReplacement(disk)
      try {
        disk.assertInPlace?.()
        this.detached = undefined
      } catch (error) {
        if (hasCode(error, 'disk.not_found')) this.detached = openErrors.detached({ path: this.path }, error)
      }
    })
  }

  protected override assertReadable(): void {
    super.assertReadable()
    if (this.detached !== undefined) throw this.detached
  }

  override get health(): Store['health'] {
    const reason = this.#directory.fileGuard?.problem ?? this.detached?.message
    return reason === undefined ? super.health : { status: 'failed', reason }
  }

  /** The engine reads its open files, which says nothing about their names. */
  override async verify(progress?: (bytesDone: number, bytesTotal: number) => void): ReturnType<Store['verify']> {
    const report = await super.verify(progress)
    const guard = this.#directory.fileGuard
    if (guard === undefined || report.faults.length > 0) return report
    await guard.check()
    return { ...report, faults: guard.missing.map((file) => ({ file, offset: 0, problem: guard.problem ?? '' })) }
  }

  /** Makes `close` wait for the requests of other processes first. */
  beforeClosing(drain: () => Promise<void>): void {
    this.#drain = drain
  }

  override close(): Promise<void> {
    this.#closing.abort()
    this.#replacementCheck?.cancel()
    this.#closed ??= this.#closeAll(this.#drain?.().finally(() => this.#closeStore()) ?? this.#closeStore())
    return this.#closed
  }

  /** This is the last moment at which a removed file can be saved. */
  #closeStore(): Promise<void> {
    const guard = this.#directory.fileGuard
    const close = (): Promise<void> => {
      guard?.stop()
      return super.close()
    }
    return guard?.check()?.then(close) ?? close()
  }

  /** Waits for the backups to end, then reports the result of closing. Backup errors go to their own callers. */
  async #closeAll(closing: Promise<void>): Promise<void> {
    await Promise.allSettled([closing, ...this.#running])
    await this.#directory.close()
    await closing
  }
}

async function openRepository(
  target: string,
  { key, s3 }: RepositoryOptions,
  { disk: given, clock }: { readonly disk: Disk | undefined; readonly clock: Clock },
  reading: Pick<BackupRepositoryOptions, 'isPatient' | 'onWithheld'> = {},
): Promise<BackupRepository> {
  if (typeof target !== 'string') throw badArgument('target', 'a directory path or s3://BUCKET/PREFIX', target)
  const disk = given ?? realDisk()
  const isOffLoop = given === undefined && target !== '' && !target.includes('://')
  const location = isOffLoop ? resolve(target) : resolvePath(disk, target)
  const [{ parseKey, BackupRepository }, { openObjects }] = await Promise.all([
    import('@orbitkv/backup'),
    import('@orbitkv/objects'),
  ])
  if (key !== undefined && typeof key !== 'string' && !isBytes(key)) {
    throw badArgument('key', 'a string or a Uint8Array', key)
  }
  const parts = { clock, randomUint32: realRandomUint32 }
  const bytes =
    key === undefined ? undefined : parseKey(typeof key === 'string' ? key : Buffer.from(key).toString('hex'))
  const objects = await openObjects(location, { disk, isOffLoop, ...parts, ...(s3 === undefined ? {} : { s3 }) })
  return new BackupRepository({ objects, ...parts, ...reading, ...(bytes === undefined ? {} : { key: bytes }) })
}

function momentOf(at: number | Date | undefined): Moment {
  if (at === undefined) return undefined
  if (isDate(at) && !Number.isNaN(at.getTime())) return { time: at.getTime() }
  if (typeof at === 'number' && Number.isSafeInteger(at) && at >= 0) return { revision: at }
  throw badArgument('at', 'a non-negative integer or a Date', at)
}

function checkOptions(options: unknown): void {
  if (typeof options !== 'object' || options === null) throw badArgument('options', 'an object', options)
  const { progress } = options as RepositoryOptions
  if (progress !== undefined && typeof progress !== 'function') throw badArgument('progress', 'a function', progress)
}

function badArgument(name: string, expected: string, found: unknown): Error {
  return storeErrors.bad_argument({ name, expected, found: String(found) })
}
