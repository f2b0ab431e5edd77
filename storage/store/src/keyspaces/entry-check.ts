/**
 * Checks the entries of one index range against their records, for the store and for the client.
 *
 * Invariant: a transaction's range meets a record at the places that the record had when the range began, unless the
 * transaction has since deleted it or moved it out of the range.
 */

import { toLatin1 } from '@orbitkv/bytes/portable'
import type { DeclaredIndex } from './declared-index.ts'
import type { ByteRange } from './listing.ts'

/** A range in a transaction. */
export interface OwnRange {
  /** It has no bounds but `gte` and `lt`. */
  readonly range: ByteRange
  /** Whether an entry was a place of its record when the range began, given the transaction's writes up to then. */
  readonly wasPlace: (entry: Uint8Array, key: Uint8Array) => boolean
}

export class EntryCheck {
  readonly #index: DeclaredIndex
  readonly #own: OwnRange | undefined

  constructor(index: DeclaredIndex, own?: OwnRange) {
    this.#index = index
    this.#own = own
  }

  /** Whether the range returns the entry. `isOwn` says that the range's transaction has written the record. `keysOf` describes `copy`. */
  admits(
    entry: Uint8Array,
    key: Uint8Array,
    isOwn: boolean,
    bytes: Uint8Array,
    offset?: number,
    length?: number,
    copy?: unknown,
  ): boolean {
    // The store has kept the entries of an index of fields for every writer.
    if (!isOwn && this.#index.identity.fields) return true
    const made = this.#index.keysOf(key, bytes, offset, length, copy)
    const end = entry.length - key.length - 1
    const isMade = made.some((one) => one.length === end && startsWith(entry, one))
    if (this.#own === undefined || !isOwn) return isMade
    const { range, wasPlace } = this.#own
    return wasPlace(entry, key) && (isMade || made.some((one) => isWithin(`${toLatin1(one)}\0${toLatin1(key)}`, range)))
  }
}

function isWithin(position: string, { gte, lt }: ByteRange): boolean {
  return (gte === undefined || position >= toLatin1(gte)) && (lt === undefined || position < toLatin1(lt))
}

function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  for (let at = 0; at < prefix.length; at++) if (bytes[at] !== prefix[at]) return false
  return true
}
