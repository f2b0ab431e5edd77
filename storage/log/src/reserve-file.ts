/**
 * A file of zeros that is released on a full disk, so that deletes and compaction can still write. See
 * docs/decisions/compaction.md
 *
 * A store's own reserve is deleted at once. One that stores share is shortened in pieces, so that the first store to
 * need space leaves some for the others. They may be in other threads and take no lock: after a race the file is a
 * piece longer or shorter than intended, which costs a retry.
 */

import { hasCode, KiB } from '@orbitkv/base'
import { changeNow, type Disk, type DiskFile, type OpenMode, writeZeros } from '@orbitkv/runtime'
import { reservePath } from './layout.ts'

/** How much of a shared reserve a delete takes at a time. */
export const reservePieceBytes: number = 16 * KiB
/** The part of a shared reserve that compaction leaves for deletes. */
const deletesShare = 1 / 2

export class ReserveFile {
  /** Whether the reserve is in place. A reserve of size zero has no file, and counts as held once `take` is called. */
  isHeld = false
  readonly isShared: boolean
  readonly #disk: Disk
  readonly #directory: string
  readonly #path: string
  readonly #ownPath: string
  readonly #bytes: number

  /** The file is in `sharedDirectory` unless that is empty, and otherwise in the log's `directory`. */
  constructor(disk: Disk, directory: string, bytes: number, sharedDirectory = '') {
    this.isShared = sharedDirectory !== '' && bytes > 0
    this.#disk = disk
    this.#directory = sharedDirectory || directory
    this.#path = reservePath(this.#directory)
    this.#ownPath = reservePath(directory)
    this.#bytes = bytes
  }

  /** What compaction can still gain from a shared reserve. */
  get spareBytes(): number {
    return Math.max(0, this.#sizeBytes - this.#bytes * deletesShare)
  }

  /** Creates or completes the file, if there is space. Returns whether it is held. */
  take(): boolean {
    this.isHeld ||= this.#bytes === 0 || this.#fill()
    return this.isHeld
  }

  /** Notices that another store has released a part of a shared reserve. */
  check(): void {
    if (this.isShared && this.isHeld) this.isHeld = this.#sizeBytes >= this.#bytes
  }

  /** Deletes the file, or takes `sharedBytes` off a shared one. Returns whether that freed any space. */
  release(sharedBytes: number = reservePieceBytes): boolean {
    if (this.#bytes === 0 || !this.#disk.exists(this.#path)) return false
    this.isHeld = false
    if (!this.isShared) {
      this.#disk.remove(this.#path)
      return true
    }
    return this.#withFile((file) => {
      const size = file.size()
      changeNow(file, () => file.truncate(Math.max(0, size - sharedBytes)))
      return size > 0 && sharedBytes > 0
    })
  }

  /** Runs an operation. If it fails for lack of disk space, releases the reserve and runs it once more. */
  async spendOn<Result>(run: () => Promise<Result>): Promise<Result> {
    try {
      return await run()
    } catch (error) {
      const isFull = hasCode(error, 'engine.full') || hasCode(error, 'disk.full')
      if (!isFull || !this.release(this.spareBytes)) throw error
      return run()
    }
  }

  get #sizeBytes(): number {
    return this.#disk.exists(this.#path) ? this.#withFile((file) => file.size()) : 0
  }

  #fill(): boolean {
    const disk = this.#disk
    // The space of a store's own reserve passes to the shared one, however full the disk is.
    const isMoving = this.#ownPath !== this.#path && disk.exists(this.#ownPath)
    if (isMoving) disk.remove(this.#ownPath)
    const size = this.#sizeBytes
    if (size >= this.#bytes) return true
    try {
      disk.makeDirectory(this.#directory)
      // With less free space than this, puts would find the disk full again at once.
      if (!isMoving && size + disk.freeBytes(this.#directory) < 2 * this.#bytes) return false
      const fill = (file: DiskFile): void => changeNow(file, () => writeZeros(file, size, this.#bytes - size))
      this.#withFile(fill, disk.exists(this.#path) ? 'write' : 'create')
      return true
    } catch (error) {
      if (hasCode(error, 'disk.exists') && disk.exists(this.#path)) return this.#fill()
      if (!hasCode(error, 'disk.full')) throw error
      return false
    }
  }

  #withFile<Result>(use: (file: DiskFile) => Result, mode: OpenMode = 'write'): Result {
    const file = this.#disk.open(this.#path, mode)
    try {
      return use(file)
    } finally {
      file.close()
    }
  }
}
