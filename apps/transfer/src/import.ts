/**
 * Writes a reader's records to a target in batches. Each batch also carries the import's progress record.
 *
 * Memory is bounded by what the reader holds, the batch being filled, and `batchesInFlightMax` unacknowledged batches.
 *
 * Invariant: every entry before the recorded position is stored. No batch is sent after one has failed, and a target
 * stores no progress behind a batch in flight that fails.
 *
 * Only a server knows its limit on values. To skip the records above it, an import first sends the largest value of a
 * batch by itself, unless the server has accepted one of that size.
 *
 * Only the store knows whether its indexes take a record. Such records are written ahead of their batch's progress record, so that
 * a refused one is treated like any other invalid record.
 */

import { MiB, raceAbort } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import type { Clock } from '@orbitkv/runtime'
import type { Entry } from './formats/mapping.ts'
import { isIndexed } from './keyspaces/refusals.ts'
import { serverValueBytesMax, valueProblem } from './limits.ts'
import type { ImportCounts } from './progress-record.ts'
import type { Rejects } from './rejects.ts'
import type { SiftedReport, Target } from './targets/target.ts'

export const batchEntriesMax = 1000
export const batchBytesMax = 1 * MiB
export const batchesInFlightMax = 4

/** A reader's position. Each kind of source adds the fields that it needs to resume. */
export interface RecordCount {
  /** Records read so far, including rejected ones. */
  readonly records: number
}

interface AnyFault {
  readonly problem: string
  /** Stops the import even with `--on-error skip`. */
  readonly isFatal?: boolean
}

/** A source of records. The caller may stop after any record, and a new reader can resume from `position`. */
export interface Records<Position extends RecordCount, Fault> {
  /** The position after the last record returned. */
  readonly position: Position
  /** Returns the next entry or rejected record, or undefined if the caller must first read input with `more`. */
  next(): { readonly entry: Entry } | Fault | undefined
  /** Returns a function that describes the entry that `next` has just returned as a rejected record, now or later. */
  rejecter(): (problem: string) => Fault
  /** Reads more input. Resolves to false at the end. */
  more(): Promise<boolean>
}

export interface ImportTarget extends Pick<Target, 'valueBytesMax' | 'write' | 'writeIfFits'> {
  /** Stores entries of keyspaces with indexes. Unless `goesOn` is set, it may leave out those after a refused one. */
  writeIndexed?(entries: readonly Entry[], goesOn: boolean): Promise<SiftedReport>
}

/** An entry that an index may refuse, and the state of the import before it. */
interface Indexed<Position, Fault> {
  readonly faultOf: (problem: string) => Fault
  readonly position: Position
  readonly expired: number
}

export interface ImportJob<Position extends RecordCount, Fault extends AnyFault> {
  readonly reader: Records<Position, Fault>
  readonly target: ImportTarget
  readonly clock: Clock
  readonly signal: AbortSignal
  /** Receives rejected records. If undefined, the first one stops the import. */
  readonly rejects: Rejects<Fault> | undefined
  /** Builds the error for a rejected record that stops the import. */
  readonly refuse: (fault: Fault) => Error
  readonly counts: ImportCounts
  /** Builds the progress record; undefined if the import is not resumable. */
  readonly progressEntry: ((position: Position, counts: ImportCounts, rejectsBytes: number) => Entry) | undefined
  readonly report: (position: Position, counts: ImportCounts) => void
}

export interface ImportResult<Position> {
  readonly counts: ImportCounts
  readonly position: Position
  /** False if the import was aborted before the end of the input. */
  readonly finished: boolean
}

/**
 * Copies the reader's records to the target, and resolves once every submitted entry is acknowledged. Throws the errors
 * of `refuse` and of the target.
 */
