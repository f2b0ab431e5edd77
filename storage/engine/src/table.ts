/**
 * The ordered table: a single-version map from byte keys to byte values, in unsigned byte order.
 *
 * A backend other than `mmap` implements only this. `@orbitkv/engine-table` adds the log, versions, keyspaces, replication
 * and backup. One event loop owns a table. Every table passes `tableSuite` from `suite/`.
 *
 * Invariants:
 * 1. A table has no write-ahead log. After a crash it holds whole batches, up to some point at or after the last completed
 *    `flush`. The caller stores the applied log position under a key in each batch, and replays the log from there.
 * 2. Memory is bounded by the table's settings, even if the event loop does not turn between writes.
 * 3. Corruption is reported as `engine.corrupt` and a full disk as `engine.full`. Corrupt bytes are never returned.
 * 4. Inside an attempt (loads.ts), `get`, `cursor`, a cursor's `next` and `write` do not wait for a read from the disk. They
 *    start it, change nothing, and throw the miss. A cursor that has missed can only be closed.
 */

import type { Clock, Disk, NeededFile } from '@orbitkv/runtime'
import type { Fault, Pace, VerifyReport } from './contract.ts'
import { Loads } from './loads.ts'
import type { TierFile } from './tiers.ts'

/** The maximum key length. A key cannot be empty. A value may be empty, or slightly longer than `valueBytesMaxMax`. */
export const tableKeyBytesMax = 8 * 1024 + 128

/** Puts and deletes in one buffer, reused by its owner. A later operation on a key replaces an earlier one. */
export class TableBatch {
  bytes: Uint8Array = new Uint8Array(4096)
  view: DataView = new DataView(this.bytes.buffer)
  /**
   * Three offsets into `bytes` for each operation: the start of the key, the end of the key (where the value starts),
   * and the end of the value, which is -1 for a delete.
   */
  spans: Int32Array = new Int32Array(3 * 64)
  count = 0
  usedBytes = 0

  put(key: Uint8Array, value: Uint8Array): void {
    const start = this.add(key.length, value.length)
    this.bytes.set(key, start)
    this.bytes.set(value, start + key.length)
  }

  delete(key: Uint8Array): void {
    const start = this.add(key.length, -1)
    this.bytes.set(key, start)
  }

  /**
   * Reserves space for an operation, and returns the offset in `bytes` at which the caller must write the key followed
   * by the value. Pass -1 as `valueBytes` for a delete.
   */
  add(keyBytes: number, valueBytes: number): number {
    const start = this.usedBytes
    this.usedBytes += keyBytes + Math.max(0, valueBytes)
    if (this.usedBytes > this.bytes.length) {
      const bytes = new Uint8Array(2 * this.usedBytes)
      bytes.set(this.bytes)
      this.bytes = bytes
      this.view = new DataView(bytes.buffer)
    }
    const span = 3 * this.count++
    if (span === this.spans.length) {
      const spans = new Int32Array(2 * span)
      spans.set(this.spans)
      this.spans = spans
    }
    this.spans[span] = start
    this.spans[span + 1] = start + keyBytes
    this.spans[span + 2] = valueBytes < 0 ? -1 : this.usedBytes
    return start
  }

  key(index: number): Uint8Array {
    return this.bytes.subarray(this.spans[3 * index], this.spans[3 * index + 1])
  }

  /** Returns the value of an operation, or undefined if it is a delete. */
  value(index: number): Uint8Array | undefined {
    const end = this.spans[3 * index + 2]
    return end < 0 ? undefined : this.bytes.subarray(this.spans[3 * index + 1], end)
  }

  clear(): void {
    this.count = 0
    this.usedBytes = 0
  }
}

/** The keys from `start` up to but excluding `end`, in either direction. The caller leaves both unchanged while a cursor is open. */
export interface TableRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly reverse: boolean
  /** A hint of how many entries the caller will read, so that a miss loads them together. */
  readonly entries?: number
}

/**
 * Iterates over a range of a table. The caller must close the cursor before writing or yielding to the event loop, so a
 * cursor needs no snapshot. Calling `get` while it is open is allowed.
 */
export interface TableCursor {
  /** Moves to the first or next entry. False at the end. */
  next(): boolean
  /** The current entry's key and value are valid until the next call on the cursor or the table. */
  readonly key: Uint8Array
  readonly value: Uint8Array
  close(): void
}

export interface TableFile {
  /** The name that the file must have in the table's directory, without a slash. */
  readonly name: string
  /** Where its bytes can be read until the checkpoint is released. */
  readonly path: string
  readonly bytes: number
  /** Whether this name and version always identify the same content, so that an incremental backup need not copy it again. */
  readonly immutable: boolean
  /**
   * Distinguishes files that have the same name. A table needs it if it may reuse a file name after its directory was
   * replaced by an older copy.
   */
  readonly version?: string
}

/** A consistent snapshot of a table's files. Copying them into an empty directory gives a table that can be opened. */
export interface TableCheckpoint {
  readonly files: readonly TableFile[]
  /** Verifies the named files, and possibly others. */
  verify?(names: readonly string[], pace: Pace): Promise<readonly Fault[]>
  /** True if `verify` reads no others, so that each file can be checked just before it is copied. */
  readonly verifiesByFile?: boolean
  release(): Promise<void>
}

