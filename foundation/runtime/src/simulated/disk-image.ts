/**
 * One simulated file: its page cache contents, its on-disk contents, and the uncommitted changes between them. Only
 * SimulatedDisk (disk.ts) uses it.
 *
 * Invariants:
 * 1. The on-disk contents change only by `commit`, a crash, or corruption that a test injects.
 * 2. `commit(order)` persists exactly the changes up to sequence number `order`. Later ones stay uncommitted.
 * 3. After a crash, each sector independently has either its old contents or those after any one of its uncommitted
 *    writes. A write may therefore be torn or lost, or may survive while an earlier one is lost.
 * 4. The size is journaled metadata. Truncations, with the zeros that they produce, survive in order or not at all.
 *    Growth may survive in part, in whole blocks.
 * 5. A failed sync loses the writes that it covered, as on Linux. Their blocks stay readable but count as clean, so they
 *    reach the disk only if they are written again.
 */

import type { Random } from '@orbitkv/base'
import { mappingFaults } from '../unreadable.ts'
import { isZero, Pages } from './disk-pages.ts'

/** The unit that a drive writes atomically. */
export const sectorBytes = 512

/** The unit of file system allocation and of dirty tracking in the page cache. */
export const blockBytes = 4096

interface Change {
  readonly order: number
  readonly offset: number
  /** The number of bytes affected from `offset`. A truncation affects everything after it. */
  readonly length: number
  /** The bytes written. Undefined means zeros. */
  readonly data: Uint8Array | undefined
  readonly sizeAfter: number
  readonly isCut: boolean
}

interface View {
  readonly offset: number
  readonly bytes: Uint8Array<ArrayBuffer>
  /** The offset in the view of the first block that was unreadable or cut off. */
  firstUnreadable?: number
}

export class FileImage {
  #size = 0
  #diskSize = 0
  readonly #cache = new Pages()
  readonly #disk = new Pages()
  #changes: Change[] = []
  /** The clean blocks whose cached contents never reached the disk. */
  readonly #abandoned = new Set<number>()
  /** The blocks that cannot be read, until they are overwritten whole or freed. They hold zeros. */
  readonly #spoiled = new Set<number>()
  /** One byte per block: 1 if it is allocated. */
  #blocks = new Uint8Array(16)
  #blockCount = 0
  readonly #views = new Set<View>()

  get size(): number {
    return this.#size
  }

  get allocatedBytes(): number {
    return this.#blockCount * blockBytes
  }

  get isDirty(): boolean {
    return this.#changes.length > 0 || this.#abandoned.size > 0
  }

