/** Schemas of the fields that many routes have. They validate requests and generate the OpenAPI document. */

import { isUtf8 } from 'node:buffer'
import { day, minute, parseDuration } from '@orbitkv/base'
import * as v from 'valibot'

export type JsonBytes = string | { base64: string }
type Field<Input, Output = Input> = v.GenericSchema<Input, Output>

export const bytes: Field<JsonBytes, Uint8Array> = v.pipe(
  v.union([v.string(), v.strictObject({ base64: v.string() })], 'expected a string or {"base64": "..."}'),
  v.description('UTF-8 text, or any bytes in base64'),
  v.check(isEncodable, 'expected well-formed Unicode or padded base64'),
  v.transform((input) => (typeof input === 'string' ? Buffer.from(input) : Buffer.from(input.base64, 'base64'))),
)

/** Buffer.from silently changes what it cannot decode. */
function isEncodable(input: JsonBytes): boolean {
  if (typeof input === 'string') return !/\p{Surrogate}/u.test(input)
  return Buffer.from(input.base64, 'base64').toString('base64') === input.base64
}

export function toJsonBytes(value: Uint8Array): JsonBytes {
  const buffer = Buffer.from(value.buffer, value.byteOffset, value.length)
  return isUtf8(buffer) && !buffer.includes(0) ? buffer.toString() : { base64: buffer.toString('base64') }
}

export function integer(min = 0, max: number = Number.MAX_SAFE_INTEGER): Field<number> {
  const message = `expected an integer from ${min} to ${max}`
  return v.pipe(v.number(message), v.integer(message), v.minValue(min, message), v.maxValue(max, message))
}

export function queryInteger(min?: number, max?: number): Field<string, number> {
  return v.pipe(v.string(), v.regex(/^\d+$/, 'expected digits'), v.transform(Number), integer(min, max))
}

export function queryDuration(msMax: number): Field<string, number> {
  const message = `expected a duration from 1 to ${msMax} ms, such as 500 or 30s`
  return v.pipe(
    v.string(),
    v.description('Milliseconds, or a number with a unit such as 30s'),
    v.transform((text) => (/^[\d.]+$/.test(text) ? Number(text) : (parseDuration(text) ?? 0))),
    v.check((ms) => Number.isInteger(ms) && ms >= 1 && ms <= msMax, message),
  )
}

export const queryFlag: Field<string, boolean> = v.pipe(
  v.picklist(['', 'true', 'false']),
  v.transform((text) => text !== 'false'),
)

export const ttlMsMax = 100 * 365 * day
export const idempotencyKey: Field<string> = v.pipe(v.string(), v.minLength(1), v.maxLength(256))

export const timeoutMsMax: number = 5 * minute
export const idempotencyTtlMsMax: number = day

/** Query parameters of every route that calls a shard. */
export const callQuery = { timeout: v.optional(queryDuration(timeoutMsMax)) }
export const readQuery = { ...callQuery, consistency: v.optional(v.picklist(['strong', 'session', 'eventual'])) }
export const writeQuery = {
  ...callQuery,
  ack: v.optional(v.picklist(['one', 'quorum', 'all'])),
  idempotencyTtl: v.optional(queryDuration(idempotencyTtlMsMax)),
}

export const error = v.object({
  status: integer(400, 599),
  code: v.string(),
  message: v.string(),
  retry: v.picklist(['no', 'later', 'now']),
  details: v.record(v.string(), v.unknown()),
})
