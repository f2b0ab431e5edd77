/**
 * Adds a countdown to every loop of a WebAssembly module, so that the host regains control inside C library code.
 *
 * Lua's hook runs only between Lua instructions, and one call of `string.find` can run for years. The rewrite appends a
 * slot of type (i32, i32) -> () to the module's function table, and calls it every `iterationsPerPoll` loop iterations.
 * Existing indexes do not change. The rewriter knows only the instructions that the pinned Lua module uses; any other
 * fails an assertion.
 */

import { assert } from '@orbitkv/base'

const iterationsPerPoll = 0x4000
const sections = { type: 1, table: 4, global: 6, code: 10 } as const
const op = {
  loop: 0x03,
  if: 0x04,
  end: 0x0b,
  callIndirect: 0x11,
  globalGet: 0x23,
  globalSet: 0x24,
  const: 0x41,
  eqz: 0x45,
  sub: 0x6b,
} as const
const i32 = 0x7f
const funcref = 0x70
const noResult = 0x40
const preambleBytes = 8

class Reader {
  readonly bytes: Uint8Array
  offset = 0

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
  }

  get isAtEnd(): boolean {
    return this.offset >= this.bytes.length
  }

  byte(): number {
    return this.bytes[this.offset++]
  }

  /** Reads an unsigned LEB128 number. */
  number(): number {
    const byte = this.byte()
    return byte < 0x80 ? byte : byte - 0x80 + 0x80 * this.number()
  }

  skipNumbers(count: number): void {
    for (let i = 0; i < count; i++) this.number()
  }

  /** Reads a length-prefixed byte sequence. */
  sized(): Uint8Array {
    const length = this.number()
    this.offset += length
    return this.bytes.subarray(this.offset - length, this.offset)
  }
}

export function withLoopPolling(module: Uint8Array): Uint8Array {
  const contents = new Map<number, Uint8Array>()
  for (const reader = new Reader(module.subarray(preambleBytes)); !reader.isAtEnd; ) {
    contents.set(reader.byte(), reader.sized())
  }
  const read = (section: number): Reader => new Reader(contents.get(section) as Uint8Array)
  /** Adds an entry to a section and returns its index. */
  const append = (section: number, entry: number[]): number => {
    const reader = read(section)
    const count = reader.number()
    contents.set(section, Uint8Array.from([...leb(count + 1), ...reader.bytes.subarray(reader.offset), ...entry]))
    return count
  }
  const full = [op.const, ...leb(iterationsPerPoll)]
  const type = append(sections.type, [0x60, 2, i32, i32, 0])
  const counter = leb(append(sections.global, [i32, 1, ...full, op.end]))

  const table = read(sections.table)
  table.skipNumbers(3)
  const slot = table.number()
  contents.set(sections.table, Uint8Array.from([1, funcref, 0, ...leb(slot + 1)]))

  const poll = Uint8Array.from([
    ...[op.globalGet, ...counter, op.const, 1, op.sub, op.globalSet, ...counter],
    ...[op.globalGet, ...counter, op.eqz, op.if, noResult],
    ...[...full, op.globalSet, ...counter],
    ...[op.const, 0, op.const, 0, op.const, ...leb(slot), op.callIndirect, ...leb(type), 0, op.end],
  ])
  const code = read(sections.code)
  const bodies = Array.from({ length: code.number() }, () => sized(insertAtLoops(code.sized(), poll)))
  contents.set(sections.code, Buffer.concat([Uint8Array.from(leb(bodies.length)), ...bodies]))

  const encoded = [...contents].flatMap(([id, bytes]) => [Uint8Array.of(id), sized(bytes)])
  return Buffer.concat([module.subarray(0, preambleBytes), ...encoded])
}

function insertAtLoops(body: Uint8Array, inserted: Uint8Array): Uint8Array {
  const reader = new Reader(body)
  const localGroups = reader.number()
  reader.skipNumbers(2 * localGroups)
  const parts: Uint8Array[] = []
  let copied = 0
  while (!reader.isAtEnd) {
    const opcode = reader.byte()
    skipOperands(reader, opcode)
    if (opcode !== op.loop) continue
    parts.push(body.subarray(copied, reader.offset), inserted)
    copied = reader.offset
  }
  return Buffer.concat([...parts, body.subarray(copied)])
}

/** Each row is a range of opcodes (first and last), and the number of LEB128 operands that they take. */
const operandCounts = [
  [0x20, 0x24, 1], // locals and globals
  [0x45, 0xc4, 0], // arithmetic
  [0x3f, 0x42, 1], // memory.size, memory.grow, integer constants
  [0x28, 0x3e, 2], // loads and stores
  [0x00, 0x01, 0], // unreachable, nop
  [0x02, 0x04, 1], // block, loop, if
  [0x05, 0x05, 0], // else
  [0x0b, 0x0b, 0], // end
  [0x0c, 0x0d, 1], // br, br_if
  [0x0f, 0x0f, 0], // return
  [0x10, 0x10, 1], // call
  [0x11, 0x11, 2], // call_indirect
  [0x1a, 0x1b, 0], // drop, select
] as const
const operandCountByOpcode = Array.from(
  { length: 256 },
  (_, opcode) => operandCounts.find(([first, last]) => opcode >= first && opcode <= last)?.[2],
)
/**
 * The operand counts of the instructions with the prefix 0xfc, indexed by the number that follows it. The first eight
 * are saturating conversions, and the rest are bulk memory instructions.
 */
const prefixedOperandCounts = [0, 0, 0, 0, 0, 0, 0, 0, 2, 1, 2, 1]
const [brTable, f32Const, f64Const, prefix] = [0x0e, 0x43, 0x44, 0xfc]

function skipOperands(reader: Reader, opcode: number): void {
  if (opcode === f32Const) reader.offset += 4
  else if (opcode === f64Const) reader.offset += 8
  else if (opcode === brTable) reader.skipNumbers(reader.number() + 1)
  else {
    const count = opcode === prefix ? prefixedOperandCounts[reader.number()] : operandCountByOpcode[opcode]
    assert(count !== undefined, 'the Lua module uses only known instructions')
    reader.skipNumbers(count)
  }
}

function sized(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.from(leb(bytes.length)), bytes])
}

/** Encodes a number as LEB128 with a clear sign bit, so that it reads the same as signed and as unsigned. */
function leb(value: number): number[] {
  return value < 0x40 ? [value] : [(value & 0x7f) | 0x80, ...leb(value >>> 7)]
}
