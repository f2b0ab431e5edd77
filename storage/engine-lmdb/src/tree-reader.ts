/**
 * Reads and verifies the entries of an LMDB file through tree-cursor.ts. Corruption throws `engine.corrupt`, unless `onLoss`
 * is set.
 */

import { KiB } from '@orbitkv/base'
import { compareKeys, keyAfter, ownBytes } from '@orbitkv/bytes'
import {
  engineErrors,
  type Fault,
  faultOf,
  type Pace,
  type TableCursor,
  type TableLoss,
  type TableRange,
  type VerifyReport,
} from '@orbitkv/engine'
import type { DiskFile } from '@orbitkv/runtime'
import { PageSet, Pages, pageBytes } from './pages.ts'
import type { Meta } from './root-file.ts'
import { TreeCursor, type TreeSource } from './tree-cursor.ts'

const noKey = new Uint8Array(0)
const verifiedBytesPerSlice = 256 * KiB
/** Verification stops after this many errors. */
const faultsMax = 100

export interface TreeReaderOptions {
  readonly isMapped: boolean
  readonly onLoss?: ((loss: TableLoss) => void) | undefined
}

export class TreeReader {
  #meta: Meta
  readonly #source: TreeSource
  readonly #lookUp: TreeCursor

  constructor(data: DiskFile, meta: Meta, { isMapped, onLoss }: TreeReaderOptions) {
    let free = { pages: new PageSet(), transaction: 0 }
    try {
      free = readFreePages(data, meta)
    } catch (error) {
      // Only writing needs them.
      if (onLoss === undefined || faultOf(error) === undefined) throw error
    }
    this.#meta = meta
    this.#source = { layout: meta.layout, pages: new Pages(data, isMapped), checked: new PageSet(), free, onLoss }
    this.#lookUp = new TreeCursor(this.#source)
  }

  /** Switches to the state after a write. No cursor may be open. */
  moveTo(meta: Meta): void {
    this.#meta = meta
    this.#source.pages.changed()
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const entry = this.#lookUp
    if (entry.seek(this.#meta.tree, this.#meta.transaction, key, start, end))
      return entry.load() ? entry.value : undefined
    entry.assertAbsent(key, start, end)
    return undefined
  }

  /** Checks the structure of the pages that lead to a key. */
  checkPath(key: Uint8Array, start: number, end: number): void {
    this.#lookUp.seek(this.#meta.tree, this.#meta.transaction, key, start, end)
  }

  cursor({ start, end, reverse }: TableRange): TableCursor {
    const entries = new TreeCursor(this.#source)
    const from = reverse ? end : start
    const isFound = entries.seek(this.#meta.tree, this.#meta.transaction, from, 0, from.length)
    if (!isFound) entries.assertAbsent(from, 0, from.length)
    else if (reverse) entries.load()
    if (!reverse) entries.stepBack()
    const cursor = {
      key: start,
      value: start,
      next(): boolean {
        while (entries.step(reverse ? -1 : 1)) {
          // The entry that ends the range is checked too: its key may be damaged.
          if (!entries.load()) continue
          cursor.key = entries.key
          cursor.value = entries.value
          return reverse ? compareKeys(cursor.key, start) >= 0 : compareKeys(cursor.key, end) < 0
        }
        return false
      },
      close() {},
    }
    return cursor
  }

  close(): void {
    this.#source.pages.close()
  }
}

/** Reads every page and entry from the file. Each slice seeks again in the state of `meta()`, so no old pages are pinned. */
export async function verifyTree(data: DiskFile, meta: () => Meta, pace: Pace): Promise<VerifyReport> {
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
  let recordsChecked = 0
  let bytesChecked = 0
  for (let from: Uint8Array | undefined = noKey; from !== undefined && faults.size < faultsMax; ) {
    const { layout, tree, transaction } = meta()
    const entries = new TreeCursor({ layout, pages: new Pages(data, false), checked, free, onLoss })
    const start: Uint8Array = from
    entries.seek(tree, transaction, start, 0, start.length)
    entries.stepBack()
    let bytes = 0
    for (from = undefined; from === undefined && entries.step(1); recordsChecked++) {
      if (!entries.load()) continue
      const { key, value } = entries
      bytes += key.length + value.length
      // A damaged branch may lead back to earlier keys.
      if (bytes >= verifiedBytesPerSlice && compareKeys(key, start) >= 0) from = keyAfter(ownBytes(key))
    }
    bytesChecked += bytes
    await pace(bytes)
  }
  return { faults: [...faults.values()], batchesChecked: 0, recordsChecked, bytesChecked }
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
