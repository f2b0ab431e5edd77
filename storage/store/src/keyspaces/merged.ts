/** Calls the function of a merge, for the store and for the client. Nothing here may import Node modules. */

import { isDate, isPromise } from '@orbitkv/base'
import { isRestored } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import type { StandardSchema } from './codec-types.ts'
import { shown, validated } from './schema.ts'
import { deleteRecord } from './typed-rules.ts'

type Change<Value> = (value: Value | undefined) => Value | undefined
type Members = Record<string, unknown>

/** Returns the value that a merge stores, or undefined to delete the key. Each call of `read` decodes the record anew. */
export function merged<Value>(
  change: Change<Value>,
  read: () => Value | undefined,
  schema: StandardSchema<Value> | undefined,
  keyspace: string,
  key: unknown,
): Value | undefined {
  const result = resultOf(change, read(), keyspace, key)
  if (result === undefined || schema === undefined) return result
  const output = validated(schema, keyspace, key, result)
  /** The schema's output for a part that the function has changed, and the function's own for the rest. */
  function keep(before: unknown, after: unknown, checked: unknown, path: readonly string[]): unknown {
    if (before === undefined) return checked
    if (isSame(before, after)) return after
    if (isRecord(before) && isRecord(after) && isRecord(checked)) {
      const members = { ...after, ...checked }
      for (const name of Object.keys(after)) {
        if (Object.hasOwn(checked, name))
          members[name] = keep(before[name], after[name], checked[name], [...path, name])
        else if (!Object.hasOwn(before, name)) delete members[name]
      }
      return members
    }
    if (!isRestored(checked, after)) {
      const again = Object(schema!['~standard'].validate(output))
      if (
        !again.issues &&
        !isSame(
          checked,
          path.reduce((part, name) => part?.[name], again.value),
        )
      )
        throw indexErrors.transformed_twice({ keyspace, key: shown(key), field: path.join('.') || 'the value' })
    }
    // An item keeps the members that this schema does not know.
    return Array.isArray(checked) && Array.isArray(after)
      ? checked.map((item, at) => (isRecord(item) && isRestored(item, after[at]) ? after[at] : item))
      : checked
  }
  return keep(read(), result, output, []) as Value
}

function isSame(one: unknown, other: unknown): boolean {
  return isRestored(one, other) && isRestored(other, one)
}

/** Whether a value is a plain object, of any realm. */
function isRecord(value: unknown): value is Members {
  return typeof value === 'object' && value !== null && !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value)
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
  if (kind === undefined ? Object(value) === value && Object(result) !== result : isRecord(value)) {
    throw argumentErrors.bad_argument({
      name: `the result of the merge of ${shown(key)} in ${keyspace}`,
      expected: 'the whole record (use put to store another type)',
      found: kind ?? `a ${typeof result}`,
    })
  }
  return result
}
