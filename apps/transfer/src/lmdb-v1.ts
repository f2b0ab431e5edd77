/**
 * Reads the B+trees of an LMDB 0.9 data file (format 1, 64-bit little-endian), which the `lmdb` package cannot open.
 * The fields that it uses, by byte offset:
 *
 *   page  0 u64 number | 10 u16 flags | 12 u16 end of the node offsets | 16.. u16 node offsets
 *   node  0 u32 value bytes | 4 u16 flags | 6 u16 key bytes | 8.. key, value; in a branch, 0 u48 is the child page
 *   tree  0 u32 fixed key bytes | 4 u16 flags | 32 u64 entries | 40 u64 root page
 *   meta  (pages 0 and 1) 40 u32 page bytes | 88 main tree | 144 u64 transaction
 *
 * It takes no reader lock. Data that was read is valid as long as `transaction()` has not changed.
 */

import { fstatSync, readSync } from 'node:fs'

const headerBytes = 16
const depthMax = 32
const pageFlags = { branch: 0x01, leaf: 0x02, fixedKeys: 0x20 }
const nodeFlags = { overflow: 0x01, tree: 0x02, duplicates: 0x04 }

export interface LmdbEntry {
  readonly key: Buffer
  readonly value: Buffer
  /** The value describes a named database. */
  readonly isDatabase: boolean
}

/** An open data file. The constructor and the methods throw a plain `Error` if its structure is damaged. */
export class LmdbV1File {
  /** The tree record of the main database. */
  readonly main: Buffer
  readonly openedAt: bigint
  readonly #fd: number
  readonly #fileBytes: number
  readonly #pageBytes: number

  constructor(fd: number) {
    this.#fd = fd
    this.#fileBytes = fstatSync(fd).size
    this.#pageBytes = this.#read(40, 4).readUInt32LE()
    if (this.#pageBytes < 512 || this.#pageBytes > 65_536)
      throw new Error('invalid page size; only 64-bit files are read')
    const meta = this.#meta()
    this.main = meta.subarray(88, 136)
    this.openedAt = meta.readBigUInt64LE(144)
  }

  transaction(): bigint {
    return this.#meta().readBigUInt64LE(144)
  }

  static entryCount(tree: Buffer): number {
    return Number(tree.readBigUInt64LE(32))
  }

  /** Yields a tree's entries in its key order. A key with several values appears once for each. */
  *entries(tree: Buffer, depth = 0): Generator<LmdbEntry> {
    const count = LmdbV1File.entryCount(tree)
    let found = 0
    if (tree.readBigInt64LE(40) !== -1n) {
      for (const entry of this.#walk(this.#page(Number(tree.readBigUInt64LE(40))), depth, tree.readUInt32LE())) {
        if (++found > count) break
        yield entry
      }
    }
    if (found !== count) throw new Error(`a database does not have the ${count} entries that it records`)
  }

  *#walk(page: Buffer, depth: number, fixedBytes: number): Generator<LmdbEntry> {
    const flags = page.readUInt16LE(10)
    const count = (page.readUInt16LE(12) - headerBytes) / 2
    if (depth > depthMax || count < 1 || (flags & (pageFlags.branch | pageFlags.leaf)) === 0)
      throw new Error('invalid page')
    for (let i = 0; i < count; i++) {
      if (flags & pageFlags.fixedKeys) {
        yield { key: slice(page, headerBytes + i * fixedBytes, fixedBytes), value: Buffer.alloc(0), isDatabase: false }
        continue
      }
      const node = page.readUInt16LE(headerBytes + 2 * i)
      if (flags & pageFlags.branch) yield* this.#walk(this.#page(page.readUIntLE(node, 6)), depth + 1, fixedBytes)
      else yield* this.#leafNode(page, node, depth)
    }
  }

  *#leafNode(page: Buffer, node: number, depth: number): Generator<LmdbEntry> {
    const flags = page.readUInt16LE(node + 4)
    const key = slice(page, node + 8, page.readUInt16LE(node + 6))
    const valueAt = node + 8 + key.length
    const valueBytes = page.readUInt32LE(node)
    const value =
      flags & nodeFlags.overflow
        ? this.#read(Number(page.readBigUInt64LE(valueAt)) * this.#pageBytes + headerBytes, valueBytes)
        : slice(page, valueAt, valueBytes)
    const isTree = (flags & nodeFlags.tree) !== 0
    if ((flags & nodeFlags.duplicates) === 0) return yield { key, value, isDatabase: isTree }
    // This key has several values, which LMDB stores as the keys of a nested tree or page.
    const nested = isTree ? this.entries(value, depth + 1) : this.#walk(value, depth + 1, value.readUInt16LE(8))
    for (const duplicate of nested) yield { key, value: duplicate.key, isDatabase: false }
  }

  #meta(): Buffer {
    const [first, second] = [this.#read(0, 152), this.#read(this.#pageBytes, 152)]
    return first.readBigUInt64LE(144) >= second.readBigUInt64LE(144) ? first : second
  }

  #page(number: number): Buffer {
    const page = this.#read(number * this.#pageBytes, this.#pageBytes)
    if (Number(page.readBigUInt64LE()) !== number) throw new Error(`page ${number} is damaged`)
    return page
  }

  #read(offset: number, bytes: number): Buffer {
    if (offset + bytes > this.#fileBytes) throw new Error(`the file ends before byte ${offset + bytes}`)
    const buffer = Buffer.alloc(bytes)
    readSync(this.#fd, buffer, 0, bytes, offset)
    return buffer
  }
}

function slice(page: Buffer, offset: number, bytes: number): Buffer {
  if (offset + bytes > page.length) throw new Error('an entry extends past its page')
  return page.subarray(offset, offset + bytes)
}