  /** The sequence numbers of the uncommitted changes, ascending. */
  get orders(): number[] {
    return this.#changes.map((change) => change.order)
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    const count = Math.max(0, Math.min(length, this.#size - offset))
    this.#cache.read(target, start, count, offset)
    return count
  }

  write(order: number, source: Uint8Array, start: number, length: number, offset: number): void {
    if (length === 0) return
    if (this.#spoiled.size > 0) for (const block of blocksOf(offset, length)) this.#spoiled.delete(block)
    this.#toCache(source, start, length, offset)
    this.#size = Math.max(this.#size, offset + length)
    this.#allocate(offset, length)
    const dirty = this.#redirty(offset, length)
    if (dirty === undefined) this.#noteWrite(order, source.subarray(start, start + length), offset)
    else this.#noteWrite(order, dirty.bytes, dirty.offset)
  }

  #noteWrite(order: number, bytes: Uint8Array, offset: number): void {
    const data = isZero(bytes, 0, bytes.length) ? undefined : new Uint8Array(bytes)
    this.#changes.push({ order, offset, length: bytes.length, data, sizeAfter: this.#size, isCut: false })
  }

  resize(order: number, size: number): void {
    if (size === this.#size) return
    const isCut = size < this.#size
    if (isCut) {
      const length = this.#size - size
      this.#cache.zero(size, length)
      for (const view of this.#views) view.bytes.fill(0, Math.max(0, size - view.offset))
      this.#free(size)
    }
    this.#size = size
    const length = isCut ? Number.MAX_SAFE_INTEGER - size : 0
    this.#changes.push({ order, offset: size, length, data: undefined, sizeAfter: size, isCut })
  }

  /** How many bytes a write to this range would newly allocate. */
  missingBytes(offset: number, length: number): number {
    let count = 0
    const last = Math.ceil((offset + length) / blockBytes)
    for (let block = Math.floor(offset / blockBytes); block < last; block++) if (this.#blocks[block] !== 1) count++
    return count * blockBytes
  }

  /** Makes the changes up to `order` durable. */
  commit(order: number): void {
    const rest: Change[] = []
    for (const change of this.#changes) {
      if (change.order > order) rest.push(change)
      else this.#toDisk(change, change.length)
    }
    this.#changes = rest
  }

  /** Models a failed sync of the changes up to `order`. Their effect on the size is journaled, so it is kept. */
  abandon(order: number): void {
    this.#changes = this.#changes.map((change) => {
      if (change.order > order || change.isCut || change.length === 0) return change
      for (const block of blocksOf(change.offset, change.length)) this.#abandoned.add(block)
      return { ...change, length: 0, data: undefined }
    })
  }

  /** Drops the blocks that a failed sync left in the cache. They then read as they are on the disk. */
  evict(): void {
    const bytes = new Uint8Array(blockBytes)
    for (const block of this.#abandoned) {
      const offset = block * blockBytes
      this.#disk.read(bytes, 0, blockBytes, offset)
      this.#toCache(bytes, 0, Math.max(0, Math.min(blockBytes, this.#size - offset)), offset)
    }
    this.#abandoned.clear()
  }

  /** Creates a mapping's view: a copy that tracks later writes, so that stray writes to it do not reach the file. */
  addView(offset: number, length: number): View {
    const view: View = { offset, bytes: new Uint8Array(length) }
    this.#cache.read(view.bytes, 0, length, offset)
    this.#views.add(view)
    for (const block of this.#spoiled) noteFault(view, block * blockBytes)
    return view
  }

  removeView(view: View): void {
    this.#views.delete(view)
  }

  /** A power loss in which every write survives. */
  crashKeepingAll(): void {
    for (const change of this.#changes) this.#toDisk(change, change.length)
    this.#afterCrash()
  }

  /** A power loss in which no unsynced write survives. */
  crashDroppingAll(): void {
    this.#afterCrash()
  }

  /** A power loss in which changes before `order` survive, plus a random prefix of that change in whole sectors. */
  crashAt(order: number, random: Random): void {
    for (const change of this.#changes) {
      if (change.order < order) this.#toDisk(change, change.length)
      if (change.order !== order || change.length === 0 || change.isCut) continue
      const firstBytes = sectorBytes - (change.offset % sectorBytes)
      const boundaries = Math.ceil(Math.max(0, change.length - firstBytes) / sectorBytes)
      const kept = random.below(boundaries + 1)
      if (kept > 0) this.#toDisk(change, firstBytes + (kept - 1) * sectorBytes)
    }
    this.#afterCrash()
  }

  /** A power loss in which each sector survives or not independently. */
  crashAtRandom(random: Random): void {
    const cuts = this.#changes.filter((change) => change.isCut)
    const keptCount = random.below(cuts.length + 1)
    const kept = cuts.slice(0, keptCount)
    const lost = cuts.slice(keptCount)
    const size = this.#sizeAfterCrash(kept.at(-1), lost[0], random)
    for (const [sector, changes] of this.#changedSectors()) {
      // Truncations act as barriers: a sector has every write that preceded a surviving truncation, and none that
      // followed a lost one.
      const affectsSector = (cut: Change): boolean => cut.offset < sector + sectorBytes
      const after = kept.findLast(affectsSector)?.order ?? 0
      const before = lost.find(affectsSector)?.order ?? Number.POSITIVE_INFINITY
      const least = changes.filter((change) => change.order <= after).length
      const most = changes.filter((change) => change.order < before).length
      for (const change of changes.slice(0, random.between(least, most))) this.#sectorToDisk(change, sector)
    }
    this.#diskSize = size
    this.#disk.zero(size, Number.MAX_SAFE_INTEGER - size)
    this.#afterCrash()
  }

  /** Injects corruption: flushes the file, then flips one bit. */
  flipBit(offset: number, bit: number): void {
    this.#settle()
    for (const pages of [this.#cache, this.#disk]) pages.flip(offset, 1 << bit)
    for (const view of this.#views) {
      const at = offset - view.offset
      if (at >= 0 && at < view.bytes.length) view.bytes[at] = view.bytes[at] ^ (1 << bit)
    }
  }

  /** Injects corruption: flushes the file, then zeroes a range. */
  zeroRange(offset: number, length: number): void {
    this.#settle()
    const end = Math.min(offset + length, this.#size)
    for (const pages of [this.#cache, this.#disk]) pages.zero(offset, end - offset)
    for (const view of this.#views)
      view.bytes.fill(0, Math.max(0, offset - view.offset), Math.max(0, end - view.offset))
  }

  /** Injects corruption: flushes the file, then makes the block at `offset` unreadable. */
  spoil(offset: number): void {
    const block = Math.floor(offset / blockBytes)
    this.zeroRange(block * blockBytes, blockBytes)
    this.#spoiled.add(block)
    for (const view of this.#views) noteFault(view, block * blockBytes)
  }

  isReadable(offset: number, length: number): boolean {
    const count = Math.min(length, this.#size - offset)
    return this.#spoiled.size === 0 || count <= 0 || !blocksOf(offset, count).some((block) => this.#spoiled.has(block))
  }

  /** A write that covers only a part of a block must first read the rest. */
  isWritable(offset: number, length: number): boolean {
    const isBad = (edge: number): boolean => edge % blockBytes > 0 && this.#spoiled.has(Math.floor(edge / blockBytes))
    return !isBad(offset) && !isBad(offset + length)
  }

  /** Injects corruption: flushes the file, then truncates it. */
  cut(size: number): void {
    this.#settle()
    for (const view of this.#views) noteFault(view, Math.max(view.offset, Math.ceil(size / blockBytes) * blockBytes))
    this.resize(0, Math.min(size, this.#size))
    this.#settle()
  }

  #settle(): void {
    for (const change of this.#changes) this.#toDisk(change, change.length)
    this.#changes = []
  }

  #toCache(source: Uint8Array, start: number, length: number, offset: number): void {
    this.#cache.write(source, start, length, offset)
    for (const view of this.#views) {
      const from = Math.max(offset, view.offset)
      const to = Math.min(offset + length, view.offset + view.bytes.length)
      if (from >= to) continue
      const at = start + from - offset
      view.bytes.set(source.subarray(at, at + to - from), from - view.offset)
    }
  }

  #toDisk(change: Change, length: number): void {
    if (change.isCut) {
      this.#diskSize = Math.min(this.#diskSize, change.sizeAfter)
      this.#disk.zero(change.offset, change.length)
      return
    }
    this.#diskSize = Math.max(this.#diskSize, change.length === 0 ? change.sizeAfter : change.offset + length)
    if (change.data === undefined) this.#disk.zero(change.offset, length)
    else this.#disk.write(change.data, 0, length, change.offset)
  }

  #sectorToDisk(change: Change, sector: number): void {
    const from = Math.max(sector, change.offset)
    const to = Math.min(sector + sectorBytes, change.offset + change.length)
    if (change.data === undefined) this.#disk.zero(from, to - from)
    else this.#disk.write(change.data, from - change.offset, to - from, from)
  }

  /** The changes that affect each sector. Zeroing a sector that is already zero has no effect and is omitted. */
  #changedSectors(): Map<number, Change[]> {
    const sectors = new Map<number, Change[]>()
    const add = (sector: number, change: Change): void => {
      const changes = sectors.get(sector)
      if (changes === undefined) sectors.set(sector, [change])
      else changes.push(change)
    }
    for (const change of this.#changes) {
      const first = Math.floor(change.offset / sectorBytes) * sectorBytes
      const end = change.offset + change.length
      if (change.data !== undefined) {
        for (let sector = first; sector < end; sector += sectorBytes) add(sector, change)
        continue
      }
      const touched = new Set(this.#disk.units(change.offset, change.length, sectorBytes))
      for (const sector of sectors.keys()) if (sector >= first && sector < end) touched.add(sector)
      for (const sector of touched) add(sector, change)
    }
    return sectors
  }

  /**
   * Picks the file's size after a crash: its on-disk size, the size after an uncommitted change, or a block boundary in
   * between.
   */
  #sizeAfterCrash(lastKept: Change | undefined, firstLost: Change | undefined, random: Random): number {
    const sizes = [lastKept === undefined ? this.#diskSize : lastKept.sizeAfter]
    const from = lastKept?.order ?? 0
    const to = firstLost?.order ?? Number.POSITIVE_INFINITY
    for (const { order, sizeAfter } of this.#changes) if (order > from && order < to) sizes.push(sizeAfter)
    const index = random.below(sizes.length)
    const size = sizes[index]
    const next = sizes[index + 1] ?? size
    if (random.chance(2)) return size
    return Math.max(size, Math.floor(random.between(size, next) / blockBytes) * blockBytes)
  }

  #afterCrash(): void {
    this.#changes = []
    this.#abandoned.clear()
    this.#views.clear()
    this.#size = this.#diskSize
    this.#cache.copyFrom(this.#disk)
    this.#free(this.#size)
  }

  /** A write to an abandoned block makes all of that block dirty. Returns the widened range, if there is such a block. */
  #redirty(offset: number, length: number): { offset: number; bytes: Uint8Array } | undefined {
    if (this.#abandoned.size === 0) return undefined
    const blocks = blocksOf(offset, length).filter((block) => this.#abandoned.delete(block))
    if (blocks.length === 0) return undefined
    const from = Math.min(offset, blocks[0] * blockBytes)
    const to = Math.max(offset + length, Math.min(this.#size, (blocks.at(-1)! + 1) * blockBytes))
    const bytes = new Uint8Array(to - from)
    this.#cache.read(bytes, 0, bytes.length, from)
    return { offset: from, bytes }
  }

  #allocate(offset: number, length: number): void {
    const first = Math.floor(offset / blockBytes)
    const last = Math.ceil((offset + length) / blockBytes)
    if (last > this.#blocks.length) {
      const larger = new Uint8Array(Math.max(last, this.#blocks.length * 2))
      larger.set(this.#blocks)
      this.#blocks = larger
    }
    for (let block = first; block < last; block++) {
      if (this.#blocks[block] === 1) continue
      this.#blocks[block] = 1
      this.#blockCount++
    }
  }

  /** Frees the blocks that lie wholly beyond `size`. */
  #free(size: number): void {
    for (const block of this.#spoiled) if (block * blockBytes >= size) this.#spoiled.delete(block)
    for (let block = Math.ceil(size / blockBytes); block < this.#blocks.length; block++) {
      if (this.#blocks[block] !== 1) continue
      this.#blocks[block] = 0
      this.#blockCount--
    }
  }
}

/** A real mapping finds the fault when the page is touched. A view cannot see that, so it reports the fault at once. */
function noteFault(view: View, fileOffset: number): void {
  const offset = fileOffset - view.offset
  if (offset < 0 || offset >= view.bytes.length) return
  view.firstUnreadable ??= offset
  mappingFaults[0]++
}

function blocksOf(offset: number, length: number): number[] {
  const first = Math.floor(offset / blockBytes)
  return Array.from({ length: Math.ceil((offset + length) / blockBytes) - first }, (_, index) => first + index)
}
