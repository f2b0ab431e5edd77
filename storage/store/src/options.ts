/** Validates the arguments and options that callers pass to a store, a client or a product. */

import { warnOnce } from '@orbitkv/base'
import { argumentErrors } from './argument-errors.ts'

/** Options must be an object. Anything else, such as null or a callback, gets an error that names the argument. */
export function checkOptions(options: unknown, name = 'options'): void {
  if (typeof options === 'object' && options !== null) return
  throw argumentErrors.bad_argument({ name, expected: 'an object', found: found(options) })
}

/** The options that the store and the client have in common. */
export const optionNames = {
  expiry: ['ttl', 'lease'],
  typedExpiry: ['ttl', 'lease', 'keepExpiry'],
  bounds: ['gt', 'gte', 'lt', 'lte'],
  range: ['gt', 'gte', 'lt', 'lte', 'prefix', 'reverse', 'limit'],
  keyspace: ['key', 'value', 'schema', 'indexes'],
  index: ['by', 'unique', 'version', 'multiEntry'],
} as const

/** Leaving one of these out selects more keys, or drops a condition. So does the `key` of a watch. */
const narrowingNames = [...optionNames.bounds, 'prefix', 'range', 'min', 'max', 'ifRevision', 'ifAbsent']

/** Combines `checkOptions` and `checkOptionNames`. */
export function checkKnownOptions(options: unknown, known: readonly string[], call: string, isStrict?: boolean): void {
  checkOptions(options)
  checkOptionNames(options, known, call, isStrict)
}

/**
 * Warns once of each option that `call` ignores. A strict handle refuses such an option instead, and also a prefix, a
 * bound or a condition that is undefined.
 */
export function checkOptionNames(options: unknown, known: readonly string[], call: string, isStrict?: boolean): void {
  if (typeof options !== 'object') return
  for (const name in options) {
    const isUndefined = options[name as keyof object] === undefined
    if (!known.includes(name)) {
      const takes = known.join(', ') || 'none'
      if (isStrict) throw argumentErrors.unknown_option({ call, name, takes })
      if (isUndefined) continue
      warnOnce('ORBIT_UNKNOWN_OPTION', `${call} ignores the option ${JSON.stringify(name)}; it takes ${takes}`)
    } else if (isStrict && isUndefined && (narrowingNames.includes(name) || (call === 'watch' && name === 'key'))) {
      throw argumentErrors.undefined_option({ call, name })
    }
  }
}

export { checkOptionNames as warnOfUnknown }

export function checkFunction(given: unknown, name: string): void {
  if (typeof given === 'function') return
  throw argumentErrors.bad_argument({ name, expected: 'a function', found: found(given) })
}

export function checkArray(given: unknown, name: string): void {
  if (Array.isArray(given)) return
  throw argumentErrors.bad_argument({ name, expected: 'an array', found: found(given) })
}

export function checkSignal(given: unknown): void {
  if (given === undefined || given instanceof AbortSignal) return
  throw argumentErrors.bad_argument({ name: 'signal', expected: 'an AbortSignal', found: found(given) })
}

export function keepsExpiry({ keepExpiry = false }: { readonly keepExpiry?: boolean }): boolean {
  if (typeof keepExpiry === 'boolean') return keepExpiry
  throw argumentErrors.bad_argument({ name: 'keepExpiry', expected: 'true or false', found: found(keepExpiry) })
}

function found(given: unknown): string {
  return given === null ? 'null' : typeof given
}
