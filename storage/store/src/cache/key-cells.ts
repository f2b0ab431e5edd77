/**
 * Stores the cache's keys as chains of 16-byte cells: 12 bytes of the key and the number of the next cell.
 *
 * All cells have the same size, so freed cells fit any key and memory does not fragment. Cell 0 means "none".
 */

const cellWords = 4
const cellBytes: number = 4 * cellWords
const keyBytesPerCell = 12
const nextAt = 3
/** Cells come in blocks of 1 MiB, so that growing copies nothing. */
const blockShift = 16
const cellsPerBlock: number = 1 << blockShift
const cellMask: number = cellsPerBlock - 1

export class KeyCells {
  readonly #words: Uint32Array[] = []
  readonly #bytes: Uint8Array[] = []
  /** The head of the free list. */
  #free = 0
  /** The number of cells ever allocated, including cell 0. */
  #allocated = 1

  /** Allocated memory. */
  get bytes(): number {
    return this.#words.length * cellsPerBlock * cellBytes
  }

  /** Stores `key[start, end)` and returns its first cell, or 0 for an empty key. */
  add(key: Uint8Array, start: number, end: number): number {
    let next = 0
    // Store from the end, so that each cell can link to its successor.
    for (let at = start + lastPartStart(end - start); at >= start; at -= keyBytesPerCell) {
      const cell = this.#allocate()
      const bytes = this.#bytes[cell >>> blockShift]
      const to = (cell & cellMask) * cellBytes
      const stop = Math.min(at + keyBytesPerCell, end)
      for (let from = at; from < stop; from++) bytes[to + from - at] = key[from]
      this.#setNext(cell, next)
      next = cell
    }
    return next
  }

  /** Whether the key starting at cell `first` equals `key[start, end)`. Their lengths must be equal. */
  equals(first: number, key: Uint8Array, start: number, end: number): boolean {
    for (let at = start, cell = first; at < end; at += keyBytesPerCell, cell = this.#next(cell)) {
      const bytes = this.#bytes[cell >>> blockShift]
      const from = (cell & cellMask) * cellBytes - at
      const stop = Math.min(at + keyBytesPerCell, end)
      for (let i = at; i < stop; i++) if (bytes[from + i] !== key[i]) return false
    }
    return true
  }

  /** Returns a copy of the key starting at cell `first`. */
  read(first: number, keyBytes: number): Uint8Array {
    const key = new Uint8Array(keyBytes)
    for (let at = 0, cell = first; at < keyBytes; at += keyBytesPerCell, cell = this.#next(cell)) {
      const bytes = this.#bytes[cell >>> blockShift]
      const from = (cell & cellMask) * cellBytes - at
      const stop = Math.min(at + keyBytesPerCell, keyBytes)
      for (let i = at; i < stop; i++) key[i] = bytes[from + i]
    }
    return key
  }

  free(first: number, keyBytes: number): void {
    if (keyBytes === 0) return
    let last = first
    for (let left = keyBytes - keyBytesPerCell; left > 0; left -= keyBytesPerCell) last = this.#next(last)
    this.#setNext(last, this.#free)
    this.#free = first
  }

  #allocate(): number {
    const cell = this.#free
    if (cell !== 0) {
      this.#free = this.#next(cell)
      return cell
    }
    if (this.#allocated > this.#words.length * cellsPerBlock - 1) {
      const words = new Uint32Array(cellsPerBlock * cellWords)
      this.#words.push(words)
      this.#bytes.push(new Uint8Array(words.buffer))
    }
    return this.#allocated++
  }

  #next(cell: number): number {
    return this.#words[cell >>> blockShift][(cell & cellMask) * cellWords + nextAt]
  }

  #setNext(cell: number, next: number): void {
    this.#words[cell >>> blockShift][(cell & cellMask) * cellWords + nextAt] = next
  }
}

/** The offset of the part of a key that its last cell holds. Negative for an empty key. */
function lastPartStart(keyBytes: number): number {
  return (Math.ceil(keyBytes / keyBytesPerCell) - 1) * keyBytesPerCell
}
