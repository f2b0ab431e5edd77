/** Fault injection for the simulated disk. */

import { diskFailure } from '../disk-failure.ts'
import { diskErrors } from '../errors.ts'

export type DiskOperation =
  | 'open'
  | 'read'
  | 'write'
  | 'truncate'
  | 'sync'
  | 'map'
  | 'syncDirectory'
  | 'makeDirectory'
  | 'rename'
  | 'remove'
  | 'lock'

export interface Fault {
  readonly operation: DiskOperation
  /** The nth matching operation from now fails. Default 1, the next one. */
  readonly nth?: number
  /** Matches only paths with this suffix. By default all paths match. */
  readonly pathEnd?: string
  /** The `disk.*` error to throw. `failed` says nothing about the bytes of a read: for a bad sector, use `spoil`. */
  readonly error: 'full' | 'busy' | 'failed' | 'read_only' | 'too_many_open_files'
  /** For writes, the number of bytes written before the error. Default 0. */
  readonly partialBytes?: number
  /** All later matching operations also fail, until `clearFaults`. */
  readonly lasting?: boolean
}

export class FaultPlan {
  #waiting: { fault: Fault; left: number }[] = []

  add(fault: Fault): void {
    this.#waiting.push({ fault, left: fault.nth ?? 1 })
  }

  clear(): void {
    this.#waiting = []
  }

  /** Counts this operation against every matching fault, and returns the one that fires, if any. */
  next(operation: DiskOperation, path: string): Fault | undefined {
    let hit: Fault | undefined
    for (const waiting of this.#waiting) {
      const { fault } = waiting
      if (fault.operation !== operation || !path.endsWith(fault.pathEnd ?? '')) continue
      waiting.left--
      if (waiting.left <= 0) hit ??= fault
    }
    this.#waiting = this.#waiting.filter(({ fault, left }) => left > 0 || fault.lasting === true)
    return hit
  }
}

/** The error of an operation that needs an unreadable block. */
export function badSectorError(operation: 'read' | 'write', path: string): unknown {
  const error = Object.assign(new Error('EIO: i/o error, simulated'), { code: 'EIO', syscall: operation })
  return diskFailure(error, operation, path)
}

export function faultError(fault: Fault, path: string): Error {
  const reason = fault.error === 'failed' ? 'EIO: i/o error, simulated' : 'simulated'
  return diskErrors[fault.error]({ operation: fault.operation, path, reason })
}
