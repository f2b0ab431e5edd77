/**
 * Makes one backup while the store is in use: selects the file ranges to copy, uploads each as an object (a `Piece`), then
 * writes the manifest.
 *
 *   full         all files, independent of earlier backups
 *   incremental  new sorted segments, and the log from where it was last copied
 *   archive      only the log, from where it was last copied
 *
 * An incremental backup becomes a full one if there is no earlier backup, its chain has lost an object, or the log has
 * diverged. An archive becomes an incremental backup if part of the log was compacted away. The report gives the actual
 * kind.
 */

import { day, hasCode, OrbitError, second, total } from '@orbitkv/base'
import type { HeldColdObject, HeldFile, Pace, TieredHold } from '@orbitkv/engine'
import { tryDelete } from '@orbitkv/objects/write-once'
import type { Clock, Disk } from '@orbitkv/runtime'
import { UpkeepJob } from '@orbitkv/runtime'
import { markBackedUp } from './backed-up.ts'
import { assertNotBehind, hasLeft } from './behind.ts'
import { Chain, type Continuation, continuation, logEndOf } from './chain.ts'
import { coldObjectsOf, copyColdObjects, findUncopied } from './cold.ts'
import { copyRanges, type FileRange } from './copy.ts'
import { findDivergence, findLag, joinLags, withFirstChain } from './divergence.ts'
import { backupErrors } from './errors.ts'
import { historyOf } from './log-parts.ts'
import {
  type BackupKind,
  type Divergence,
  formatVersion,
  isComplete,
  type Lag,
  type Manifest,
  manifestKey,
  nextSequence,
  type Piece,
  sequencePrefix,
} from './manifest.ts'
import { PieceIndex } from './pieces.ts'
import { CopyRate } from './rate.ts'
import type { BackupRepository } from './repository.ts'

/** It is less than a week, so that a nightly job takes its full backup on the same day of each week. */
const chainMsMax = 6.5 * day

type BackupHold = TieredHold & Pick<Manifest, 'shardState'>

/** The open store to back up. */
export interface BackupSource {
  holdFiles(): Promise<BackupHold>
}

export interface BackupOptions {
  readonly vault: BackupRepository
  /** The disk of the store. */
  readonly disk: Disk
  readonly clock: Clock
  /** Without it, the backup is incremental until its chain is a week old, since pruning deletes only whole chains. */
  readonly kind: BackupKind | undefined
  /** The options in the store's record of settings. */
  readonly settings?: Manifest['settings']
  /** Limits the copy rate. 0 or absent means no limit. */
  readonly bytesPerSecond?: number
  /**
   * The time within which a log archive should finish. It exceeds `bytesPerSecond` if necessary, because otherwise it
   * might never catch up with writers.
   */
  readonly archiveMsMax?: number
  readonly signal?: AbortSignal
  /** Called after each piece, with the bytes done and the total. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
  /** Serializes the steps that must not overlap with a concurrent backup of this store, such as an archive during a long copy. */
  readonly exclusive?: <Result>(run: () => Promise<Result>) => Promise<Result>
  /** The chain from the previous backup's report, which saves reading it again. */
  readonly chain?: Chain | undefined
  /** Called before the first write. It rejects if the store may not write to the target. */
  readonly claim?: ((storeId: string) => Promise<unknown>) | undefined
  /** Whether a cluster decides which of its replicas is current. Any other store is refused if it is behind its backups. */
  readonly isReplica?: boolean | undefined
  /** Whether to ask the target if a copy of the store has gone on from `chain`. */
  readonly watchesTarget?: boolean | undefined
  /** Whether to record the backup in the store's directory, by which an old copy is told from it. */
  readonly marksStore?: boolean | undefined
  /** Whether a `BackupSchedule` makes this backup, whose pruning releases the cold objects that it has marked. */
  readonly isScheduled?: boolean
  /** Called when a full or incremental backup starts to copy, also in place of an archive. */
  readonly onBase?: () => void
}

