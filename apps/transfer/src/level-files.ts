/**
 * Verifies the checksums of LevelDB's files, which classic-level does not: it returns damaged table blocks as data and
 * drops damaged log records silently. Formats: doc/log_format.md and doc/table_format.md of LevelDB.
 * Damage is thrown as a plain `Error`.
 */

import { type FileHandle, open } from 'node:fs/promises'
import { KiB, MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'

const logBlockBytes = 32 * KiB
const logHeaderBytes = 7
const [fullRecord, lastFragment] = [1, 4]
const footerBytes = 48
const tableMagic = 0xdb4775248b80fb57n
const blockTrailerBytes = 5
const blockBytesMax = 256 * MiB

export interface Manifest {
  /** File numbers of the live tables. */
  readonly tables: readonly number[]
  /** Logs from this number on hold writes that no table has yet. */
  readonly logNumber: number
}

export async function readManifest(path: string): Promise<Manifest> {
  const tables = new Set<string>()
  let logNumber = 0
  await verifyLog(path, (edit) => {
    for (const input = new Cursor(edit); !input.isDone; ) {
      const tag = input.varint()
      if (tag === 1) input.sized()
      else if (tag === 2) logNumber = input.varint()
      else if (tag === 3 || tag === 4 || tag === 9) input.varint()
      else if (tag === 5) input.skip('varint', 'sized')
      else if (tag === 6) tables.delete(`${input.varint()}:${input.varint()}`)
      else if (tag === 7) {
        tables.add(`${input.varint()}:${input.varint()}`)
        input.skip('varint', 'sized', 'sized')
      } else throw new Error(`unknown tag ${tag}; this may be a RocksDB directory`)
    }
  })
  return { tables: [...tables].map((levelAndNumber) => Number(levelAndNumber.split(':')[1])), logNumber }
}

/**
 * Verifies the checksums of a log file, and passes each record to `onRecord`. Resolves to false if the log ends inside
 * a record, as it may after a crash.
 */
export async function verifyLog(path: string, onRecord?: (record: Buffer) => void): Promise<boolean> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    let fragments: Buffer[] = []
    let isInRecord = false
    for (let offset = 0; offset < size; offset += logBlockBytes) {
      const block = await read(file, offset, Math.min(logBlockBytes, size - offset))
      for (let at = 0; at + logHeaderBytes <= block.length; ) {
        const end = at + logHeaderBytes + block.readUInt16LE(at + 4)
        const isLastBlock = offset + logBlockBytes >= size
        // The last block may end in zeros (preallocated space) or in an incomplete record (a torn write).
        if (isLastBlock && block.subarray(at).every((byte) => byte === 0)) break
        if (isLastBlock && end > block.length && end <= logBlockBytes) return false
        if (end > block.length || block.readUInt32LE(at) !== maskedCrc(block.subarray(at + 6, end)))
          throw new Error(`checksum mismatch at byte ${offset + at}`)
        isInRecord = block[at + 6] !== fullRecord && block[at + 6] !== lastFragment
        if (onRecord !== undefined) fragments.push(block.subarray(at + logHeaderBytes, end))
        if (!isInRecord) {
          onRecord?.(Buffer.concat(fragments))
          fragments = []
        }
        at = end
      }
    }
    return !isInRecord
  } finally {
    await file.close()
  }
}

/** Checks the index block and every data block that it lists. */
export async function verifyTable(path: string): Promise<void> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    const footer = await read(file, Math.max(0, size - footerBytes), footerBytes)
    if (footer.readBigUInt64LE(footerBytes - 8) !== tableMagic) throw new Error('the table footer is missing')
    const readBlock = async (handle: Cursor): Promise<Buffer> => {
      const [offset, bytes] = [handle.varint(), handle.varint()]
      if (bytes > blockBytesMax || offset + bytes > size) throw new Error(`invalid block at byte ${offset}`)
      const block = await read(file, offset, bytes + blockTrailerBytes)
      if (block.readUInt32LE(bytes + 1) !== maskedCrc(block.subarray(0, bytes + 1)))
        throw new Error(`checksum mismatch at byte ${offset}`)
      if (block[bytes] > 1) throw new Error(`compression type ${block[bytes]} is not supported`)
      return block
    }
    const handles = new Cursor(footer)
    handles.skip('varint', 'varint')
    const stored = await readBlock(handles)
    const content = stored.subarray(0, -blockTrailerBytes)
    const index = stored.at(-blockTrailerBytes) === 1 ? unsnappy(content) : content
    const restartsBytes = 4 * (index.readUInt32LE(index.length - 4) + 1)
    for (const input = new Cursor(index.subarray(0, -restartsBytes)); !input.isDone; ) {
      const [, keyBytes, valueBytes] = [input.varint(), input.varint(), input.varint()]
      input.take(keyBytes)
      await readBlock(new Cursor(input.take(valueBytes)))
    }
  } finally {
    await file.close()
  }
}

function maskedCrc(bytes: Buffer): number {
  const crc = crc32c(0, bytes, 0, bytes.length)
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0
}

async function read(file: FileHandle, offset: number, bytes: number): Promise<Buffer> {
  return (await file.read(Buffer.alloc(bytes), 0, bytes, offset)).buffer
}

/** Decompresses a Snappy block: literals, and copies of earlier output. */
function unsnappy(block: Buffer): Buffer {
  const input = new Cursor(block)
  const out = Buffer.alloc(Math.min(input.varint(), blockBytesMax))
  for (let at = 0; !input.isDone; ) {
    const tag = input.uint(1)
    const [kind, high] = [tag & 3, tag >> 2]
    if (kind === 0) {
      at += input.take((high < 60 ? high : input.uint(high - 59)) + 1).copy(out, at)
      continue
    }
    const distance = kind === 1 ? ((tag >> 5) << 8) | input.uint(1) : input.uint(kind === 2 ? 2 : 4)
    for (const end = at + (kind === 1 ? (high & 7) + 4 : high + 1); at < end; at++) out[at] = out[at - distance]
  }
  return out
}

class Cursor {
  readonly #bytes: Buffer
  #at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get isDone(): boolean {
    return this.#at >= this.#bytes.length
  }

  take(count: number): Buffer {
    if (!(this.#at + count <= this.#bytes.length)) throw new Error('a record is truncated')
    this.#at += count
    return this.#bytes.subarray(this.#at - count, this.#at)
  }

  uint(bytes: number): number {
    return this.take(bytes).readUIntLE(0, bytes)
  }

  varint(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.uint(1)
      value += (byte & 0x7f) * scale
      if (byte < 0x80) return value
    }
  }

  sized(): Buffer {
    return this.take(this.varint())
  }

  skip(...fields: readonly ('varint' | 'sized')[]): void {
    for (const field of fields) this[field]()
  }
}
