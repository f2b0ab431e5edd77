/**
 * Lets a transaction repeat a range of an index without reading again the leading entries whose records it has written. A
 * loop that takes the first entry and changes its record would otherwise be quadratic. The client shares this code.
 *
 * Nothing is missed: the transaction's own entries replace the skipped ones, and the commit validates the earlier reads.
 */

import type { ByteRange } from '../keyspaces/listing.ts'

export interface RangeRest {
  /** The part of the stored range that must still be read. */
  readonly range: ByteRange
  /** Call it for each stored entry of that part, in order. */
  note(entry: Uint8Array, isWritten: boolean): void
}

export class RangeStarts {
  readonly #starts = new Map<string, ByteRange>()

  /** The range must have no bounds but `gte` and `lt`. */
  restOf(range: ByteRange): RangeRest {
    const { gte, lt, reverse } = range
    const id = `${gte?.join()} ${lt?.join()} ${reverse}`
    let isLeading = true
    return {
      range: { ...range, ...this.#starts.get(id) },
      note: (entry, isWritten) => {
        isLeading &&= isWritten
        if (isLeading) this.#starts.set(id, reverse ? { lt: entry } : { gte: entry })
      },
    }
  }
}
