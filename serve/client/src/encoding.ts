/** Validates arguments, and converts values to and from the JSON and URL encodings of the HTTP API. */

import { isBytes } from '@orbitkv/base'
import { encodeText, fromBase64, fromLatin1, toBase64, toLatin1 } from '@orbitkv/bytes/portable'
import { checkOptionNames, checkWellFormed, type KeepExpiryOption, optionNames } from '@orbitkv/store/typed-rules'
import type { PackedOperation } from '@orbitkv/wire'
import { clientErrors } from './errors.ts'
import { ttlMsMax } from './limits.ts'
import type { Bytes, CallOptions, Entry, ExpiryOptions, Query, ReadBytes } from './types.ts'

export { fromLatin1, toBase64, toLatin1 }

export type JsonBytes = string | { readonly base64: string }

export interface JsonEntry extends Pick<Entry, 'revision' | 'expiresAt' | 'time'> {
  readonly key: JsonBytes
  readonly value?: JsonBytes
  readonly type: string
}

export interface NamedKeyspace {
  readonly name: string
  readonly keyCodec: string
  /** Set to read the entries of an index, each with its record's value, instead of the keyspace. */
  readonly index?: { readonly name: string; readonly version: number; readonly isPartial?: true }
}

/** The record that a write replaces, or null if there is none. */
export type Replaced = { readonly revision: number; readonly value: Uint8Array } | null

/** A put or delete of an atomic write. It has its own copies of the caller's bytes. */
export interface Operation extends PackedOperation<Bytes> {
  readonly op: 'put' | 'delete'
  /** Set if a condition of the write fixes that record, so that its index entries need no read. */
  readonly replaced?: Replaced | undefined
  /** If a schema has dropped fields of the value, it returns the function that keeps those of the replaced value. */
  readonly passing?: (() => ((stored: Uint8Array) => Bytes) | undefined) | undefined
}

export function checkInteger(
  name: string,
  value: number | undefined,
  min: number,
  max = Number.MAX_SAFE_INTEGER,
): void {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return
  throw clientErrors.bad_argument({ name, expected: `an integer from ${min} to ${max}` })
}

export function checkOptions(options: CallOptions): void {
  if (typeof options !== 'object' || options === null)
    throw clientErrors.bad_argument({ name: 'options', expected: 'an object' })
  if (options.signal !== undefined && typeof options.signal?.throwIfAborted !== 'function')
    throw clientErrors.bad_argument({ name: 'signal', expected: 'an AbortSignal' })
}

const call = ['timeout', 'signal']
const write = [...call, 'ack', 'idempotencyKey']
const read = [...call, 'consistency', 'session']
const put = [...write, ...optionNames.expiry, 'ifRevision', 'ifAbsent']
const knownOptions = {
  connect: [
    'strict',
    'username',
    'password',
    'token',
    'tls',
    'transport',
    'timeout',
    'attemptTimeout',
    'connections',
    'consistency',
    'ack',
    'discover',
    'retryWrites',
    'reconnect',
    'traceparent',
  ],
  get: read,
  snapshot: [...call, 'at'],
  put,
  'a typed put': [...put, 'keepExpiry'],
  delete: [...write, 'ifRevision'],
  commit: write,
  merge: [...call, 'ack', ...optionNames.update],
  transact: [...call, 'ack', 'attempts', 'readOnly'],
  range: [...read, ...optionNames.range, 'keysOnly', 'cursor'],
  watch: [...call, 'key', 'prefix', 'range', 'from', 'onStatus'],
  'a buffered put': optionNames.expiry,
  'a buffered typed put': optionNames.typedExpiry,
  'a buffered delete': [],
  'the range of a watch': optionNames.bounds,
  'a call of leases': call,
  'tokens.issue': [...call, 'ttl'],
  'tokens.revoke': call,
}

/** Refuses the options that a call does not have, and undefined bounds and conditions. */
export function checkNames(options: unknown, call: keyof typeof knownOptions): void {
  if (options !== undefined && call !== 'a buffered delete') checkOptions(options as CallOptions)
  checkOptionNames(options, knownOptions[call], call)
}

/** Throws if an unsupported option is set, because ignoring it would silently give a different result. */
export function refuseOption(options: object, name: string, reason: string): void {
  if (Reflect.get(options, name) !== undefined)
    throw clientErrors.bad_argument({ name, expected: `left out: ${reason}` })
}

export function checkBytes(bytes: unknown, name: string): void {
  if (typeof bytes === 'string' && name !== 'value') checkWellFormed(bytes, name)
  if (typeof bytes === 'string' || isBytes(bytes)) return
  throw clientErrors.bad_argument({ name, expected: 'a string or a Uint8Array' })
}

export function toBytes(bytes: Bytes, name: string): Uint8Array {
  checkBytes(bytes, name)
  return typeof bytes === 'string' ? encodeText(bytes) : bytes
}

function copyOf(bytes: Bytes, name: string): Bytes {
  checkBytes(bytes, name)
  // Node takes a small copy from its pool, which is much faster than a new buffer. No read returns this one.
  return typeof bytes === 'string' ? bytes : (globalThis.Buffer?.from(bytes) ?? bytesFrom(bytes))
}

/** The bytes of a key or value in a buffer of their own, through which nobody can reach any other value. */
export function bytesFrom(bytes: Bytes = ''): ReadBytes {
  return typeof bytes === 'string' ? (encodeText(bytes) as ReadBytes) : new Uint8Array(bytes)
}

export function decodeBytes(json: JsonBytes = ''): ReadBytes {
  return typeof json === 'string' ? bytesFrom(json) : (fromBase64(json.base64) as ReadBytes)
}

/** Validates expiry options on the client, because the server rejects a whole batch if one operation is malformed. */
export function checkExpiry({ ttl, lease }: ExpiryOptions): void {
  checkInteger('ttl', ttl, 1, ttlMsMax)
  checkInteger('lease', lease, 1)
}

export function putOperation(
  keyspace: NamedKeyspace | undefined,
  key: Bytes,
  value: Bytes,
  options: ExpiryOptions & KeepExpiryOption = {},
  passing?: Operation['passing'],
): Operation {
  checkNames(options, keyspace ? 'a buffered typed put' : 'a buffered put')
  checkExpiry(options)
  const { ttl, lease } = options
  const keepExpiry = (keyspace && options.keepExpiry) || undefined
  return {
    op: 'put',
    keyspace,
    key: copyOf(key, 'key'),
    value: copyOf(value, 'value'),
    ttl,
    lease,
    keepExpiry,
    passing,
  }
}

/** The server applies only the last operation of a key, so one with `keepExpiry` takes over what an earlier one has set. */
export function after(earlier: Operation | undefined, operation: Operation): Operation {
  if (earlier === undefined || !operation.keepExpiry) return operation
  const { ttl = earlier.ttl, lease = earlier.lease } = operation
  return { ...operation, ttl, lease, keepExpiry: earlier.keepExpiry === true }
}

export function deleteOperation(keyspace: NamedKeyspace | undefined, key: Bytes, ignored?: never): Operation {
  checkNames(ignored, 'a buffered delete')
  return { op: 'delete', keyspace, key: copyOf(key, 'key') }
}

/** Percent-encodes text or bytes for `ApiCall.path`. `name` is what an error calls the argument. */
export function encodePathSegment(bytes: Bytes, name = 'key'): string {
  if (typeof bytes === 'string' && /^[\w.~-]*$/.test(bytes)) return bytes
  return toLatin1(toBytes(bytes, name)).replace(
    /[^\w.~-]/g,
    (char) => `%${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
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
