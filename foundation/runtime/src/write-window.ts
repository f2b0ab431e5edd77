/**
 * Avoids a system call per small write by copying into a shared mapping (the window) of the file near the last write. The
 * bytes are in the page cache just as after `pwrite`: they survive a process crash, and a sync covers them.
 *
 * Creating a page in the page cache costs several times more through a page fault than through a system call, so zeros
 * are written a few pages ahead with `pwrite`.
 *
 * Invariants:
 * 1. The window covers only allocated blocks, on file systems that usually keep them reserved. A write that fails all
 *    the same, as after a reflink copy, is repeated as an ordinary write, which reports the cause.
 * 2. Zeros are written only where nothing has been written since the blocks were allocated.
 *
 * Rationale: docs/decisions/log.md
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import type { NativeBinding } from '@orbitkv/native'
import { mapAlignmentBytes } from './disk.ts'
import { mappingFaults } from './unreadable.ts'
import { writeZeros } from './zeros.ts'

/**
 * The largest write that goes through the mapping. From about one page up, a system call is cheaper than the faults.
 */
const writeBytesMax = 4096
const windowBytes = 1024 * 1024
/** Zeros are written up to the next multiple of this. After a sync, one small write may cause this much writeback. */
const clearedBytes = 64 * 1024
/**
 * The file systems that keep allocated blocks reserved for their file, by Linux magic number: ext2/3/4, XFS and tmpfs.
 */
const keepingFileSystems: readonly number[] = [0xef53, 0x58465342, 0x01021994]

const none = new Uint8Array(0)

let hasWarned = false

/** Warns that the mapping failed. Only speed is affected, so this warns once per process. */
function warnOnce(error: unknown): void {
  if (hasWarned) return
  hasWarned = true
  const reason = (error as NodeJS.ErrnoException).code ?? String(error)
  process.emitWarning(`small writes take a system call each, since a file cannot be mapped for them: ${reason}`, {
    code: 'ORBITKV_NO_WRITE_WINDOW',
  })
}

export class WriteWindow {
  readonly #native: NativeBinding
  readonly #path: string
  #keepsBlocks: boolean | undefined
  /** The latest contiguous allocated range; empty if the file system does not keep blocks reserved. */
  #allocatedFrom = 0
  #allocatedTo = 0
  #bytes: Uint8Array<ArrayBuffer> = none
  /** The file offset of the window. */
  #from = 0
  /** Nothing has been written at or after this offset since allocation. */
  #freshFrom = 0

  constructor(native: NativeBinding, path: string) {
    this.#native = native
    this.#path = path
  }

  /** Records that blocks were allocated for an empty range. */
  allocated(offset: number, length: number): void {
    this.#keepsBlocks ??=
      process.platform === 'linux' && keepingFileSystems.includes(fs.statfsSync(dirname(this.#path)).type)
    if (!this.#keepsBlocks) return
    if (offset !== this.#allocatedTo) this.#allocatedFrom = offset
    this.#allocatedTo = offset + length
  }

  /** Writes through the window. If it returns false, the caller must do an ordinary write. */
  write(fd: number, source: Uint8Array, start: number, length: number, offset: number): boolean {
    const end = offset + length
    const isReached = this.#reach(fd, length, offset)
    if (end > this.#freshFrom) {
      if (isReached) this.#clear(fd, offset, end)
      else this.#freshFrom = end
    }
    if (!isReached) return false
    const faults = mappingFaults[0]
    // Faster than `subarray`, which first looks up the source's species constructor.
    this.#bytes.set(new Uint8Array(source.buffer, source.byteOffset + start, length), offset - this.#from)
    if (mappingFaults[0] === faults) return true
    this.release()
    return false
  }

  /** Moves the window to cover a write. Returns false if the write cannot use a window. */
  #reach(fd: number, length: number, offset: number): boolean {
    if (length > writeBytesMax || offset < this.#allocatedFrom || offset + length > this.#allocatedTo) return false
    const at = offset - this.#from
    return (at >= 0 && at + length <= this.#bytes.length) || this.#move(fd, offset)
  }

  /** Writes zeros ahead of a write into the window. */
  #clear(fd: number, offset: number, end: number): void {
    const from = Math.max(this.#freshFrom, this.#allocatedFrom, offset - (offset % clearedBytes))
    const to = Math.min(Math.ceil(end / clearedBytes) * clearedBytes, this.#allocatedTo)
    const write = this.#native.write.bind(this.#native, fd)
    writeZeros({ write }, from, to - from)
    this.#freshFrom = to
  }

  /** Remaps the window to cover `offset`. If mapping fails, returns false and disables the window for this file. */
  #move(fd: number, offset: number): boolean {
    this.#unmap()
    this.#from = offset - (offset % mapAlignmentBytes)
    const length = Math.min(windowBytes, this.#allocatedTo - this.#from)
    try {
      const buffer = this.#native.mapShared(fd, this.#from, length)
      this.#bytes = new Uint8Array(buffer)
      return true
    } catch (error) {
      this.#keepsBlocks = false
      this.release()
      warnOnce(error)
      return false
    }
  }

  /** Unmaps the window and forgets which blocks are allocated. */
  release(): void {
    this.#allocatedFrom = this.#allocatedTo = this.#freshFrom = 0
    this.#unmap()
  }

  #unmap(): void {
    if (this.#bytes.length > 0) this.#native.unmap(this.#bytes.buffer)
    this.#bytes = none
  }
}
