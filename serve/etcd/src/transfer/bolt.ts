/**
 * Reads and writes the bbolt files in which etcd keeps its data: a B+tree of buckets, each a B+tree of keys. Numbers are
 * little-endian. Spec: docs/formats/etcd-v2.md
 *
 *   page            0 u64 id | 8 u16 type | 10 u16 elements | 12 u32 further pages | 16.. elements, then their bytes
 *   branch element  0 u32 key offset | 4 u32 key bytes | 8 u64 child page
 *   leaf element    0 u32 flags | 4 u32 key offset | 8 u32 key bytes | 12 u32 value bytes
 *   meta page       16 u32 magic | 20 u32 version | 24 u32 page bytes | 32 u64 root | 48 u64 free list | 56 u64 pages
 *                   | 64 u64 transaction | 72 u64 FNV-1a of 16..72
 *
 * A key offset is relative to its element, and a value follows its key. The reader validates every offset and length.
 */

import type { DiskFile } from '@orbitkv/runtime'
import { etcdErrors } from '../errors.ts'

export interface Entry {
  readonly key: Buffer
  readonly value: Uint8Array
}

interface Meta {
  readonly pageBytes: number
  readonly root: number
  readonly pageCount: number
  readonly transaction: bigint
}

const magic = 0xed0cdaed
const version = 2
const pageType = { branch: 1, leaf: 2, meta: 4, freeList: 16 }
const bucketFlag = 1
const headerBytes = 16
const elementBytes = 16
/**
 * A bucket's value starts with its root page id and a sequence number. If the id is 0, the only leaf follows inline.
 */
const bucketHeaderBytes = 16
const metaBytes = 80
const checksumOffset = 72
const writtenPageBytes = 4096
/** The page sizes to try. bbolt uses the page size of the system that created the file. */
const pageSizes = [4096, 8192, 16_384, 32_768, 65_536]
const depthMax = 64

const damaged = (problem: string): Error => etcdErrors.bad_snapshot({ problem })

export function readBytes(file: DiskFile, offset: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  return bytes.subarray(0, file.read(bytes, 0, length, offset))
}

export function isBolt(file: DiskFile): boolean {
  const start = readBytes(file, headerBytes, 4)
  return start.length === 4 && start.readUInt32LE() === magic
}

/** Reads the buckets of a bbolt file. Throws `etcd.bad_snapshot` if the file is damaged. */
export class BoltReader {
  readonly #file: DiskFile
  readonly #meta: Meta
  readonly #buckets = new Map<string, Buffer>()

  constructor(file: DiskFile) {
    this.#file = file
    const seconds = pageSizes.map((offset) => [offset, readMeta(file, offset)] as const)
    const metas = [readMeta(file, 0), seconds.find(([offset, meta]) => meta?.pageBytes === offset)?.[1]]
    // Both meta pages must be valid. Falling back to the one of the previous transaction would lose writes silently.
    if (metas.includes(undefined)) throw damaged('a header page is damaged')
    this.#meta = (metas as Meta[]).reduce((a, b) => (b.transaction > a.transaction ? b : a))
    if (file.size() < this.#meta.pageCount * this.#meta.pageBytes) throw damaged('the file is truncated')
    for (const { key, value } of this.#walk(this.#readPage(this.#meta.root), false, new Set())) {
      this.#buckets.set(key.toString(), value as Buffer)
    }
  }

  hasBucket(name: string): boolean {
    return this.#buckets.has(name)
  }

  /** Iterates over a bucket's entries in key order. A missing bucket is treated as empty. */
  *entries(name: string, { reverse = false } = {}): Generator<Entry> {
    const bucket = this.#buckets.get(name)
    if (bucket === undefined) return
    if (bucket.length < bucketHeaderBytes) throw damaged(`${name} is not a bucket`)
    const root = Number(bucket.readBigUInt64LE())
    yield* this.#walk(root === 0 ? bucket.subarray(bucketHeaderBytes) : this.#readPage(root), reverse, new Set())
  }

  *#walk(page: Buffer, reverse: boolean, visited: Set<number>, depth = 0): Generator<Entry> {
    const [type, count] = page.length < headerBytes ? [0, 0] : [page.readUInt16LE(8), page.readUInt16LE(10)]
    const isValid = (type === pageType.leaf || type === pageType.branch) && depth < depthMax
    if (!isValid || headerBytes + count * elementBytes > page.length) throw damaged('a page of the tree is damaged')
    for (let index = 0; index < count; index++) {
      const at = headerBytes + elementBytes * (reverse ? count - 1 - index : index)
      if (type === pageType.leaf) {
        const keyStart = at + page.readUInt32LE(at + 4)
        const keyEnd = keyStart + page.readUInt32LE(at + 8)
        const end = keyEnd + page.readUInt32LE(at + 12)
        if (end > page.length) throw damaged('a value extends past its page')
        yield { key: page.subarray(keyStart, keyEnd), value: page.subarray(keyEnd, end) }
        continue
      }
      const child = Number(page.readBigUInt64LE(at + 8))
      if (visited.has(child)) throw damaged(`page ${child} is in the tree twice`)
      yield* this.#walk(this.#readPage(child), reverse, visited.add(child), depth + 1)
    }
  }

