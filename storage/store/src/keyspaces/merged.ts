/** Calls the function of a merge, for the store and for the client. Nothing here may import Node modules. */

import { isPromise } from '@orbitkv/base'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import { shown } from './schema.ts'
import { deleteRecord } from './typed-rules.ts'

/** Calls the `change` function passed to `merge`. Returns the new value, or undefined to delete the key. */
export function merged<Value>(
  change: (value: Value | undefined) => Value | undefined,
  value: Value | undefined,
  keyspace: string,
  key: unknown,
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
  if (result === deleteRecord) return undefined
  if (result === undefined && value !== undefined) throw indexErrors.merge_without_result({ keyspace, key: shown(key) })
  // `(user) => user.visits++` changes a member, and returns that member instead of the record.
  if (Object(value) === value && Object(result) !== result && result !== null) {
    throw argumentErrors.bad_argument({
      name: `the result of the merge of ${shown(key)} in ${keyspace}`,
      expected: 'the whole record (use put to store another type)',
      found: `a ${typeof result}`,
    })
  }
  return result
}
