/** Validates values against a Standard Schema, and formats keys for error messages. Internal to this package. */

import { isBytes, isPromise } from '@orbitkv/base'
import { argumentErrors } from '../argument-errors.ts'
import type { SchemaIssue, SchemaResult, StandardSchema } from './codec-types.ts'
import { issuesMax, shownCharsMax } from './limits.ts'

/** Returns the schema's output for a value, or throws `store.invalid_value`. */
export function validated<Value>(schema: StandardSchema<Value>, keyspace: string, key: unknown, value: Value): Value {
  const result = resultOf(schema, keyspace, value)
  if (result.issues) throw invalidValue(keyspace, key, result.issues)
  return result.value
}

export function resultOf<Value>(schema: StandardSchema<Value>, keyspace: string, value: unknown): SchemaResult<Value> {
  const result = schema['~standard'].validate(value)
  if (!isPromise(result)) return result
  // Nothing awaits the result, and an unhandled rejection would end the process.
  result.catch(() => {})
  throw argumentErrors.schema_async({ keyspace })
}

/** The message has the first issues, and `details.issues` has all. */
export function invalidValue(keyspace: string, key: unknown, found: readonly SchemaIssue[], cause?: unknown): Error {
  const issues = found.map((one) => ({ path: pathOf(one), message: one.message }))
  const listed = issues
    .slice(0, issuesMax)
    .map(({ path, message }) => (path.length ? `${path.map(String).join('.')}: ` : '') + message)
  const more = issues.length - issuesMax
  const issue = listed.join('; ') + (more > 0 ? ` and ${more} more` : '')
  return argumentErrors.invalid_value({ keyspace, key: shown(key), issue, issues }, cause)
}

export function pathOf({ path = [] }: SchemaIssue): PropertyKey[] {
  return [...path].map((step) => Object(step).key ?? step)
}

/** Formats a key or index key for an error message. */
export function shown(value: unknown): string {
  const text = textOf(value)
  return text.length > shownCharsMax ? `${text.slice(0, shownCharsMax)}…` : text
}

function textOf(value: unknown): string {
  if (isBytes(value)) {
    return `bytes ${Array.from(value.subarray(0, shownCharsMax), (byte) => byte.toString(16).padStart(2, '0')).join('')}`
  }
  if (Array.isArray(value)) return `[${value.map(textOf).join(', ')}]`
  return typeof value === 'string' ? JSON.stringify(value) : String(value)
}
