/**
 * Sends a large file to the disk while it is being written. Otherwise its sync would send all of it at once, and commits
 * would wait behind that. It makes nothing durable, so the writer must still sync the file.
 */

import { MiB } from '@orbitkv/base'
import type { DiskFile } from './disk.ts'
import { upkeepPieceBytes } from './upkeep.ts'

const unsentBytes = { min: upkeepPieceBytes / 2, max: 4 * MiB }

export class WriteBack {
  readonly #file: DiskFile
  #unsentBytes = 0
  #sending: Promise<void> | undefined

  constructor(file: DiskFile) {
    this.#file = file
  }

  /** What the writer should await before its next piece, if it is far ahead of the disk. It never rejects. */
  get backlog(): Promise<void> | undefined {
    return this.#unsentBytes >= unsentBytes.max ? this.#sending : undefined
  }

  /** Like `DiskFile.write`. */
  write(source: Uint8Array, start: number, length: number, offset: number): void {
    this.#file.write(source, start, length, offset)
    this.#unsentBytes += length
    if (this.#sending === undefined) this.#send()
  }

  readonly #send = (): void => {
    this.#sending = undefined
    if (this.#unsentBytes < unsentBytes.min) return
    this.#unsentBytes = 0
    // It rejects only if the file has been closed.
    this.#sending = this.#file.writeBack?.().then(this.#send, this.#send)
  }
}
