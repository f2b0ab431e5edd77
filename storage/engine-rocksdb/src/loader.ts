/**
 * Loading for RocksDB (loads.ts of @orbitkv/engine). RocksDB can tell whether its block cache holds a key, but not whether
 * the page cache does, and it can tell nothing about a range. So an attempt reads the files only where a reader thread has
 * just read them.
 */

import { second } from '@orbitkv/base'
import { compareKeys, ownBytes } from '@orbitkv/bytes'
import { Loads, MissGate, type TableContext, type TableCursor, type TableRange } from '@orbitkv/engine'
import { closeOnThreads, readOnThread, type Task } from './readers.ts'

const keysMax = 8192
const rangesMax = 256
/** The page cache is expected to keep what was loaded for this long, and for the request that waited for it. */
const freshMs = 1 * second

interface Loaded {
  readonly loadedMs: number
}

export class Loader {
  readonly gate: MissGate
  readonly #context: TableContext
  readonly #database: Omit<Task, 'read'>
  /** Oldest first. */
  readonly #keys = new Map<string, Loaded>()
  readonly #ranges: (Loaded & Omit<TableRange, 'reverse'>)[] = []
  #diskLoads = 0

  constructor(context: TableContext, options: Task['options'], diskBytes: () => number) {
    this.#context = context
    this.#database = { directory: context.directory, options }
    this.gate = new MissGate(
      context.disk,
      (cacheBytes) => diskBytes() > cacheBytes,
      () => this.#diskLoads,
    )
  }

  /** Throws a miss unless a key that the block cache lacks was just loaded. */
  requireKey(key: Uint8Array): void {
    const id = Buffer.from(key).toString('latin1')
    if (this.#isFresh(this.#keys.get(id))) return
    this.#miss(ownBytes(key), (loadedMs) => {
      if (this.#keys.size === keysMax)
        for (const old of [...this.#keys.keys()].slice(0, keysMax / 2)) this.#keys.delete(old)
      this.#keys.delete(id)
      this.#keys.set(id, { loadedMs })
    })
  }

  /** A cursor that opens one loaded part of the range after another, and misses where they end. */
  cursor(range: TableRange, open: (part: TableRange) => TableCursor): TableCursor {
    let rest = range
    let part: TableCursor | undefined
    const cursor = {
      key: range.start,
      value: range.start,
      next: (): boolean => {
        while (part?.next() !== true) {
          cursor.close()
          if (compareKeys(rest.start, rest.end) >= 0) return false
          const loaded = this.#loadedPart(rest)
          rest = range.reverse ? { ...rest, end: loaded.start } : { ...rest, start: loaded.end }
          part = open(loaded)
        }
        cursor.key = part.key
        cursor.value = part.value
        return true
      },
      close(): void {
        part?.close()
        part = undefined
      },
    }
    return cursor
  }

  close(): Promise<void> {
    return closeOnThreads(this.#database)
  }

  /** The first part of a range in scan order, as far as it was just loaded. Throws a miss if none was. */
  #loadedPart(range: TableRange): TableRange {
    const { start, end, reverse, entries = 0 } = range
    const loaded = this.#ranges.findLast((other) => {
      const hasFirst = reverse
        ? compareKeys(other.start, end) < 0 && compareKeys(end, other.end) <= 0
        : compareKeys(other.start, start) <= 0 && compareKeys(start, other.end) < 0
      return hasFirst && this.#isFresh(other)
    })
    if (loaded !== undefined) {
      const isLater = (a: Uint8Array, b: Uint8Array): boolean => compareKeys(a, b) > 0
      return {
        start: isLater(loaded.start, start) ? loaded.start : start,
        end: isLater(end, loaded.end) ? loaded.end : end,
        reverse,
      }
    }
    const read = { start: ownBytes(start), end: ownBytes(end), reverse, entries: Math.max(entries, Loads.readAhead) }
    return this.#miss(read, (loadedMs, reached) => {
      if (this.#ranges.length === rangesMax) this.#ranges.shift()
      this.#ranges.push({ ...read, ...(reached && (reverse ? { start: reached } : { end: reached })), loadedMs })
    })
  }

  #miss(read: Uint8Array | TableRange, note: (loadedMs: number, reached: Uint8Array | undefined) => void): never {
    const loaded = readOnThread({ ...this.#database, read }).then(({ reached, hasReadDisk }) => {
      if (hasReadDisk) this.#diskLoads++
      note(this.#context.clock.monotonic(), reached)
    })
    Loads.throwMiss(loaded)
  }

  #isFresh(loaded: Loaded | undefined): boolean {
    return loaded !== undefined && (Loads.isRepeat || this.#context.clock.monotonic() < loaded.loadedMs + freshMs)
  }
}
