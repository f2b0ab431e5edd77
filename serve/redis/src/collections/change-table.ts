/** An open-addressing hash table of changes by keyspace and key. It avoids converting keys to strings. */

import { compareBytes } from '@orbitkv/bytes'
import type { Change, Keyspace } from '@orbitkv/engine'
import { realRandomUint32 } from '@orbitkv/runtime'

const slotsMin = 64
/** A random seed prevents clients from choosing keys that collide. No result depends on it. */
const seed = realRandomUint32() | 0

export class ChangeTable {
  size = 0
  /** The length is a power of two, and at most half of the slots are used. */
  #slots: (Change | undefined)[] = []

  find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Change | undefined {
    return this.#slots[this.#slotOf(keyspace, key, start, end)]
  }

  /** Adds a change. Its key must not be in the table already, and must not be modified afterwards. */
  add(change: Change): void {
    if (2 * ++this.size > this.#slots.length) {
      const old = this.#slots
      this.#slots = new Array(Math.max(slotsMin, 4 * old.length)).fill(undefined)
      for (const each of old) if (each !== undefined) this.#insert(each)
    }
    this.#insert(change)
  }

  clear(): void {
    this.size = 0
    this.#slots = []
  }

  #insert(change: Change): void {
    this.#slots[this.#slotOf(change.keyspace, change.key, change.keyStart, change.keyEnd)] = change
  }

  /** Returns the slot that holds the key, or the free slot where it belongs. */
  #slotOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    const slots = this.#slots
    const mask = slots.length - 1
    let hash = seed ^ keyspace
    for (let at = start; at < end; at++) {
      hash = Math.imul(hash ^ key[at], 0x9e3779b1)
      hash ^= hash >>> 15
    }
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const change = slots[slot]
      if (change === undefined || hasKey(change, keyspace, key, start, end)) return slot
    }
  }
}

export function hasKey(change: Change, keyspace: Keyspace, key: Uint8Array, start: number, end: number): boolean {
  const { keyStart, keyEnd } = change
  if (change.keyspace !== keyspace || keyEnd - keyStart !== end - start) return false
  return compareBytes(change.key, keyStart, keyEnd, key, start, end) === 0
}
