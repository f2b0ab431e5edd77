/**
 * Stores keys of any length in a table whose library limits them. Spec: docs/formats/table-v1.md
 *
 * A long key is stored as its first `prefixBytes` and the SHA-256 of the rest, and the rest leads the value. Such keys
 * keep their order except among those with the same prefix, which a cursor sorts in memory.
 */

import { createHash } from 'node:crypto'
import { compareKeys, ownBytes } from '@orbitkv/bytes'
import { Loads, type Table, TableBatch, type TableCursor, type TableRange } from '@orbitkv/engine'

const prefixBytes = 1900
const hashBytes = 32

/** The table is given keys and bounds of at most 1,933 bytes. */
export function withLongKeys(table: Table): Table {
  const wrapped: Table = {
    get mayMiss() {
      return table.mayMiss === true
    },
    get(key, start, end) {
      if (end - start <= prefixBytes) return table.get(key, start, end)
      return table
        .get(storedKey(key.subarray(start, end)), 0, prefixBytes + hashBytes)
        ?.subarray(2 + end - start - prefixBytes)
    },
    cursor: (range) => new LongKeyCursor(table, wrapped, range),
    write: (batch) => table.write(hasLongKey(batch) ? storedBatch(batch) : batch),
    ready: () => table.ready?.(),
    flush: (garbageBytes) => table.flush(garbageBytes),
    checkpoint: () => table.checkpoint(),
    compact: (garbageBytes) => table.compact(garbageBytes),
    ...(table.verify && { verify: table.verify.bind(table) }),
    neededFiles: () => table.neededFiles?.() ?? [],
    unlistedFiles: () => table.unlistedFiles?.() ?? [],
    stats: () => table.stats(),
    close: () => table.close(),
  }
  return wrapped
}

function storedKey(key: Uint8Array): Uint8Array {
  return Buffer.concat([key.subarray(0, prefixBytes), createHash('sha256').update(key.subarray(prefixBytes)).digest()])
}

function hasLongKey({ spans, count }: TableBatch): boolean {
  for (let i = 0; i < 3 * count; i += 3) if (spans[i + 1] - spans[i] > prefixBytes) return true
  return false
}

function storedBatch(batch: TableBatch): TableBatch {
  const stored = new TableBatch()
  for (let i = 0; i < batch.count; i++) {
    const key = batch.key(i)
    const value = batch.value(i)
    const rest = key.subarray(prefixBytes)
    if (value === undefined) stored.delete(rest.length === 0 ? key : storedKey(key))
    else if (rest.length === 0) stored.put(key, value)
    else stored.put(storedKey(key), Buffer.concat([Uint8Array.of(rest.length & 255, rest.length >>> 8), rest, value]))
  }
  return stored
}

class LongKeyCursor implements TableCursor {
  key: Uint8Array = new Uint8Array(0)
  value: Uint8Array = this.key
  readonly #table: Table
  readonly #wrapped: Table
  readonly #range: TableRange
  #cursor: TableCursor
  /** The remaining long keys of the current prefix, in reverse order. */
  #group: Uint8Array[] = []
  /** How many more groups are known to be in memory. */
  #loadedCount = 0

  constructor(table: Table, wrapped: Table, range: TableRange) {
    this.#table = table
    this.#wrapped = wrapped
    this.#range = range
    this.#cursor = table.cursor(this.#storedRange)
  }

  next(): boolean {
    while (this.#group.length === 0) {
      const cursor = this.#cursor
      if (!cursor.next()) return false
      if (cursor.key.length > prefixBytes) this.#readGroup(ownBytes(cursor.key, prefixBytes))
      else {
        this.key = cursor.key
        this.value = cursor.value
        return true
      }
    }
    this.key = this.#group.pop() as Uint8Array
    this.value = this.#wrapped.get(this.key, 0, this.key.length) as Uint8Array
    return true
  }

  close(): void {
    this.#cursor.close()
  }

  /** Long bounds are widened to whole groups. */
  get #storedRange(): TableRange {
    const { start, end } = this.#range
    return {
      ...this.#range,
      start: start.length > prefixBytes ? groupOf(start).start : start,
      end: end.length > prefixBytes ? groupOf(end).end : end,
    }
  }

  /** Each group seeks anew, and a seek that misses loads only its own path. A cursor that steps loads what follows too. */
  #loadAhead(): void {
    const { entries = 0 } = this.#range
    for (this.#loadedCount = 0; this.#loadedCount < entries && this.#cursor.next(); ) this.#loadedCount++
  }

  /** Collects the group that the cursor has reached, and moves the cursor past it. */
  #readGroup(prefix: Uint8Array): void {
    const { start, end, reverse } = this.#range
    const group = groupOf(prefix)
    if (--this.#loadedCount < 0 && Loads.mayMiss && this.#wrapped.mayMiss) this.#loadAhead()
    const members = this.#table.cursor({ ...group, reverse: false })
    try {
      while (members.next()) {
        const { value } = members
        const key = Buffer.concat([prefix, value.subarray(2, 2 + value[0] + 256 * value[1])])
        if (compareKeys(key, start) >= 0 && compareKeys(key, end) < 0) this.#group.push(key)
      }
    } finally {
      members.close()
    }
    this.#group.sort((a, b) => (reverse ? compareKeys(a, b) : compareKeys(b, a)))
    this.#cursor.close()
    this.#cursor = this.#table.cursor({
      ...this.#storedRange,
      ...(reverse ? { end: group.start } : { start: group.end }),
    })
  }
}

/** The stored keys of all long keys with this one's prefix. */
function groupOf(key: Uint8Array): { start: Uint8Array; end: Uint8Array } {
  const prefix = key.subarray(0, prefixBytes)
  return {
    start: Buffer.concat([prefix, Buffer.alloc(1)]),
    end: Buffer.concat([prefix, Buffer.alloc(hashBytes + 1, 255)]),
  }
}
