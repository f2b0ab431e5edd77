/**
 * Tells whether a read of the latest state may differ from the same read of the committed state. If not, its reply need
 * not wait for a commit. See docs/decisions/requests.md.
 *
 * Invariant: an access that is not counted has the same result in both states. Counting one needlessly only delays a reply.
 */

import { crc32c } from '@orbitkv/bytes'
import { type Change, type Engine, type Keyspace, published, type RecordView } from '@orbitkv/engine'

/** The size of the per-keyspace arrays below. Keyspaces whose ids are equal modulo this number share an element. */
const slotCount = 256
const keyHashMask = 4095

export class Uncommitted {
  /** The number of writes, plus reads whose result may differ from the committed state. */
  accesses = 0
  readonly #engine: Engine
  /** Per keyspace: the position of the newest batch that changed it, and of the newest that deleted from it. */
  readonly #changedAt = new Float64Array(slotCount)
  readonly #deletedAt = new Float64Array(slotCount)
  /**
   * Per keyspace: a log position. Until that position commits, any record may be uncommitted, whatever its revision.
   */
  readonly #unknownAt = new Float64Array(slotCount)
  /** Per keyspace: the position of the newest batch that deleted a range of it. */
  readonly #rangeDeletedAt = new Float64Array(slotCount)
  /** By the hash of a key: the position of the newest batch that deleted it. It is kept from the first `deletionOf` on. */
  #keyDeletedAt: Float64Array | undefined

  constructor(engine: Engine) {
    this.#engine = engine
  }

  /** Treats every read as uncommitted until all current batches commit. */
  holdReads(): void {
    const position = this.#engine.appendedPosition
    this.#changedAt.fill(position)
    this.#unknownAt.fill(position)
  }

  /**
   * Records an appended batch. A housekeeping batch creates no revision, so the revisions of its records cannot show
   * that they are uncommitted.
   */
  onAppended(changes: readonly Change[], isHousekeeping: boolean): void {
    const position = this.#engine.appendedPosition
    this.accesses++
    for (let i = 0; i < changes.length; i++) {
      const { keyspace, kind } = changes[i]
      const slot = keyspace % slotCount
      this.#changedAt[slot] = position
      if (kind !== 'put') this.#deletedAt[slot] = position
      if (isHousekeeping) this.#unknownAt[slot] = position
      if (kind === 'delete-range') this.#rangeDeletedAt[slot] = position
      else if (kind === 'delete' && this.#keyDeletedAt !== undefined) {
        const { key, keyStart, keyEnd } = changes[i]
        this.#keyDeletedAt[crc32c(keyspace, key, keyStart, keyEnd) & keyHashMask] = position
      }
    }
  }

  /** A number that rises whenever this leader deletes the key, and seldom otherwise. */
  deletionOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    this.#keyDeletedAt ??= new Float64Array(keyHashMask + 1)
    const ofKey = this.#keyDeletedAt[crc32c(keyspace, key, start, end) & keyHashMask]
    return Math.max(ofKey, this.#rangeDeletedAt[keyspace % slotCount])
  }

  trackRecord(keyspace: Keyspace, record: RecordView): void {
    if (!this.#isAhead(this.#changedAt, keyspace)) return
    if (record.revision > this.#engine.publishedRevision || this.#isAhead(this.#unknownAt, keyspace)) this.accesses++
  }

  trackMiss(keyspace: Keyspace, key: Uint8Array, start: number, end: number): void {
    const mayBeDeleted = this.#isAhead(this.#deletedAt, keyspace)
    if (this.#isAhead(this.#unknownAt, keyspace)) this.accesses++
    else if (mayBeDeleted && this.#engine.get(keyspace, key, start, end, published) !== undefined) this.accesses++
  }

  /**
   * Counts a range scan as uncommitted if an uncommitted delete may hide a key from it. The caller passes the records
   * that the scan does find to `trackRecord`.
   */
  trackScan(keyspace: Keyspace): void {
    if (this.#isAhead(this.#deletedAt, keyspace) || this.#isAhead(this.#unknownAt, keyspace)) this.accesses++
  }

  /**
   * Counts a read as uncommitted if the keyspace has any uncommitted change. Used for results that depend on keys that
   * they do not return: a count, an offset or a random sample.
   */
  trackKeyspace(keyspace: Keyspace): void {
    if (this.#isAhead(this.#changedAt, keyspace)) this.accesses++
  }

  #isAhead(positions: Float64Array, keyspace: Keyspace): boolean {
    return positions[keyspace % slotCount] > this.#engine.publishedPosition
  }
}
