/** A mapping backed by JavaScript heap memory, for disks that do not use mmap. */

import type { Mapping } from './disk.ts'
import { diskErrors } from './errors.ts'

/** Detaches `buffer`, so that it and all its views have length 0. */
export function detach(buffer: ArrayBuffer): void {
  buffer.transfer(0)
}

export class HeapMapping implements Mapping {
  readonly bytes: Uint8Array<ArrayBuffer>
  readonly #path: string
  readonly #end: () => void
  #released = false

  /** `end` is called on release, and must detach the buffer of `bytes`. */
  constructor(path: string, bytes: Uint8Array<ArrayBuffer>, end = (): void => detach(bytes.buffer)) {
    this.#path = path
    this.bytes = bytes
    this.#end = end
  }

  residentBytes(start = 0, length: number = this.bytes.length - start): number {
    this.check()
    return length
  }

  advise(): void {
    this.check()
  }

  release(): void {
    if (this.#released) return
    this.#released = true
    this.#end()
  }

  /** Throws if the mapping can no longer be used. Called before each operation. */
  protected check(): void {
    if (this.#released) throw diskErrors.closed({ path: this.#path })
  }
}
