/** Handlers for the bitmap commands and LCS. Bit 0 is the most significant bit of the first byte. */

import { copyValue } from '@orbitkv/engine'
import { noteProgress } from '@orbitkv/runtime'
import { keepValue } from '../../collections/memory-guard.ts'
import { type Call, lookUpString, readString } from '../../core/command.ts'
import { eitherAt, numberAt } from '../../core/read-arguments.ts'
import { assertValueFits, deleteKey, writeOne } from '../../core/writes.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { latin1 } from '../../protocol/text.ts'
import { fromEnd } from './collections.ts'

export const badOffset = 'ERR bit offset is not an integer or out of range'
/**
 * The limit on bit offsets: the number of bits in 512 MiB, as in Redis. The store's value limit is lower and has its
 * own error.
 */
const bitOffsetEnd = 2 ** 32

export function bitOffsetAt(call: Call, index: number): number {
  const offset = numberAt(call, index, badOffset)
  if (offset < 0 || offset >= bitOffsetEnd) throw new CommandError(badOffset)
  return offset
}

export function setbit(call: Call): void {
  const offset = bitOffsetAt(call, 2)
  const problem = 'ERR bit is not an integer or out of range'
  const bit = numberAt(call, 3, problem)
  if (bit !== 0 && bit !== 1) throw new CommandError(problem)
  const record = lookUpString(call, 1)
  const expiresAt = record?.expiresAt ?? 0
  const bytes = grown(record === undefined ? noBytes : copyValue(record), Math.floor(offset / 8) + 1)
  const index = Math.floor(offset / 8)
  const mask = 0x80 >> (offset % 8)
  const old = (bytes[index] & mask) === 0 ? 0 : 1
  const isChanged = old !== bit || bytes.length !== record?.valueBytes
  bytes[index] = bit === 1 ? bytes[index] | mask : bytes[index] & ~mask
  if (isChanged) writeOne(call, 1, bytes, 0, bytes.length, expiresAt)
  call.reply.integer(old)
}

const noBytes = new Uint8Array(0)

/** Pads with zeros to at least `bytesMin` bytes. */
export function grown(bytes: Uint8Array, bytesMin: number): Uint8Array {
  if (bytes.length >= bytesMin) return bytes
  assertValueFits(bytesMin)
  const larger = new Uint8Array(bytesMin)
  larger.set(bytes)
  return larger
}

export function getbit(call: Call): void {
  const offset = bitOffsetAt(call, 2)
  const record = readString(call, 1)
  const index = Math.floor(offset / 8)
  const isWithin = record !== undefined && index < record.valueBytes
  const byte = isWithin ? record.bytes[record.valueStart + index] : 0
  call.reply.integer((byte >> (7 - (offset % 8))) & 1)
}

/** The bit range `[first, end)`. */
interface BitSpan {
  readonly first: number
  readonly end: number
}

/** Converts a command's start and end, in bytes or bits, to a bit range within the value. */
function bitSpan(start: number, stop: number, isBits: boolean, valueBytes: number): BitSpan {
  const length = isBits ? valueBytes * 8 : valueBytes
  const first = Math.max(0, fromEnd(start, length))
  const end = Math.min(length - 1, Math.max(0, fromEnd(stop, length))) + 1
  return isBits ? { first, end } : { first: first * 8, end: end * 8 }
}

export function bitcount(call: Call): void {
  const { arguments: args, reply } = call
  // As in Redis, the range is not validated if the key does not exist.
  const record = readString(call, 1)
  if (record === undefined) {
    reply.integer(0)
    return
  }
  const isWhole = args.count === 2
  if (!isWhole && args.count !== 4 && args.count !== 5) throw new CommandError(syntaxError)
  const start = isWhole ? 0 : numberAt(call, 2)
  const stop = isWhole ? -1 : numberAt(call, 3)
  if (start < 0 && stop < 0 && start > stop) {
    reply.integer(0)
    return
  }
  const isBits = args.count === 5 && eitherAt(call, 4, 'BIT', 'BYTE')
  const { first, end } = bitSpan(start, stop, isBits, record.valueBytes)
  reply.integer(countBits(record.bytes.subarray(record.valueStart, record.valueStart + record.valueBytes), first, end))
}

