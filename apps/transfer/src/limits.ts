/** Checks an entry against the store's limits before it is written. Used by every import source. */

import { hasCode, MiB, messageOf } from '@orbitkv/base'
import { userKeyBytesMax } from '@orbitkv/engine'
import type { Entry } from './formats/mapping.ts'
import { isOwnKey } from './targets/target.ts'

/** The largest value that a server accepts, whatever its settings. */
export const serverValueBytesMax = 64 * MiB

/**
 * Why the store would reject the entry, or undefined. `valueBytesMax` is undefined if only the server knows the limit.
 */
export function entryProblem(
  { key, value, destination }: Pick<Entry, 'key' | 'value' | 'destination'>,
  valueBytesMax: number | undefined,
): string | undefined {
  return keyProblem(key, destination === undefined) ?? valueProblem(value.length, valueBytesMax)
}

export function keyProblem(key: Uint8Array, isPlain = true): string | undefined {
  if (key.length > userKeyBytesMax) return `the key has ${key.length} bytes, the limit is ${userKeyBytesMax}`
  return isPlain && isOwnKey(key) ? 'the key has the reserved prefix \\x00orbit\\x00' : undefined
}

export function valueProblem(bytes: number, bytesMax: number | undefined): string | undefined {
  if (bytesMax === undefined || bytes <= bytesMax) return undefined
  return `the value has ${bytes} bytes, the limit is ${bytesMax} (store.value_bytes_max)`
}

/** If a server's error message refuses a value for its size, returns the problem as `valueProblem` words it. */
export function serverValueProblem(message: string): string | undefined {
  const sizes = /the value has (\d+) bytes; the limit is (\d+)/.exec(message)
  return sizes === null ? undefined : valueProblem(Number(sizes[1]), Number(sizes[2]))
}

const refusalCodes = ['store.not_unique', 'store.index_failed', 'http.body_too_large']

/** What is wrong with a record that has caused this error. Any other error is thrown again. */
export function refusalOf(error: unknown): string {
  const message = messageOf(error)
  const problem = refusalCodes.some((code) => hasCode(error, code)) ? message : serverValueProblem(message)
  if (problem === undefined) throw error
  return problem
}
