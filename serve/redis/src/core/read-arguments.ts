/** Parses command arguments: integers, times and options. */

import { compileGlob, encodeText } from '@orbitkv/bytes'
import { databaseCount } from '../collections/keyspaces.ts'
import { CommandError, notAnInteger, syntaxError } from '../protocol/command-error.ts'
import { parseDouble } from '../protocol/doubles.ts'
import { parseInteger } from '../protocol/numbers.ts'
import type { Call } from './command.ts'

/** Parses a 64-bit integer. Returns a BigInt if a number cannot represent it exactly. */
export function integerAt(call: Call, index: number, problem = notAnInteger): number | bigint {
  const { bytes } = call.arguments
  const value = parseInteger(bytes, call.arguments.start(index), call.arguments.end(index))
  if (value === undefined) throw new CommandError(problem)
  return value
}

/** Parses a 64-bit integer as a number, which is inexact beyond 2^53. For sizes and offsets, which are never that large. */
export function numberAt(call: Call, index: number, problem = notAnInteger): number {
  return Number(integerAt(call, index, problem))
}

/** Parses a floating-point number. */
export function doubleAt(call: Call, index: number, problem = 'ERR value is not a valid float'): number {
  const { arguments: args } = call
  const value = parseDouble(args.bytes, args.start(index), args.end(index))
  if (value === undefined) throw new CommandError(problem)
  return value
}

export type TimeUnit = 'seconds' | 'milliseconds'

/** Redis stores times as signed 64-bit milliseconds. */
const timeMsMax = 2n ** 63n - 1n
/** The latest expiry time that a record can hold, in the year 287,396. Later times are clamped to it. */
export const expiresAtMax = Number.MAX_SAFE_INTEGER

export interface ExpiryOption {
  readonly index: number
  readonly unit: TimeUnit
  /** Whether the time is relative to now rather than to the Unix epoch. */
  readonly isRelative: boolean
}

/** The expiry options of SET and GETEX. */
export const expiryOptions: Readonly<Record<string, Omit<ExpiryOption, 'index'>>> = {
  EX: { unit: 'seconds', isRelative: true },
  PX: { unit: 'milliseconds', isRelative: true },
  EXAT: { unit: 'seconds', isRelative: false },
  PXAT: { unit: 'milliseconds', isRelative: false },
}

/** Returns the expiry option at argument index `index`, or undefined if the argument is not one. */
export function expiryOptionAt(call: Call, index: number): Omit<ExpiryOption, 'index'> | undefined {
  const length = call.arguments.length(index)
  if (length !== 2 && length !== 4) return undefined
  return expiryOptions[call.arguments.text(index).toUpperCase()]
}

/** The store's time at which a time to live ends, or at which the clock reaches a date. */
export function deadlineOf({ owner }: Call, ms: bigint, isRelative: boolean): bigint {
  if (isRelative) return ms + BigInt(owner.now())
  const at = ms + BigInt(owner.leadMs ?? 0)
  return at > timeMsMax && ms <= timeMsMax ? timeMsMax : at
}

/** The date that `deadlineOf` turns into this deadline. */
export function dateOf({ owner }: Call, expiresAt: number): number {
  return expiresAt - (owner.leadMs ?? 0)
}

/** Converts the time argument of SET or GETEX, which must be positive, to Unix milliseconds. */
export function expiresAt(call: Call, { index, unit, isRelative }: ExpiryOption): number {
  const value = BigInt(integerAt(call, index))
  const ms = unit === 'seconds' ? value * 1000n : value
  const at = deadlineOf(call, ms, isRelative)
  if (value <= 0n || ms > timeMsMax || at > timeMsMax) throw invalidExpireTime(call)
  return clampTime(at)
}

export function invalidExpireTime(call: Call): CommandError {
  return new CommandError(`ERR invalid expire time in '${call.session.lastCommand?.fullName ?? ''}' command`)
}

/** Clamps a time to the range that a record can hold. A time at or before the epoch becomes 1, which is also in the past. */
export function clampTime(ms: bigint): number {
  if (ms > BigInt(expiresAtMax)) return expiresAtMax
  return ms < 1n ? 1 : Number(ms)
}

/** Parses an argument that must be one of two words, ignoring case. */
export function eitherAt(call: Call, index: number, yes: string, no: string): boolean {
  if (call.arguments.is(index, yes)) return true
  if (call.arguments.is(index, no)) return false
  throw new CommandError(syntaxError)
}

/** Compiles the pattern at `index` into a case-insensitive matcher for lowercase command and setting names. */
export function nameMatcher(call: Call, index: number): (name: string) => boolean {
  const glob = compileGlob(encodeText(call.arguments.text(index).toLowerCase()))
  return (name) => {
    const bytes = encodeText(name)
    return glob.matches(bytes, 0, bytes.length)
  }
}

/** Parses a database index. */
export function databaseAt(call: Call, index: number, problem?: string): number {
  const database = Number(integerAt(call, index, problem))
  if (database < 0 || database >= databaseCount) throw new CommandError('ERR DB index is out of range')
  return database
}
