/**
 * The published watermark, stored in the file `readers/published`: how far read-only openers may read the log.
 *
 * The writer overwrites it in place, so a mapping sees every update, and the checksum detects a partial write. It is never
 * synced and is arbitrary after a power loss, so it is valid only while a writer holds the store's lock. Spec:
 * docs/formats/published-v1.md
 */

import { crc32c, layout, readUint64, u32, u64, writeUint64 } from '@orbitkv/bytes'
import { changeNow, type Disk, type DiskFile, type Mapping, mappingsSeeWrites, readOrZeros } from '@orbitkv/runtime'
import { readersFolder } from '../layout.ts'

/** Relative to the store's directory. */
const fileName = `${readersFolder}/published`
/** `OBp1` in file order. */
const magic = 0x3170424f
const fileBytes = 64
const fields = layout('published watermark', fileBytes, {
  magic: u32(0),
  /** CRC-32C of what follows it. */
  checksum: u32(4),
  writer: u32(8),
  updateMode: u32(12),
  position: u64(16),
  generation: u64(24),
  segment: u32(32),
  bytes: u32(36),
  capacity: u32(40),
  zero: u32(44),
  zeros: { offset: 48, bytes: 16 },
})

/** How the writer is currently updating the watermark. */
export const updateMode = {
  /** The writer is opening the store, and the end of the log is not known yet. */
  opening: 0,
  /** The writer has seen no reader, and updates the watermark a few times a second. */
  periodic: 1,
  /** The writer updates the watermark whenever writes become visible, before it acknowledges them. */
  immediate: 2,
} as const

export interface PublishedWatermark {
  /** The stored checksum, by which a reader detects that the watermark has changed. Omit it when writing. */
  readonly checksum?: number
  /** A counter that changes each time a writer opens the store. */
  readonly writer: number
  readonly updateMode: number
  /** Position of the newest batch that readers may see. The batch ends at or before offset `bytes` of `segment`. */
  readonly position: number
  readonly segment: number
  readonly bytes: number
  /** Maximum size of that segment. */
  readonly capacity: number
  /** Generation of the segment manifest (segment-manifest.ts). */
  readonly generation: number
}

export class WatermarkWriter {
  /** The `writer` field of the watermark found on open. */
  readonly previousWriter: number
  readonly #file: DiskFile
  readonly #bytes = new Uint8Array(fileBytes)
  readonly #words = new Uint32Array(this.#bytes.buffer)

  /** `folder` is the store's directory. */
  constructor(disk: Disk, folder: string) {
    const path = `${folder}/${fileName}`
    disk.makeDirectory(`${folder}/${readersFolder}`)
    const exists = disk.exists(path)
    this.#file = disk.open(path, exists ? 'write' : 'create')
    try {
      // Emptying the file frees an unreadable block, which could not be written either.
      if (exists) readOrZeros(this.#file, this.#bytes, 0, fileBytes, 0, () => this.#file.truncate(0))
    } catch (error) {
      this.#file.close()
      throw error
    }
    this.previousWriter = this.#words[fields.writer / 4]
  }

  write({ writer, updateMode: mode, position, generation, segment, bytes, capacity }: PublishedWatermark): void {
    const words = this.#words
    words[fields.magic / 4] = magic
    words[fields.writer / 4] = writer
    words[fields.updateMode / 4] = mode
    writeUint64(words, fields.position / 4, position)
    writeUint64(words, fields.generation / 4, generation)
    words[fields.segment / 4] = segment
    words[fields.bytes / 4] = bytes
    words[fields.capacity / 4] = capacity
    words[fields.checksum / 4] = crc32c(0, this.#bytes, fields.writer, fileBytes)
    const write = (): void => this.#file.write(this.#bytes, 0, fileBytes, 0)
    // A registered reader must see a batch before its writer is acknowledged.
    if (mode === updateMode.immediate) changeNow(this.#file, write)
    else write()
  }

  close(): void {
    this.#file.close()
  }
}

/** Limit on read attempts. A concurrent update is brief, so a watermark that stays invalid this long is damaged. */
const readsMax = 1000

export class WatermarkReader {
  readonly #disk: Disk
  readonly #path: string
  #file: DiskFile | undefined
  #mapping: Mapping | undefined
  #bytes = new Uint8Array(fileBytes)
  #words = new Uint32Array(this.#bytes.buffer)
  readonly #copy = new Uint8Array(fileBytes)
  readonly #copyWords = new Uint32Array(this.#copy.buffer)

  /** `folder` is the store's directory. */
  constructor(disk: Disk, folder: string) {
    this.#disk = disk
    this.#path = `${folder}/${fileName}`
  }

  /** Whether the watermark still has this checksum, that is, has not changed. */
  isUnchanged(checksum: number | undefined): boolean {
    this.#load()
    return this.#words[fields.checksum / 4] === checksum
  }

  /** Reads the watermark. Returns undefined if it is missing or invalid. */
  read(): PublishedWatermark | undefined {
    const words = this.#copyWords
    for (let reads = 0; reads < readsMax; reads++) {
      this.#load()
      this.#copy.set(this.#bytes)
      if (words[fields.magic / 4] !== magic) return undefined
      const checksum = words[fields.checksum / 4]
      if (checksum !== crc32c(0, this.#copy, fields.writer, fileBytes)) continue
      return {
        checksum,
        writer: words[fields.writer / 4],
        updateMode: words[fields.updateMode / 4],
        position: readUint64(words, fields.position / 4),
        generation: readUint64(words, fields.generation / 4),
        segment: words[fields.segment / 4],
        bytes: words[fields.bytes / 4],
        capacity: words[fields.capacity / 4],
      }
    }
    return undefined
  }

  /** Rereads the file, unless a mapping already shows its current contents. */
  #load(): void {
    if (this.#mapping !== undefined) return
    if (this.#file === undefined && !this.#open()) return
    if (this.#mapping === undefined) readOrZeros(this.#file!, this.#bytes, 0, fileBytes, 0)
  }

  #open(): boolean {
    const disk = this.#disk
    if (!disk.exists(this.#path)) return false
    const file = disk.open(this.#path, 'read')
    if (file.size() < fileBytes) {
      file.close()
      return false
    }
    this.#file = file
    if (mappingsSeeWrites(disk)) {
      this.#mapping = file.map(0, fileBytes)
      this.#bytes = this.#mapping.bytes as Uint8Array<ArrayBuffer>
      this.#words = new Uint32Array(this.#bytes.buffer, 0, fileBytes / 4)
    }
    return true
  }

  close(): void {
    this.#mapping?.release()
    this.#file?.close()
  }
}