function countBits(bytes: Uint8Array, first: number, end: number): number {
  let count = 0
  for (let bit = first; bit < end; ) {
    const isByte = bit % 8 === 0 && end - bit >= 8
    if (isByte) {
      count += bitsOf[bytes[bit >>> 3]]
      bit += 8
    } else {
      count += bitAt(bytes, bit)
      bit++
    }
  }
  return count
}

const bitsOf = Uint8Array.from({ length: 256 }, (_, byte) => {
  let count = 0
  for (let rest = byte; rest > 0; rest >>= 1) count += rest & 1
  return count
})

function bitAt(bytes: Uint8Array, bit: number): number {
  return (bytes[bit >>> 3] >> (7 - (bit & 7))) & 1
}

export function bitpos(call: Call): void {
  const { arguments: args, reply } = call
  const wanted = numberAt(call, 2)
  if (wanted !== 0 && wanted !== 1) throw new CommandError('ERR The bit argument must be 1 or 0.')
  const record = readString(call, 1)
  if (record === undefined) {
    reply.integer(wanted === 1 ? -1 : 0)
    return
  }
  if (args.count > 6) throw new CommandError(syntaxError)
  const start = args.count > 3 ? numberAt(call, 3) : 0
  const isBits = args.count === 6 && eitherAt(call, 5, 'BIT', 'BYTE')
  const hasEnd = args.count > 4
  const stop = hasEnd ? numberAt(call, 4) : -1
  const bytes = record.bytes.subarray(record.valueStart, record.valueStart + record.valueBytes)
  const { first, end } = bitSpan(start, stop, isBits, bytes.length)
  const index = findBit(bytes, wanted, first, end)
  // The value is treated as padded with zeros, unless the caller gave an end.
  if (index === undefined && wanted === 0 && !hasEnd && first < end) reply.integer(bytes.length * 8)
  else reply.integer(index ?? -1)
}

function findBit(bytes: Uint8Array, wanted: number, first: number, end: number): number | undefined {
  const skipped = wanted === 1 ? 0 : 0xff
  for (let bit = first; bit < end; ) {
    if (bit % 8 === 0 && bytes[bit >>> 3] === skipped) bit += 8
    else if (bitAt(bytes, bit) === wanted) return bit
    else bit++
  }
  return undefined
}

type Operation = 'AND' | 'OR' | 'XOR' | 'NOT'

export function bitop(call: Call): void {
  const { arguments: args, reply } = call
  const operation = (['AND', 'OR', 'XOR', 'NOT'] as const).find((name) => args.is(1, name))
  if (operation === undefined) throw new CommandError(syntaxError)
  if (operation === 'NOT' && args.count !== 4) {
    throw new CommandError('ERR BITOP NOT must be called with a single source key.')
  }
  const values: Uint8Array[] = []
  for (let index = 3; index < args.count; index++) {
    const record = lookUpString(call, index)
    values.push(record === undefined ? noBytes : keepValue(record))
  }
  const result = combined(operation, values)
  if (result.length > 0) writeOne(call, 2, result, 0, result.length, 0)
  else if (call.owner.get(0, args.bytes, args.start(2), args.end(2)) !== undefined) deleteKey(call, 2)
  reply.integer(result.length)
}

function combined(operation: Operation, values: readonly Uint8Array[]): Uint8Array {
  const length = values.reduce((most, value) => Math.max(most, value.length), 0)
  const result = new Uint8Array(length)
  for (let i = 0; i < length; i++) {
    let byte = values[0]?.[i] ?? 0
    if (operation === 'NOT') byte = ~byte
    for (let v = 1; v < values.length; v++) {
      const other = values[v]?.[i] ?? 0
      if (operation === 'AND') byte &= other
      else if (operation === 'OR') byte |= other
      else byte ^= other
    }
    result[i] = byte
  }
  return result
}

