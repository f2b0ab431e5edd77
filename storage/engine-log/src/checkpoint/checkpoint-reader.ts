/**
 * Reads and validates a checkpoint file: the header first, then one block at a time. Any mismatch throws
 * `UnusableCheckpoint` with the reason, and the store then opens without the checkpoint. read-checkpoint.ts interprets
 * the items.
 */

import { crc32c, readUint64 } from '@orbitkv/bytes'
import type { Disk, DiskFile } from '@orbitkv/runtime'
import {
  blockBytesMax,
  blockHead,
  blockHeadBytes,
  type CheckpointHead,
  checkpointHeader,
  checkpointHeaderBytes,
  checkpointMagic,
  checkpointVersion,
} from './checkpoint-format.ts'

/** The checkpoint cannot be used. Caught while opening the store. */
export class UnusableCheckpoint extends Error {}

export class CheckpointReader {
  readonly version: number
  readonly #file: DiskFile
  readonly #seed: number
  readonly #blocks: number
  readonly #bytes = new Uint8Array(blockBytesMax)
  #block = 0
  #offset = checkpointHeaderBytes
  #at = 0
  #end = 0

  readonly head: CheckpointHead
  readonly fileBytes: number
  /** The words of the current block. */
  readonly words: Uint32Array = new Uint32Array(this.#bytes.buffer)
  /** The item type of the current block. */
  kind = 0

  /** Opens an existing checkpoint file and validates its header. */
  constructor(disk: Disk, path: string, storeId: string) {
    const file = disk.open(path, 'read')
    try {
      const bytes = new Uint8Array(checkpointHeaderBytes)
      const words = new Uint32Array(bytes.buffer)
      if (file.read(bytes, 0, checkpointHeaderBytes, 0) < checkpointHeaderBytes)
        throw new UnusableCheckpoint('it is too short')
      for (let i = 0; i < checkpointMagic.length; i++) {
        if (bytes[i] !== checkpointMagic.charCodeAt(i))
          throw new UnusableCheckpoint('it does not start with the checkpoint magic number')
      }
      if (words[checkpointHeader.checksum / 4] !== crc32c(0, bytes, 0, checkpointHeader.checksum)) {
        throw new UnusableCheckpoint('the checksum of its header does not match')
      }
      const version = bytes[checkpointHeader.version] | (bytes[checkpointHeader.version + 1] << 8)
      if (version < 1 || version > checkpointVersion) throw new UnusableCheckpoint(`its version is ${version}`)
      this.version = version
      let owner = ''
      for (let i = 0; i < 16; i++) {
        owner += bytes[checkpointHeader.storeId + i].toString(16).padStart(2, '0')
      }
      if (owner !== storeId) throw new UnusableCheckpoint(`it belongs to another store, ${owner}`)
      const number = (name: keyof typeof checkpointHeader): number => readUint64(words, checkpointHeader[name] / 4)
      this.head = {
        createdAt: number('createdAt'),
        number: number('number'),
        generation: number('generation'),
        oldestRevision: number('oldestRevision'),
        position: number('position'),
        revision: number('revision'),
        time: number('time'),
        tailSegment: words[checkpointHeader.tailSegment / 4],
        tailBytes: words[checkpointHeader.tailBytes / 4],
        tailChecksum: words[checkpointHeader.tailChecksum / 4],
      }
      this.fileBytes = number('fileBytes')
      this.#seed = words[checkpointHeader.seed / 4]
      this.#blocks = words[checkpointHeader.blocks / 4]
      if (file.size() !== this.fileBytes)
        throw new UnusableCheckpoint(`it has ${file.size()} bytes, not ${this.fileBytes}`)
      this.#file = file
    } catch (error) {
      file.close()
      throw error
    }
  }

  /** Advances to the next block, or returns false after the last. The current block must be fully consumed. */
  nextBlock(): boolean {
    if (this.#at !== this.#end) throw this.#damaged('it has unread words')
    if (this.#block === this.#blocks) {
      if (this.#offset !== this.fileBytes) throw this.#damaged('unexpected bytes follow it')
      return false
    }
    const { words } = this
    const bytes = this.#bytes
    const headRead = this.#file.read(bytes, 0, blockHeadBytes, this.#offset)
    const count = words[blockHead.words / 4]
    const end = blockHeadBytes + count * 4
    if (headRead < blockHeadBytes || end > blockBytesMax) throw this.#damaged('its header is damaged')
    const read = this.#file.read(bytes, blockHeadBytes, count * 4, this.#offset + blockHeadBytes)
    const checksum = crc32c(this.#seed, bytes, blockHead.kind, end)
    if (read < count * 4 || words[blockHead.checksum / 4] !== checksum)
      throw this.#damaged('its checksum does not match')
    if (words[blockHead.ordinal / 4] !== this.#block) throw this.#damaged('it is out of order')
    this.kind = words[blockHead.kind / 4]
    this.#block++
    this.#offset += end
    this.#at = blockHeadBytes / 4
    this.#end = end / 4
    return true
  }

  get bytesRead(): number {
    return this.#offset
  }

  /** Whether the block has more items. */
  get hasMore(): boolean {
    return this.#at < this.#end
  }

  next(): number {
    return this.words[this.take(1)]
  }

  next64(): number {
    return readUint64(this.words, this.take(2))
  }

  /** Consumes `count` words and returns the index of the first in `words`. */
  take(count: number): number {
    const at = this.#at
    if (at + count > this.#end) throw this.#damaged('an item runs past its end')
    this.#at = at + count
    return at
  }

  nextBytes(): Uint8Array {
    const length = this.next()
    const start = this.take((length + 3) >>> 2) * 4
    return this.#bytes.slice(start, start + length)
  }

  close(): void {
    this.#file.close()
  }

  #damaged(problem: string): UnusableCheckpoint {
    return new UnusableCheckpoint(`block ${this.#block} of ${this.#blocks}: ${problem}`)
  }
}
