/** Validates values against a Standard Schema, and formats keys for error messages. Internal to this package. */

import { isBytes, isPromise } from '@orbitkv/base'
import { argumentErrors } from '../argument-errors.ts'
import type { SchemaIssue, StandardSchema } from './codec-types.ts'
import { issuesMax, shownCharsMax } from './limits.ts'

/** Returns the schema's output for a value. Throws `store.invalid_value` with the key and the schema's issues. */
export function validated<Value>(schema: StandardSchema<Value>, keyspace: string, key: unknown, value: Value): Value {
  const result = schema['~standard'].validate(value)
  if (isPromise(result)) {
    // Nothing awaits the result, and an unhandled rejection would end the process.
    result.catch(() => {})
    throw argumentErrors.schema_async({ keyspace })
  }
  if (result.issues === undefined) return result.value
  const listed = result.issues.slice(0, issuesMax).map(issueText)
  const more = result.issues.length - listed.length
  const issue = listed.join('; ') + (more > 0 ? ` and ${more} more` : '')
  throw argumentErrors.invalid_value({ keyspace, key: shown(key), issue })
}

function issueText({ message, path = [] }: SchemaIssue): string {
  const steps = path.map((step) => String(typeof step === 'object' ? step.key : step))
  return steps.length === 0 ? message : `${steps.join('.')}: ${message}`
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
