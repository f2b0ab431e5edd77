/** Calls the function of a merge, for the store and for the client. Nothing here may import Node modules. */

import { isDate, isPromise } from '@orbitkv/base'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import type { KeepExpiryOption, StandardSchema } from './codec-types.ts'
import type { KeyLifetime, MergeLifetime } from './database-types.ts'
import { made, withDefaults } from './defaults.ts'
import { containerOf, deepCopy } from './parts.ts'
import { shown } from './schema.ts'
import { deleteRecord } from './typed-rules.ts'
import { updated } from './update.ts'

type Change<Value> = (value: Value | undefined) => Value | undefined

/**
 * Returns the value that a merge stores, or undefined to delete the key. Each call of `read` decodes the record anew, without
 * defaults. The function also gets the generated ones, since the merge stores them.
 */
export function merged<Value>(
  change: Change<Value>,
  read: () => Value | undefined,
  schema: StandardSchema<Value> | undefined,
  keyspace: string,
  key: unknown,
): Value | undefined {
  const defaults: unknown[] = []
  const given = withDefaults(read(), { schema }, (field) => deepCopy(defaults[defaults.push(made(field)) - 1]))
  const result = resultOf(change, given, keyspace, key)
  if (result === undefined || schema === undefined) return result
  let next = 0
  const stored = withDefaults(read(), { schema }, () => defaults[next++])
  return updated(schema, keyspace, key, stored, result) as Value
}

/** The options of the put that stores a merge's result. */
export function lifetimeOfMerge({ ttl, lease }: MergeLifetime): KeyLifetime & KeepExpiryOption {
  return { ttl: ttl ?? undefined, lease, keepExpiry: ttl !== null } as KeyLifetime
}

function resultOf<Value>(
  change: Change<Value>,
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
  const kind = result === null ? 'null' : Array.isArray(result) ? 'an array' : isDate(result) ? 'a Date' : undefined
  if (kind === undefined ? Object(value) === value && Object(result) !== result : containerOf(value) === 'Object') {
    throw argumentErrors.bad_argument({
      name: `the result of the merge of ${shown(key)} in ${keyspace}`,
      expected: 'the whole record (use put to store another type)',
      found: kind ?? `a ${typeof result}`,
    })
  }
  return result
}
