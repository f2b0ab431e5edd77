/** BITFIELD: reads and writes integers of up to 64 bits at arbitrary bit offsets in a string. */

import { equalBytes } from '@orbitkv/bytes'
import { copyValue } from '@orbitkv/engine'
import { type Call, lookUpString } from '../../core/command.ts'
import { integerAt } from '../../core/read-arguments.ts'
import { writeOne } from '../../core/writes.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { badOffset, grown } from './bits.ts'

interface FieldType {
  readonly isSigned: boolean
  readonly bits: number
}

type Overflow = 'wrap' | 'sat' | 'fail'

interface Step extends FieldType {
  readonly kind: 'get' | 'set' | 'incrby'
  readonly offset: number
  readonly value: bigint
  readonly overflow: Overflow
}

const badType = 'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.'
/** The limit on bit offsets: the number of bits in 512 MiB, as in Redis. */
const bitOffsetEnd = 2 ** 32

export function bitfield(call: Call, onlyReads: boolean): void {
  const steps = stepsOf(call)
  if (onlyReads && steps.some(({ kind }) => kind !== 'get')) {
    throw new CommandError('ERR BITFIELD_RO only supports the GET subcommand')
  }
  const record = lookUpString(call, 1)
  const expiresAt = record?.expiresAt ?? 0
  let bytes = record === undefined ? new Uint8Array(0) : copyValue(record)
  const writes = steps.filter(({ kind }) => kind !== 'get')
  const end = writes.reduce((most, { offset, bits }) => Math.max(most, Math.floor((offset + bits - 1) / 8) + 1), 0)
  const isLonger = record === undefined || end > bytes.length
  bytes = grown(bytes, end)
  const before = bytes.slice()
  const { reply } = call
  reply.array(steps.length)
  for (const step of steps) {
    const result = run(bytes, step)
    if (result === undefined) reply.null()
    else reply.integer(result)
  }
  // As in Redis, setting a field to its current value is not a change, but any INCRBY is.
  const isChanged = isLonger || writes.some(({ kind }) => kind === 'incrby') || !equalBytes(before, bytes)
  if (writes.length > 0 && isChanged) writeOne(call, 1, bytes, 0, bytes.length, expiresAt)
}

function stepsOf(call: Call): Step[] {
  const { arguments: args } = call
  const steps: Step[] = []
  let overflow: Overflow = 'wrap'
  for (let index = 2; index < args.count; ) {
    const more = args.count - 1 - index
    if (args.is(index, 'OVERFLOW') && more >= 1) {
      overflow = overflowAt(call, index + 1)
      index += 2
    } else if (args.is(index, 'GET') && more >= 2) {
      steps.push({ kind: 'get', ...fieldAt(call, index + 1), value: 0n, overflow })
      index += 3
    } else if ((args.is(index, 'SET') || args.is(index, 'INCRBY')) && more >= 3) {
      const kind = args.is(index, 'SET') ? 'set' : 'incrby'
      steps.push({ kind, ...fieldAt(call, index + 1), value: BigInt(integerAt(call, index + 3)), overflow })
      index += 4
    } else throw new CommandError(syntaxError)
  }
  return steps
}

function overflowAt({ arguments: args }: Call, index: number): Overflow {
  if (args.is(index, 'WRAP')) return 'wrap'
  if (args.is(index, 'SAT')) return 'sat'
  if (args.is(index, 'FAIL')) return 'fail'
  throw new CommandError('ERR Invalid OVERFLOW type specified')
}

/** Parses a type such as `u8` and an offset. The offset is in bits, or in field widths if prefixed with `#`. */
function fieldAt({ arguments: args }: Call, index: number): FieldType & { readonly offset: number } {
  const match = /^([iu])([1-9]\d?)$/.exec(args.text(index))
  const bits = Number(match?.[2] ?? 0)
  const isSigned = match?.[1] === 'i'
  if (bits < 1 || bits > (isSigned ? 64 : 63)) throw new CommandError(badType)
  const text = args.text(index + 1)
  const isCounted = text.startsWith('#')
  const digits = isCounted ? text.slice(1) : text
  if (!/^(0|[1-9]\d{0,15})$/.test(digits)) throw new CommandError(badOffset)
  const offset = Number(digits) * (isCounted ? bits : 1)
  if (offset + bits > bitOffsetEnd) throw new CommandError(badOffset)
  return { isSigned, bits, offset }
}

/** Runs one operation and returns its reply, or undefined if it overflows under OVERFLOW FAIL. */
function run(bytes: Uint8Array, step: Step): bigint | undefined {
  const old = read(bytes, step)
  if (step.kind === 'get') return old
  const wanted = step.kind === 'set' ? asGiven(step) : old + step.value
  const value = fitted(wanted, step)
  if (value === undefined) return undefined
  write(bytes, step, value)
  return step.kind === 'set' ? old : value
}

/** As in Redis, SET treats a negative value for an unsigned field as a very large one, so it saturates to the maximum. */
function asGiven({ isSigned, value }: Step): bigint {
  return isSigned ? value : BigInt.asUintN(64, value)
}

function read(bytes: Uint8Array, { offset, bits, isSigned }: Step): bigint {
  let value = 0n
  for (let bit = offset; bit < offset + bits; bit++) {
    const byte = bytes[Math.floor(bit / 8)] ?? 0
    value = (value << 1n) | BigInt((byte >> (7 - (bit % 8))) & 1)
  }
  return isSigned ? BigInt.asIntN(bits, value) : value
}

function write(bytes: Uint8Array, { offset, bits }: Step, value: bigint): void {
  const unsigned = BigInt.asUintN(bits, value)
  for (let i = 0; i < bits; i++) {
    const bit = offset + i
    const index = Math.floor(bit / 8)
    const mask = 0x80 >> (bit % 8)
    const isSet = ((unsigned >> BigInt(bits - 1 - i)) & 1n) === 1n
    bytes[index] = isSet ? bytes[index] | mask : bytes[index] & ~mask
  }
}

function fitted(value: bigint, { bits, isSigned, overflow }: Step): bigint | undefined {
  const least = isSigned ? -(2n ** BigInt(bits - 1)) : 0n
  const most = isSigned ? 2n ** BigInt(bits - 1) - 1n : 2n ** BigInt(bits) - 1n
  if (value >= least && value <= most) return value
  if (overflow === 'fail') return undefined
  if (overflow === 'sat') return value < least ? least : most
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value)
}
