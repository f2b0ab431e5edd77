/** Checks an entry against the store's limits before it is written. Used by every import source. */

import { userKeyBytesMax } from '@orbitkv/engine'
import { isOwnKey } from './targets/target.ts'

/**
 * Why the store would reject the entry, or undefined. `valueBytesMax` is undefined if only the server knows the limit.
 */
export function entryProblem(
  { key, value }: { readonly key: Uint8Array; readonly value: Uint8Array },
  valueBytesMax: number | undefined,
): string | undefined {
  return keyProblem(key) ?? valueProblem(value.length, valueBytesMax)
}

export function keyProblem(key: Uint8Array): string | undefined {
  if (key.length > userKeyBytesMax) return `the key has ${key.length} bytes, the limit is ${userKeyBytesMax}`
  return isOwnKey(key) ? 'the key has the reserved prefix \\x00orbit\\x00' : undefined
}

export function valueProblem(bytes: number, bytesMax: number | undefined): string | undefined {
  if (bytesMax === undefined || bytes <= bytesMax) return undefined
  return `the value has ${bytes} bytes, the limit is ${bytesMax} (store.value_bytes_max)`
}
