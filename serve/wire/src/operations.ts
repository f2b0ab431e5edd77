/**
 * The head of an `operations` frame, which is a packed request with the default options.
 *
 *   u8 kind | u32 timeout | for a write: u32 idempotencyTtl | blob sequence | u64 deadline, which may be absent
 */

import { ByteReader, type ByteWriter, decodeShortText } from './bytes.ts'
import { readErrors } from './malformed.ts'

const kinds = ['read', 'cached-read', 'write', 'scan', 'cached-scan'] as const

export interface OperationsHead {
  readonly kind: (typeof kinds)[number]
  readonly timeout: number
  /** 0 for a read. */
  readonly idempotencyTtl: number
  /** The value of `sequenceHeader`, or empty. */
  readonly sequence: string
  /** The value of `deadlineHeader`. */
  readonly deadline?: number | undefined
}

/** Writes the head as a blob. `sequence` must be ASCII. */
export function writeOperationsHead(writer: ByteWriter, head: OperationsHead): void {
  writer.u32(head.kind === 'write' ? (head.deadline === undefined ? 13 : 21) + head.sequence.length : 5)
  writer.u8(kinds.indexOf(head.kind) + 1)
  writer.u32(head.timeout)
  if (head.kind !== 'write') return
  writer.u32(head.idempotencyTtl)
  writer.blob(head.sequence)
  if (head.deadline !== undefined) writer.u64(head.deadline)
}

export function readOperationsHead(bytes: Uint8Array): OperationsHead {
  const reader = new ByteReader(bytes)
  const kind = kinds[reader.u8() - 1]
  const timeout = reader.u32()
  const idempotencyTtl = kind === 'write' ? reader.u32() : 0
  const sequence = kind === 'write' ? decodeShortText(reader.blob()) : ''
  const deadline = kind === 'write' && !reader.isAtEnd ? reader.u64() : undefined
  if (kind === undefined || !reader.isAtEnd) throw readErrors.malformed({ problem: 'a head of operations is wrong' })
  return { kind, timeout, idempotencyTtl, sequence, deadline }
}
