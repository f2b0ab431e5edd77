/**
 * Refuses a command whose working memory would get the process killed. A command is atomic, so it holds what it has
 * computed, and the store holds what it has written, until it ends.
 *
 * Invariant: only a command that has itself taken much memory is refused, so small ones never pay for a measurement.
 */

import { MiB } from '@orbitkv/base'
import { copyValue, Loads, type RecordView } from '@orbitkv/engine'
import { headroomBytes } from '@orbitkv/runtime'
import { CommandError } from '../protocol/command-error.ts'

/** The approximate cost of an element beyond its bytes: its objects, and its entries in maps and indexes. */
const elementBytes = 256
const bytesPerCheck = 4 * MiB
const reserveBytes = 64 * MiB
/** A staged batch is copied to the log and the table, and grows their buffers and caches by several times its size. */
const staging = { growthFactor: 10, reserveBytes: 80 * MiB }

let attempt = -1
let chargedBytes = 0
let nextCheckBytes = 0

/** Counts an element that the running command keeps or writes. It may throw, so nothing may be half changed. */
export function chargeElement(bytes: number): void {
  if (attempt !== Loads.attempts) {
    attempt = Loads.attempts
    chargedBytes = 0
    nextCheckBytes = bytesPerCheck
  }
  chargedBytes += bytes + elementBytes
  if (chargedBytes < nextCheckBytes || Loads.running === undefined) return
  nextCheckBytes = chargedBytes + bytesPerCheck
  // Whether the command ends or is refused, the store still has to copy what it has written into its files and table.
  requireHeadroom(Math.min(3 * nextCheckBytes, reserveBytes + nextCheckBytes))
}

/** Precedes a write of part of a result, whose memory a later refusal would not give back. */
export function requireRoomToStage(): void {
  if (Loads.running === undefined) return
  requireHeadroom(Math.min(staging.growthFactor * chargedBytes, staging.reserveBytes + chargedBytes))
}

function requireHeadroom(bytes: number): void {
  if (headroomBytes() < bytes) {
    throw new CommandError('OOM the result does not fit in the memory of this server; nothing was changed')
  }
}

/** Copies a value of which the running command may keep any number. */
export function keepValue(record: RecordView): Uint8Array {
  chargeElement(record.valueBytes)
  return copyValue(record)
}
