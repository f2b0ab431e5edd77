/** A store's newest backup chain: a full backup and those that followed it. The next backup continues from its end. */

import { OrbitError } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import type { FilesHold } from '@orbitkv/engine'
import { batchHeader, batchHeaderBytes } from '@orbitkv/log'
import { type Disk, readOrZeros, withFile } from '@orbitkv/runtime'
import { findLostCopy } from './cold.ts'
import {
  type BackupKind,
  damageMarkOf,
  fileId,
  fileName,
  isComplete,
  type LogEnd,
  type Manifest,
  manifestKey,
  nextSequence,
  type Piece,
  rangePrefixes,
  sealedLengths,
  sequenceOf,
} from './manifest.ts'
import { PieceIndex } from './pieces.ts'
import type { BackupRepository } from './repository.ts'

/** How the log relates to the end of a backup: it continues it, continues after a gap, or has diverged from it. */
export type Continuation = 'follows' | 'gap' | 'diverged'

const tailBytes = 4096

export class Chain {
  readonly storeId: string
  /** In order, starting with the full backup. */
  readonly manifests: Manifest[]
  /** The sequence number of the newest manifest, or 0 if there is none. */
  sequence: number

  constructor(storeId: string, manifests: Manifest[], sequence: number) {
    this.storeId = storeId
    this.manifests = manifests
    this.sequence = sequence
  }

  /** Reads the chain backwards, from the newest manifest to the full backup. */
  static async read(repository: BackupRepository, storeId: string): Promise<Chain> {
    const keys = await repository.manifestKeys(storeId)
    const manifests: Manifest[] = []
    for (const key of keys.toReversed()) {
      const manifest = await repository.usableManifest(storeId, key)
      if (manifest === undefined) break
      manifests.unshift(manifest)
      if (manifest.kind === 'full') break
    }
    // A chain that lacks its full backup, or has an unreadable manifest, is not continued.
    const isWhole = manifests[0]?.kind === 'full' && manifests[0].sequence === manifests.at(-1)?.chain
    return new Chain(storeId, isWhole ? manifests : [], sequenceOf(keys.at(-1) ?? '/0'))
  }

  /** The key of a lost object, if any: a missing piece, or an unreadable manifest unless the chain has just been read. */
  async findLoss(repository: BackupRepository, isJustRead: boolean): Promise<string | undefined> {
    const { storeId } = this
    const manifests = [...this.manifests]
    const { unreadable } = await repository.history(
      storeId,
      isJustRead ? [] : manifests.map((one) => manifestKey(storeId, one.sequence)),
    )
    return (
      unreadable[0]?.key ??
      findLostPiece(
        repository,
        storeId,
        manifests.flatMap(({ pieces }) => pieces),
        new Map(),
      )
    )
  }

  /** Like `findLoss`, but it reads no manifest. The chain must not change meanwhile. */
  async findUnlisted(repository: BackupRepository): Promise<string | undefined> {
    const { storeId, manifests, pieces } = this
    const keys = new Set(await repository.manifestKeys(storeId))
    // A backup by another process may have replaced some manifests.
    const isOvertaken = [...keys].some((key) => sequenceOf(key) > this.sequence)
    const expected = isOvertaken ? manifests.filter(isComplete) : manifests
    const unlisted = expected.map(({ sequence }) => manifestKey(storeId, sequence)).filter((key) => !keys.has(key))
    // Only a file without its pieces shows that a manifest was lost before the chain was read.
    const uncovered = this.newestComplete?.files.find((file) => pieces.cover(file).end < file.bytes)
    return (
      (await repository.findAbsent(unlisted)) ??
      (uncovered && fileName(uncovered)) ??
      (await findLostPiece(
        repository,
        storeId,
        manifests.flatMap((manifest) => manifest.pieces),
      )) ??
      findLostCopy(repository, storeId, manifests)
    )
  }

  /**
   * Whether the target has a manifest after this chain's. The next one that any writer adds has one of two numbers. A request that
   * fails counts as no, because it must not stop a backup, and the next backup asks again.
   */
  async isOvertaken(repository: BackupRepository, signal: AbortSignal | undefined): Promise<boolean> {
    const has = (kind: BackupKind): Promise<boolean> =>
      repository.has(manifestKey(this.storeId, nextSequence(kind, this.sequence)), signal)
    try {
      return (await has('archive')) || (await has('full'))
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return false
    }
  }

  /** The fields that place the next manifest in order. */
  orderOf({ kind, sequence, finishedAt }: Manifest): Pick<Manifest, 'chainNumber' | 'orderedFrom'> {
    const { newest } = this
    const isInOrder = newest === undefined ? this.sequence === 0 : newest.finishedAt <= finishedAt
    const orderedFrom = isInOrder ? newest?.orderedFrom : sequence
    const chainNumber = (newest?.chainNumber ?? 0) + Number(kind === 'full')
    return { chainNumber, ...(orderedFrom !== undefined && { orderedFrom }) }
  }

  /** The key of the full backup's manifest, if the target no longer has it. The rest of the chain is then of no use. */
  findLostStart(repository: BackupRepository): Promise<string | undefined> {
    return repository.findAbsent(this.manifests.slice(0, 1).map(({ sequence }) => manifestKey(this.storeId, sequence)))
  }

