/** Calls the function of a merge, for the store and for the client. Nothing here may import Node modules. */

import { isPromise, warnOnce } from '@orbitkv/base'
import { isRestored } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { shown } from './schema.ts'
import { deleteRecord } from './typed-rules.ts'

interface Merge<Value> {
  readonly keyspace: string
  readonly key: unknown
  readonly isStrict: boolean
  /** Returns another copy of the stored value. It is undefined for a missing key. */
  readonly decodeAgain: (() => Value) | undefined
}

/** The keyspace and source text of each function that has deleted a record by returning nothing. */
const comparedMerges = new Set<string>()

/** Calls the `change` function passed to `merge`. Returns the new value, or undefined to delete the key. */
export function merged<Value>(
  change: (value: Value | undefined) => Value | undefined,
  value: Value | undefined,
  { keyspace, key, isStrict, decodeAgain }: Merge<Value>,
): Value | undefined {
  const result = change(value)
  if (isPromise(result)) {
    // Nothing awaits this promise, and an unhandled rejection would end the process.
    result.catch(() => {})
    throw argumentErrors.bad_argument({
      name: 'change',
      expected: 'a synchronous function',
      found: 'an async function',
    })
  }
  if (result !== undefined || decodeAgain === undefined) return result === deleteRecord ? undefined : result
  if (isStrict) throw argumentErrors.merge_without_result({ keyspace, key: shown(key) })
  // The comparison costs several times as much as the merge, so each function gets only one.
  if (comparedMerges.has(keyspace + change)) return undefined
  comparedMerges.add(keyspace + change)
  try {
    const stored = decodeAgain()
    if (isRestored(value, stored) && isRestored(stored, value)) return undefined
    warnOnce(
      'ORBIT_MERGE_DELETED',
      `a merge in ${keyspace} changed its argument but returned nothing, which deletes the record`,
    )
  } catch {
    // The search for a warning must not fail a merge that works.
  }
  return undefined
}
