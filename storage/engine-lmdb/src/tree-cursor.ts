/**
 * Walks an LMDB tree without trusting it. LMDB's pages have no checksums: it would follow a damaged one to a wrong answer, or
 * out of the file.
 *
 * Invariants:
 * 1. A page is used only after its structure was checked, and an entry only after its checksum was.
 * 2. A key is absent only if two intact entries around it are adjacent. Damaged keys, in leaves or branches, cannot fake that.
 */

import { KiB } from '@orbitkv/base'
import { compareBytes, crc32c } from '@orbitkv/bytes'
import { engineErrors, Loads, type TableLoss, type TableRange } from '@orbitkv/engine'
import {
  beforeSlots,
  type Layout,
  nodeField,
  nodeHeaderBytes,
  overflowFlag,
  type PageSet,
  type Pages,
  pageBytes,
  pageField,
  pageKind,
  u16,
  u32,
  u64,
} from './pages.ts'
import type { Tree } from './root-file.ts'

/** Ends every value: the CRC-32C of its key and itself. */
export const checksumBytes = 4

/** A larger value is read only when a scan reaches it. */
const valueAheadBytesMax = 64 * KiB

export interface TreeSource {
  readonly layout: Layout
  readonly pages: Pages
  /** Pages that have been checked. This process's later writes to them need no check. */
  readonly checked: PageSet
  /** The free list as of a transaction. Such pages may hold valid, outdated entries. */
  readonly free: { readonly pages: PageSet; readonly transaction: number }
  /** Set for the free list's own tree, whose entries have no checksums and a different order. */
  readonly isRaw?: boolean
  /** If set, corruption is reported to it instead of thrown, and the scan continues with the remaining entries. */
  readonly onLoss?: ((loss: TableLoss) => void) | undefined
}

/** A page on the path from the root, and a position in it. */
class Frame {
  bytes: Uint8Array = new Uint8Array(0)
  start = 0
  /** Where the header ends and the slots begin. */
  slots = 0
  /** Where the page's offsets count from. */
  origin = 0
  number = 0
  count = 0
  slot = 0
  /** The length of the prefix that the last searched key shares with the nearest keys below and above it. */
  sharedLow = 0
  sharedHigh = 0

  node(slot: number): number {
    return this.offsetAt(2 * slot)
  }

  /** Resolves the offset that is stored at a distance from the end of the header. */
  offsetAt(distance: number): number {
    return this.origin + u16(this.bytes, this.slots + distance)
  }

  /**
   * Moves to the first entry of a leaf at or after a key, or to the child of a branch that may hold it.
   *
   * All keys between two bounds share the prefix that both bounds share with the target, so comparisons skip it.
   */
  search(parent: Frame | undefined, isLeaf: boolean, key: Uint8Array, start: number, end: number): void {
    const { bytes, slots, origin } = this
    const keyBytes = end - start
    let sharedLow = parent === undefined ? 0 : parent.sharedLow
    let sharedHigh = parent === undefined ? 0 : parent.sharedHigh
    // The first key of a branch stands for all lower keys.
    let low = isLeaf ? 0 : 1
    const orderMax = isLeaf ? -1 : 0
    for (let high = this.count; low < high; ) {
      const middle = (low + high) >> 1
      const slot = slots + 2 * middle
      const own = origin + (bytes[slot]! | (bytes[slot + 1]! << 8)) + nodeHeaderBytes
      const ownBytes = bytes[own - 2]! | (bytes[own - 1]! << 8)
      const limit = ownBytes < keyBytes ? ownBytes : keyBytes
      let shared = sharedLow < sharedHigh ? sharedLow : sharedHigh
      let order = ownBytes - keyBytes
      for (; shared < limit; shared++) {
        const difference = bytes[own + shared]! - key[start + shared]!
        if (difference === 0) continue
        order = difference
        break
      }
      if (order <= orderMax) {
        low = middle + 1
        sharedLow = shared
      } else {
        high = middle
        sharedHigh = shared
      }
    }
    this.slot = isLeaf ? low : low - 1
    this.sharedLow = sharedLow
    this.sharedHigh = sharedHigh
  }

