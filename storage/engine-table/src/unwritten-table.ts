/** Changes that a table's files lack, kept in memory and merged into its reads. */

import { countWhile } from '@orbitkv/base'
import { compareKeys, ownBytes } from '@orbitkv/bytes'
import {
  type Table,
  TableBatch,
  type TableContext,
  type TableCursor,
  type TableFile,
  type TableRange,
} from '@orbitkv/engine'
import { entriesOf } from '@orbitkv/log/layout'
import { fileBytes } from '@orbitkv/runtime'
import { readOnlyTable } from './read-only.ts'

interface Written {
  readonly key: Uint8Array
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined
}

const idOf = (key: Uint8Array): string => Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')

/**
 * A table for a reader that may not write to the store's directory. It keeps the batches that recovery replays from the log.
 * Those are the batches since the table's last flush, so their size is bounded.
 */
export function unwrittenTable(files: Table, context: TableContext): Table {
  const changes = new UnwrittenChanges(files)
  const reads = {
    get: changes.get.bind(changes),
    cursor: changes.cursor.bind(changes),
    ...(files.verify !== undefined && { verify: files.verify.bind(files) }),
    close: (): Promise<void> => files.close(),
  }
  return {
    ...readOnlyTable(reads, files.stats().diskBytes),
    write: (batch) => changes.add(batch),
    async flush() {},
    checkpoint: async () => ({
      files: filesIn(context),
      verify: async (_names, pace) => (await files.verify?.(pace))?.faults ?? [],
      async release() {},
    }),
  }
}

/** The reader's lock keeps writers out, so the files as they lie are a checkpoint. A copy recovers as the original would. */
function filesIn({ disk, directory }: TableContext): TableFile[] {
  return entriesOf(disk, directory)
    .filter((name) => !/^(checkpoint-|LOG|LOCK|lock\.)|-lock$/.test(name))
    .map((name) => ({ name, path: `${directory}/${name}` }))
    .map((file) => ({ ...file, bytes: fileBytes(disk, file.path), immutable: false }))
    .filter(({ bytes }) => bytes > 0)
}

export class UnwrittenChanges {
  readonly #files: Table
  readonly #written = new Map<string, Written>()
  /** In the order of the keys, except for those added since the last cursor. */
  #keys: Uint8Array[] = []
  #isSorted = true

  constructor(files: Table) {
    this.#files = files
  }

  get isEmpty(): boolean {
    return this.#written.size === 0
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const found = this.isEmpty ? undefined : this.#written.get(idOf(key.subarray(start, end)))
    return found === undefined ? this.#files.get(key, start, end) : found.value
  }

  cursor(range: TableRange): TableCursor {
    if (this.isEmpty) return this.#files.cursor(range)
    if (!this.#isSorted) this.#keys.sort(compareKeys)
    this.#isSorted = true
    return mergedCursor(this.#files.cursor(range), this.#entriesIn(range), range.reverse)
  }

  add(batch: TableBatch): void {
    for (let index = 0; index < batch.count; index++) {
      const key = ownBytes(batch.key(index))
      const value = batch.value(index)
      const id = idOf(key)
      if (!this.#written.has(id)) {
        this.#keys.push(key)
        this.#isSorted = false
      }
      this.#written.set(id, { key, value: value && ownBytes(value) })
    }
  }

  /** Returns the present changes as one batch. Call `forget` once the files have it. */
  collect(): { batch: TableBatch; forget(): void } {
    const batch = new TableBatch()
    const collected = [...this.#written]
    for (const [, { key, value }] of collected) {
      if (value === undefined) batch.delete(key)
      else batch.put(key, value)
    }
    const forget = (): void => {
      for (const [id, change] of collected) if (this.#written.get(id) === change) this.#written.delete(id)
      this.#keys = Array.from(this.#written.values(), ({ key }) => key)
      this.#isSorted = false
    }
    return { batch, forget }
  }

  *#entriesIn({ start, end, reverse }: TableRange): Generator<Written, undefined> {
    const keys = this.#keys
    const first = countBelow(keys, start)
    const count = countBelow(keys, end) - first
    for (let i = 0; i < count; i++)
      yield this.#written.get(idOf(keys[first + (reverse ? count - 1 - i : i)])) as Written
  }
}

function countBelow(keys: readonly Uint8Array[], bound: Uint8Array): number {
  return countWhile(keys.length, (index) => compareKeys(keys[index], bound) < 0)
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
