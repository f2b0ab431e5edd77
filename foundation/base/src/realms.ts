/**
 * Type checks that hold across JavaScript realms.
 *
 * Jest, jsdom and `node:vm` give a program its own global constructors, so `instanceof` alone rejects Node's Buffers
 * and system errors there. Use these for any value that comes from the caller or from Node.
 */

import { types } from 'node:util'

/** True for a Uint8Array or Buffer. */
export function isBytes(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array || types.isUint8Array(value)
}

export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value)
}

export function isDate(value: unknown): value is Date {
  return types.isDate(value)
}

export function isPromise(value: unknown): value is Promise<unknown> {
  return value instanceof Promise || types.isPromise(value)
}

/** The message of a thrown value. */
export function messageOf(error: unknown): string {
  return isError(error) ? error.message : String(error)
}