  #readPage(id: number): Buffer {
    const { pageBytes, pageCount } = this.#meta
    if (id < 2 || id >= pageCount) throw damaged(`page ${id} is outside the file`)
    const first = readBytes(this.#file, id * pageBytes, pageBytes)
    const pages = 1 + first.readUInt32LE(12)
    if (first.readBigUInt64LE() !== BigInt(id) || id + pages > pageCount) throw damaged(`page ${id} is damaged`)
    return pages === 1 ? first : readBytes(this.#file, id * pageBytes, pages * pageBytes)
  }
}

function readMeta(file: DiskFile, offset: number): Meta | undefined {
  const page = readBytes(file, offset, metaBytes)
  if (page.length < metaBytes || page.readUInt32LE(16) !== magic || page.readUInt32LE(20) !== version) return undefined
  const pageBytes = page.readUInt32LE(24)
  if (page.readBigUInt64LE(checksumOffset) !== checksumOf(page) || !pageSizes.includes(pageBytes)) return undefined
  const [root, pageCount] = [Number(page.readBigUInt64LE(32)), Number(page.readBigUInt64LE(56))]
  return { pageBytes, root, pageCount, transaction: page.readBigUInt64LE(64) }
}

function checksumOf(metaPage: Buffer): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of metaPage.subarray(headerBytes, checksumOffset)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash
}

/** A reference to a page of the level below, keyed by its first key. */
interface Child extends Entry {
  readonly id: number
}

/** Writes a bbolt database to an empty file. The entries of each bucket must be in key order. */
export function writeBolt(file: DiskFile, buckets: Readonly<Record<string, Iterable<Entry>>>): void {
  const freeListId = 2
  let pageCount = 0

  /** Appends a page with the given capacity after its header, and returns its id. */
  function writePage(
    type: number,
    count: number,
    bytes: number,
    fill?: (page: Buffer) => void,
    id = pageCount,
  ): number {
    const pages = Math.ceil((headerBytes + bytes) / writtenPageBytes)
    const page = Buffer.alloc(pages * writtenPageBytes)
    page.writeBigUInt64LE(BigInt(id))
    page.writeUInt16LE(type, 8)
    page.writeUInt16LE(count, 10)
    page.writeUInt32LE(pages - 1, 12)
    fill?.(page)
    file.write(page, 0, page.length, id * writtenPageBytes)
    pageCount = Math.max(pageCount, id + pages)
    return id
  }

  function writeNode(type: number, entries: readonly (Entry | Child)[], flags: number): Child {
    const bytes = entries.reduce((sum, entry) => sum + bytesOf(entry), 0)
    const id = writePage(type, entries.length, bytes, (page) => fillNode(page, entries, flags))
    return { key: Buffer.from(entries[0]?.key ?? ''), value: Buffer.alloc(0), id }
  }

  /** Writes a B+tree and returns the id of its root page. */
  function writeTree(entries: Iterable<Entry>, flags = 0): number {
    let level = Array.from(nodesOf(entries), (node) => writeNode(pageType.leaf, node, flags))
    while (level.length > 1) level = Array.from(nodesOf(level), (node) => writeNode(pageType.branch, node, 0))
    return level[0]!.id
  }

  writePage(pageType.freeList, 0, 0, undefined, freeListId)
  const roots = Object.keys(buckets)
    .sort()
    .map((name) => {
      const value = Buffer.alloc(bucketHeaderBytes)
      value.writeBigUInt64LE(BigInt(writeTree(buckets[name]!)))
      return { key: Buffer.from(name), value }
    })
  const root = writeTree(roots, bucketFlag)
  for (const id of [0, 1]) {
    const fill = (page: Buffer): void => {
      for (const [index, value] of [magic, version, writtenPageBytes].entries())
        page.writeUInt32LE(value, 16 + 4 * index)
      for (const [index, value] of [root, 0, freeListId, pageCount, id].entries()) {
        page.writeBigUInt64LE(BigInt(value), 32 + 8 * index)
      }
      page.writeBigUInt64LE(checksumOf(page), checksumOffset)
    }
    writePage(pageType.meta, 0, 0, fill, id)
  }
}

function bytesOf({ key, value }: Entry): number {
  return elementBytes + key.length + value.length
}

/** Groups entries into nodes of about a page. bbolt requires at least two entries in each node but the root. */
function* nodesOf<Item extends Entry>(entries: Iterable<Item>): Generator<Item[]> {
  let previous: Item[] = []
  let node: Item[] = []
  let bytes = headerBytes
  for (const entry of entries) {
    if (node.length >= 2 && bytes + bytesOf(entry) > writtenPageBytes) {
      if (previous.length > 0) yield previous
      previous = node
      node = []
      bytes = headerBytes
    }
    node.push(entry)
    bytes += bytesOf(entry)
  }
  yield* previous.length > 0 && node.length >= 2 ? [previous, node] : [[...previous, ...node]]
}

function fillNode(page: Buffer, entries: readonly (Entry | Child)[], flags: number): void {
  let end = headerBytes + entries.length * elementBytes
  for (const [index, entry] of entries.entries()) {
    const { key, value } = entry
    const at = headerBytes + index * elementBytes
    const words = 'id' in entry ? [end - at, key.length] : [flags, end - at, key.length, value.length]
    for (const [word, number] of words.entries()) page.writeUInt32LE(number, at + 4 * word)
    if ('id' in entry) page.writeBigUInt64LE(BigInt(entry.id), at + 8)
    page.set(key, end)
    page.set(value, end + key.length)
    end += key.length + value.length
  }
}