  compare(slot: number, key: Uint8Array, start: number, end: number): number {
    const node = this.node(slot)
    const keyStart = node + nodeHeaderBytes
    return compareBytes(this.bytes, keyStart, keyStart + u16(this.bytes, node + nodeField.keyBytes), key, start, end)
  }

  key(slot: number): Uint8Array {
    const keyStart = this.node(slot) + nodeHeaderBytes
    return this.bytes.subarray(keyStart, keyStart + u16(this.bytes, keyStart - nodeHeaderBytes + nodeField.keyBytes))
  }
}

export class TreeCursor {
  /** Set by `load`. */
  value: Uint8Array = new Uint8Array(0)
  readonly #source: TreeSource
  readonly #frames: Frame[] = []
  #depth = 0
  #transaction = 0
  /** The level of the page that was requested last, or the depth if that was a value. */
  #level = 0
  /** The number of entries in the last leaf that was entered. */
  #leafEntries = 0
  /** Where `#checkEntry` found the value. */
  #valueBytes = this.value
  #valueStart = 0
  #valueEnd = 0

  constructor(source: TreeSource) {
    this.#source = source
  }

  get key(): Uint8Array {
    const leaf = this.#leaf
    return leaf.key(leaf.slot)
  }

  /**
   * Moves to the first entry at or after a key, and returns whether it matches exactly. The position may be past the last
   * entry of a leaf. An empty key finds the start of any tree. `transaction` identifies the tree's state.
   */
  seek({ root, depth }: Tree, transaction: number, key: Uint8Array, start: number, end: number): boolean {
    this.#depth = depth
    this.#transaction = transaction
    if (depth === 0) return false
    for (let level = 0; level < depth; level++) {
      const frame = this.#enter(level, level === 0 ? root : this.#child(level - 1))
      frame.search(level === 0 ? undefined : this.#frames[level - 1], level === depth - 1, key, start, end)
    }
    const leaf = this.#leaf
    const isFound = leaf.slot < leaf.count && leaf.compare(leaf.slot, key, start, end) === 0
    if (!isFound && (leaf.slot === 0 || leaf.slot === leaf.count)) this.#assertInBounds()
    return isFound
  }

  /** After a `seek` that did not find its key: checks the entries around the position, and leaves the cursor there. */
  assertAbsent(key: Uint8Array, start: number, end: number): void {
    // A scan that continues past corruption checks these entries itself.
    if (this.#depth === 0 || this.#source.onLoss !== undefined) return
    const leaf = this.#leaf
    for (let direction = -1; direction <= 1; direction += 2) {
      if (!this.step(direction)) continue
      const overflow = this.#overflowPage()
      if (overflow === undefined || !this.#source.checked.has(overflow)) this.#checkEntry()
      if (leaf.compare(leaf.slot, key, start, end) * direction <= 0)
        this.#lostEntry('it is unreachable from its branch')
    }
  }

  /** Moves from the position of `seek` to the one before it, so that a step forward reaches that entry. */
  stepBack(): void {
    if (this.#depth > 0) this.#leaf.slot--
  }

  /** Moves to the next entry in a direction, 1 or -1. False at the end of the tree. */
  step(direction: number): boolean {
    if (this.#depth === 0) return false
    const leaf = this.#leaf
    for (leaf.slot += direction; leaf.slot < 0 || leaf.slot >= leaf.count; this.#assertInBounds()) {
      let level = this.#depth - 2
      while (level >= 0 && !hasSlot(this.#frames[level]!, direction)) level--
      if (level < 0) {
        leaf.slot = direction > 0 ? leaf.count : -1
        return false
      }
      this.#frames[level]!.slot += direction
      for (level++; level < this.#depth; level++) {
        const frame = this.#enter(level, this.#child(level - 1))
        frame.slot = direction > 0 ? 0 : frame.count - 1
      }
    }
    return true
  }

  /** Checks the entry and sets `value`. Returns false if it is corrupt and was reported to `onLoss`. */
  load(): boolean {
    if (!this.#checkEntry()) return false
    this.value = this.#valueBytes.subarray(this.#valueStart, this.#valueEnd)
    return true
  }

  /** Loads the first overflow page of the entry, which LMDB reads in order to free them. */
  requireValueHeader(): void {
    const overflow = this.#overflowPage()
    if (overflow !== undefined) this.#source.pages.load(overflow)
  }

  /** Runs a move of a scan. If it misses, the pages that the scan reaches next are loaded too, and the cursor is spent. */
  scan<Result>(range: TableRange, move: () => Result): Result {
    try {
      return move()
    } catch (error) {
      if (Loads.gathers(error)) this.#loadAhead(range)
      throw error
    }
  }

  /** Walks on from a page that missed. It passes over each subtree that is on disk, so each attempt loads one more level. */
  #loadAhead({ start, end, reverse, entries = 0 }: TableRange): void {
    const [direction, bound] = reverse ? [-1, start] : [1, end]
    const leafLevel = this.#depth - 1
    let level = this.#level - 1
    for (let left = Math.max(entries, Loads.readAhead); left > 0 && level >= 0; ) {
      let frame = this.#frames[level]!
      if (!hasSlot(frame, direction)) {
        level--
        continue
      }
      if (frame.slot > 0 && frame.compare(frame.slot, bound, 0, bound.length) * direction >= 0) return
      frame.slot += direction
      try {
        for (; level < leafLevel; level++) {
          frame = this.#enter(level + 1, this.#child(level))
          frame.slot = direction > 0 ? 0 : frame.count - 1
        }
        left--
        if (frame.count > 0) this.#loadValueAhead()
      } catch (error) {
        if (!Loads.gathers(error)) return
        if (level === leafLevel) continue
        left -= (this.#leafEntries || Number.POSITIVE_INFINITY) * frame.count ** (leafLevel - level - 1)
      }
    }
  }

  #loadValueAhead(): void {
    const { layout, pages } = this.#source
    const leaf = this.#leaf
    const page = this.#overflowPage()
    const valueBytes = u32(leaf.bytes, leaf.node(leaf.slot) + nodeField.valueBytes)
    if (page !== undefined && valueBytes <= valueAheadBytesMax)
      pages.load(page, Math.ceil((layout.headerBytes + valueBytes) / pageBytes))
  }

  #checkEntry(): boolean {
    const { layout, pages, checked, isRaw = false } = this.#source
    const leaf = this.#leaf
    const node = leaf.node(leaf.slot)
    const keyStart = node + nodeHeaderBytes
    const keyEnd = keyStart + u16(leaf.bytes, node + nodeField.keyBytes)
    const storedBytes = u32(leaf.bytes, node + nodeField.valueBytes)
    const overflow = this.#overflowPage()
    if (overflow !== undefined && !this.#loadOverflow(overflow, storedBytes)) {
      return this.#lostEntry(`overflow page ${overflow} does not hold its value`)
    }
    const bytes = overflow === undefined ? leaf.bytes : pages.bytes
    const start = overflow === undefined ? keyEnd : pages.start + layout.headerBytes
    const end = start + storedBytes - (isRaw ? 0 : checksumBytes)
    this.#valueBytes = bytes
    this.#valueStart = start
    this.#valueEnd = end
    if (isRaw) return true
    if (end < start || end + checksumBytes > bytes.length || keyEnd > leaf.bytes.length) {
      return this.#lostEntry('its lengths are invalid')
    }
    const checksum =
      overflow === undefined
        ? crc32c(0, bytes, keyStart, end)
        : crc32c(crc32c(0, leaf.bytes, keyStart, keyEnd), bytes, start, end)
    if (checksum !== u32(bytes, end)) return this.#lostEntry('it does not match its checksum')
    if (overflow !== undefined) checked.add(overflow)
    return true
  }

  get #leaf(): Frame {
    return this.#frames[this.#depth - 1]!
  }

  /** A leaf's keys must lie between the separators above it. Otherwise a branch points to the wrong page. */
  #assertInBounds(): void {
    const leaf = this.#leaf
    if (leaf.count === 0 || this.#source.isRaw === true) return
    const [first, last] = [leaf.key(0), leaf.key(leaf.count - 1)]
    for (let level = 0; level < this.#depth - 1; level++) {
      const branch = this.#frames[level]!
      const isBelow = branch.slot > 0 && branch.compare(branch.slot, first, 0, first.length) > 0
      const isAbove = hasSlot(branch, 1) && branch.compare(branch.slot + 1, last, 0, last.length) <= 0
      if (!isBelow && !isAbove) continue
      this.#lostPage(this.#depth - 1, `its keys are out of order with page ${branch.number}`)
      return
    }
  }

  /** Returns undefined below a lost page. */
  #child(level: number): number | undefined {
    const branch = this.#frames[level]!
    if (branch.count === 0) return undefined
    const node = branch.node(branch.slot)
    return u32(branch.bytes, node + nodeField.child) + u16(branch.bytes, node + nodeField.flags) * 2 ** 32
  }

  /** A lost page is treated as empty. */
  #enter(level: number, number: number | undefined): Frame {
    const { layout, pages, checked } = this.#source
    if (level === this.#frames.length) this.#frames.push(new Frame())
    const frame = this.#frames[level]!
    frame.count = 0
    if (number === undefined) return frame
    frame.number = number
    this.#level = level
    if (!pages.load(number)) {
      this.#lostPage(level, 'it is beyond the end of the file')
      return frame
    }
    frame.bytes = pages.bytes
    frame.start = pages.start
    frame.slots = pages.start + layout.headerBytes
    frame.origin = pages.start + layout.origin
    frame.count = Math.max(0, frame.offsetAt(beforeSlots.slotsEnd) - frame.slots) >>> 1
    const kind = level === this.#depth - 1 ? pageKind.leaf : pageKind.branch
    if (kind === pageKind.leaf) this.#leafEntries = frame.count
    if (!checked.has(number) || u16(frame.bytes, frame.slots + beforeSlots.kind) !== kind) this.#check(level, kind)
    return frame
  }

  #check(level: number, kind: number): void {
    const frame = this.#frames[level]!
    const parent = this.#frames[level - 1]
    const { bytes, start, slots, number } = frame
    const { layout } = this.#source
    const slotsMax = Math.floor((pageBytes - layout.headerBytes) / (2 + nodeHeaderBytes))
    const foundKind = u16(bytes, slots + beforeSlots.kind)
    const transaction = this.#transactionOf(frame)
    // A write copies every page on its path from the root, so no page is newer than its parent.
    const transactionMax = parent ? this.#transactionOf(parent) : this.#transaction
    const isOtherKind = foundKind !== kind && Object.values<number>(pageKind).includes(foundKind)
    if (isOtherKind || this.#isFree(number, transaction)) {
      frame.count = 0
      this.#lostPage(level, isOtherKind ? 'it has the wrong page type' : 'it is on the free list')
    } else if (u64(bytes, start + pageField.number) !== number || foundKind !== kind || transaction > transactionMax) {
      frame.count = Math.min(frame.count, slotsMax)
      this.#lostPage(level, 'its header is invalid')
    } else if (!nodesFill(frame, kind, layout)) {
      frame.count = Math.min(frame.count, slotsMax)
      this.#lostPage(level, 'its entry sizes are inconsistent')
    } else this.#source.checked.add(number)
  }

  /** A page that does not record its transaction may be as new as the tree. */
  #transactionOf({ bytes, start }: Frame | Pages): number {
    return this.#source.layout.version === 1 ? this.#transaction : u64(bytes, start + pageField.transaction)
  }

  #isFree(page: number, transaction: number): boolean {
    const { free } = this.#source
    return transaction <= free.transaction && free.pages.has(page)
  }

  #overflowPage(): number | undefined {
    const { bytes, slot } = this.#leaf
    const node = this.#leaf.node(slot)
    if ((u16(bytes, node + nodeField.flags) & overflowFlag) === 0) return undefined
    return u64(bytes, node + nodeHeaderBytes + u16(bytes, node + nodeField.keyBytes))
  }

