/**
 * Encodes an actor's state and its keys' values as text for storage. Spec: docs/formats/actors-v4.md
 *
 * Plain JSON is stored unchanged, whatever the codec. A value that contains a Date, Map, Set, bigint or bytes is stored
 * as `~` followed by the output of superjson. No JSON text starts with `~`, so decoding does not need the actor's
 * definition.
 */

import { hasCode, isBytes, messageOf } from '@orbitkv/base'
import { toBase64 } from '@orbitkv/bytes/portable'
import { SuperJSON } from 'superjson'
import { bytesMarker, typesMarker } from './bytes.ts'
import { actorErrors } from './errors.ts'
import { assertJson, checkSize, decodeValue, encodeJson, packValue, problemIn } from './json.ts'
import { isStandIn, namesOf, standIn, standInFor } from './stand-in.ts'
import type { ActorCodec } from './types.ts'

const marker = '~'
const copiedDepthMax = 8
const reservedName = /^(constructor|prototype)_*$/
const escapedNames = /([{,]"(?:constructor|prototype)_*)_":/g
const errorProperties = ['code', 'status', 'statusCode']
const superjson = new SuperJSON()
superjson.allowErrorProps(...errorProperties)
const withBareErrors = new SuperJSON()
for (const instance of [superjson, withBareErrors]) {
  // superjson would write bytes as lists of numbers, and cannot read a Buffer back.
  instance.registerCustom<Buffer, string>(
    { isApplicable: Buffer.isBuffer, serialize: toBase64, deserialize: (text) => Buffer.from(text, 'base64') },
    'Buffer',
  )
  instance.registerCustom<Uint8Array, string>(
    {
      isApplicable: (value) => value instanceof Uint8Array,
      serialize: toBase64,
      deserialize: (text) => new Uint8Array(Buffer.from(text, 'base64')),
    },
    'Uint8Array',
  )
  instance.registerCustom<object, string[]>(
    {
      isApplicable: isStandIn,
      serialize: (value) => [encodeResult({ ...value }, 'a result'), ...namesOf(value)],
      deserialize: ([members, ...names]) => standIn(decodeStored(members) as object, names),
    },
    'StandIn',
  )
}

/** Encodes a value for storage. Throws `actors.not_json` or `actors.too_large`, with `what` describing the value. */
export function encodeStored(value: unknown, what: string, codec: ActorCodec | undefined): string {
  if (codec !== 'superjson' || value === undefined) return encodeJson(value, what)
  let isExtended = false
  assertJson(value, what, (member) => {
    const parts = partsOf(member)
    isExtended ||= parts !== undefined
    return parts
  })
  return checkSize(isExtended ? marker + stringify(value, what) : JSON.stringify(value), what)
}

/** Encodes JSON that may hold bytes. */
export function encodeWithBytes(value: unknown, what: string): string {
  if (value === undefined) return ''
  let hasBytes = false
  assertJson(value, what, (member) => {
    hasBytes ||= isBytes(member)
    return isBytes(member) ? [] : undefined
  })
  return checkSize(hasBytes ? packValue(value) : JSON.stringify(value), what)
}

/**
 * Encodes a value that only a run's own code reads again. Besides what either codec stores, it may hold undefined, any number, a URL,
 * and an Error, of which the name, message, cause and `errorProperties` are kept.
 */
export function encodeResult(value: unknown, what: string): string {
  try {
    return encodeWithBytes(value, what)
  } catch (error) {
    if (!hasCode(error, 'actors.not_json')) throw error
  }
  assertJson(value, what, resultPartsOf)
  let text: string
  try {
    text = stringify(value, what)
  } catch {
    text = stringify(escapeNames(value, what), what).replace(escapedNames, '$1":')
  }
  return checkSize(marker + text, what)
}

/**
 * Copies a value, and adds an underscore to each `reservedName`. superjson refuses to write such a property, but reads one that holds
 * plain JSON which nothing else refers to. Throws `actors.not_json` if it holds more.
 */
function escapeNames(value: unknown, what: string, copies = new Map<unknown, unknown>()): unknown {
  if (typeof value !== 'object' || value === null || resultPartsOf(value)?.length === 0) return value
  if (copies.has(value)) return copies.get(value)
  const copyOf = (member: unknown): unknown => escapeNames(member, what, copies)
  const entryOf = ([name, member]: [string, unknown]): [string, unknown] =>
    reservedName.test(name)
      ? [`${name}_`, copyOf(JSON.parse(encodeJson([member], `property ${name} of ${what}`))[0])]
      : [name, copyOf(member)]
  if (Array.isArray(value)) copies.set(value, value.map(copyOf))
  else if (value instanceof Set) copies.set(value, new Set([...value].map(copyOf)))
  else if (value instanceof Map)
    copies.set(value, new Map([...value].map(([key, member]) => [copyOf(key), copyOf(member)])))
  else copies.set(value, Object.fromEntries(Object.entries(value).map(entryOf)))
  return copies.get(value)
}

export function decodeStored(text: string): unknown {
  if (text[0] !== marker) return decodeValue(text)
  const value = superjson.parse(text.slice(1))
  if (text.includes('["Error"')) dropAbsentProperties(value)
  return value
}

/** superjson gives every error all of `errorProperties`, which would change the answer to `'code' in error`. */
function dropAbsentProperties(value: unknown): void {
  const errors = new Set<Error>()
  assertJson(value, 'a stored result', (member) => {
    if (member instanceof Error) errors.add(member)
    return resultPartsOf(member)
  })
  for (const error of errors) {
    for (const name of errorProperties) if (Reflect.get(error, name) === undefined) Reflect.deleteProperty(error, name)
    if (error.cause instanceof Error) errors.add(error.cause)
  }
}

/** Puts a stand-in in the place of each part of a step's result that `encodeResult` refuses. Any other part stays the same object. */
export function withStandIns(value: unknown, outer: readonly unknown[] = []): unknown {
  if (isStorable(value)) return value
  const copyOf = (member: unknown): unknown => withStandIns(member, [...outer, value])
  if (outer.includes(value) || outer.length === copiedDepthMax) return standInFor(value, () => false)
  if (Array.isArray(value)) return Array.from(value, copyOf)
  if (![Object.prototype, null].includes(Object.getPrototypeOf(value))) return standInFor(value, isStorable)
  return Object.fromEntries(Object.entries(value as object).map(([name, member]) => [name, copyOf(member)]))
}

function isStorable(value: unknown): boolean {
  return problemIn(value, 0, resultPartsOf) === undefined
}

function resultPartsOf(value: unknown): unknown[] | undefined {
  const isLeaf = value === undefined || typeof value === 'number' || value instanceof URL || value instanceof Error
  return isLeaf || isStandIn(value) ? [] : partsOf(value)
}

/**
 * Converts stored text to plain JSON for display. A Date becomes ISO text, a Map a list of entries, a Set a list, a
 * bigint a string of digits, and bytes base64.
 */
export function storedAsJson(text: string): string {
  if (text[0] === bytesMarker || text[0] === typesMarker) return JSON.stringify(JSON.parse(text.slice(1)).value)
  return text[0] === marker ? JSON.stringify(JSON.parse(text.slice(1)).json) : text
}

/**
 * For a non-JSON value that superjson restores exactly, returns its members so that they can be checked too. Returns
 * undefined for any other value, including instances of subclasses.
 */
function partsOf(value: unknown): unknown[] | undefined {
  if (typeof value === 'bigint') return []
  if (value === undefined) return undefined
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === Map.prototype || prototype === Set.prototype) return [...(value as Iterable<unknown>)]
  if (prototype === Date.prototype) return Number.isNaN((value as Date).getTime()) ? undefined : []
  return prototype === Uint8Array.prototype || prototype === Buffer.prototype ? [] : undefined
}

function stringify(value: unknown, what: string, instance: SuperJSON = superjson): string {
  try {
    return instance.stringify(value)
  } catch (error) {
    // The code or status of an error may be anything, and must not fail a step whose work is done.
    if (instance === superjson) return stringify(value, what, withBareErrors)
    // superjson refuses properties named constructor, prototype or __proto__.
    throw actorErrors.not_json({ what, path: 'it', found: `refused by superjson (${messageOf(error)})` })
  }
}
