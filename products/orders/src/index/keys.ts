/**
 * The keys of the index of finished orders and executions. They are 48-bit numbers with a separate range for each kind,
 * and are part of the storage format.
 *
 * Strings are hashed with the instrument's random seed, so that clients cannot choose ones that collide. A matching
 * hash only identifies a candidate, so the caller must check the event itself.
 */

import { clientOrderIdBytesOf, clientOrderIdStartOf, offsets, userBytesOf } from '../format/record.ts'
import { mix } from '../format/schema.ts'

/**
 * Keys below this are name keys: hashes of client order ids, trade ids and report ids. Only name keys get Bloom filters, because
 * only their look-ups usually find nothing.
 */
export const nameKeysEnd = 2 ** 46
const word = 2 ** 32

/** A 46-bit hash of text that is padded with zeros to whole words. */
export function hashText(seed: number, view: DataView, start: number, bytes: number): number {
  let low = seed | 0
  let high = ((seed / word) | 0) + bytes
  for (let at = start; at < start + bytes; at += 4) {
    low = mix(low, view.getInt32(at, true))
    high = mix(high, low)
  }
  low = mix(low, high)
  return (mix(high, low) >>> 18) * word + (low >>> 0)
}

export const userKey = (seed: number, view: DataView, start: number, bytes: number): number =>
  nameKeysEnd + hashText(seed, view, start, bytes)
export const tradeKey = (seed: number, view: DataView, start: number, bytes: number): number =>
  hashText(~seed >>> 0, view, start, bytes)
export const reportKey = (seed: number, orderId: number, view: DataView, start: number, bytes: number): number =>
  hashText(mix(seed, orderId) >>> 0, view, start, bytes)
export const orderKey = (id: number): number => 2 * nameKeysEnd + id
/** The key of a user's executions, from that user's `userKey`. */
export const executionsKey = (user: number): number => 2 * nameKeysEnd + user

/**
 * `userKeyOf` and `clientKeyOf` compute the keys of an order record. The hash of a client order id is seeded with its
 * user's key.
 */
export const userKeyOf = (seed: number, view: DataView, at: number): number =>
  userKey(seed, view, at + offsets.user, userBytesOf(view, at))
export const clientKeyOf = (user: number, view: DataView, at: number): number =>
  hashText(user, view, clientOrderIdStartOf(view, at), clientOrderIdBytesOf(view, at))
