/**
 * Checks the entries of one index range against their records, for the store and for the client. A live range also meets
 * a record again if a write moves it ahead, which is seldom what a loop intends.
 *
 * Invariant: a transaction's range meets a record only at the entries that the record had when the range first met it. A
 * record that the transaction has written has both stored entries and new ones, and a loop can move it from one to the other.
 */

import { toLatin1 } from '@orbitkv/bytes/portable'
import type { DeclaredIndex } from './declared-index.ts'
import { entryOverheadBytes, rememberedBytesMax } from './limits.ts'

/** What a range reads. A `fixed` state does not change under it. */
export type RangeSource = 'fixed' | 'live' | 'transaction'

export class EntryCheck {
  readonly #index: DeclaredIndex
  readonly #source: RangeSource
  /** The index keys that each record had when the range first met it. */
  readonly #met = new Map<string, readonly string[]>()
  #bytesLeft: number

  constructor(index: DeclaredIndex, source: RangeSource) {
    this.#index = index
    this.#source = source
    this.#bytesLeft = source === 'live' ? rememberedBytesMax : 0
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
    const made = this.#index.keysOf(key, bytes, offset, length, copy)
    const end = entry.length - key.length - 1
    if (!made.some((one) => one.length === end && startsWith(entry, one))) return false
    if (this.#source === 'fixed') return true
    const indexKeys = made.map(toLatin1)
    const position = toLatin1(entry)
    const indexKey = position.slice(0, end)
    const name = position.slice(indexKey.length)
    const earlier = this.#met.get(name)
    if (earlier?.includes(indexKey) === false) {
      if (this.#source === 'transaction') return false
      this.#index.warnOfMove()
    }
    // The limits of a transaction bound the number of its own records.
    if (earlier === undefined && (isOwn || this.#bytesLeft > 0)) {
      this.#met.set(name, indexKeys)
      for (const one of indexKeys) this.#bytesLeft -= one.length + position.length + entryOverheadBytes
    }
    return true
  }
}

function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  for (let at = 0; at < prefix.length; at++) if (bytes[at] !== prefix[at]) return false
  return true
}
