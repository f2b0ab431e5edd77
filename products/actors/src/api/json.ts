/**
 * Encodes values as JSON text, with the extensions of bytes.ts. It rejects values that this would silently alter, such as an instance of a class.
 */

import { encodeText } from '@orbitkv/bytes/portable'
import { argumentErrors } from './argument-errors.ts'
import { bytesMarker, isRecord, packBytes, problemOf, typesMarker, unpackBytes } from './bytes.ts'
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

/** Like `encodeJson`, but the value may hold all that `packBytes` carries. Spec: docs/formats/actors-v6.md */
export function encodeValue(value: unknown, what: string): string {
  return value === undefined ? '' : checkSize(packValue(value, what), what)
}

/** An empty text is the signal of a child's end, so undefined is spelled out. */
export function encodeSignal(value: unknown): string {
  return encodeValue(value, 'a signal') || packValue(value)
}

/** Without `what`, the value is not checked. */
export function packValue(value: unknown, what?: string): string {
  if (typeof value === 'string' || Number.isFinite(value)) return JSON.stringify(value)
  const packed = packBytes({ value }, what)
  if ('types' in packed) return typesMarker + JSON.stringify(packed)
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

/** Checks the one member of a request's body as the server does, and copies it, so that the caller cannot change it between retries. */
export function bodyOf(envelope: object, what: string): object {
  const text = JSON.stringify(packBytes(envelope, what))
  // The envelope's own name and braces do not count.
  checkSize(text.slice(10), what)
  return JSON.parse(text)
}

export function decodeValue(text: string): unknown {
  if (text[0] === bytesMarker || text[0] === typesMarker) return unpackBytes(JSON.parse(text.slice(1))).value
  return text === '' ? undefined : JSON.parse(text)
}

export function encodeArguments(args: readonly unknown[]): string {
  return encodeValue(givenOf(args), 'the argument list')
}

/** Trailing undefined arguments are omitted, like optional parameters. */
export function givenOf(args: readonly unknown[]): readonly unknown[] {
  if (!Array.isArray(args)) throw argumentErrors.bad_argument({ name: 'args', expected: 'an array' })
  return args.at(-1) === undefined ? args.slice(0, args.findLastIndex((one) => one !== undefined) + 1) : args
}

export function problemIn(value: unknown, depth: number, partsOf: PartsOf | undefined): Problem | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return undefined
  if (Number.isFinite(value)) return undefined
  const parts = partsOf?.(value)
  if (parts !== undefined) return problemIn(parts, depth, partsOf)
  if (typeof value === 'number' || value === undefined) return { found: String(value), path: [] }
  const isPlain = Array.isArray(value) || isRecord(value)
  if (!isPlain || depth === valueDepthMax) return { found: problemOf(value, isPlain), path: [] }
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const problem = problemIn(value[index], depth + 1, partsOf)
      if (problem !== undefined) return within(problem, index)
    }
    return undefined
  }
  for (const name in value as object) {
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
