/**
 * Stream entry IDs. The 64-bit millisecond time and 64-bit sequence number are held as one 128-bit BigInt, so IDs compare
 * directly and the next ID is the current one plus one. They are stored as 16 big-endian bytes, which sort the same way.
 */

import { copyBytes, decodeText } from '@orbitkv/bytes'
import { CommandError } from '../protocol/command-error.ts'
import type { Context } from './context.ts'

export type StreamId = bigint

export const idBytes = 16
export const idMax: StreamId = 2n ** 128n - 1n
const partBits = 64n
export const partMax = 2n ** partBits - 1n

export const invalidId = 'ERR Invalid stream ID specified as stream command argument'
const idCharsMax = 127
/**
 * A shared buffer for encoding IDs. Creating a view of a new small array is slow, because V8 has to move the array off
 * its heap.
 */
const scratch = new Uint8Array(idBytes)
const scratchView = new DataView(scratch.buffer)

export function makeId(ms: bigint, sequence: bigint): StreamId {
  return (ms << partBits) | sequence
}

export function msOf(id: StreamId): bigint {
  return id >> partBits
}

export function writeId(view: DataView, offset: number, id: StreamId): void {
  view.setBigUint64(offset, id >> partBits)
  view.setBigUint64(offset + 8, BigInt.asUintN(64, id))
}

/** Encodes an ID into a new array. */
export function idToBytes(id: StreamId): Uint8Array {
  writeId(scratchView, 0, id)
  return scratch.slice()
}

export function readId(bytes: Uint8Array, offset: number): StreamId {
  copyBytes(scratch, 0, bytes, offset, offset + idBytes)
  return makeId(scratchView.getBigUint64(0), scratchView.getBigUint64(8))
}

export function formatId(id: StreamId): string {
  return `${id >> partBits}-${BigInt.asUintN(64, id)}`
}

/** Parses the ID in argument `index`; `-` and `+` are not accepted. `missing` is the default sequence number. */
export function idAt({ arguments: args }: Context, index: number, missing = 0n): StreamId {
  const id = parseId(args.text(index), missing)
  if (id === undefined) throw new CommandError(invalidId)
  return id
}

/** Like `idAt`, but accepts `-` and `+` for the smallest and largest ID. */
export function boundAt(call: Context, index: number, missing: bigint): StreamId {
  const { arguments: args } = call
  if (args.is(index, '-')) return 0n
  return args.is(index, '+') ? idMax : idAt(call, index, missing)
}

/** Parses the start of a range. A leading `(` makes it exclusive. */
export function rangeStartAt(call: Context, index: number): StreamId {
  if (!isExclusive(call, index)) return boundAt(call, index, 0n)
  const id = exclusiveAt(call, index, 0n)
  if (id === idMax) throw new CommandError('ERR invalid start ID for the interval')
  return id + 1n
}

export function rangeEndAt(call: Context, index: number): StreamId {
  if (!isExclusive(call, index)) return boundAt(call, index, partMax)
  const id = exclusiveAt(call, index, partMax)
  if (id === 0n) throw new CommandError('ERR invalid end ID for the interval')
  return id - 1n
}

function isExclusive({ arguments: args }: Context, index: number): boolean {
  return args.length(index) > 1 && args.bytes[args.start(index)] === 0x28
}

function exclusiveAt({ arguments: args }: Context, index: number, missing: bigint): StreamId {
  const id = parseId(decodeText(args.bytes.subarray(args.start(index) + 1, args.end(index))), missing)
  if (id === undefined) throw new CommandError(invalidId)
  return id
}

/** Returns undefined if the text is not a valid ID. */
export function parseId(text: string, missing: bigint): StreamId | undefined {
  if (text.length > idCharsMax) return undefined
  const dash = text.indexOf('-')
  const ms = parsePart(dash < 0 ? text : text.slice(0, dash))
  const sequence = dash < 0 ? missing : parsePart(text.slice(dash + 1))
  return ms === undefined || sequence === undefined ? undefined : makeId(ms, sequence)
}

function parsePart(text: string): bigint | undefined {
  if (!/^\+?\d+$/.test(text)) return undefined
  const part = BigInt(text.startsWith('+') ? text.slice(1) : text)
  return part > partMax ? undefined : part
}

/** The ID argument of XADD: `*`, `<ms>-*` or an explicit ID. */
export type RequestedId = { readonly ms: bigint } | { readonly id: StreamId } | 'any'

export function requestedIdAt(call: Context, index: number): RequestedId {
  const { arguments: args } = call
  if (args.is(index, '*')) return 'any'
  const text = args.text(index)
  if (!text.endsWith('-*')) return { id: idAt(call, index) }
  const ms = text.length > idCharsMax ? undefined : parsePart(text.slice(0, -2))
  if (ms === undefined) throw new CommandError(invalidId)
  return { ms }
}