/** The size limit of the LCS table. Time and memory are proportional to the product of both lengths. */
const cellsMax = 16 * 1024 * 1024

interface Match {
  readonly a: readonly [first: number, last: number]
  readonly b: readonly [first: number, last: number]
}

export function lcs(call: Call): void {
  const { arguments: args, reply } = call
  let [wantsLength, wantsMatches, withLengths, lengthMin] = [false, false, false, 0]
  for (let index = 3; index < args.count; index++) {
    if (args.is(index, 'IDX')) wantsMatches = true
    else if (args.is(index, 'LEN')) wantsLength = true
    else if (args.is(index, 'WITHMATCHLEN')) withLengths = true
    else if (args.is(index, 'MINMATCHLEN') && index + 1 < args.count) lengthMin = Math.max(0, numberAt(call, ++index))
    else throw new CommandError(syntaxError)
  }
  if (wantsLength && wantsMatches) {
    throw new CommandError('ERR If you want both the length and indexes, please just use IDX.')
  }
  const [a, b] = [textAt(call, 1), textAt(call, 2)]
  const { text, matches } = longestCommon(a, b)
  if (wantsLength) reply.integer(text.length)
  else if (!wantsMatches) reply.bulk(Buffer.from(text, 'latin1'), 0, text.length)
  else {
    const shown = matches.filter(({ a: [first, last] }) => last - first + 1 >= lengthMin)
    reply.map(2)
    reply.bulkText('matches')
    reply.array(shown.length)
    for (const match of shown) {
      reply.array(withLengths ? 3 : 2)
      for (const [first, last] of [match.a, match.b]) {
        reply.array(2)
        reply.integer(first)
        reply.integer(last)
      }
      if (withLengths) reply.integer(match.a[1] - match.a[0] + 1)
    }
    reply.bulkText('len')
    reply.integer(text.length)
  }
}

function textAt(call: Call, index: number): string {
  const record = call.owner.get(0, call.arguments.bytes, call.arguments.start(index), call.arguments.end(index))
  if (record === undefined) return ''
  if (record.tag !== 0) throw new CommandError('ERR The specified keys must contain string values')
  return latin1(record.bytes, record.valueStart, record.valueStart + record.valueBytes)
}

/** Returns the longest common subsequence and its matching ranges, last range first. */
function longestCommon(a: string, b: string): { readonly text: string; readonly matches: readonly Match[] } {
  const width = b.length + 1
  if ((a.length + 1) * width > cellsMax) {
    throw new CommandError('ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len')
  }
  const lengths = new Uint32Array((a.length + 1) * width)
  for (let i = 1; i <= a.length; i++) {
    noteProgress(width >>> 8)
    for (let j = 1; j <= b.length; j++) {
      const isSame = a.charCodeAt(i - 1) === b.charCodeAt(j - 1)
      const above = lengths[(i - 1) * width + j]
      const left = lengths[i * width + j - 1]
      lengths[i * width + j] = isSame ? lengths[(i - 1) * width + j - 1] + 1 : Math.max(above, left)
    }
  }
  let text = ''
  const matches: Match[] = []
  let run: { a: number; b: number; length: number } | undefined
  const endRun = (): void => {
    if (run === undefined) return
    matches.push({ a: [run.a, run.a + run.length - 1], b: [run.b, run.b + run.length - 1] })
    run = undefined
  }
  for (let i = a.length, j = b.length; i > 0 && j > 0; ) {
    if (a[i - 1] === b[j - 1]) {
      text = a[i - 1] + text
      if (run !== undefined && run.a === i && run.b === j) run = { a: i - 1, b: j - 1, length: run.length + 1 }
      else {
        endRun()
        run = { a: i - 1, b: j - 1, length: 1 }
      }
      i--
      j--
    } else if (lengths[(i - 1) * width + j] > lengths[i * width + j - 1]) i--
    else j--
  }
  endRun()
  return { text, matches }
}
