/**
 * Backup manifests, which describe a backup and list its pieces, and the keys of backup objects. Spec:
 * docs/formats/backup-v1.md
 *
 * Invariants:
 * 1. A manifest is written last and never replaced. A backup exists exactly when its manifest does.
 * 2. Its pieces, together with those of the earlier manifests in its chain, cover all of its files.
 * 3. Sequence numbers increase. If two backups finish with the same number, one is refused.
 */

import type { HeldColdObject, HeldContents, HistoryStart, SettingsRecord } from '@orbitkv/engine'
import type { LogPart } from './log-parts.ts'
import type { Moment } from './plan.ts'

export const formatVersion = 1

export type BackupKind = 'full' | 'incremental' | 'archive'

/** A file of the store as it was backed up. */
export interface BackedUpFile {
  readonly kind: 'log' | 'sorted' | 'table'
  readonly number: number
  readonly seed: number
  readonly bytes: number
}

/** A chunk of a backed-up file: the byte range `[from, to)`, stored as one object. */
export interface Piece extends Omit<BackedUpFile, 'bytes'> {
  readonly from: number
  readonly to: number
  /** The checksum of the unencrypted bytes. */
  readonly crc32c: number
  /** The sequence number of the backup that copied it. */
  readonly sequence: number
}

export interface BackedUpColdObject extends HeldColdObject {
  /** Whether the target has a copy. Release 0.10.0 and earlier made none. */
  readonly isCopied?: true
}

/** The end of a backup's log, from which the next backup can tell whether the log has diverged. */
export interface LogEnd {
  readonly position: number
  readonly revision: number
  readonly time: number
  /** The number of the last log segment, or 0 if the newest batch was no longer in the log. */
  readonly segment: number
  readonly seed: number
  readonly bytes: number
  /** The CRC-32C of the last bytes before the end, at most 4096. */
  readonly tail: number
  /** The offset at which the batch starts. Release 0.8.0 and earlier omit it. */
  readonly batchOffset?: number | undefined
}

/** Where a store's history leaves that of its earlier backups, after a repair, a conversion or the return of an old copy. */
export interface Divergence {
  /** The first time at which the new history is known to have been live: its first own write, or else its first backup. */
  readonly time: number
  /** The time of its last write from before the previous backup. The two histories share no later one. */
  readonly sharedUntil: number
}

/** A period in which a newer copy of the store already had writes that the store lacked. That copy was put back later. */
export interface Lag {
  /** The time of the first such write. */
  readonly from: number
  /** The `currentAt` of the last backup that lacks it. */
  readonly until: number
}

/** What a shard owned and needed of other shards at a revision, which a backup's log may no longer show. */
export interface ShardState {
  readonly revision: number
  readonly needs: readonly (readonly [shard: number, revision: number])[]
  /** Absent if the shard has never been part of a split. */
  readonly slots?: { readonly first: number; readonly last: number } | undefined
}

export interface Manifest {
  readonly format: number
  readonly storeId: string
  readonly sequence: number
  readonly kind: BackupKind
  /** The sequence number of the full backup that starts its chain. */
  readonly chain: number
  /** Only release 0.10.0 wrote it, in a full backup that follows those of a copy: the last manifest of its own history. */
  readonly parent?: number | undefined
  /** How many chains the store has started, up to this one. Release 0.9.0 and earlier omit it, and the next. */
  readonly chainNumber?: number | undefined
  /** The manifest since which `finishedAt` has not fallen. Absent if it never has. */
  readonly orderedFrom?: number | undefined
  /** Whether its log continues the previous manifest's without a gap. */
  readonly follows: boolean
  /** In a full backup whose log contradicts the previous manifest. Release 0.8.0 and earlier omit it. */
  readonly divergence?: Divergence | undefined
  /**
   * In a full backup: an earlier full backup after which no history has diverged, up to this one. Release 0.8.0 and
   * earlier omit it.
   */
  readonly firstChain?: number | undefined
  /** The period that spans the lags which its chain has found so far. Release 0.8.0 and earlier omit it. */
  readonly lag?: Lag | undefined
  /** That of the store's `orbit.json`, if it has one. */
  readonly rewriteId?: string | undefined
  /** Set if the store's directory has recorded this backup (backed-up.ts). */
  readonly isMarked?: true | undefined
  /** In Unix milliseconds. */
  readonly startedAt: number
  readonly finishedAt: number
  /** The store had written nothing after `end` before this time. A replica, and release 0.8.0 and earlier, omit it. */
  readonly currentAt?: number | undefined
  /** Set if the store wrote nothing after `end` until `finishedAt`, whatever times its later writes have. */
  readonly wasIdle?: true | undefined
  readonly end: LogEnd
  /**
   * The oldest state that can be restored from this backup's files alone. An archive copies this field from the
   * preceding full or incremental backup.
   */
  readonly oldest: { readonly revision: number; readonly time: number }
  /** The histories that the store had started by `end`, oldest first. Release 0.4.0 and earlier omit it. */
  readonly histories?: readonly HistoryStart[]
  /** In a full or incremental backup of a shard. Release 0.5.0 and earlier omit it. */
  readonly shardState?: ShardState | undefined
  /** The options in the store's record of settings, if it has any. Release 0.7.0 and earlier omit it. */
  readonly settings?: SettingsRecord['options'] | undefined
  /** The store's own manifest. Absent in an archive, which holds only part of the log. */
  readonly contents?: HeldContents
  /** All files of the store or, in an archive, the log segments that it copied from. */
  readonly files: readonly BackedUpFile[]
  /** The pieces that it copied, and those inherited from the archives that it replaced. */
  readonly pieces: readonly Piece[]
  /**
   * The cold-tier objects that this backup's files may point to, except those that earlier manifests of the chain list.
   * Absent if unknown.
   */
  readonly coldObjects?: readonly BackedUpColdObject[] | undefined
  /** Bytes copied by this backup. `bytesTotal` is the size of all the store's files and, unless it is an archive, its cold objects. */
  readonly bytesCopied: number
  readonly bytesTotal: number
}

