/**
 * Keys and values as JSON text that people can read and type, and that loses nothing. Spec: docs/formats/export-v2.md
 *
 * What JSON cannot hold is an object with one member, whose name is a tag, such as `{"$date":"2027-01-05T00:00:00.000Z"}`.
 * Invariant: `fromReadable(codec, toReadable(codec, stored))` equals `stored`, whatever the codec and the bytes are.
 */

import { encodeText, fromLatin1, toBase64, toLatin1 } from '@orbitkv/bytes/portable'
import { type Codec, cannotEncode, partitionedCodec } from './codec.ts'
import { codecErrors } from './errors.ts'
import { isBuffer, textAt, typeOf } from './text.ts'

type AnyCodec = Codec<unknown> | undefined
type Members = Record<string, unknown>

const tagged = /"\$(?:date|bigint|number|bytes|buffer|map|set|undefined|object|encoded)"/
const base64 = /^(?:[A-Za-z0-9+/]*)={0,2}$/
const decimal = /^[-+]?(\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i
const integer = /^([-+]?\d{1,1000})(\.0+)?$/
const tagForms: Readonly<Record<string, string>> = {
  $date: 'a day of the calendar, and a zone after any time, such as "2027-01-05T10:00:00Z"',
  $bigint: 'digits in quotes, such as "7"',
  $number: '"NaN", "-0", "Infinity" or "-Infinity"',
  $set: 'an array',
  $map: 'an array of pairs',
}

/** The JSON text, on one line, of a stored key or value. Bytes that the codec does not restore become `{"$encoded":…}`. */
export function toReadable(codec: AnyCodec, stored: Uint8Array): string {
  try {
    if (codec !== undefined) {
      // From a Buffer, `bytes` and tuples would return Buffers.
      const value = codec.decode(new Uint8Array(stored.buffer, stored.byteOffset, stored.length), 0, stored.length)
      // Stored JSON is shown as it is, so that its numbers keep all their digits.
      const own = holdsJson(codec) ? textAt(stored, 0, stored.length) : '!'
      const isOwn = own[0] !== '!' && own === own.trim() && !/[\r\n]/.test(own) && !tagged.test(own)
      const text = isOwn ? own : JSON.stringify(toTagged(value))
      if (toLatin1(isOwn ? encodeText(own) : encode(codec, value)) === toLatin1(stored)) return text
    }
  } catch {
    // The codec cannot decode these bytes.
  }
  return `{"$encoded":"${toBase64(stored)}"}`
}

/** The bytes to store for JSON text. Throws `codecs.cannot_encode` if the text is not JSON, or does not fit the codec. */
export function fromReadable(codec: AnyCodec, text: string): Uint8Array {
  let parsed: unknown
  try {
    parsed = JSON.parse(text)
  } catch (cause) {
    throw mistyped(codec?.name ?? 'of the application', 'JSON, in which a text has double quotes', text, cause)
  }
  if (codec !== undefined && holdsJson(codec) && !tagged.test(text)) return encodeText(text)
  if (tagOf(parsed) === '$encoded') return bytesOf((parsed as Members).$encoded)
  if (codec === undefined) throw cannotEncode('of the application', 'bytes that it has encoded', parsed)
  const isBig = codec.name === 'u64Big' && integer.test(text)
  return encode(codec, isBig ? BigInt(text.split('.')[0]) : fromTagged(parsed))
}

/**
 * The bytes to store for a key or value as a person types it. A text needs no quotes under `utf8` and `bytes`, and a tuple of
 * one element needs no brackets, so `acme` and `7` are `["acme"]` and `[7]`. Anything else is read as by `fromReadable`.
 */
export function fromTyped(codec: AnyCodec, text: string): Uint8Array {
  if (codec === undefined || holdsJson(codec) || /^\{"\$(?:encoded|bytes)":/.test(text))
    return fromReadable(codec, text)
  if (codec.name === 'utf8') return encode(codec, text)
  if (codec.name === 'bytes') return encodeText(text)
  if (codec.name === 'tuple' || codec.name === partitionedCodec) {
    const isJson = /^(?:["{]|(?:true|false|null|-?(?:0|[1-9]\d{0,14})(?:\.\d+)?)$)/.test(text)
    return fromReadable(codec, text.trimStart()[0] === '[' ? text : `[${isJson ? text : JSON.stringify(text)}]`)
  }
  if (text[0] === '{') return fromReadable(codec, text)
  const isFloat = codec.name === 'float64'
  if (!(isFloat ? decimal : integer).test(text)) throw mistyped(codec.name, isFloat ? 'a number' : 'an integer', text)
  return encode(codec, codec.name === 'u64Big' ? BigInt(text.split('.')[0]) : Number(text))
}

/** What a person would type for a stored key or value: `fromTyped` restores it. */
export function toTyped(codec: AnyCodec, stored: Uint8Array): string {
  const text = toReadable(codec, stored)
  if (codec?.name === 'u64Big') return /^\{"\$bigint":"(\d+)"\}$/.exec(text)?.[1] ?? text
  if (codec?.name !== 'utf8' || text[0] !== '"') return text
  const bare: string = JSON.parse(text)
  return /^\{"\$(?:encoded|bytes)":/.test(bare) ? `{"$encoded":"${toBase64(stored)}"}` : bare
}

/** Converts a value of `structured` or a tuple to a value that JSON can hold. */
export function toTagged(value: unknown): unknown {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
  if (Object.is(value, -0)) return { $number: '-0' }
  if (typeof value === 'number') return Number.isFinite(value) ? value : { $number: String(value) }
  if (typeof value === 'bigint') return { $bigint: String(value) }
  if (value === undefined) return { $undefined: true }
  if (Array.isArray(value)) return value.map(toTagged)
  const type = typeOf(value)
  if (type === 'Date') return { $date: (value as Date).toJSON() }
  if (type === 'Uint8Array') return { [isBuffer(value) ? '$buffer' : '$bytes']: toBase64(value as Uint8Array) }
  if (type === 'Map' || type === 'Set')
    return { [`$${type.toLowerCase()}`]: [...(value as Set<unknown>)].map(toTagged) }
  const members = mapMembers(value as Members, toTagged)
  return tagOf(value) === undefined ? members : { $object: members }
}

/** Reverses `toTagged`. Throws `codecs.cannot_encode` for a tag whose member has the wrong form. */
export function fromTagged(json: unknown): unknown {
  if (typeof json !== 'object' || json === null) return json
  if (Array.isArray(json)) return json.map(fromTagged)
  const tag = tagOf(json)
  if (tag === undefined) return mapMembers(json as Members, fromTagged)
  const inner = (json as Members)[tag]
  const text = typeof inner === 'string' ? inner : ''
  if (tag === '$date' && inner === null) return new Date(Number.NaN)
  if (tag === '$date' && isDate(text)) return new Date(text)
  if (tag === '$bigint' && /^-?\d+$/.test(text)) return BigInt(text)
  if (tag === '$number' && /^(NaN|-0|-?Infinity)$/.test(text)) return Number(text)
  if (tag === '$bytes') return bytesOf(inner)
  // A browser has no Buffer, and gets the plain bytes.
  if (tag === '$buffer') return globalThis.Buffer?.from(bytesOf(inner)) ?? bytesOf(inner)
  if (tag === '$undefined') return undefined
  if (tag === '$set' && Array.isArray(inner)) return new Set(inner.map(fromTagged))
  if (tag === '$map' && Array.isArray(inner) && inner.every((entry) => Array.isArray(entry) && entry.length === 2))
    return new Map(inner.map(fromTagged) as [unknown, unknown][])
  if (tag === '$object' && typeOf(inner) === 'Object') return mapMembers(inner as Members, fromTagged)
  throw cannotEncode('structured', tag in tagForms ? `a ${tag} with ${tagForms[tag]}` : `a valid ${tag}`, inner)
}

/** A time without a zone would depend on the machine that reads it, and `Date` alone turns 30 February into a day of March. */
function isDate(text: string): boolean {
  const [, day] = /^([-+\d]+-\d\d-\d\d)(?:[T ].+(?:Z|[-+]\d\d:?\d\d))?$/.exec(text) ?? []
  if (day === undefined || Number.isNaN(Date.parse(text))) return false
  return new Date(`${day}T00:00:00Z`).getUTCDate() === Number(day.slice(-2))
}

/** Every typed value is a string, so the error shows the text instead of its type. */
function mistyped(codec: string, expected: string, text: string, cause?: unknown): Error {
  return codecErrors.cannot_encode({ codec, expected, found: JSON.stringify(text.slice(0, 40)) }, cause)
}

function holdsJson({ name }: Codec<unknown>): boolean {
  return name === 'json' || name === 'structured'
}

function tagOf(value: unknown): string | undefined {
  const names = typeOf(value) === 'Object' ? Object.keys(value as Members) : []
  return names.length === 1 && names[0][0] === '$' && tagged.exec(`"${names[0]}"`)?.[0].length === names[0].length + 2
    ? names[0]
    : undefined
}

function mapMembers(object: Members, convert: (value: unknown) => unknown): Members {
  return Object.fromEntries(Object.entries(object).map(([name, member]) => [name, convert(member)]))
}

function encode(codec: Codec<unknown>, value: unknown): Uint8Array {
  const encoded = codec.encode(value)
  return typeof encoded === 'string' ? encodeText(encoded) : encoded
}

function bytesOf(text: unknown): Uint8Array {
  if (typeof text === 'string' && text.length % 4 === 0 && base64.test(text)) return fromLatin1(atob(text))
  throw cannotEncode('bytes', 'base64', text)
}
