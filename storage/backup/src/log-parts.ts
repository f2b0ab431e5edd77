/**
 * Log parts: runs of batches with which any replica of a shard continues the archive of another. Spec:
 * docs/formats/backup-log-v1.md
 *
 * Replicas have different files, but within one history they have the same committed batch at each position. A part
 * therefore names positions only, and parts may overlap each other and the files. Its key says all that a plan needs.
 */

import { MiB } from '@orbitkv/base'
import type { HistoryStart } from '@orbitkv/engine'
import { encodeHeader, type LogBase, newBatchHead, readBatchHead, segmentHeaderBytes } from '@orbitkv/log'
import { backupErrors } from './errors.ts'
import type { BackupRepository } from './repository.ts'

export interface LogPart {
  readonly vault: BackupRepository
  readonly key: string
  /** The first revision of its history, or 0. */
  readonly history: number
  /** The position before its first batch. */
  readonly after: number
  readonly end: LogBase
  readonly bytes: number
  /** Whether it is the last batch that a shard shares with the one from which it was split. */
  readonly isFork: boolean
  /** Set if it is the first part of a history that a recovery began. */
  readonly branch?: Branch | undefined
}

export interface Branch {
  /** The revision before the part's first batch. The backups of an earlier history restore it. */
  readonly from: number
  /** The last revision of that history in the branch. */
  readonly parent: number
  /** When the history began. */
  readonly time: number
}

/** The positions that a restore takes from a part. */
export interface PlannedPart {
  readonly part: LogPart
  readonly after: number
  readonly last: number
}

/** Shipped batches begin with a magic number and the seed of their checksums. */
const prefixBytes = 8
/** Parts with the same seed are joined into log segments of about this size. */
const segmentBytes = 16 * MiB

export function partsPrefix(storeId: string): string {
  return `${storeId}/log-1/`
}

/** A history that keeps positions abandons nothing of its own cluster's log, so the archive goes on through it. */
export function historyOf(histories: readonly HistoryStart[]): number {
  return histories.findLast(({ keepsPositions }) => !keepsPositions)?.revision ?? 0
}

/** Undefined if the key is not that of a part. */
export function parsePart(vault: BackupRepository, key: string): LogPart | undefined {
  const match = /\/(\d{1,16}(?:-\d{1,16}){5})(?:(-fork)|-branch((?:-\d{1,16}){3}))?$/.exec(key)
  if (match === null) return undefined
  const [history, after, position, revision, time, bytes] = match[1].split('-').map(Number)
  const part = { vault, key, history, after, end: { position, revision, time }, bytes, isFork: match[2] !== undefined }
  if (match[3] === undefined) return part
  const [, from, parent, startedAt] = match[3].split('-').map(Number)
  return { ...part, branch: { from, parent, time: startedAt } }
}

/** Adds the batches of `ReplicaLog.read` in `(after, last]` to a store's archive. Resolves to the last one that it added. */
export async function writePart(
  vault: BackupRepository,
  storeId: string,
  part: Pick<LogPart, 'history' | 'after' | 'isFork' | 'branch'> & { readonly last: number },
  shipped: Uint8Array,
  signal: AbortSignal,
): Promise<LogBase> {
  const { history, after, last, isFork, branch } = part
  const { offset, end } = seek(shipped, seedOf(shipped), prefixBytes, last)
  const name = [history, after, end!.position, end!.revision, end!.time, offset].join('-')
  const suffix = (isFork ? '-fork' : '') + (branch ? `-branch-${branch.from}-${branch.parent}-${branch.time}` : '')
  await vault.writeObject(partsPrefix(storeId) + name + suffix, shipped.subarray(0, offset), signal)
  return end!
}

/** The unbroken run of parts after a position, up to the first whose end `isEnough`. */
export function partsAfter(
  parts: readonly LogPart[],
  history: number | undefined,
  position: number,
  isEnough: (end: LogBase) => boolean = () => false,
): PlannedPart[] {
  const run: PlannedPart[] = []
  for (const part of parts.toSorted((a, b) => a.after - b.after || b.end.position - a.end.position)) {
    const after = run.at(-1)?.last ?? position
    if (part.history !== history || part.after > after || part.end.position <= after) continue
    run.push({ part, after, last: part.end.position })
    if (isEnough(part.end)) break
  }
  return run
}

/** Reads and verifies a part. Throws `backup.damaged`, or an error of the object store. */
export async function readPart({ vault, key, after, end, bytes }: LogPart): Promise<Uint8Array> {
  const shipped = new Uint8Array(await vault.readObject(key))
  const found = shipped.length > prefixBytes ? seek(shipped, seedOf(shipped), prefixBytes, end.position) : undefined
  const isWhole = shipped.length === bytes && found?.offset === bytes && found.count === end.position - after
  if (isWhole && found.end?.position === end.position && found.end.revision === end.revision) return shipped
  throw backupErrors.damaged({ object: key, where: vault.where, problem: 'it does not hold the batches that it names' })
}

/** Yields the planned batches as log segments of a store, which are numbered from `number` on. */
export async function* segmentsOf(
  planned: readonly PlannedPart[],
  storeId: string,
  number: number,
): AsyncGenerator<Uint8Array> {
  let chunks: Uint8Array[] = []
  let seed: number | undefined
  let bytes = 0
  for (const { part, after, last } of planned) {
    const shipped = await readPart(part)
    if (seedOf(shipped) !== seed || bytes >= segmentBytes) {
      if (chunks.length > 0) yield new Uint8Array(Buffer.concat(chunks))
      seed = seedOf(shipped)
      bytes = 0
      chunks = [new Uint8Array(segmentHeaderBytes)]
      encodeHeader(chunks[0], { kind: 'log', number: number++, seed, createdAt: part.end.time, storeId })
    }
    const from = seek(shipped, seed, prefixBytes, after).offset
    chunks.push(shipped.subarray(from, seek(shipped, seed, from, last).offset))
    bytes += shipped.length
  }
  if (chunks.length > 0) yield new Uint8Array(Buffer.concat(chunks))
}

/** Passes the valid batches from `offset` up to the position `last`. Returns the offset after them, and the last one. */
export function seek(
  bytes: Uint8Array,
  seed: number,
  offset: number,
  last: number,
): { offset: number; count: number; end: LogBase | undefined } {
  const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2)
  const head = newBatchHead()
  let end: LogBase | undefined
  let count = 0
  for (; readBatchHead(bytes, words, seed, offset, bytes.length, head) && head.position <= last; count++) {
    end = { position: head.position, revision: head.revision, time: head.time }
    offset += head.batchBytes
  }
  return { offset, count, end }
}

function seedOf(shipped: Uint8Array): number {
  return new DataView(shipped.buffer, shipped.byteOffset).getUint32(4, true)
}