/** A manifest or `SetMember` record that cannot be read, because it is damaged or has a newer format. */
export interface Unreadable {
  readonly key: string
  readonly error: Error
}

/** A store's readable and unreadable manifests, each in sequence order. */
export interface StoreBackups {
  readonly manifests: readonly Manifest[]
  readonly unreadable: readonly Unreadable[]
  /** The log with which later leaders have continued the store's archive. */
  readonly parts?: readonly LogPart[]
  /** Present if `manifests` are only the newest. It returns those that a restore point needs, or throws a `Miss`. */
  readonly around?: (moment: Moment) => StoreBackups
  /** Present if the store may have further manifests. It returns all of them, or throws a `Miss`. */
  readonly all?: () => StoreBackups
}

const malformed = 'it is not a manifest'

/** Validates a manifest read from `key`, and returns the problem, if any. File paths are built from its fields. */
export function problemOf(value: unknown, key: string): string | undefined {
  const { storeId, sequence, kind, chain, end, oldest, contents, files, pieces } = (value ?? {}) as Partial<Manifest>
  const hasCounts = [sequence, chain, end?.position, end?.revision, end?.time, oldest?.revision, oldest?.time].every(
    isCount,
  )
  if (!hasCounts || !/^[0-9a-f]{32}$/.test(storeId ?? '')) return malformed
  if (manifestKey(storeId as string, sequence as number) !== key) return 'it is the manifest of another backup'
  if ((contents === undefined) !== (kind === 'archive') || !hasValidHistory(value as Manifest)) return malformed
  const listed: unknown[] = [files, pieces, contents === undefined ? [] : contents.sorted]
  if (!listed.every(Array.isArray)) return malformed
  const isFile = (file: Partial<BackedUpFile>): boolean =>
    (file.kind === 'log' || file.kind === 'sorted' || file.kind === 'table') &&
    isCount(file.number) &&
    isCount(file.seed)
  const isValid =
    (files ?? []).every((file) => isFile(file) && isCount(file.bytes)) &&
    (pieces ?? []).every((piece) => {
      const { from, to, crc32c, sequence: copiedBy } = piece
      return isFile(piece as Partial<BackedUpFile>) && [from, to, crc32c, copiedBy].every(isCount) && from < to
    }) &&
    (contents === undefined || (isCount(contents.logStart) && contents.sorted.every(({ number }) => isCount(number))))
  return isValid ? undefined : malformed
}

