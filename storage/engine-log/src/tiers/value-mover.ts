/** Changes the records that a compaction copies: values become pointers to cold storage, or pointers become values. */

import { align8 } from '@orbitkv/bytes'
import { type ColdReader, type ColdWriter, encodePointer, pointerOf } from '@orbitkv/engine'
import { LogRecord, recordFlag } from '@orbitkv/log'

export interface ValueMover {
  /**
   * Returns the record to write in place of `record`, valid until the next call. Returns undefined if `prepare` must be
   * awaited first.
   */
  move(record: LogRecord): LogRecord | undefined
  /** Performs the pending upload or download. It is also awaited before the compaction commits. */
  prepare(): Promise<void>
}

export function offloader(writer: ColdWriter): ValueMover {
  return {
    move(record) {
      if (record.isCold || !writer.accepts(record)) return record
      return writer.isFull ? undefined : withValue(record, encodePointer(writer.add(record)))
    },
    prepare: () => writer.upload(),
  }
}

export function recaller(reader: ColdReader): ValueMover {
  let wanted: ReturnType<typeof pointerOf> | undefined
  let fetched: Uint8Array | undefined
  return {
    move(record) {
      if (!record.isCold) return record
      const pointer = pointerOf(record)
      const value = pointer.object === wanted?.object && pointer.offset === wanted.offset ? fetched : undefined
      if (value !== undefined) return withValue(record, value)
      wanted = pointer
      fetched = undefined
      return undefined
    },
    async prepare() {
      if (wanted !== undefined) fetched ??= await reader.fetch(wanted)
    },
  }
}

const moved = new LogRecord()
let scratch = new Uint8Array(4096)
let scratchWords = new Uint32Array(scratch.buffer)

/** Copies a record with a new value, switching it between local and cold. The segment writer adds the checksum. */
function withValue(record: LogRecord, value: Uint8Array): LogRecord {
  const headBytes = record.valueStart - record.start
  const bytes = align8(headBytes + value.length)
  if (bytes > scratch.length || scratch.length > 64 * Math.max(bytes, 4096)) {
    scratch = new Uint8Array(Math.max(bytes, 4096))
    scratchWords = new Uint32Array(scratch.buffer)
  }
  scratch.set(record.bytes.subarray(record.start, record.valueStart))
  scratch.set(value, headBytes)
  scratchWords[1] = value.length
  scratchWords[2]! ^= recordFlag.packed << 16
  return moved.moveTo(scratch, scratchWords, 0)
}
