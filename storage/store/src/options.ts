/** Validates the arguments and options that callers pass to a store, a client or a product. */

import { isDate } from '@orbitkv/base'
import { argumentErrors } from './argument-errors.ts'

/** Options must be an object. Anything else, such as null or a callback, gets an error that names the argument. */
export function checkOptions(options: unknown, name = 'options'): void {
  if (typeof options === 'object' && options !== null) return
  throw argumentErrors.bad_argument({ name, expected: 'an object', found: found(options) })
}

/** The options that the store and the client have in common. */
export const optionNames = {
  expiry: ['ttl', 'lease'],
  update: ['ttl', 'lease', 'ifRevision'],
  typedExpiry: ['ttl', 'lease', 'keepExpiry'],
  bounds: ['gt', 'gte', 'lt', 'lte'],
  range: ['gt', 'gte', 'lt', 'lte', 'prefix', 'reverse', 'limit'],
  keyspace: ['key', 'value', 'schema', 'indexes', 'partitioned'],
  index: ['by', 'unique', 'version', 'multiEntry', 'global', 'skipNull'],
  fields: ['fields', 'unique', 'ignoreCase', 'multiEntry', 'global', 'skipNull'],
} as const

/** Leaving one of these out selects more keys, or drops a condition. So does the `key` of a watch. */
const narrowingNames = [...optionNames.bounds, 'prefix', 'range', 'min', 'max', 'ifRevision', 'ifAbsent']

/** A truthy text such as 'false' must not pass for one of these. */
const flagNames = [
  'reverse',
  'ifAbsent',
  'keepExpiry',
  'partitioned',
  'global',
  'keysOnly',
  'readOnly',
  'unique',
  'multiEntry',
  'ignoreCase',
  'skipNull',
  'previous',
]

/** Combines `checkOptions` and `checkOptionNames`. */
export function checkKnownOptions(options: unknown, known: readonly string[], call: string): void {
  checkOptions(options)
  checkOptionNames(options, known, call)
}

/**
 * Refuses an option that `call` does not have, and a prefix, a bound or a condition that is undefined. A read may have an
 * undefined bound beside a prefix, which it cannot leave.
 */
export function checkOptionNames(options: unknown, known: readonly string[], call: string): void {
  if (typeof options !== 'object' || options === null) return
  if (options.constructor !== Object) checkPlain(options, 'options')
  for (const name in options) {
    const value: unknown = options[name as keyof object]
    if (!known.includes(name)) throw argumentErrors.unknown_option({ call, name, takes: known.join(', ') || 'none' })
    if (value === undefined) {
      if (
        (call === 'watch' && name === 'key') ||
        (narrowingNames.includes(name) && (call !== 'range' || Object(options).prefix === undefined))
      )
        throw argumentErrors.undefined_option({ call, name })
    } else if (typeof value !== 'boolean' && flagNames.includes(name)) {
      throw argumentErrors.bad_argument({ name, expected: 'true or false', found: found(value) })
    }
  }
}

/** Refuses an object that only seems to have no members, such as a Map or a promise that was not awaited. */
export function checkPlain(given: object, name: string): void {
  if (!(Symbol.iterator in given || typeof Object(given).then === 'function' || isDate(given))) return
  throw argumentErrors.bad_argument({ name, expected: 'a plain object', found: given.constructor?.name })
}

export function checkFunction(given: unknown, name: string): void {
  if (typeof given === 'function') return
  throw argumentErrors.bad_argument({ name, expected: 'a function', found: found(given) })
}

export function checkArray(given: unknown, name: string): void {
  if (Array.isArray(given)) return
  throw argumentErrors.bad_argument({ name, expected: 'an array', found: found(given) })
}

/** A lone surrogate has no UTF-8 encoding, so two different keys would get the same bytes. */
export function checkWellFormed(key: string, name: string): void {
  // Every supported Node version has this method, but the configured type library does not.
  if ((key as unknown as { isWellFormed(): boolean }).isWellFormed()) return
  throw argumentErrors.bad_argument({ name, expected: 'well-formed text', found: 'text with a lone surrogate' })
}

export function checkSignal(given: unknown): void {
  if (given === undefined || given instanceof AbortSignal) return
  throw argumentErrors.bad_argument({ name: 'signal', expected: 'an AbortSignal', found: found(given) })
}

function found(given: unknown): string {
  return given === null ? 'null' : typeof given
}
