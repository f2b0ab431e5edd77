/**
 * A file of zeros that is deleted on a full disk, so that deletes and compaction can still write. See
 * docs/decisions/disk-space.md
 */

import { hasCode } from '@orbitkv/base'
import { type Disk, writeZeros } from '@orbitkv/runtime'
import { reservePath } from './layout.ts'

export class ReserveFile {
  /** Whether the reserve is in place. A reserve of size zero has no file, and counts as held once `take` is called. */
  isHeld = false
  readonly #disk: Disk
  readonly #directory: string
  readonly #path: string
  readonly #bytes: number

  constructor(disk: Disk, directory: string, bytes: number) {
    this.#disk = disk
    this.#directory = directory
    this.#path = reservePath(directory)
    this.#bytes = bytes
  }

  /** Creates or completes the file, if there is space. Returns whether it is held. */
  take(): boolean {
    this.isHeld ||= this.#bytes === 0 || this.#fill()
    return this.isHeld
  }

  /** Deletes the file. Returns whether that freed any space. */
  release(): boolean {
    if (this.#bytes === 0 || !this.#disk.exists(this.#path)) return false
    this.#disk.remove(this.#path)
    this.isHeld = false
    return true
  }

  /** Runs an operation. If it fails for lack of disk space, deletes the reserve file and runs it once more. */
  async spendOn<Result>(run: () => Promise<Result>): Promise<Result> {
    try {
      return await run()
    } catch (error) {
      if (!(hasCode(error, 'engine.full') || hasCode(error, 'disk.full')) || !this.release()) throw error
      return run()
    }
  }

  #fill(): boolean {
    const disk = this.#disk
    const exists = disk.exists(this.#path)
    // With less free space than this, puts would find the disk full again at once.
    if (!exists && disk.freeBytes(this.#directory) < 2 * this.#bytes) return false
    const file = disk.open(this.#path, exists ? 'write' : 'create')
    try {
      const size = file.size()
      if (size < this.#bytes) writeZeros(file, size, this.#bytes - size)
      return true
    } catch (error) {
      if (!hasCode(error, 'disk.full')) throw error
      file.truncate(0)
      return false
    } finally {
      file.close()
    }
  }
}
