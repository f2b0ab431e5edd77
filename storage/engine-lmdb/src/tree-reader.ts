/**
 * Reads and verifies the entries of an LMDB file through tree-cursor.ts. Corruption throws `engine.corrupt`, unless `onLoss`
 * is set.
 */

import { KiB } from '@orbitkv/base'
import { compareKeys, keyAfter } from '@orbitkv/bytes'
import {
  engineErrors,
  type Fault,
  faultOf,
  Loads,
  type MissGate,
  type Pace,
  retryCold,
  type TableCursor,
  type TableLoss,
  type TableRange,
  type TableReport,
} from '@orbitkv/engine'
import type { DiskFile } from '@orbitkv/runtime'
import { PageSet, Pages, pageBytes } from './pages.ts'
import type { Meta } from './root-file.ts'
import { TreeCursor, type TreeSource } from './tree-cursor.ts'

const noKey = new Uint8Array(0)
const lastKey = new Uint8Array(pageBytes).fill(255)
const verifiedBytesPerSlice = 256 * KiB
const verifiedEntriesAhead = 1024
/** Verification stops after this many errors. */
const faultsMax = 100

export interface TreeReaderOptions {
  readonly isMapped: boolean
  /** Without a gate, reads never miss. */
  readonly gate?: MissGate | undefined
  readonly onLoss?: ((loss: TableLoss) => void) | undefined
}

export class TreeReader {
  #meta: Meta
  readonly #source: TreeSource
  readonly #lookUp: TreeCursor
  readonly #gate: MissGate | undefined

  constructor(data: DiskFile, meta: Meta, { isMapped, gate, onLoss }: TreeReaderOptions) {
    let free = { pages: new PageSet(), transaction: 0 }
    try {
      free = readFreePages(data, meta)
    } catch (error) {
      // Only writing needs them.
      if (onLoss === undefined || faultOf(error) === undefined) throw error
    }
    this.#meta = meta
    this.#gate = gate
    this.#source = { layout: meta.layout, pages: new Pages(data, isMapped), checked: new PageSet(), free, onLoss }
    this.#lookUp = new TreeCursor(this.#source)
  }

