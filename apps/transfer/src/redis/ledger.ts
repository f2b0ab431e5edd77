/**
 * Remembers the state in which an import has left each key of its target, so that it can tell the writes of others from
 * its own. A state is a hash of the expiry and of a string's value or a collection's revision.
 *
 * The table has 12 bytes for each slot, and is at most three quarters full. A run that does not finish stores it in the
 * target as a list of chunks, each with the little-endian float64 hash of a key and the int32 state, for many keys.
 */

import { KiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { ServerError } from '../targets/resp.ts'
import { listed } from './chunks.ts'
import type { RedisConnection } from './connection.ts'

export const absentState = 0
/** Set in the state of a key that has an expiry, and so may vanish by itself. */
const expiringBit = 1
const presentBit = 2
const entryBytes = 12
const chunkBytes = 48 * KiB

/** `expiresAt` is negative for a key without expiry. */
export function stateOf(value: Uint8Array, expiresAt: number): number {
  const hash = crc32c(expiresAt < 0 ? 0 : expiresAt % 2 ** 32, value, 0, value.length)
  return (hash << 2) | presentBit | (expiresAt < 0 ? 0 : expiringBit)
}

export async function readState(target: RedisConnection, key: Uint8Array): Promise<number> {
  const [value, expiresAt] = await target.tryAll([
    ['GET', key],
    ['PEXPIRETIME', key],
  ])
  if (value === null) return absentState
  if (value instanceof Uint8Array) return stateOf(value, Number(expiresAt))
  // Only OrbitKV has revisions. On another server, all states of a collection look the same.
  const reply = await target.try(['ORBIT.GETREV', key])
  const revision = reply instanceof ServerError ? '' : String(reply)
  return stateOf(Buffer.from(revision), Number(expiresAt))
}

export class Ledger {
  /** 0 marks an empty slot. */
  #hashes = new Float64Array(1024)
  #states = new Int32Array(1024)
  #count = 0

  static async load(target: RedisConnection, key: Uint8Array): Promise<Ledger> {
    const ledger = new Ledger()
    // The entries come in the order of their slots, and would crowd one end of a table that grew meanwhile.
    const countMax = ((await target.number('LLEN', key)) * chunkBytes) / entryBytes
    while (4 * countMax > 3 * ledger.#hashes.length) ledger.#grow()
    for await (const { items } of listed(target, key, 0)) {
      for (const chunk of items.map((item) => Buffer.from(item))) {
        for (let at = 0; at + entryBytes <= chunk.length; at += entryBytes)
          ledger.#put(chunk.readDoubleLE(at), chunk.readInt32LE(at + 8))
      }
    }
    return ledger
  }

  /** Whether the key is as the import left it, or has expired since. */
  owns(key: Uint8Array, state: number): boolean {
    const known = this.#states[this.#slotOf(hashOf(key))]
    return state === known || (state === absentState && (known & expiringBit) !== 0)
  }

  set(key: Uint8Array, state: number): void {
    this.#put(hashOf(key), state)
  }

  async save(target: RedisConnection, key: Uint8Array): Promise<void> {
    await target.call('DEL', key)
    for (let slot = 0; slot < this.#hashes.length; ) {
      const chunk = Buffer.alloc(chunkBytes)
      let at = 0
      for (; slot < this.#hashes.length && at < chunkBytes; slot++) {
        if (this.#states[slot] !== absentState)
          at = chunk.writeInt32LE(this.#states[slot], chunk.writeDoubleLE(this.#hashes[slot], at))
      }
      if (at > 0) await target.call('RPUSH', key, chunk.subarray(0, at))
    }
  }

  #put(hash: number, state: number): void {
    const slot = this.#slotOf(hash)
    if (this.#hashes[slot] === 0 && state === absentState) return
    if (this.#hashes[slot] === 0) this.#count++
    this.#hashes[slot] = hash
    this.#states[slot] = state
    if (4 * this.#count > 3 * this.#hashes.length) this.#grow()
  }

  /** The slot that has the hash, or the empty one that would take it. */
  #slotOf(hash: number): number {
    const { length } = this.#hashes
    let slot = (hash >>> 0) & (length - 1)
    for (let step = 1; this.#hashes[slot] !== 0 && this.#hashes[slot] !== hash; step++)
      slot = (slot + step) & (length - 1)
    return slot
  }

  #grow(): void {
    const hashes = this.#hashes
    const states = this.#states
    this.#hashes = new Float64Array(2 * hashes.length)
    this.#states = new Int32Array(2 * hashes.length)
    this.#count = 0
    for (let slot = 0; slot < hashes.length; slot++) this.#put(hashes[slot], states[slot])
  }
}

/** 53 bits from two multiplicative hashes, and never 0. */
function hashOf(key: Uint8Array): number {
  let low = 0x811c9dc5
  let high = key.length
  for (let at = 0; at < key.length; at++) {
    low = Math.imul(low ^ key[at], 0x9e3779b1)
    low ^= low >>> 15
    high = Math.imul(high ^ key[at], 0x85ebca6b)
    high ^= high >>> 13
  }
  return (high >>> 11) * 2 ** 32 + (low >>> 0) || 1
}
