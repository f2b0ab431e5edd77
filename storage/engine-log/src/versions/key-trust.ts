/**
 * Keeps damaged keys out of the indexes, which store no keys and read them from the log. A damaged key looks like another
 * key, so an update that relied on it would index a key twice, or in the wrong place. See docs/decisions/damage.md
 *
 * Invariants:
 * 1. Every update of the indexes runs in the mode `refuse` or `note`.
 * 2. Once `fault` is set, no checkpoint or compaction commits, so the next opening rebuilds the indexes from the log.
 */

import { engineErrors, type Fault } from '@orbitkv/engine'
import { isIntact, type Log, LogRecord, type Segment } from '@orbitkv/log'
import type { Aliases } from './aliases.ts'
import { segmentMask } from './versions.ts'

/**
 * What happens when a key turns out to be damaged:
 * - `unchecked`: nothing. Reads verify the records that they depend on themselves.
 * - `refuse`: `engine.corrupt` is thrown. It suits a step that has changed nothing yet.
 * - `note`: the step goes on, and the indexes are no longer trusted.
 */
export type KeyMode = 'unchecked' | 'refuse' | 'note'

export interface KeyTrustOptions {
  readonly log: Log
  readonly aliases: Aliases
  /** Whether lookups use the ordered indexes. */
  readonly isSparse: boolean
  /** Whether the point index has this location under the hash of the record's key. */
  readonly isIndexedAt: (record: LogRecord, segment: number, offset8: number) => boolean
  /** Called before a whole record is read. */
  readonly beforeRead: (segment: number, offset8: number) => void
}

export class KeyTrust {
  mode: KeyMode = 'unchecked'
  /** Why the indexes may be wrong. Ranges and new writes then fail. */
  fault: Fault | undefined
  /** Whether the point index may be wrong too, so that lookups fail. */
  failsLookups = false
  /** While the store opens: whether recovery has just verified a segment. */
  isJustVerified: ((segment: Segment) => boolean) | undefined
  readonly #options: KeyTrustOptions
  readonly #record = new LogRecord()

  constructor(options: KeyTrustOptions) {
    this.#options = options
  }

  run<Result>(mode: KeyMode, step: () => Result): Result {
    const outer = this.mode
    this.mode = mode
    try {
      return step()
    } finally {
      this.mode = outer
    }
  }

  /**
   * Checks the key of an index entry, on which the `order` of the keys or their `lookups` will depend. The key's hash
   * usually proves it right, so that the value is not read and may be damaged. An earlier verification proves nothing.
   */
  check(entrySegment: number, entryOffset8: number, affects: 'order' | 'lookups'): void {
    const { log, aliases, isIndexedAt, beforeRead } = this.#options
    const isAlias = (entrySegment & segmentMask) === 0
    const segment = log.segments[isAlias ? aliases.olderSegment(entryOffset8) : entrySegment & segmentMask]
    const offset8 = isAlias ? aliases.olderOffset8(entryOffset8) : entryOffset8
    const offset = offset8 << 3
    // While a checkpoint loads, its last segment is only a verified copy in memory.
    if (segment === undefined || offset >= segment.unverifiedEnd || this.isJustVerified?.(segment) === true) return
    if (isIndexedAt(this.#record.moveTo(segment.bytes, segment.words, offset), entrySegment, entryOffset8)) return
    beforeRead(segment.number, offset8)
    if (isIntact(segment, offset8)) return
    const problem = 'the index needs the key of this record, whose checksum does not match'
    const fault = { file: segment.file.path, offset, problem }
    if (segment.damage === undefined) segment.markDamaged(offset, problem)
    if (this.mode === 'refuse') throw engineErrors.corrupt(fault)
    this.distrust(fault, affects)
  }

  distrust(fault: Fault | undefined, affects: 'order' | 'lookups'): void {
    if (fault === undefined) return
    this.fault ??= fault
    this.failsLookups ||= affects === 'lookups' || this.#options.isSparse
  }

  assertTrusted(): void {
    if (this.fault !== undefined) throw engineErrors.corrupt({ ...this.fault })
  }
}
