/**
 * Keeps an attempt (loads.ts in @orbitkv/engine) from faulting on the pages of a mapped segment. A reader requires the
 * bytes that it is about to touch. If they are on disk, an asynchronous read brings them into the page cache, and the
 * reader gets a miss. Adjacent pages that are required in one turn are read together.
 *
 * A load changes no state of the store, so it is harmless if its segment is truncated, compacted or closed meanwhile.
 */

/// <reference lib="es2024.promise" />

import { KiB, MiB } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { isUnreadable, realClock } from '@orbitkv/runtime'
import { batchHeaderBytes } from './format.ts'
import { loadBatchHead, newBatchHead } from './scan.ts'
import type { Segment } from './segment.ts'

/** The unit of loading. Larger pages of the system only make some loads redundant. */
const pageBytes = 4 * KiB
const readBytesMax = 128 * KiB
/** The most bytes that a walk over the log loads ahead. */
const walkBytesMax = 1 * MiB
/** For this long after a load has failed, its readers get the error. After a bad sector they go on, and find damage. */
const failureMs = 1000

interface Span {
  readonly segment: Segment
  start: number
  end: number
}

interface Load extends Span {
  readonly loaded: PromiseWithResolvers<void>
}

/** Only the page cache keeps what is loaded, so all reads share one target. */
let discarded: Uint8Array | undefined
/** The newest load, until it starts. */
let queued: Load | undefined
const failures = new WeakMap<Segment, Span & { readonly error: unknown; readonly untilMs: number }>()
/** The pages that were last found in memory, which one attempt does not ask about twice. */
const resident = { attempt: -1, seed: 0, number: 0, start: 0, end: 0 }
const head = newBatchHead()

/**
 * Throws a miss unless the segment's bytes from `start` to `end` are in memory. The load reaches to `loadEnd`. Call it only
 * if `Loads.mayMiss` is true.
 */
export function requireBytes(segment: Segment, start: number, end: number, loadEnd: number = end): void {
  const { mapping, number, seed } = segment
  const isKnown = resident.attempt === Loads.attempts && resident.number === number && resident.seed === seed
  if (mapping?.isResident === undefined || (isKnown && start >= resident.start && end <= resident.end)) return
  // A damaged record may claim any length.
  const first = start - (start % pageBytes)
  let last = pageEnd(segment, end)
  const loadLast = pageEnd(segment, Math.max(end, loadEnd))
  // A record that probably ends on the next page would otherwise cost a second system call.
  if (loadLast === last + pageBytes && mapping.isResident(first, loadLast - first)) last = loadLast
  else if (last > first && !mapping.isResident(first, last - first) && mayLoad(segment, first, last)) {
    Loads.throwMiss(load(segment, first, loadLast))
  }
  if (!isKnown || first < resident.start || first > resident.end) resident.start = first
  resident.attempt = Loads.attempts
  resident.number = number
  resident.seed = seed
  resident.end = last
}

/** Inside an attempt, throws a miss unless the batch at an offset and the log that follows it are in memory. */
export function requireBatch(segment: Segment, offset: number): void {
  if (!Loads.mayMiss || segment.mapping === undefined) return
  const loadEnd = offset + Math.min(Loads.readAhead * pageBytes, walkBytesMax)
  requireBytes(segment, offset, offset + batchHeaderBytes, loadEnd)
  loadBatchHead(segment.words, offset, head)
  requireBytes(segment, offset, offset + head.batchBytes, loadEnd)
}

function pageEnd({ bytes }: Segment, offset: number): number {
  return Math.min(Math.ceil(offset / pageBytes) * pageBytes, bytes.length)
}

function mayLoad(segment: Segment, start: number, end: number): boolean {
  const failure = failures.get(segment)
  if (failure === undefined || start >= failure.end || end <= failure.start) return true
  if (realClock.monotonic() >= failure.untilMs) return true
  if (isUnreadable(failure.error)) return false
  throw failure.error
}

/** A load starts when the next one cannot join it, or else in a microtask. The disk then works while the turn finds more misses. */
function load(segment: Segment, start: number, end: number): Promise<void> {
  if (queued?.segment === segment && start <= queued.end && end >= queued.start) {
    queued.start = Math.min(queued.start, start)
    queued.end = Math.max(queued.end, end)
    return queued.loaded.promise
  }
  if (queued === undefined) void Promise.resolve().then(startQueued)
  else startQueued()
  queued = { segment, start, end, loaded: Promise.withResolvers() }
  return queued.loaded.promise
}

function startQueued(): void {
  if (queued !== undefined) void read(queued)
  queued = undefined
}

async function read({ segment, start, end, loaded }: Load): Promise<void> {
  discarded ??= new Uint8Array(readBytesMax)
  const reads: Promise<number>[] = []
  for (let at = start; at < end; at += readBytesMax) {
    reads.push(segment.file.readAsync(discarded, 0, Math.min(readBytesMax, end - at), at))
  }
  try {
    await (reads.length === 1 ? reads[0] : Promise.all(reads))
  } catch (error) {
    const untilMs = realClock.monotonic() + failureMs
    const earlier = failures.get(segment)
    const isRecent = earlier !== undefined && earlier.untilMs > untilMs - failureMs
    const span = isRecent ? { start: Math.min(start, earlier.start), end: Math.max(end, earlier.end) } : { start, end }
    failures.set(segment, { segment, ...span, error, untilMs })
  }
  loaded.resolve()
}
