/** Handlers for the HyperLogLog commands, which estimate the number of distinct elements (protocol/hyperloglog.ts). */

import { equalBytes } from '@orbitkv/bytes'
import { copyValue } from '@orbitkv/engine'
import { type Call, lookUpString } from '../../core/command.ts'
import { writeOne } from '../../core/writes.ts'
import { CommandError, noSuchKey } from '../../protocol/command-error.ts'
import {
  addToSketch,
  estimate,
  formOf,
  mergeSketch,
  newSketch,
  registerAt,
  registerCount,
  sketchBytes,
} from '../../protocol/hyperloglog.ts'
import { pack, sparseForm, unpack } from '../../protocol/hyperloglog-sparse.ts'

const notASketch = 'WRONGTYPE Key is not a valid HyperLogLog string value.'
const damaged = 'INVALIDOBJ Corrupted HLL object detected'

/** A sketch whose sparse encoding would exceed this size is converted to the dense encoding permanently. */
export const sparseBytesMax = 3000

interface Known {
  /** A copy in the dense encoding. */
  readonly sketch: Uint8Array
  readonly isSparse: boolean
  readonly expiresAt: number
}

function sketchAt(call: Call, index: number): Known | undefined {
  const record = lookUpString(call, index)
  if (record === undefined) return undefined
  const { expiresAt } = record
  const bytes = copyValue(record)
  const form = formOf(bytes)
  if (form === 0 && bytes.length === sketchBytes) return { sketch: bytes, isSparse: false, expiresAt }
  if (form !== sparseForm) throw new CommandError(notASketch)
  const sketch = unpack(bytes)
  if (sketch === undefined) throw new CommandError(damaged)
  return { sketch, isSparse: true, expiresAt }
}

function writeSketch(call: Call, index: number, { sketch, isSparse, expiresAt }: Known): void {
  const value = (isSparse ? pack(sketch, sparseBytesMax) : undefined) ?? sketch
  writeOne(call, index, value, 0, value.length, expiresAt)
}

export function pfadd(call: Call): void {
  const { arguments: args, reply } = call
  const known = sketchAt(call, 1)
  const into = known ?? { sketch: newSketch(), isSparse: true, expiresAt: 0 }
  let isChanged = known === undefined
  for (let index = 2; index < args.count; index++) if (addToSketch(into.sketch, args.copy(index))) isChanged = true
  if (isChanged) writeSketch(call, 1, into)
  reply.integer(isChanged ? 1 : 0)
}

export function pfcount(call: Call): void {
  call.reply.integer(estimate(merged(call, 1).sketch))
}

export function pfmerge(call: Call): void {
  const expiresAt = sketchAt(call, 1)?.expiresAt ?? 0
  writeSketch(call, 1, { ...merged(call, 1), expiresAt })
  call.reply.ok()
}

/** Merges the sketches from argument `first` on. The result is sparse if all inputs are. */
function merged(call: Call, first: number): Omit<Known, 'expiresAt'> {
  const sketch = newSketch()
  let isSparse = true
  for (let index = first; index < call.arguments.count; index++) {
    const other = sketchAt(call, index)
    if (other === undefined) continue
    mergeSketch(sketch, other.sketch)
    isSparse &&= other.isSparse
  }
  return { sketch, isSparse }
}

export function pfdebug(call: Call): void {
  const { arguments: args, reply } = call
  const known = sketchAt(call, 2)
  if (known === undefined) throw new CommandError(noSuchKey)
  if (args.is(1, 'GETREG')) {
    reply.array(registerCount)
    for (let register = 0; register < registerCount; register++) reply.integer(registerAt(known.sketch, register))
  } else if (args.is(1, 'ENCODING')) reply.status(known.isSparse ? 'sparse' : 'dense')
  else if (args.is(1, 'TODENSE')) {
    if (known.isSparse) writeSketch(call, 2, { ...known, isSparse: false })
    reply.integer(known.isSparse ? 1 : 0)
  } else throw new CommandError(`ERR Unknown PFDEBUG subcommand '${args.text(1)}'`)
}

/** The number of elements that the self test adds: about 0.1 s of work. */
const testedElements = 10_000
/** The standard error of the estimate for this number of registers. */
const standardError = 1.04 / Math.sqrt(registerCount)

/** Checks the estimate against known cardinalities, and that the sparse and dense encodings agree. */
export function pfselftest({ reply }: Call): void {
  const sketch = newSketch()
  for (let count = 1; count <= testedElements; count++) {
    addToSketch(sketch, Buffer.from(`element ${count}`))
    if (!/^10*$/.test(String(count))) continue
    const found = estimate(sketch)
    if (Math.abs(found - count) > Math.ceil(6 * standardError * count)) {
      throw new CommandError(`TESTFAILED Too big error. card:${count} found:${found}`)
    }
    const packed = pack(sketch, sparseBytesMax)
    const unpacked = packed === undefined ? undefined : unpack(packed)
    if (packed !== undefined && (unpacked === undefined || !equalBytes(unpacked, sketch))) {
      throw new CommandError('TESTFAILED dense/sparse disagree')
    }
  }
  reply.ok()
}
