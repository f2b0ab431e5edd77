/**
 * The memory of a table: row `n` starts at byte `n * recordBytes` of one buffer.
 *
 * The buffer is a growable SharedArrayBuffer, though nothing shares it: it starts on a page boundary, so rows are aligned
 * to cache lines; it grows without copying; and V8 compiles its views like ordinary ones, unlike a resizable ArrayBuffer's.
 */

/// <reference lib="es2024.sharedmemory" />

import { GiB, MiB } from '@orbitkv/base'
import type { TableDefinition } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { IntegerList } from './integer-list.ts'

/** Keeps every offset within 31 bits. Only address space is reserved. */
const tableBytesMax = 2 * GiB - MiB
/** Row 0 is scratch space for keys to look up, and for records before they are stored. It also stands for "no row". */
export const draft = 0

export class Rows {
  readonly recordBytes: number
  readonly recordWords: number
  /** Growing replaces the views; old ones stay valid for the rows that they cover. */
  view!: DataView
  words!: Int32Array
  bytes!: Uint8Array
  /** One past the highest row ever used. */
  end = 1
  capacity = 0
  readonly #table: string
  readonly #buffer = new SharedArrayBuffer(0, { maxByteLength: tableBytesMax })
  readonly #free = new IntegerList()

  constructor({ name, recordBytes }: TableDefinition) {
    this.#table = name
    this.recordBytes = recordBytes
    this.recordWords = recordBytes / 4
    this.#grow()
  }

  allocate(): number {
    if (this.#free.length > 0) return this.#free.pop()!
    if (this.end === this.capacity) this.#grow()
    return this.end++
  }

  free(row: number): void {
    this.#free.push(row)
  }

  copy(source: number, target: number): void {
    const { words, recordWords } = this
    const from = source * recordWords
    const to = target * recordWords
    for (let i = 0; i < recordWords; i++) words[to + i] = words[from + i]!
  }

  /** Fills the draft from a stored value, which leaves out trailing zeros. */
  loadDraft(source: Uint8Array, start: number, length: number): void {
    this.clearDraft()
    const { bytes } = this
    for (let i = Math.min(length, this.recordBytes) - 1; i >= 0; i--) bytes[i] = source[start + i]!
  }

  clearDraft(): void {
    const { words, recordWords } = this
    for (let i = 0; i < recordWords; i++) words[i] = 0
  }

  /** The length of a row without its trailing zero words. */
  usedBytes(row: number): number {
    const { words } = this
    const first = row * this.recordWords
    let count = this.recordWords
    while (count > 0 && words[first + count - 1] === 0) count--
    return count * 4
  }

  #grow(): void {
    const rowsMax = Math.floor(tableBytesMax / this.recordBytes)
    if (this.capacity === rowsMax) throw recordsErrors.table_full({ table: this.#table, max: rowsMax - 1 })
    this.capacity = Math.min(rowsMax, Math.max(256, this.capacity * 2))
    const length = this.capacity * this.recordBytes
    this.#buffer.grow(length)
    this.view = new DataView(this.#buffer, 0, length)
    this.words = new Int32Array(this.#buffer, 0, length / 4)
    this.bytes = new Uint8Array(this.#buffer, 0, length)
  }
}