export interface BackupReport {
  /** Undefined if there was nothing new, in which case nothing was written. */
  readonly manifest: Manifest | undefined
  /** Why the kind differs from the requested kind, or empty. */
  readonly because: string
  /** The updated backup chain. Pass it as the `chain` option of the next backup. */
  readonly chain: Chain
}

/** Backs up a store. A failure leaves the target unchanged, except for pieces that the next backup reuses or pruning removes. */
export async function backUp(source: BackupSource, options: BackupOptions): Promise<BackupReport> {
  for (;;) {
    const hold = await source.holdFiles()
    try {
      const report = await new Backup(hold, options).run()
      if (report !== undefined) return report
    } catch (error) {
      if (hasCode(error, 'objects.stopped')) throw backupErrors.stopped({}, error)
      throw error
    } finally {
      await hold.release()
    }
    const rate = new CopyRate(options.clock, options.bytesPerSecond ?? 0, Number.POSITIVE_INFINITY)
    await readSource(options, rate, (pace) => hold.findCold?.(() => pace(0)))
  }
}

/** Lets the store read its own data at the pace of the backup. */
async function readSource(
  { clock, signal }: BackupOptions,
  { limit, share }: CopyRate,
  read: (pace: Pace) => Promise<void> | undefined,
): Promise<void> {
  const upkeep = new UpkeepJob(clock, { limit, share, signal })
  try {
    await read(async (bytes) => {
      await upkeep.rest(bytes)
      if (signal?.aborted === true) throw backupErrors.stopped()
    })
  } catch (error) {
    if (signal?.aborted === true && hasCode(error, 'engine.closed')) throw backupErrors.stopped({}, error)
    if (!(error instanceof OrbitError) || error.code !== 'engine.corrupt') throw error
    const { file, offset, problem } = error.details
    throw backupErrors.source_damaged({ file, offset, problem }, error)
  }
}

class Backup {
  readonly #hold: BackupHold
  readonly #options: BackupOptions
  readonly #startedAt: number
  /** The requested kind, or `full` if an object of the existing chain turns out to be lost. */
  #kind: BackupKind
  #divergence: Divergence | undefined
  #lag: Lag | undefined
  #coldObjects: readonly HeldColdObject[] = []
  #coldBytesCopied = 0

  constructor(hold: BackupHold, options: BackupOptions) {
    this.#hold = hold
    this.#options = options
    this.#kind = options.kind ?? 'incremental'
    // Cold objects are released once their marker is older than every scheduled backup, and the clock may have jumped since.
    const markedAt = options.isScheduled ? hold.markedAt : undefined
    this.#startedAt = Math.min(options.clock.now(), markedAt ?? Number.POSITIVE_INFINITY)
  }

