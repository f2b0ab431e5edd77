/**
 * A table for a reader that may not write to the store's directory. It reads the files, and keeps in memory the batches
 * that recovery replays from the log. Those are the batches since the table's last flush, so their size is bounded.
 */

import { compareKeys, ownBytes } from '@orbitkv/bytes'
import type { Table, TableCursor, TableRange } from '@orbitkv/engine'
import { readOnlyTable } from './read-only.ts'

interface Written {
  readonly key: Uint8Array
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined
}

const idOf = (key: Uint8Array): string => Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')

export function unwrittenTable(files: Table): Table {
  const written = new Map<string, Written>()
  /** In the order of the keys, except for those added since the last cursor. */
  const keys: Uint8Array[] = []
  let isSorted = true
  const reads = {
    get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
      const found = written.size === 0 ? undefined : written.get(idOf(key.subarray(start, end)))
      return found === undefined ? files.get(key, start, end) : found.value
    },
    cursor(range: TableRange): TableCursor {
      if (!isSorted) keys.sort(compareKeys)
      isSorted = true
      return mergedCursor(files.cursor(range), entriesIn(range), range.reverse)
    },
    ...(files.verify !== undefined && { verify: files.verify.bind(files) }),
    close: (): Promise<void> => files.close(),
  }

  function* entriesIn({ start, end, reverse }: TableRange): Generator<Written, undefined> {
    const first = countBelow(keys, start)
    const count = countBelow(keys, end) - first
    for (let i = 0; i < count; i++) yield written.get(idOf(keys[first + (reverse ? count - 1 - i : i)])) as Written
  }

  return {
    ...readOnlyTable(reads, files.stats().diskBytes),
    write(batch) {
      for (let index = 0; index < batch.count; index++) {
        const key = ownBytes(batch.key(index))
        const value = batch.value(index)
        if (!written.has(idOf(key))) {
          keys.push(key)
          isSorted = false
        }
        written.set(idOf(key), { key, value: value && ownBytes(value) })
      }
    },
    async flush() {},
  }
}

function countBelow(keys: readonly Uint8Array[], bound: Uint8Array): number {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareKeys(keys[middle], bound) < 0) low = middle + 1
    else high = middle
  }
  return low
}

/** Merges two sequences in one direction. A written entry hides the stored one with its key. */
function mergedCursor(stored: TableCursor, entries: Iterator<Written, undefined>, reverse: boolean): TableCursor {
  let own = entries.next().value
  /** The stored entry that comes next. It is a copy, because a `get` may overwrite the cursor's buffers. */
  let next: Written | undefined
  let isStoredDone = false
  const cursor = {
    key: new Uint8Array(0) as Uint8Array,
    value: new Uint8Array(0) as Uint8Array,
    next(): boolean {
      for (;;) {
        if (next === undefined && !isStoredDone) {
          isStoredDone = !stored.next()
          if (!isStoredDone) next = { key: ownBytes(stored.key), value: ownBytes(stored.value) }
        }
        const order = own && next ? compareKeys(own.key, next.key) * (reverse ? -1 : 1) : own ? -1 : 1
        const entry = order <= 0 ? own : next
        if (entry === undefined) return false
        if (order <= 0) own = entries.next().value
        if (order >= 0) next = undefined
        if (entry.value === undefined) continue
        cursor.key = entry.key
        cursor.value = entry.value
        return true
      }
    },
    close: (): void => stored.close(),
  }
  return cursor
}