export interface TableReport extends VerifyReport {
  /** The number of keys with each first byte, if the check read them all. It spares the caller a second pass. */
  readonly keyCounts?: readonly number[] | undefined
}

export interface TableStats {
  readonly diskBytes: number
  /** The part of `diskBytes` that is free for later writes, and so does not count towards a quota. */
  readonly reusableBytes?: number
  /** Free disk space that the next flush and compaction may need. Puts must leave it free, so that deletes can reclaim space. */
  readonly headroomBytes: number
  /** About how much the next flush adds to `diskBytes`. */
  readonly unflushedBytes?: number
  /** Memtables, caches, filters and indexes. */
  readonly memoryBytes: number
  /** Added to `EngineStats.details`. */
  readonly details: Readonly<Record<string, string | number | boolean>>
}

/** Immutable files that may move to another disk. */
export interface TableFiles {
  /** The files with no entry written after a time. */
  writtenUpTo(time: number): TierFile[]
  /** Replaces a file with an identical copy by calling `swap`. See `EngineTiers.replaceFile`. */
  replace(path: string, swap: () => void): void
  /** Like `replace`. The file is not removed before `swap` has ended. */
  replaceAsync?(path: string, swap: () => Promise<void>): Promise<void>
}

export interface Table {
  /** Absent if the table does not support tiers. */
  readonly files?: TableFiles
  /** False or absent while the table expects all of its data to be in memory, so that writers can skip loading. */
  readonly mayMiss?: boolean
  /** The value of `key[start, end)`, valid until the next call on the table or on one of its cursors. */
  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined
  cursor(range: TableRange): TableCursor
  /** Applies a batch atomically; reads see it at once. The table copies what it keeps. Nothing changes if it throws. */
  write(batch: TableBatch): void
  /**
   * Provides backpressure. Returns undefined if `write` would not stall now, and otherwise a promise that resolves once
   * it would not. The promise never rejects.
   */
  ready?(): Promise<void> | undefined
  /** If `get` would miss, starts its load and returns the promise for `Loads.throwMiss`. Undefined promises nothing. */
  startLoad?(key: Uint8Array, start: number, end: number): Promise<void> | undefined
  /** Whether a small batch costs little more for each entry than a large one. */
  readonly prefersSmallWrites?: boolean
  /**
   * Makes every batch written before the call durable. Reads and writes continue meanwhile. Only one may run at a time.
   * `garbageBytes` were both written and deleted since the last flush, so they need no room on the disk.
   */
  flush(garbageBytes?: number): Promise<void>
  /**
   * Registers a callback for the flushes that the table starts by itself. Such a flush holds every batch whose `write` has
   * returned, and the callback receives its outcome.
   */
  observeFlushes?(observe: (flushed: Promise<void>) => void): void
  /** Pins files that hold every batch written before the call, and possibly later ones. Reads and writes continue meanwhile. */
  checkpoint(): Promise<TableCheckpoint>
  /**
   * Reclaims the space of overwritten and deleted entries now. The table schedules routine compaction itself. If
   * `garbageBytes` is given and the disk has no room for a copy of the live data, it only flushes and resolves to false.
   * Without that estimate it tries anyway, unless running out of space would harm the table.
   */
  compact(garbageBytes?: number): Promise<boolean>
  /**
   * Checks the files, bypassing any cache, while reads and writes continue. The report may be a `TableReport`. Absent if
   * reading every entry is the only check.
   */
  verify?(pace?: Pace): Promise<VerifyReport>
  /** The files without which the table would not open whole. */
  neededFiles?(): NeededFile[]
  /** Of a read-only table: the paths of the data files that opening it for writing would remove. */
  unlistedFiles?(): string[]
  stats(): TableStats
  /** Stops background work and closes the files. It need not flush. */
  close(): Promise<void>
}

export interface TableContext {
  /** The table's own directory, which already exists and is locked. It is empty for a new table. */
  readonly directory: string
  readonly disk: Disk
  readonly clock: Clock
  /** If true, the table must not modify its directory, and the caller will not write to the table. */
  readonly readOnly?: boolean
  /**
   * Set by repair, together with `readOnly`. The table then skips the parts that it cannot read, and reports each one
   * to this callback.
   */
  readonly onLoss?: (loss: TableLoss) => void
}

/** A damaged part of a table. Its keys were in `[start, end)`, where those bounds are known. */
export interface TableLoss extends Fault {
  readonly bytes: number
  readonly start?: Uint8Array | undefined
  readonly end?: Uint8Array | undefined
}

/** Whether the disk has room for a flush or compaction that writes `outputBytes`, with a margin left for the log. */
export function hasRoomFor({ disk, directory }: TableContext, outputBytes: number): boolean {
  return disk.freeBytes(directory) >= (9 / 8) * outputBytes
}

/** Calls `read` with each index below `count`. After a miss it goes on, so that the loads run together, and then throws it. */
export function readEach(count: number, read: (index: number) => void): void {
  let miss: unknown
  for (let index = 0; index < count; index++) {
    try {
      read(index)
    } catch (error) {
      if (!Loads.gathers(error)) throw error
      miss = error
    }
  }
  if (miss !== undefined) throw miss
}

export type OpenTable = (context: TableContext) => Promise<Table>
