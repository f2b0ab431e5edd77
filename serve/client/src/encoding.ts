/** Checks arguments and converts between them and the JSON and URLs of the HTTP API. */

import { clientErrors } from './errors.ts'
import type { Bytes, Entry, ExpiryOptions, Query } from './types.ts'

export type JsonBytes = string | { readonly base64: string }

export interface JsonEntry extends Pick<Entry, 'revision' | 'expiresAt' | 'time'> {
  readonly key: JsonBytes
  readonly value?: JsonBytes
  readonly type: string
}

export interface Operation {
  readonly op: 'get' | 'put' | 'delete'
  readonly key: JsonBytes
  readonly keysOnly?: true | undefined
  readonly value?: JsonBytes
  readonly ttl?: number | undefined
  readonly lease?: number | undefined
  readonly ifRevision?: number | undefined
  readonly idempotencyKey?: string | undefined
}

const ttlMsMax = 100 * 365 * 86_400_000
/** Escapes can make JSON text six times as long as its bytes; base64 is predictable. */
const plainCharsMax = 64 * 1024

export function checkInteger(
  name: string,
  value: number | undefined,
  min: number,
  max = Number.MAX_SAFE_INTEGER,
): void {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return
  throw clientErrors.bad_argument({ name, expected: `an integer from ${min} to ${max}` })
}

/** Ignoring an unsupported option would silently give a different result. */
export function refuseOption(options: object, name: string, reason: string): void {
  if (Reflect.get(options, name) !== undefined)
    throw clientErrors.bad_argument({ name, expected: `left out: ${reason}` })
}

export function toBuffer(bytes: Bytes, name: string): Buffer {
  if (typeof bytes === 'string') return Buffer.from(bytes)
  if (bytes instanceof Uint8Array) return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  throw clientErrors.bad_argument({ name, expected: 'a string or a Uint8Array' })
}

export function encodeBytes(bytes: Bytes, name: string): JsonBytes {
  if (typeof bytes === 'string' && bytes.length <= plainCharsMax && !/\p{Surrogate}/u.test(bytes)) return bytes
  return { base64: toBuffer(bytes, name).toString('base64') }
}

export function decodeBytes(json: JsonBytes = ''): Uint8Array {
  const buffer = typeof json === 'string' ? Buffer.from(json) : Buffer.from(json.base64, 'base64')
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length)
}

export function decodeEntry({ key, value, revision, expiresAt, type, time }: JsonEntry): Entry {
  return {
    key: decodeBytes(key),
    value: decodeBytes(value),
    revision,
    ...(expiresAt !== undefined && { expiresAt }),
    ...(type !== 'string' && { collection: type }),
    ...(time !== undefined && { time }),
  }
}

/** Checked here, since the server refuses a whole batch for one malformed operation. */
export function putOperation(key: Bytes, value: Bytes, { ttl, lease }: ExpiryOptions = {}): Operation {
  checkInteger('ttl', ttl, 1, ttlMsMax)
  checkInteger('lease', lease, 1)
  return { op: 'put', key: encodeBytes(key, 'key'), value: encodeBytes(value, 'value'), ttl, lease }
}

export function deleteOperation(key: Bytes): Operation {
  return { op: 'delete', key: encodeBytes(key, 'key') }
}

export function encodePathSegment(bytes: Bytes, name = 'key'): string {
  const text = toBuffer(bytes, name).toString('latin1')
  return text.replace(/[^\w.~-]/g, (char) => `%${char.charCodeAt(0).toString(16).padStart(2, '0')}`)
}

export function encodeQuery(query: Query = {}): string {
  let text = ''
  for (const [name, value] of Object.entries(query)) {
    if (value === undefined) continue
    const isPlain = typeof value === 'number' || typeof value === 'boolean'
    text += `${text === '' ? '?' : '&'}${name}=${isPlain ? value : encodePathSegment(value, name)}`
  }
  return text
}
