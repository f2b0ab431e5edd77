/** Encodes keys and values as text: UTF-8, hex or base64 on the command line; a string or {"base64": …} in JSON. */

import { escapeBytes, exactText } from '@orbitkv/base/text'
import { cliErrors } from '../errors.ts'

export type Encoding = 'text' | 'hex' | 'base64'

/** Decodes a command-line argument. `what` names it in the error. */
export function bytesFromText(text: string, encoding: Encoding, what: string): Uint8Array {
  if (encoding === 'text') return Buffer.from(text)
  const bytes = encoding === 'hex' ? fromHex(text) : fromBase64(text)
  if (bytes === undefined) throw cliErrors.bad_encoding({ what, encoding, given: text.slice(0, 60) })
  return bytes
}

/** Encodes bytes as one line that is safe to print. With `keepLines`, the text encoding preserves line breaks. */
export function textFromBytes(bytes: Uint8Array, encoding: Encoding, keepLines = false): string {
  if (encoding === 'text') return escapeBytes(bytes, keepLines)
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString(encoding)
}

/** Bytes in JSON: a string if they are valid UTF-8, otherwise an object with their base64 encoding. */
export type JsonBytes = string | { readonly base64: string }

export function jsonFromBytes(bytes: Uint8Array): JsonBytes {
  return exactText(bytes) ?? { base64: textFromBytes(bytes, 'base64') }
}

const surrogate = /\p{Surrogate}/u

/** The inverse of `jsonFromBytes`. Returns the reason if the JSON is not a valid encoding. */
export function bytesFromJson(json: unknown): Uint8Array | { readonly fault: string } {
  if (typeof json === 'string') {
    return surrogate.test(json) ? { fault: 'has an unpaired surrogate' } : Buffer.from(json)
  }
  const fields = typeof json === 'object' && json !== null ? Object.entries(json) : []
  const [name, value] = fields[0] ?? []
  if (fields.length !== 1 || name !== 'base64' || typeof value !== 'string') {
    return { fault: 'must be a string, or {"base64": "…"} for bytes' }
  }
  return fromBase64(value) ?? { fault: 'is not base64' }
}

export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-f]*$/i.test(text)) return undefined
  return Buffer.from(text, 'hex')
}

/** Strict decoding: `Buffer.from` alone would skip invalid characters. */
export function fromBase64(text: string): Uint8Array | undefined {
  if (text.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(text)) return undefined
  const bytes = Buffer.from(text, 'base64')
  // The round trip detects non-zero padding bits and misplaced padding.
  return bytes.toString('base64') === text ? bytes : undefined
}