  /** Resolves to undefined if the store must first be searched for its cold objects, which an archive does not need. */
  async run(): Promise<BackupReport | undefined> {
    const { vault, disk, kind = 'incremental' } = this.#options
    if (kind !== 'archive' && this.#hold.findCold !== undefined) return undefined
    const { storeId } = this.#hold
    const { chain: given, watchesTarget, signal } = this.#options
    const isCurrent = given?.storeId === storeId && !(watchesTarget && (await given.isOvertaken(vault, signal)))
    const chain = isCurrent ? given : await Chain.read(vault, storeId)
    const { newest } = chain
    if (!this.#options.isReplica && chain.sequence > 0) await assertNotBehind(vault, disk, this.#hold, newest)
    if (newest === undefined) {
      await this.#begin()
      const because = chain.sequence === 0 ? 'there is no earlier backup' : 'the last backup is incomplete'
      return this.#make(chain, 'full', 'gap', kind === 'full' ? '' : because)
    }
    const found = continuation(disk, chain, this.#hold)
    // The files of an adopted copy are not those of its chain, even if its log has moved beyond that chain's end.
    const how = found === 'gap' && !this.#options.isReplica && hasLeft(this.#hold, newest) ? 'diverged' : found
    if (how === 'diverged') this.#divergence = await findDivergence(disk, this.#hold, chain.manifests, this.#startedAt)
    else this.#lag = await findLag(disk, this.#hold, newest)
    // An adopted copy applies from its adoption, whatever it wrote before.
    if (this.#divergence !== undefined && !this.#options.isReplica && hasLeft(this.#hold, newest))
      this.#divergence = { ...this.#divergence, time: this.#hold.histories!.at(-1)!.time }
    const isIdle = kind === 'archive' && how === 'follows' && !this.#hasNewLog(newest)
    if (isIdle) return { manifest: undefined, because: '', chain }
    await this.#begin()
    const lost = kind === 'incremental' ? await chain.findLoss(vault, chain !== given) : undefined
    const isSound = kind === 'incremental' && lost === undefined
    // The target may have been emptied since the chain was read. What is added to it then could never be restored.
    const lostStart = chain === given && !isSound ? await chain.findLostStart(vault) : undefined
    if (lostStart !== undefined) {
      if (kind === 'archive') throw backupErrors.lost({ object: lostStart, where: vault.where })
      return this.#make(chain, 'full', 'gap', kind === 'full' ? '' : `${lostStart} is missing or damaged`)
    }
    const isOld = this.#options.kind === undefined && this.#startedAt - chain.newestFull!.startedAt > chainMsMax
    if (kind === 'full' || lost !== undefined || isOld) {
      this.#kind = 'full'
      // Archive the old chain's log up to the start of the new one, so that every point in between stays restorable.
      if (how === 'follows' && this.#hasNewLog(newest)) {
        await this.#exclusive(() => this.#make(chain, 'archive', how, ''))
      }
      const ofAge = isOld ? 'the last full backup is a week old' : ''
      return this.#make(chain, 'full', how, lost === undefined ? ofAge : `${lost} is missing or damaged`)
    }
    if (newest.rewriteId !== this.#hold.rewriteId)
      return this.#make(chain, 'full', 'gap', 'the store was repaired or converted since the last backup')
    if (how === 'diverged')
      return this.#make(chain, 'full', 'gap', 'the log of the store has diverged from the last backup')
    if (kind === 'incremental') return this.#make(chain, 'incremental', how, '')
    if (how === 'gap') {
      return this.#make(chain, 'incremental', how, 'compaction removed log that had not been archived')
    }
    return this.#make(chain, 'archive', how, '')
  }

  async #begin(): Promise<void> {
    await this.#options.claim?.(this.#hold.storeId)
  }

  #hasNewLog(before: Manifest): boolean {
    return this.#hold.position > before.end.position
  }

  async #make(chain: Chain, kind: BackupKind, how: Continuation, because: string): Promise<BackupReport | undefined> {
    if (kind !== 'archive') this.#options.onBase?.()
    if (kind !== 'archive' && this.#hold.findCold !== undefined) return undefined
    const sequence = nextSequence(kind, chain.sequence)
    const known = kind === 'full' ? new PieceIndex() : chain.pieces
    const missing = this.#missing(known, kind === 'archive')
    if (kind !== 'archive') this.#coldObjects = this.#listColdObjects(chain)
    // An archive that precedes a full backup must not release the files, because the full backup still reads them.
    const isLast = kind !== 'archive' || this.#kind !== 'full'
    if (isLast) await this.#release(this.#hold.files.filter((file) => !missing.some((range) => range.file === file)))
    const copied = await this.#copy(missing, sequence, kind === 'archive', isLast)
    const end = (): Promise<BackupReport> => this.#end(chain, kind, how, because, sequence, copied)
    return kind === 'archive' ? end() : this.#exclusive(end)
  }

  /** Earlier backups may know the size and checksum of an object that the tier catalog has lost. */
  #listColdObjects(chain: Chain): readonly HeldColdObject[] {
    const objects = this.#hold.listCold === undefined ? [] : this.#hold.listCold()
    if (objects === undefined) throw backupErrors.cold_unlisted()
    const earlier = new Map(coldObjectsOf(chain.manifests).map((one) => [one.id, one]))
    return objects.map((one) => (one.bytes === 0 && earlier.get(one.id)) || one)
  }

  /** Only its backend can verify a table's file. It does so just before the copy, which then finds the file cached. */
  #checkTable(file: HeldFile, rate: CopyRate): Promise<void> {
    return readSource(this.#options, rate, (pace) => this.#hold.verify?.([file], pace))
  }

  #exclusive<Result>(run: () => Promise<Result>): Promise<Result> {
    return this.#options.exclusive?.(run) ?? run()
  }

  /** Commits the backup by writing its manifest. */
  async #end(
    chain: Chain,
    kind: BackupKind,
    how: Continuation,
    because: string,
    sequence: number,
    copied: readonly Piece[],
  ): Promise<BackupReport> {
    const { vault, signal } = this.#options
    if (signal?.aborted === true) throw backupErrors.stopped()
    if (sequence <= chain.sequence) throw backupErrors.conflict({ where: vault.where, sequence: chain.sequence })
    const archives = kind === 'incremental' && how === 'follows' ? chain.archivesUpTo(this.#hold.position) : []
    // Log parts may continue an archive of an abandoned history, and a restore of those reads no manifest of a later one.
    const replaced = archives.filter(
      ({ histories = [] }) => historyOf(histories) === historyOf(this.#hold.histories ?? []),
    )
    // An archive that the bucket retains may have been inherited by an earlier incremental backup.
    const keyOf = (piece: Piece): string => vault.pieceKey(this.#hold.storeId, piece)
    const listed = new Set(
      replaced.length === 0 ? [] : chain.manifests.filter(isComplete).flatMap(({ pieces }) => pieces.map(keyOf)),
    )
    const inherited = replaced.flatMap(({ pieces }) => pieces).filter((piece) => !listed.has(keyOf(piece)))
    const described = this.#describe(chain, kind, how, sequence, [...inherited, ...copied])
    const isMarked = this.#options.marksStore && (await markBackedUp(this.#options.disk, this.#hold, vault.where))
    const manifest = withFirstChain(
      { ...described, ...chain.orderOf(described), ...(isMarked && { isMarked }) },
      chain.manifests,
    )
    await vault.writeManifest(manifest, signal)
    chain.add(manifest)
    // Delete the manifests of the replaced archives, whose pieces the new manifest now lists. Delete the newest first,
    // so that a crash leaves an unbroken chain. They are redundant, so Object Lock may hide them before their time.
    for (const archive of replaced.toReversed()) {
      const key = manifestKey(archive.storeId, archive.sequence)
      if (!(await tryDelete(vault.objects, key, { heedsLock: false }))) break
      chain.manifests.splice(chain.manifests.indexOf(archive), 1)
    }
    return { manifest, because, chain }
  }

  /** The file ranges that no existing piece covers. */
  #missing(known: PieceIndex, logOnly: boolean): FileRange[] {
    return this.#hold.files
      .filter(({ kind }) => !logOnly || kind === 'log')
      .map((file) => ({ file, from: known.cover(file).end }))
      .filter(({ file, from }) => from < file.bytes)
  }

  /**
   * Unpins files that are no longer needed, so that compaction can reclaim them during a slow backup. The last log
   * segment stays pinned, because it is read again to build the manifest.
   */
  #release(files: readonly HeldFile[]): Promise<void> {
    const newest = this.#hold.files.findLast(({ kind }) => kind === 'log')
    return this.#hold.release(files.filter((file) => file !== newest))
  }

  async #copy(ranges: readonly FileRange[], sequence: number, isArchive: boolean, isLast: boolean): Promise<Piece[]> {
    const { vault, disk, clock, signal } = this.#options
    const { storeId } = this.#hold
    const present = new Set<string>()
    for await (const key of vault.objects.list(sequencePrefix(storeId, sequence))) present.add(key)
    // A full backup may be preceded by a short archive. Report progress only for the full copy.
    const progress = isArchive && this.#kind === 'full' ? undefined : this.#options.progress
    const fileBytes = ranges.reduce((sum, { file, from }) => sum + file.bytes - from, 0)
    const uncopied = await findUncopied(vault, storeId, isArchive ? [] : this.#coldObjects)
    const coldBytes = uncopied.reduce((sum, { object }) => sum + object.bytes, 0)
    const checkRate = new CopyRate(clock, this.#options.bytesPerSecond ?? 0, Number.POSITIVE_INFINITY)
    let done = 0
    const advance = (bytes: number): void => {
      done += bytes
      progress?.(done, fileBytes + coldBytes)
    }
    advance(0)
    const pieces = await copyRanges(ranges, {
      vault,
      disk,
      clock,
      storeId,
      sequence,
      rate: new CopyRate(clock, this.#bytesPerSecond(fileBytes, isArchive), fileBytes),
      totalBytes: fileBytes,
      present,
      signal,
      progress: advance,
      checkTable: (file) => this.#checkTable(file, checkRate),
      copied: async (file) => {
        if (isLast) await this.#release([file])
      },
    })
    await copyColdObjects(this.#hold, uncopied, this.#options, advance)
    this.#coldBytesCopied = coldBytes
    return pieces
  }

  #bytesPerSecond(bytes: number, isArchive: boolean): number {
    const { bytesPerSecond = 0, archiveMsMax = Number.POSITIVE_INFINITY } = this.#options
    if (bytesPerSecond === 0 || !isArchive) return bytesPerSecond
    return Math.max(bytesPerSecond, (bytes / archiveMsMax) * second)
  }

  #describe(chain: Chain, kind: BackupKind, how: Continuation, sequence: number, pieces: readonly Piece[]): Manifest {
    const hold = this.#hold
    const { settings = {} } = this.#options
    const isArchive = kind === 'archive'
    const listed = kind === 'full' ? new Set() : chain.coldObjectIds
    const coldObjects = this.#coldObjects
      .filter(({ id }) => !listed.has(id))
      .map((one) => ({ ...one, isCopied: true as const }))
    const touched = new Set(pieces.map(({ number }) => number))
    const files = isArchive
      ? hold.files.filter(({ kind, number }) => kind === 'log' && touched.has(number))
      : hold.files
    const lag = joinLags(kind === 'full' ? undefined : chain.newest?.lag, this.#lag)
    return {
      format: formatVersion,
      storeId: hold.storeId,
      sequence,
      kind,
      chain: kind === 'full' ? sequence : (chain.newestFull?.sequence ?? sequence),
      follows: how === 'follows',
      ...(this.#divergence && { divergence: this.#divergence }),
      ...(lag && { lag }),
      ...(hold.rewriteId !== undefined && { rewriteId: hold.rewriteId }),
      startedAt: this.#startedAt,
      finishedAt: this.#options.clock.now(),
      ...(hold.currentAt !== undefined && { currentAt: hold.currentAt }),
      ...(!isArchive && hold.isIdle?.() && { wasIdle: true }),
      end: logEndOf(this.#options.disk, hold),
      oldest: isArchive ? (chain.manifests.findLast(isComplete)?.oldest ?? hold.oldest) : hold.oldest,
      ...(hold.histories && { histories: hold.histories }),
      ...(isArchive ? {} : { contents: hold.contents, coldObjects }),
      ...(!isArchive && hold.shardState && { shardState: hold.shardState }),
      ...(Object.keys(settings).length > 0 && { settings }),
      files: files.map(describeFile),
      pieces,
      bytesCopied: pieces.reduce(
        (sum, piece) => sum + (piece.sequence === sequence ? piece.to - piece.from : 0),
        this.#coldBytesCopied,
      ),
      bytesTotal: total(hold.files, 'bytes') + total(this.#coldObjects, 'bytes'),
    }
  }
}

function describeFile({ kind, number, seed, bytes }: HeldFile): Manifest['files'][number] {
  return { kind, number, seed, bytes }
}
