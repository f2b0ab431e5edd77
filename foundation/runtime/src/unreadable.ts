/**
 * Makes a block that cannot be read look like one that was overwritten with zeros. Code that verifies a checksum then
 * reports it as damage, and keeps the bytes around it. Code that verifies none must use the file's own reads, which throw.
 *
 * A mapping does the same by itself (`Mapping.firstUnreadable`). See docs/decisions/damage.md
 */

import { native } from '@orbitkv/native'
import type { DiskFile } from './disk.ts'
import { isUnreadable } from './disk-failure.ts'

const blockBytes = 4096
/** A drive may take seconds to give up on a sector. After this many in a row, the rest of a read counts as unreadable. */
const failuresInRowMax = 1024

/**
 * One number, which changes when a page of one of this thread's mappings turns into zeros. A reader that trusts an earlier
 * verification first touches its bytes, and then compares it.
 */
export const mappingFaults: Int32Array = native?.mappingFaults ?? new Int32Array(1)

/** How often this thread has met an unreadable block, and where it last did. */
export const unreadableBlocks = { count: 0, last: '' }

export function noteUnreadable(path: string, offset: number): void {
  unreadableBlocks.count++
  unreadableBlocks.last = `${path} at byte ${offset}`
}

/** Receives the range of the file that was replaced by zeros. */
type OnUnreadable = (start: number, end: number) => void

/** Like `file.read`, but unreadable blocks read as zeros. */
export function readOrZeros(
  file: DiskFile,
  target: Uint8Array,
  start: number,
  length: number,
  offset: number,
  onUnreadable?: OnUnreadable,
): number {
  try {
    return file.read(target, start, length, offset)
  } catch (error) {
    if (!isUnreadable(error)) throw error
  }
  const blocks = new BlockReads(file, target.subarray(start, start + length), offset, onUnreadable)
  while (blocks.next()) {
    try {
      blocks.succeed(file.read(blocks.target, 0, blocks.target.length, blocks.offset))
    } catch (error) {
      blocks.fail(error)
    }
  }
  return blocks.offset - offset
}

/** Like `file.readAsync`, but unreadable blocks read as zeros. */
export function readOrZerosAsync(
  file: DiskFile,
  target: Uint8Array,
  start: number,
  length: number,
  offset: number,
  onUnreadable?: OnUnreadable,
): Promise<number> {
  return file.readAsync(target, start, length, offset).catch(async (error: unknown) => {
    if (!isUnreadable(error)) throw error
    const blocks = new BlockReads(file, target.subarray(start, start + length), offset, onUnreadable)
    while (blocks.next()) {
      try {
        blocks.succeed(await file.readAsync(blocks.target, 0, blocks.target.length, blocks.offset))
      } catch (failure) {
        blocks.fail(failure)
      }
    }
    return blocks.offset - offset
  })
}

/** Repeats a failed read one block at a time. */
class BlockReads {
  /** Where the next block goes, and its offset in the file. */
  target: Uint8Array
  offset: number
  readonly #path: string
  readonly #onUnreadable: OnUnreadable | undefined
  #rest: Uint8Array
  #failuresInRow = 0

  constructor(file: DiskFile, target: Uint8Array, offset: number, onUnreadable: OnUnreadable | undefined) {
    this.#path = file.path
    this.#onUnreadable = onUnreadable
    this.#rest = target.subarray(0, Math.max(0, file.size() - offset))
    this.target = target
    this.offset = offset
  }

  next(): boolean {
    this.target = this.#rest.subarray(0, blockBytes - (this.offset % blockBytes))
    return this.target.length > 0
  }

  succeed(bytes: number): void {
    this.#failuresInRow = 0
    this.offset += bytes
    this.#rest = this.#rest.subarray(bytes < this.target.length ? this.#rest.length : bytes)
  }

  fail(error: unknown): void {
    if (!isUnreadable(error)) throw error
    const { length } = ++this.#failuresInRow < failuresInRowMax ? this.target : this.#rest
    this.#rest.fill(0, 0, length)
    noteUnreadable(this.#path, this.offset)
    this.#onUnreadable?.(this.offset, this.offset + length)
    this.offset += length
    this.#rest = this.#rest.subarray(length)
  }
}
