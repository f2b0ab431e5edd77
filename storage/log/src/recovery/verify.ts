/**
 * Verifies every byte of a store on disk, one segment at a time (check-segment.ts), and checks that batch positions are
 * contiguous across segments.
 */

import type { Fault, VerifyReport } from '@orbitkv/engine'
import { memoryBytesPerStore } from '@orbitkv/runtime'
import type { Log } from '../log.ts'
import type { LogRecord } from '../segments/record.ts'
import type { Segment } from '../segments/segment.ts'
import { checkSegment } from './check-segment.ts'

export interface VerifyOptions {
  readonly progress: ((bytesDone: number, bytesTotal: number) => void) | undefined
  /** Called after each read step. Throwing aborts the verification. */
  readonly assertGoesOn: () => void
  /** Called with each valid record and its place. */
  readonly visit?: (record: LogRecord, segment: Segment, offset: number) => void
}

/** Verifies all segments. `known` holds the faults found on open, which are included in the report. */
export async function verifyLog(
  log: Log,
  known: readonly Fault[],
  { progress, assertGoesOn, visit }: VerifyOptions,
): Promise<VerifyReport> {
  // Verify only what has been written so far, since the log may keep growing.
  const targets = Array.from(log.inOrder(), (segment) => ({ segment, end: segment.writtenEnd }))
  const total = targets.reduce((sum, { end }) => sum + end, 0)
  const faults = [...known]
  let batchesChecked = 0
  let recordsChecked = 0
  let bytesChecked = 0
  let position = 0
  for (const { segment, end } of targets) {
    const { path } = segment.file
    const fault = (offset: number, problem: string): void => {
      segment.markDamaged(offset, problem)
      const isKnown = faults.some((other) => other.file === path && other.offset === offset)
      if (!isKnown) faults.push({ file: path, offset, problem })
    }
    const step = (bytes: number): void => {
      assertGoesOn()
      bytesChecked += bytes
      progress?.(Math.min(bytesChecked, total), total)
    }
    const checked = await checkSegment(segment, end, {
      windows: log.windows,
      visit: (record, offset) => visit?.(record, segment, offset),
      fault,
      step,
      dropsCached: total > memoryBytesPerStore(),
    })
    if (position !== 0 && checked.firstPosition !== 0 && checked.firstPosition !== position + 1) {
      fault(0, `its first position is ${checked.firstPosition}, but the previous segment ends at ${position}`)
    }
    position = checked.lastPosition === 0 ? position : checked.lastPosition
    batchesChecked += checked.batches
    recordsChecked += checked.records
  }
  return { faults, batchesChecked, recordsChecked, bytesChecked }
}

/** Describes the first fault, as the reason why a damaged store is read-only. */
export function describeFaults([first, ...others]: readonly Fault[]): string {
  if (first === undefined) return ''
  const more = others.length > 0 ? ` and ${others.length} more` : ''
  return `${first.file} is damaged at byte ${first.offset}: ${first.problem}${more}`
}
