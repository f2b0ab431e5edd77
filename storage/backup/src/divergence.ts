/**
 * Finds where a store's history leaves that of its backups. Spec: docs/formats/backup-v1.md
 *
 * Example: a store is backed up at 9:00. A repair loses its writes since 1:00. It takes a write at 11:00, and is backed up at
 * 12:00. The two histories share the writes until 1:00, and the new one is live from 11:00.
 *
 * A newer copy that is put back contradicts nothing, and continues the log. Its writes are older than a backup that lacks them,
 * which is recorded as a lag. Writes under a clock that was set back look the same.
 */

import { KiB } from '@orbitkv/base'
import type { FilesHold, HeldFile } from '@orbitkv/engine'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes } from '@orbitkv/log'
import { type Disk, readOrZerosAsync } from '@orbitkv/runtime'
import { historyOf } from './log-parts.ts'
import type { Divergence, Lag, LogEnd, Manifest } from './manifest.ts'

type BatchHead = Pick<LogEnd, 'time' | 'revision'>

const readBytes = 256 * KiB

/** For a backup that starts at `now`, and whose log does not continue `earlier`. It reads at most one whole segment. */
export async function findDivergence(
  disk: Disk,
  { files, contents }: FilesHold,
  earlier: readonly Manifest[],
  now: number,
): Promise<Divergence> {
  const liveUntil = lastSeenLive(earlier)
  let time = now
  for (const file of files.filter(({ kind }) => kind === 'log').reverse()) {
    let sharedUntil: number | undefined
    for await (const { time: written } of batchHeads(disk, file)) {
      if (written > liveUntil) {
        time = Math.min(time, written)
        break
      }
      sharedUntil = written
    }
    if (sharedUntil !== undefined) return { time, sharedUntil }
  }
  return boundedBy(contents.base.time, liveUntil, time)
}

/** For a backup whose log does not contradict `previous`. It reads only the batches just after that one's end. */
export async function findLag(disk: Disk, hold: FilesHold, previous: Manifest): Promise<Lag | undefined> {
  const { currentAt, finishedAt, wasIdle } = previous
  if (currentAt === undefined || hold.currentAt === undefined || !isAfter(hold, previous)) return undefined
  const from = await firstTimeAfter(disk, hold, previous)
  return from < (wasIdle ? finishedAt : currentAt) ? { from, until: currentAt } : undefined
}

/** Each backup of a live store's snapshots finds a lag, so a list of them would grow with the chain. */
export function joinLags(one: Lag | undefined, other: Lag | undefined): Lag | undefined {
  if (one === undefined || other === undefined) return one ?? other
  return { from: Math.min(one.from, other.from), until: Math.max(one.until, other.until) }
}

/** It is false for the store's own batches that reuse the time of the one before. */
function isAfter({ time, revision }: BatchHead, { end, wasIdle }: Manifest): boolean {
  return time > end.time || (wasIdle === true && revision > end.revision)
}

/** If compaction has removed the batch, it gives a later time. */
async function firstTimeAfter(disk: Disk, { files, contents, time }: FilesHold, previous: Manifest): Promise<number> {
  const { end } = previous
  if (contents.base.time > end.time) return contents.base.time
  for (const file of files.filter(({ kind, number }) => kind === 'log' && number >= end.segment)) {
    for await (const head of batchHeads(disk, file, file.number === end.segment ? end.bytes : undefined)) {
      if (isAfter(head, previous)) return head.time
    }
  }
  return time
}

/**
 * The divergence with which a full backup starts, if any. For a manifest that records none, it is what the manifests
 * alone show. A forced recovery is none, because it has revisions of its own.
 */
export function divergenceOf(full: Manifest, earlier: readonly Manifest[]): Divergence | undefined {
  const previous = earlier.at(-1)
  if (previous === undefined) return undefined
  const { histories = [] } = full
  if (historyOf(histories) > historyOf(previous.histories ?? []) && histories.at(-1)!.cause === 'recovery')
    return undefined
  if (full.divergence !== undefined) return full.divergence
  if (full.follows || (full.contents?.base.position ?? 0) > previous.end.position) return undefined
  return boundedBy(full.end.time, lastSeenLive(earlier), full.startedAt)
}

/** Adds `firstChain` to a full backup that belongs to the same history as `chain`, the one before it. */
export function withFirstChain(manifest: Manifest, chain: readonly Manifest[]): Manifest {
  const [full] = chain
  if (manifest.kind !== 'full' || full === undefined || divergenceOf(manifest, chain) !== undefined) return manifest
  return { ...manifest, firstChain: full.firstChain ?? full.sequence }
}

/** If the only known write is later than the old history, the new one may have begun at any time since. */
function boundedBy(writtenAt: number, liveUntil: number, timeMax: number): Divergence {
  const time = writtenAt > liveUntil ? Math.min(liveUntil + 1, timeMax) : timeMax
  return { time, sharedUntil: Math.min(writtenAt, liveUntil) }
}

/** The archive before the last manifest may have been made beside it, and reach further. */
export function lastSeenLive(manifests: readonly Manifest[]): number {
  return Math.max(...manifests.slice(-2).flatMap(({ startedAt, end }) => [startedAt, end.time]))
}

/** Ends early at damage, which the copy then reports. */
async function* batchHeads(
  disk: Disk,
  { path, bytes }: HeldFile,
  start = segmentHeaderBytes,
): AsyncGenerator<BatchHead> {
  const file = disk.open(path, 'read')
  const buffer = Buffer.alloc(readBytes)
  try {
    for (let offset = start; offset < bytes; ) {
      const length = await readOrZerosAsync(file, buffer, 0, Math.min(readBytes, bytes - offset), offset)
      if (length < batchHeaderBytes) return
      let at = 0
      while (at + batchHeaderBytes <= length) {
        const batchBytes = buffer.readUInt32LE(at + batchHeader.batchBytes)
        if (buffer.readUInt32LE(at + batchHeader.magic) !== batchMagic || batchBytes < batchHeaderBytes) return
        const field = (place: number): number => Number(buffer.readBigUInt64LE(at + place))
        yield { time: field(batchHeader.time), revision: field(batchHeader.revision) }
        at += batchBytes
      }
      offset += at
    }
  } finally {
    file.close()
  }
}
