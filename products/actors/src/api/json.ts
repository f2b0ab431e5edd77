/**
 * Encodes values as JSON text, with an extension for bytes. It rejects values that JSON would silently alter, such as a
 * Date, a Map or NaN.
 */

import { isBytes } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes/portable'
import { argumentErrors } from './argument-errors.ts'
import { bytesMarker, packBytes, unpackBytes } from './bytes.ts'
import { valueBytesMax, valueDepthMax } from './value-limits.ts'

const pathStepsMax = 8

interface Problem {
  readonly found: string
  readonly path: (string | number)[]
}

/** Returns the members of a value that only a codec can store, such as a Map. Undefined for any other value. */
type PartsOf = (value: unknown) => unknown[] | undefined

/**
 * Encodes a value as JSON, and undefined as an empty string. Throws `actors.not_json` or `actors.too_large`, with
 * `what` describing the value.
 */
export function encodeJson(value: unknown, what: string): string {
  if (value === undefined) return ''
  assertJson(value, what)
  return checkSize(JSON.stringify(value), what)
}

/** Like `encodeJson`, but the value may also hold bytes. Spec: docs/formats/actors-v4.md */
export function encodeValue(value: unknown, what: string): string {
  if (value === undefined) return ''
  let hasBytes = false
  assertJson(value, what, (member) => {
    if (!isBytes(member)) return undefined
    hasBytes = true
    return []
  })
  return checkSize(hasBytes ? packValue(value) : JSON.stringify(value), what)
}

/** Like `encodeValue`, for a value that needs no checks. */
export function packValue(value: unknown): string {
  const packed = packBytes({ value })
  return 'bytes' in packed ? bytesMarker + JSON.stringify(packed) : JSON.stringify(value)
}

export function assertJson(value: unknown, what: string, partsOf?: PartsOf): void {
  const problem = problemIn(value, 0, partsOf)
  if (problem === undefined) return
  const path = problem.path.reverse().slice(0, pathStepsMax).join('.') || 'it'
  throw argumentErrors.not_json({ what, path, found: problem.found })
}

export function checkSize(text: string, what: string): string {
  if (text.length * 3 > valueBytesMax && encodeText(text).length > valueBytesMax) {
    throw argumentErrors.too_large({ what, max: valueBytesMax, unit: 'bytes' })
  }
  return text
}

export function decodeValue(text: string): unknown {
  if (text[0] === bytesMarker) return unpackBytes(JSON.parse(text.slice(1))).value
  return text === '' ? undefined : JSON.parse(text)
}

/** Encodes a call's arguments as an array. Trailing undefined arguments are omitted, like optional parameters. */
export function encodeArguments(args: readonly unknown[]): string {
  if (!Array.isArray(args)) throw argumentErrors.bad_argument({ name: 'args', expected: 'an array' })
  let count = args.length
  while (count > 0 && args[count - 1] === undefined) count--
  return encodeValue(count === args.length ? args : args.slice(0, count), 'the argument list')
}

function problemIn(value: unknown, depth: number, partsOf: PartsOf | undefined): Problem | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return undefined
  if (Number.isFinite(value)) return undefined
  const parts = partsOf?.(value)
  if (parts !== undefined) return problemIn(parts, depth, partsOf)
  if (typeof value === 'number') return { found: String(value), path: [] }
  if (typeof value !== 'object') return { found: value === undefined ? 'undefined' : `a ${typeof value}`, path: [] }
  if (depth === valueDepthMax) return { found: `circular or nested more than ${valueDepthMax} deep`, path: [] }
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const problem = problemIn(value[index], depth + 1, partsOf)
      if (problem !== undefined) return within(problem, index)
    }
    return undefined
  }
  // Accepts plain objects from any realm, such as Jest's sandbox.
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    return { found: `an instance of ${value.constructor?.name}`, path: [] }
  }
  for (const name in value) {
    const member = (value as Record<string, unknown>)[name]
    const problem = member === undefined ? undefined : problemIn(member, depth + 1, partsOf)
    if (problem !== undefined) return within(problem, name)
  }
  return undefined
}

function within(problem: Problem, step: string | number): Problem {
  problem.path.push(step)
  return problem
}