  get fileBytes(): number {
    return (this.#meta.lastPage + 1) * pageBytes
  }

  get mayMiss(): boolean {
    return this.#gate?.isOpen === true
  }

  /** Switches to the state after a write. No cursor may be open. */
  moveTo(meta: Meta): void {
    this.#meta = meta
    this.#source.pages.changed()
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const entry = this.#lookUp
    this.#beginRead()
    if (entry.seek(this.#meta.tree, this.#meta.transaction, key, start, end))
      return entry.load() ? entry.value : undefined
    entry.assertAbsent(key, start, end)
    return undefined
  }

  /** Checks the structure of the pages that lead to a key. */
  checkPath(key: Uint8Array, start: number, end: number): void {
    this.#beginRead()
    const isFound = this.#lookUp.seek(this.#meta.tree, this.#meta.transaction, key, start, end)
    if (isFound && this.#source.pages.mayMiss) this.#lookUp.requireValueHeader()
  }

  cursor(range: TableRange): TableCursor {
    const { start, end, reverse } = range
    const entries = new TreeCursor(this.#source)
    const from = reverse ? end : start
    this.#beginRead()
    const isFound = entries.seek(this.#meta.tree, this.#meta.transaction, from, 0, from.length)
    if (!isFound) entries.assertAbsent(from, 0, from.length)
    else if (reverse) entries.load()
    if (!reverse) entries.stepBack()
    const next = (): boolean => {
      while (entries.step(reverse ? -1 : 1)) {
        // The entry that ends the range is checked too: its key may be damaged.
        if (!entries.load()) continue
        cursor.key = entries.key
        cursor.value = entries.value
        return reverse ? compareKeys(cursor.key, start) >= 0 : compareKeys(cursor.key, end) < 0
      }
      return false
    }
    const cursor = { key: start, value: start, next: () => entries.scan(range, next), close() {} }
    return cursor
  }

  close(): void {
    this.#source.pages.close()
  }

  #beginRead(): void {
    this.#source.pages.mayMiss = Loads.mayMiss && this.mayMiss
  }
}

/**
 * Reads every page and entry from the file, and with `mayMiss` off the event loop. Each slice seeks again in the state of
 * `meta()`, so no old pages are pinned.
 */
export async function verifyTree(data: DiskFile, meta: () => Meta, pace: Pace, mayMiss = false): Promise<TableReport> {
  const faults = new Map<number, Fault>()
  const onLoss = ({ file, offset, problem }: Fault): void => void faults.set(offset, { file, offset, problem })
  let free = { pages: new PageSet(), transaction: 0 }
  try {
    free = readFreePages(data, meta())
  } catch (error) {
    const fault = faultOf(error)
    if (fault === undefined) throw error
    onLoss(fault)
  }
  const checked = new PageSet()
  const keyCounts = new Array<number>(256).fill(0)
  let recordsChecked = 0
  let bytesChecked = 0
  let from: Uint8Array | undefined = noKey
  /** A slice that misses continues after its last entry. */
  const readSlice = (endBytes: number): void => {
    const { layout, tree, transaction } = meta()
    const pages = new Pages(data, false)
    pages.mayMiss = mayMiss && Loads.mayMiss
    const entries = new TreeCursor({ layout, pages, checked, free, onLoss })
    const start = from as Uint8Array
    entries.seek(tree, transaction, start, 0, start.length)
    entries.stepBack()
    entries.scan({ start, end: lastKey, reverse: false, entries: verifiedEntriesAhead }, () => {
      while (entries.step(1)) {
        const isIntact = entries.load()
        recordsChecked++
        if (!isIntact) continue
        const { key, value } = entries
        bytesChecked += key.length + value.length
        // A damaged branch may lead back to earlier keys.
        if (compareKeys(key, start) < 0) continue
        keyCounts[key[0]!]!++
        from = keyAfter(key)
        if (bytesChecked >= endBytes) return
      }
      from = undefined
    })
  }
  while (from !== undefined && faults.size < faultsMax) {
    const startBytes = bytesChecked
    await retryCold(() => readSlice(startBytes + verifiedBytesPerSlice))
    await pace(bytesChecked - startBytes)
  }
  return { faults: [...faults.values()], batchesChecked: 0, recordsChecked, bytesChecked, keyCounts }
}

/** Each list is a count and then page numbers. Zero is padding, and -n makes the next number the first of n pages. */
function readFreePages(data: DiskFile, { layout, freeTree, transaction, lastPage }: Meta): TreeSource['free'] {
  const pages = new PageSet()
  const free = { pages: new PageSet(), transaction: 0 }
  const lists = new TreeCursor({ layout, pages: new Pages(data, false), checked: new PageSet(), free, isRaw: true })
  const problem = 'its list of free pages is invalid'
  const invalid = (): Error => engineErrors.corrupt({ file: data.path, offset: freeTree.root * pageBytes, problem })
  lists.seek(freeTree, transaction, noKey, 0, 0)
  lists.stepBack()
  while (lists.step(1) && lists.load()) {
    const list = new BigInt64Array(lists.value.slice(0, lists.value.length & ~7).buffer)
    const length = Number(list[0] ?? -1)
    if (length < 0 || length >= list.length) throw invalid()
    for (let i = 1; i <= length; i++) {
      if (list[i] === 0n) continue
      const count = list[i]! < 0n ? -Number(list[i++]) : 1
      const first = Number(list[i])
      if (!(first >= 2 && first + count - 1 <= lastPage)) throw invalid()
      for (let page = first; page < first + count; page++) pages.add(page)
    }
  }
  return { pages, transaction }
}
