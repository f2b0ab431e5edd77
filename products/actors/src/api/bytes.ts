/**
 * Carries what JSON lacks. Each Uint8Array becomes base64 text, and the field `bytes` of the enclosing object lists their paths. The
 * field `types` does the same for other values. The lists stand beside the user's value, so that plain JSON keeps its meaning.
 */

import { isBytes } from '@orbitkv/base'
import { fromBase64, toBase64 } from '@orbitkv/bytes/portable'
import { argumentErrors } from './argument-errors.ts'
import { valueDepthMax } from './value-limits.ts'

type Path = (string | number)[]
type Members = Record<string | number, unknown>

/** Start the text of a value that holds bytes, and of one that has `types`. No JSON text starts with either. */
export const bytesMarker = '^'
export const typesMarker = '*'

const revivers: Record<string, (json: never) => unknown> = {
  Undefined: () => undefined,
  Number,
  BigInt,
  Date: (text) => new Date(text),
  Map: (entries) => new Map(entries),
  Set: (members) => new Set(members),
}

/**
 * Returns the envelope itself if it is plain JSON. An undefined property is left out, unless it is the envelope's `value`. With `what`,
 * which describes the envelope's one member, it throws `actors.not_json` for anything that would not come back the same.
 */
export function packBytes<Envelope extends object>(envelope: Envelope, what?: string): Envelope {
  const lists: { bytes?: Path[]; types?: Path[] } = {}
  const path: Path = []
  function pack(value: unknown): unknown {
    if (typeof value === 'string' || typeof value === 'boolean' || value === null || Number.isFinite(value))
      return value
    if (isBytes(value)) {
      lists.bytes ??= []
      lists.bytes.push([...path])
      return toBase64(value)
    }
    const isArray = Array.isArray(value)
    const type = isArray || isRecord(value) ? '' : Object.prototype.toString.call(value).slice(8, -1)
    // An instance of a subclass would lose its class.
    const isKnown = !type || (Object.hasOwn(revivers, type) && (!value || value.constructor.name === type))
    if (what && (!isKnown || (path.length > valueDepthMax && typeof value === 'object'))) {
      const found = problemOf(value, isKnown)
      throw argumentErrors.not_json({ what, path: path.slice(1, 9).join('.') || 'it', found })
    }
    if (type && isKnown) {
      const text = value === undefined ? null : ((value as Date).toJSON?.() ?? `${value}`)
      const json = type === 'Map' || type === 'Set' ? pack([...(value as Set<unknown>)]) : text
      lists.types ??= []
      lists.types.push([type, ...path])
      return json
    }
    let copy: Members | undefined
    for (const step of isArray ? value.keys() : Object.keys(value as object)) {
      const member = (value as Members)[step]
      if (member === undefined && !isArray && (value !== envelope || step !== 'value')) continue
      path.push(step)
      const packed = pack(member)
      path.pop()
      if (packed === member) continue
      copy ??= (isArray ? [...value] : { ...(value as object) }) as Members
      copy[step] = packed
    }
    return copy ?? value
  }
  const packed = pack(envelope) as Envelope
  return packed === envelope ? envelope : { ...packed, ...lists }
}

/** Accepts plain objects from any realm, such as Jest's sandbox. */
export function isRecord(value: unknown): boolean {
  const prototype: unknown = typeof value === 'object' && Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null || (!!prototype && !Object.getPrototypeOf(prototype))
}

export function problemOf(value: unknown, isTooDeep: boolean): string {
  if (isTooDeep) return `circular or nested more than ${valueDepthMax} deep`
  return typeof value === 'object' ? `an instance of ${value!.constructor?.name}` : `a ${typeof value}`
}

/** Reverses `packBytes`, changing the value in place. */
export function unpackBytes<Envelope extends object>(envelope: Envelope): Envelope {
  return unpackWith(envelope, (type, json) => (revivers[type] ?? fromBase64)(json))
}

/** Like `unpackBytes`, for the body of a request. Throws `actors.bad_argument`. */
export function unpackBody<Envelope extends object>(envelope: Envelope): Envelope {
  return unpackWith(envelope, (type, json) => {
    try {
      if (type && Object.hasOwn(revivers, type) && json !== undefined) return revivers[type](json)
      if (!type && typeof json === 'string' && !/[^\d+/=A-Za-z]/.test(json)) return fromBase64(json)
    } catch {
      // The refusal follows.
    }
    const expected = `the paths of ${type ? 'values of those types' : 'base64 strings'}`
    throw argumentErrors.bad_argument({ name: type ? 'types' : 'bytes', expected })
  })
}

function unpackWith<Envelope>(envelope: Envelope, revive: (type: Path[0], json: never) => unknown): Envelope {
  const { bytes = [], types = [], ...rest } = envelope as { bytes?: Path[]; types?: Path[] }
  for (const [type, ...path] of [...bytes.map((path) => ['', ...path]), ...types]) {
    let [parent, value]: unknown[] = [undefined, rest]
    for (const step of path) {
      parent = value
      value = typeof value === 'object' && Object.hasOwn(value ?? {}, step) ? (value as Members)[step] : undefined
    }
    Object(parent)[path.at(-1)!] = revive(type, value as never)
  }
  return rest as Envelope
}