  get newest(): Manifest | undefined {
    return this.manifests.at(-1)
  }

  /** The newest full or incremental backup. */
  get newestComplete(): Manifest | undefined {
    return this.manifests.findLast(isComplete)
  }

  get newestFull(): Manifest | undefined {
    return this.manifests[0]
  }

  /**
   * The log archives that an incremental backup replaces: those made since the last gap in the log that end at or
   * before `position`.
   */
  archivesUpTo(position: number): readonly Manifest[] {
    const since = this.manifests.findLastIndex(({ follows }) => !follows)
    return this.manifests.filter((one, i) => i >= since && !isComplete(one) && one.end.position <= position)
  }

  get pieces(): PieceIndex {
    return new PieceIndex(this.manifests.flatMap(({ pieces }) => pieces))
  }

  /** The cold objects that it lists as copied. */
  get coldObjectIds(): Set<string> {
    return new Set(
      this.manifests.flatMap(({ coldObjects = [] }) => coldObjects.flatMap(({ id, isCopied }) => (isCopied ? id : []))),
    )
  }

  add(manifest: Manifest): void {
    if (manifest.kind === 'full') this.manifests.length = 0
    this.manifests.push(manifest)
    this.sequence = manifest.sequence
  }
}

/** The key of a piece that the target lacks or has marked as damaged. With `sizes`, also of one that is cut short. */
export async function findLostPiece(
  repository: BackupRepository,
  storeId: string,
  pieces: readonly Piece[],
  sizes?: Map<string, number>,
): Promise<string | undefined> {
  if (pieces.length === 0) return undefined
  const unseen = new Set(pieces.map((piece) => repository.pieceKey(storeId, piece)))
  const marks = new Map(Array.from(unseen, (key) => [damageMarkOf(key), key]))
  const sequences = pieces.map(({ sequence }) => sequence).sort((a, b) => a - b)
  for (const prefix of rangePrefixes(storeId, sequences[0], sequences[sequences.length - 1])) {
    for await (const key of repository.objects.list(prefix, { sizes })) {
      if (marks.has(key)) return marks.get(key)
      unseen.delete(key)
    }
  }
  const short = pieces.find((one) =>
    repository.isCutShort(sizes?.get(repository.pieceKey(storeId, one)), one.to - one.from),
  )
  return short === undefined ? repository.findAbsent(unseen) : repository.pieceKey(storeId, short)
}

/** Whether the listing shows every piece and cold copy of a full backup, in its whole length and without a mark of damage. */
export async function isListedWhole(repository: BackupRepository, full: Manifest): Promise<boolean> {
  const { storeId, pieces } = full
  const lost = await findLostPiece(repository, storeId, pieces, new Map())
  return (lost ?? (await findLostCopy(repository, storeId, [full]))) === undefined
}

export function continuation(disk: Disk, chain: Chain, hold: FilesHold): Continuation {
  const { end: before, rewriteId } = chain.newest!
  if (rewriteId !== hold.rewriteId || before.position > hold.position) return 'diverged'
  // A repair by release 0.8.0 or earlier shows only in the lengths of the segments.
  const sealed = sealedLengths(chain.newestComplete)
  if (hold.files.some((file) => (sealed.get(fileId(file)) ?? file.bytes) !== file.bytes)) return 'diverged'
  const { base } = hold.contents
  const file = hold.files.find(({ kind, number }) => kind === 'log' && number === before.segment)
  if (file === undefined) {
    if (base.position > before.position) return 'gap'
    const isSame = base.position === before.position && base.revision === before.revision && base.time === before.time
    return isSame ? 'follows' : 'diverged'
  }
  if (file.seed !== before.seed || file.bytes < before.bytes || !hasBatch(disk, file.path, before)) return 'diverged'
  return tailChecksum(disk, file.path, before.bytes) === before.tail ? 'follows' : 'diverged'
}

/** Two histories may end with the same large value, so the tail alone does not identify a batch. */
function hasBatch(disk: Disk, path: string, { batchOffset, position, time }: LogEnd): boolean {
  if (batchOffset === undefined) return true
  const header = Buffer.alloc(batchHeaderBytes)
  withFile(disk, path, (file) => readOrZeros(file, header, 0, header.length, batchOffset))
  const field = (offset: number): number => Number(header.readBigUInt64LE(offset))
  return field(batchHeader.position) === position && field(batchHeader.time) === time
}

/** The end of the log in a set of pinned files. */
export function logEndOf(disk: Disk, { files, position, revision, time, batchOffset }: FilesHold): LogEnd {
  const last = files.findLast(({ kind }) => kind === 'log')
  if (last === undefined) return { position, revision, time, segment: 0, seed: 0, bytes: 0, tail: 0 }
  const { number: segment, seed, path, bytes } = last
  return { position, revision, time, segment, seed, bytes, tail: tailChecksum(disk, path, bytes), batchOffset }
}

function tailChecksum(disk: Disk, path: string, end: number): number {
  return withFile(disk, path, (file) => {
    const bytes = new Uint8Array(Math.min(tailBytes, end))
    const read = readOrZeros(file, bytes, 0, bytes.length, end - bytes.length)
    return crc32c(0, bytes, 0, read)
  })
}