  #loadOverflow(first: number, valueBytes: number): boolean {
    const { layout, pages, checked } = this.#source
    const count = Math.ceil((layout.headerBytes + valueBytes) / pageBytes)
    this.#level = this.#depth
    if (!pages.load(first, count)) return false
    if (checked.has(first)) return true
    const transaction = this.#transactionOf(pages)
    for (let page = first; page < first + count; page++) if (this.#isFree(page, transaction)) return false
    return true
  }

  #lostEntry(why: string): false {
    const leaf = this.#leaf
    const problem = `the entry with the key ${Buffer.from(this.key.subarray(0, 64)).toString('hex')} is damaged: ${why}`
    const offset = leaf.number * pageBytes + leaf.node(leaf.slot) - leaf.start
    this.#lost(this.#depth, { offset, problem, bytes: 0 })
    return false
  }

  #lostPage(level: number, why: string): void {
    const { number } = this.#frames[level]!
    this.#lost(level, { offset: number * pageBytes, problem: `page ${number} is damaged: ${why}`, bytes: pageBytes })
  }

  /** The nearest keys around the positions in the first `levels` pages bound the loss. */
  #lost(levels: number, loss: Omit<TableLoss, 'file'>): void {
    const { pages, onLoss } = this.#source
    const file = pages.file.path
    if (onLoss === undefined) throw engineErrors.corrupt({ file, offset: loss.offset, problem: loss.problem })
    let start: Uint8Array | undefined
    let end: Uint8Array | undefined
    for (const [level, frame] of this.#frames.slice(0, levels).entries()) {
      if (frame.slot > 0) start = frame.key(level === this.#depth - 1 ? frame.slot - 1 : frame.slot).slice()
      if (hasSlot(frame, 1)) end = frame.key(frame.slot + 1).slice()
    }
    onLoss({ ...loss, file, start, end })
  }
}

