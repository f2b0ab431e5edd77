/**
 * Checks the entries of one index range against their records, for the store and for the client. A live range also meets
 * a record again if a write moves it ahead, which is seldom what a loop intends.
 */

import { MiB } from '@orbitkv/base'
import { toLatin1 } from '@orbitkv/bytes/portable'
import type { DeclaredIndex } from './declared-index.ts'

/** A range remembers its first records, up to about this much memory. */
const rememberedBytesMax = 8 * MiB
const entryOverheadBytes = 128

export class EntryCheck {
  readonly #index: DeclaredIndex
  /** The index keys that each record had when the range first met it. */
  readonly #met = new Map<string, readonly string[]>()
  #bytesLeft: number

  constructor(index: DeclaredIndex, isLive: boolean) {
    this.#index = index
    this.#bytesLeft = isLive ? rememberedBytesMax : 0
  }

  /** Whether the record produces the entry. */
  admits(entry: Uint8Array, key: Uint8Array, bytes: Uint8Array, offset?: number, length?: number): boolean {
    const indexKeys = this.#index.keysOf(key, bytes, offset, length).map(toLatin1)
    const position = toLatin1(entry)
    const indexKey = position.slice(0, -key.length - 1)
    if (!indexKeys.includes(indexKey)) return false
    const name = position.slice(indexKey.length)
    const earlier = this.#met.get(name)
    if (earlier?.includes(indexKey) === false) this.#index.warnOfMove()
    if (earlier === undefined && this.#bytesLeft > 0) {
      this.#met.set(name, indexKeys)
      for (const one of indexKeys) this.#bytesLeft -= one.length + position.length + entryOverheadBytes
    }
    return true
  }
}
