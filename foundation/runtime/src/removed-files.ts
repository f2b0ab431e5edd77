/**
 * Frees the blocks of a server's removed files in pieces, because freeing a large file at once holds up commits for tens of
 * milliseconds on some disks. write-threads.ts has one of these for each file system.
 *
 * Invariants:
 * 1. A file shrinks only once its removal is durable, it has no other name, and nobody else has it open or mapped.
 * 2. The files take a small part of the free space. Beyond that, or once the process ends, the kernel frees them at once.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { GiB, MiB } from '@orbitkv/base'
import type { NativeBinding } from '@orbitkv/native'
import type { Clock } from './clock.ts'
import type { Disk } from './disk.ts'
import { UpkeepJob } from './upkeep.ts'

/** Freeing is this many times as fast as writing. */
const freedPerPiece = 2
const fileBytesMin = 4 * MiB
const held = { filesMax: 64, bytesMax: 4 * GiB, freeSpaceShareMax: 1 / 8 }
/** Files are removed in batches. Spreading a batch out also spreads the freeing of its cached pages, which stalls some virtual disks. */
const shareMin = 1 / 50

/** The magic numbers of ext4 and XFS. Elsewhere, an open file may hinder its removal, or have users that no lease reveals. */
const fileSystems: readonly number[] = [0xef53, 0x58465342]

const close = promisify(fs.close)

interface Removed {
  readonly fd: number
  readonly directory: string
  bytes: number
}

export class RemovedFiles {
  readonly #native: Pick<NativeBinding, 'shrinkRemoved'>
  readonly #disk: Disk
  readonly #upkeep: UpkeepJob
  readonly #files = new Set<Removed>()
  #last: Promise<void> = Promise.resolve()
  /** The fraction of a limit that the files took when that was last measured. */
  #backlog = 0
  #isSupported: boolean | undefined

  constructor(native: Pick<NativeBinding, 'shrinkRemoved'>, disk: Disk, clock: Clock) {
    this.#native = native
    this.#disk = disk
    this.#upkeep = new UpkeepJob(clock, { share: () => Math.max(shareMin, this.#backlog ** 2), keepsAlive: false })
  }

  /** Runs `unlink`, which removes or replaces the file at `path`. A large file's space becomes free a little later. */
  async remove(path: string, unlink: () => Promise<void>): Promise<void> {
    const file = this.#hold(path)
    try {
      await unlink()
    } finally {
      if (file !== undefined) this.#last = this.#last.then(() => this.#free(file))
    }
  }

  #hold(path: string): Removed | undefined {
    const directory = dirname(path)
    try {
      this.#isSupported ??= fileSystems.includes(fs.statfsSync(directory).type)
      if (!this.#isSupported) return undefined
      const { size: bytes } = fs.lstatSync(path)
      if (bytes < fileBytesMin || !this.#hasRoom(directory, bytes)) return undefined
      if (this.#files.size === held.filesMax || this.#disk.openFilesLeft() < 2 * held.filesMax) return undefined
      const { O_WRONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants
      const file = { fd: fs.openSync(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK), directory, bytes }
      this.#files.add(file)
      return file
    } catch {
      // The removal itself reports what is wrong with the path.
      return undefined
    }
  }

  async #free(file: Removed): Promise<void> {
    try {
      await this.#disk.syncDirectory(file.directory)
      this.#upkeep.begin()
      while (file.bytes > 0 && this.#hasRoom(file.directory, 0)) {
        const { pieceBytes } = this.#upkeep
        await this.#upkeep.rest(pieceBytes)
        const stepBytes = freedPerPiece * pieceBytes
        file.bytes = (Math.ceil(file.bytes / stepBytes) - 1) * stepBytes
        await this.#native.shrinkRemoved(file.fd, file.bytes)
      }
    } catch {
      // The file is in use, or its directory is gone. Whoever closes it last frees the rest.
    }
    await close(file.fd).catch(() => {})
    this.#files.delete(file)
  }

  #hasRoom(directory: string, addedBytes: number): boolean {
    let bytes = addedBytes
    for (const file of this.#files) bytes += file.bytes
    const bytesMax = Math.min(held.bytesMax, held.freeSpaceShareMax * this.#disk.freeBytes(directory))
    this.#backlog = Math.max(bytes / bytesMax, this.#files.size / held.filesMax)
    return bytes <= bytesMax
  }
}