function hasSlot({ slot, count }: Frame, direction: number): boolean {
  return slot + direction >= 0 && slot + direction < count
}

/** LMDB packs a page's nodes at its end, so each node ends where another starts, and those offsets cancel out. */
function nodesFill(frame: Frame, kind: number, { overflowReferenceBytes }: Layout): boolean {
  const { bytes, start, slots, count } = frame
  const [slotsEnd, nodesStart] = [frame.offsetAt(beforeSlots.slotsEnd), frame.offsetAt(beforeSlots.nodesStart)]
  if (count === 0 || slotsEnd !== slots + 2 * count || slotsEnd > nodesStart) return false
  let boundaries = (nodesStart - start) ^ pageBytes
  for (let slot = 0; slot < count; slot++) {
    const node = frame.node(slot)
    let nodeBytes = nodeHeaderBytes + u16(bytes, node + nodeField.keyBytes)
    if (kind === pageKind.leaf) {
      const flags = u16(bytes, node + nodeField.flags)
      if (flags > overflowFlag) return false
      nodeBytes += flags === overflowFlag ? overflowReferenceBytes : u32(bytes, node + nodeField.valueBytes)
    }
    const end = node - start + nodeBytes + (nodeBytes & 1)
    if (!(end <= pageBytes)) return false
    boundaries ^= (node - start) ^ end
  }
  return boundaries === 0
}