export async function runImport<Position extends RecordCount, Fault extends AnyFault>(
  job: ImportJob<Position, Fault>,
): Promise<ImportResult<Position>> {
  const { reader, rejects, signal, target } = job
  const counts = { ...job.counts }
  const inFlight: Promise<void>[] = []
  let failure: unknown
  let batch: Entry[] = []
  let batchBytes = 0
  let position = reader.position
  let committed = position
  let acceptedBytes = 0
  /** The entries of the batch whose values are larger than `acceptedBytes`. */
  const untried = new Map<Entry, (problem: string) => Fault>()
  const indexed = new Map<Entry, Indexed<Position, Fault>>()
  // A server may have stored batches behind the saved progress. Their records would count as replacing themselves.
  const isResumedOnServer = position.records > 0 && target.valueBytesMax === undefined
  const repeatedUpTo = isResumedOnServer ? position.records + batchesInFlightMax * batchEntriesMax : 0

  /** Takes out of the batch the entries that are too large, and the largest other one, which it stores. */
  const rejectOversized = async (): Promise<void> => {
    if (untried.size === 0) return
    await Promise.all(inFlight.splice(0))
    if (failure !== undefined) throw failure
    const problems = new Map<Entry, string>()
    let stored: Entry | undefined
    for (const entry of [...untried.keys()].sort((a, b) => b.value.length - a.value.length)) {
      // A server ends the connection instead of refusing such a value.
      const problem = valueProblem(entry.value.length, serverValueBytesMax)
      const outcome = problem === undefined ? await target.writeIfFits!(entry) : { problem }
      if ('problem' in outcome) {
        problems.set(entry, outcome.problem)
        continue
      }
      stored = entry
      acceptedBytes = entry.value.length
      if (committed.records >= repeatedUpTo) counts.replaced += outcome.replaced
      break
    }
    for (const [entry, faultOf] of untried) if (problems.has(entry)) rejects!.add(faultOf(problems.get(entry)!))
    untried.clear()
    counts.stored -= problems.size
    counts.rejected += problems.size
    batch = batch.filter((entry) => !problems.has(entry))
    // If the batch has this key again, it keeps the entry too, so that the last value wins.
    if (stored !== undefined && batch.every((entry) => entry === stored || !haveOneKey(entry, stored)))
      batch.splice(batch.indexOf(stored), 1)
    else if (stored !== undefined && committed.records >= repeatedUpTo) counts.replaced--
  }

  /** Stores the entries that an index may refuse, and takes them out of the batch. A refusal without `rejects` ends the import. */
  const writeIndexed = async (): Promise<void> => {
    if (indexed.size === 0) return
    await Promise.all(inFlight.splice(0))
    if (failure !== undefined) throw failure
    const { replaced, refused } = await target.writeIndexed!([...indexed.keys()], rejects !== undefined)
    if (committed.records >= repeatedUpTo) counts.replaced += replaced
    let stop: Fault | undefined
    for (const [entry, before] of indexed) {
      const problem = refused?.get(entry)
      if (problem === undefined) continue
      if (rejects === undefined) {
        // The next run resumes at the refused record.
        counts.stored -= batch.splice(batch.indexOf(entry)).length
        counts.expired = before.expired
        position = before.position
        stop = before.faultOf(problem)
        break
      }
      rejects.add(before.faultOf(problem))
      counts.stored--
      counts.rejected++
    }
    batch = batch.filter((entry) => !indexed.has(entry))
    indexed.clear()
    if (stop === undefined) return
    await drain()
    throw job.refuse(stop)
  }

  const commit = async (): Promise<void> => {
    if (position.records === committed.records) return
    await rejectOversized()
    await writeIndexed()
    await rejects?.flush()
    if (failure !== undefined) throw failure
    const entries = batch
    const upTo = position
    const mayRepeat = committed.records < repeatedUpTo
    if (job.progressEntry !== undefined) entries.push(job.progressEntry(upTo, counts, rejects?.bytes ?? 0))
    batch = []
    batchBytes = 0
    committed = upTo
    if (entries.length > 0) {
      inFlight.push(
        target.write(entries).then(
          ({ replaced }) => {
            if (!mayRepeat) counts.replaced += replaced
            job.report(upTo, counts)
          },
          (error: unknown) => {
            failure ??= error
          },
        ),
      )
    }
    while (inFlight.length >= batchesInFlightMax) await inFlight.shift()
    if (failure !== undefined) throw failure
  }

  const drain = async (): Promise<void> => {
    await commit()
    await Promise.all(inFlight.splice(0))
    if (failure !== undefined) throw failure
  }

  try {
    let finished = false
    while (!signal.aborted && !finished) {
      const step = reader.next()
      if (step === undefined) {
        finished = (await untilAborted(reader.more(), signal)) === false
        continue
      }
      if ('entry' in step) {
        const { entry } = step
        if (entry.expiresAt > 0 && entry.expiresAt <= job.clock.now()) {
          counts.expired++
        } else {
          if (isIndexed(entry)) indexed.set(entry, { faultOf: reader.rejecter(), position, expired: counts.expired })
          else if (rejects !== undefined && target.writeIfFits !== undefined && entry.value.length > acceptedBytes)
            untried.set(entry, reader.rejecter())
          batch.push(entry)
          batchBytes += entry.key.length + entry.value.length
          counts.stored++
        }
      } else if (rejects === undefined || step.isFatal === true) {
        // Store the preceding records. The next run resumes at the rejected one.
        await drain()
        throw job.refuse(step)
      } else {
        // The rejected records keep their order.
        await rejectOversized()
        await writeIndexed()
        rejects.add(step)
        counts.rejected++
      }
      position = reader.position
      const heldBytes = batchBytes + (rejects?.pendingChars ?? 0)
      if (position.records - committed.records >= batchEntriesMax || heldBytes >= batchBytesMax) await commit()
    }
    await drain()
    return { counts, position: finished ? reader.position : position, finished }
  } finally {
    await Promise.all(inFlight)
  }
}

function haveOneKey(one: Entry, other: Entry): boolean {
  return one.destination === other.destination && compareKeys(one.key, other.key) === 0
}

/** Awaits `work`, or resolves to undefined on abort. Needed because a read from a pipe can block forever. */
export function untilAborted<Result>(work: Promise<Result>, signal: AbortSignal): Promise<Result | undefined> {
  return raceAbort<Result | undefined>(work, signal, () => undefined)
}