/** These numbers decide which history a restore takes. */
function hasValidHistory(manifest: Manifest): boolean {
  const { currentAt = 0, firstChain = 0, parent = 0, chainNumber = 0, orderedFrom = 0, divergence, lag } = manifest
  const ofDivergence = divergence === undefined ? [] : [divergence?.time, divergence?.sharedUntil]
  const ofLag = lag === undefined ? [] : [lag?.from, lag?.until]
  return [currentAt, firstChain, parent, chainNumber, orderedFrom, ...ofDivergence, ...ofLag].every(Number.isFinite)
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

/** A full or incremental backup, which can be the base of a restore. */
export type CompleteManifest = Manifest & { readonly contents: HeldContents }

export function isComplete(manifest: Manifest): manifest is CompleteManifest {
  return manifest.contents !== undefined
}

const sequenceDigits = 12
/**
 * After the first backup, full and incremental backups take sequence numbers that are multiples of this. The numbers in
 * between are left for log archives that finish while such a backup is still running.
 */
const sequenceStep = 10_000

/** The sequence number of the next backup. A retry gets the same number. */
export function nextSequence(kind: BackupKind, newest: number): number {
  return kind === 'archive' || newest === 0 ? newest + 1 : (Math.floor(newest / sequenceStep) + 1) * sequenceStep
}

/** False if the sequence number in a manifest's key is that of a log archive. */
export function mayBeComplete(key: string): boolean {
  const sequence = sequenceOf(key)
  return sequence === 1 || sequence % sequenceStep === 0
}

/** The key of the marker object which shows that a store has backups here. */
export function storeKey(storeId: string): string {
  return `stores/${storeId}`
}

export function manifestPrefix(storeId: string): string {
  return `${storeId}/manifests/`
}

export function manifestKey(storeId: string, sequence: number): string {
  return `${manifestPrefix(storeId)}${digits(sequence)}`
}

export function dataPrefix(storeId: string): string {
  return `${storeId}/data/`
}

/** The key prefix of all pieces that one backup copied. */
export function sequencePrefix(storeId: string, sequence: number): string {
  return `${dataPrefix(storeId)}${digits(sequence)}-`
}

/** The object key of a piece. `keyId` identifies the encryption key, if any. */
export function pieceKey(storeId: string, piece: Piece, keyId: string | undefined): string {
  const { kind, number, from, to, sequence } = piece
  const sum = piece.crc32c.toString(16).padStart(8, '0')
  const name = `${number}.${kind}-${from}-${to}-${sum}${keyId === undefined ? '' : `-${keyId}`}`
  return `${sequencePrefix(storeId, sequence)}${name}`
}

/** The mark is listed with its piece, so a backup needs no further request to find it. */
export function damageMarkOf(pieceKey: string): string {
  return `${pieceKey}-damaged`
}

export function coldPrefix(storeId: string): string {
  return `${storeId}/cold/`
}

export function coldKey(storeId: string, object: string): string {
  return coldPrefix(storeId) + object
}

export function readMarkPrefix(storeId: string): string {
  return `${storeId}/read/`
}

/** The key of the mark which shows that a full backup has been read back. */
export function readMarkKey(storeId: string, sequence: number): string {
  return readMarkPrefix(storeId) + digits(sequence)
}

/** Extracts the encryption key's id from a piece's object key. Returns undefined if the piece is not encrypted. */
export function keyIdOf(pieceKey: string): string | undefined {
  return pieceKey.replace(/-damaged$/, '').split('-')[5]
}

/** At most four key prefixes, which cover the pieces that backups `first` to `last` copied and few others. */
export function rangePrefixes(storeId: string, first: number, last: number): string[] {
  const openDigits = Math.max(1, Math.ceil(Math.log10((last - first + 1) / 3)))
  const step = 10 ** openDigits
  const prefixes: string[] = []
  for (let sequence = first - (first % step); sequence <= last; sequence += step)
    prefixes.push(dataPrefix(storeId) + digits(sequence).slice(0, -openDigits))
  return prefixes
}

/** The sequence number in the key of a manifest or piece. */
export function sequenceOf(key: string): number {
  return Number.parseInt(key.slice(key.lastIndexOf('/') + 1, key.lastIndexOf('/') + 1 + sequenceDigits), 10)
}

/** The name of a store's file, as shown in messages. */
export function fileName({ kind, number }: Pick<BackedUpFile, 'kind' | 'number'>): string {
  return `${String(number).padStart(10, '0')}.${kind}`
}

/** Identifies a file uniquely, even if its name is reused. */
export function fileId({ kind, number, seed }: Omit<BackedUpFile, 'bytes'>): string {
  return `${kind}-${number}-${seed}`
}

/** The lengths of a backup's log segments that can no longer grow, by `fileId`. */
export function sealedLengths(manifest: Manifest | undefined): Map<string, number> {
  const sealed = manifest?.files.filter(({ kind, number }) => kind === 'log' && number < manifest.end.segment)
  return new Map(sealed?.map((file) => [fileId(file), file.bytes]))
}

function digits(sequence: number): string {
  return String(sequence).padStart(sequenceDigits, '0')
}
