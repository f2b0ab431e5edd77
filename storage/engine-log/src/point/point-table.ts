/**
 * One table of the point index: maps 28-bit hashes to 40-bit locations, in 8-byte slots.
 *
 * This is linear probing with the slots ordered by hash. An entry's home slot is its hash scaled to the slot count. If
 * that slot is taken, the entry goes to a lower one, below all entries with a greater hash. A search therefore ends at
 * the first smaller hash or empty slot, entries stay close to home even in a full table, and growing is one pass over
 * both tables.
 *
 * A slot is two words: the low 32 bits of the location, and the tagged word. That holds 22 bits of the hash (the tag),
 * 2 bits of kind (never 0, so a tagged word of 0 marks an empty slot) and the high 8 bits of the location. The other 6
 * hash bits follow from the slot number: entries are less than `reach` from home, and 22 bits are unambiguous within
 * that distance.
 *
 * Invariants:
 * 1. Hashes ascend with the slots. No slot between an entry and its home is empty. Slot 0 is always empty.
 * 2. Every entry is less than `reach` slots from home. The table grows rather than violate this.
 * 3. While a table grows, hashes from `boundary` on are in `current` and the rest in `former`; each insert migrates a
 *    few. Migrated slots of `former` keep their contents, so that probes from above can pass over them.
 */

import { assert } from '@orbitkv/base'
import { grown, largeBuffer } from '@orbitkv/bytes'

/** Bits of a key's 32-bit hash that are used within a table. The other 4 bits choose the table. */
export const hashBits = 28
const tagBits = 22
const tagMask = (1 << tagBits) - 1
/** Bit offset of the stored hash bits (the tag) in a slot's second word. The kind and location bits are below it. */
export const tagShift: number = 32 - tagBits
export const belowTag: number = (1 << tagShift) - 1

/**
 * The hash range is divided into this many sections, and an entry stays within one section's length of its home slot.
 * Nearby hashes are then less than half the tag range apart, so comparing their tags gives the right order.
 */
const sections = 2 ** (hashBits - tagBits + 1)
const countMin = 4 * sections
const loadMax = 0.85
/**
 * The factor by which a table grows. The tables grow at different times, so this factor does not determine peak memory.
 * A smaller factor would move entries more often.
 */
const growth = 2
/** A table with fewer slots than this grows all at once. A larger one moves a few entries on each insert. */
const gradualCountMin = 4096
const movedPerInsert = 64
/** When shifting this many slots or more, `copyWithin` is faster than a loop. */
const movedByLoopMax = 16

export class Slots {
  readonly count: number
  /**
   * Every entry stays fewer than this many slots below its home, the slot that its hash maps to. The array starts with
   * this many extra slots, so that entries with the lowest hashes also have room below them.
   */
  readonly reach: number
  /** Conversion factors between hashes and slots: `scale` is slots per hash value, and `step` is its inverse. */
  readonly scale: number
  readonly step: number
  readonly words: Int32Array

  /** A count of 0 allocates one empty slot, which ends every search. */
  constructor(count: number) {
    this.count = count
    // A slot stores only part of a hash, which is enough to order entries up to `count / sections` slots apart. `reach`
    // is two slots less: one because a search looks one slot further, and one to allow for rounding.
    this.reach = Math.max(0, Math.floor(count / sections) - 2)
    this.scale = count / 2 ** hashBits
    this.step = 2 ** hashBits / count
    this.words = new Int32Array(largeBuffer(Math.max(1, count + this.reach) * 8))
  }

  homeOf(hash: number): number {
    return ((hash * this.scale) | 0) + this.reach
  }

  /** Reconstructs the full hash of an entry from its slot number and the hash bits stored in the slot. */
  hashAt(slot: number): number {
    const least = (((slot - this.reach) * this.step) | 0) - 2
    return least + (((this.words[2 * slot + 1] >>> tagShift) - least) & tagMask)
  }

  /**
   * Returns the slot at which to insert a hash, below all entries with an equal or greater one. Returns 0 if that is
   * too far from the slot where a search for the hash starts.
   */
  slotFor(hash: number): number {
    const { words, reach } = this
    const tag = hash << tagShift
    const home = this.homeOf(hash)
    for (let slot = home; home - slot < reach; slot--) {
      const tagged = words[2 * slot + 1]
      if (tagged === 0 || ((tagged - tag) | 0) < 0) return slot
    }
    return 0
  }

  /**
   * Inserts an entry at `slot`, shifting the entries there down by one. Returns false and changes nothing if any entry
   * would end up too far from its home slot. `location` is the low word of the location, and `low` holds the entry's
   * kind and the remaining location bits.
   */
  putAt(slot: number, hash: number, low: number, location: number): boolean {
    const { words, reach } = this
    const home = this.homeOf(hash)
    if (home - slot >= reach) return false
    let free = slot
    while (words[2 * free + 1] !== 0) free--
    // `home - free` bounds the distance of every shifted entry from its home, so the slower check is rarely needed.
    if (home - free >= reach && !this.#canMoveDown(free, slot)) return false
    if (slot - free < movedByLoopMax) {
      for (let at = 2 * free; at < 2 * slot; at++) words[at] = words[at + 2]
    } else {
      words.copyWithin(2 * free, 2 * free + 2, 2 * slot + 2)
    }
    words[2 * slot] = location
    words[2 * slot + 1] = (hash << tagShift) | low
    return true
  }

  /** Whether the entries in slots (free, last] can all move down one and stay within `reach` of their home slots. */
  #canMoveDown(free: number, last: number): boolean {
    // Checking every `stride`-th entry is enough: homes ascend with the slots, so the distance from home grows by at
    // most one per lower slot.
    const stride = 1 + (this.reach >>> 2)
    for (let slot = last; slot > free; slot -= stride) {
      if (this.homeOf(this.hashAt(slot)) - slot + stride >= this.reach) return false
    }
    return true
  }

  /** Removes an entry, and closes the gap by shifting up the entries below it that are not in their home slots. */
  removeAt(slot: number): void {
    const { words } = this
    for (let below = slot - 1; words[2 * below + 1] !== 0 && this.homeOf(this.hashAt(below)) !== below; below--) {
      words[2 * slot] = words[2 * below]
      words[2 * slot + 1] = words[2 * below + 1]
      slot = below
    }
    words[2 * slot] = 0
    words[2 * slot + 1] = 0
  }

  /**
   * Finds where to continue filling the table downward with `putBelow`, when no entry has a hash below `hash`. Returns
   * the lowest occupied slot, or the slot just above the home slot of `hash` if that is empty.
   */
  lowestFrom(hash: number): number {
    let slot = Math.min(this.homeOf(hash), this.last)
    while (slot >= 0 && this.words[2 * slot + 1] !== 0) slot--
    return slot + 1
  }

  /**
   * Inserts an entry below all others. `lowest` is the lowest occupied slot. Returns the new entry's slot, or 0 if that
   * slot would be too far from the one that the hash maps to.
   */
  putBelow(lowest: number, hash: number, low: number, location: number): number {
    const home = this.homeOf(hash)
    const slot = home < lowest ? home : lowest - 1
    if (home - slot >= this.reach) return 0
    this.words[2 * slot] = location
    this.words[2 * slot + 1] = (hash << tagShift) | low
    return slot
  }

  get last(): number {
    return this.count + this.reach - 1
  }
}

const noSlots = new Slots(0)

export class PointTable {
  current: Slots = noSlots
  former: Slots = noSlots
  boundary = 0
  /** While the table grows, the entries above this slot of the old array (`former`) have already been moved. */
  #unmoved = 0
  #used = 0
  /** The number of slot arrays that this table has allocated so far, which determines the size of the next one. */
  #sizes = 0
  /** The slot that the last `restore` filled. */
  #lowest = 0
  readonly #stagger: number

  /**
   * `stagger`, in [0, 1), offsets this table's sizes by a fraction of a growth step, so that tables grow at different
   * times.
   */
  constructor(stagger: number) {
    this.#stagger = stagger
  }

  get used(): number {
    return this.#used
  }

  get bytes(): number {
    return bytesOf(this.current) + bytesOf(this.former)
  }

  /** Returns the bytes that the table would allocate to hold `entries` more entries, or 0 if it would not grow. */
  growthBytesMax(entries: number): number {
    if (this.boundary > 0 || this.#used + entries < this.current.count * loadMax) return 0
    const needed = Math.max(this.#countOf(this.#sizes), (growth * (this.#used + entries)) / loadMax)
    return needed * (1 + 1 / sections) * 8
  }

  /** The slot array that holds a hash's entries. */
  slotsOf(hash: number): Slots {
    return hash >= this.boundary ? this.current : this.former
  }

  /** Inserts an entry at the slot where its search ended. Invalidates the results of earlier searches. */
  insert(slots: Slots, slot: number, hash: number, low: number, location: number): void {
    if (!slots.putAt(slot, hash, low, location)) {
      let fits = false
      while (!fits) {
        this.#rebuild()
        const { current } = this
        fits = current.putAt(current.slotFor(hash), hash, low, location)
      }
    }
    this.#used++
    if (this.boundary > 0) this.#moveSome()
    else if (this.#used >= this.current.count * loadMax) this.#grow()
  }

  remove(slots: Slots, slot: number): void {
    slots.removeAt(slot)
    this.#used--
  }

  /**
   * Returns the entries with hashes in [from, to) in descending order, as (hash, kind and high bits, low word), in a buffer
   * that the next call reuses. The range is given in hashes, so that a caller can continue in a later call even if inserts
   * and removals have shifted entries to other slots.
   */
  copyDown(from: number, to: number): Int32Array {
    let end = 0
    if (to > this.boundary) end = copyDown(this.current, Math.max(from, this.boundary), to, end)
    if (from < this.boundary) end = copyDown(this.former, from, Math.min(to, this.boundary), end)
    return copied.subarray(0, end)
  }

  /** Sizes an empty table for the `entries` entries of a checkpoint, which `restore` then adds. */
  begin(entries: number): void {
    if (entries === 0) return
    let count = this.#nextCount()
    while (entries >= count * loadMax) count = this.#nextCount()
    this.current = new Slots(count)
    this.#lowest = this.current.last + 1
  }

  /** Adds an entry from a checkpoint. Entries must be added in descending order of hash. */
  restore(hash: number, low: number, location: number): void {
    let slot = this.current.putBelow(this.#lowest, hash, low, location)
    while (slot === 0) {
      this.#rebuild()
      slot = this.current.putBelow(this.current.lowestFrom(hash), hash, low, location)
    }
    this.#lowest = slot
    this.#used++
  }

  /** Like `restore`, for triples of its arguments. */
  restoreAll(entries: Int32Array): void {
    const { words, scale, reach } = this.current
    let lowest = this.#lowest
    let at = 0
    for (; at < entries.length; at += 3) {
      const hash = entries[at]
      const home = ((hash * scale) | 0) + reach
      // The distance from home, without a branch, which would be mispredicted half of the time.
      const over = home - lowest + 1
      const distance = over & ~(over >> 31)
      if (distance >= reach) break
      lowest = home - distance
      words[2 * lowest] = entries[at + 2]
      words[2 * lowest + 1] = (hash << tagShift) | entries[at + 1]
    }
    this.#lowest = lowest
    this.#used += at / 3
    for (; at < entries.length; at += 3) this.restore(entries[at], entries[at + 1], entries[at + 2])
  }

  #grow(): void {
    const { current } = this
    if (current.count < gradualCountMin) {
      this.#rebuild()
      return
    }
    this.former = current
    this.current = new Slots(this.#nextCount())
    // Use a shift, because `**` yields a double and V8 would then store this field as a double.
    this.boundary = 1 << hashBits
    this.#unmoved = current.last
  }

  #moveSome(): void {
    const { former, current } = this
    const { words } = former
    let { boundary } = this
    let lowest = current.lowestFrom(boundary)
    let left = movedPerInsert
    let slot = this.#unmoved
    // `unmoved` advances only past moved entries, not past the empty slots below them, which an insert may still fill.
    let unmoved = slot
    for (; slot > 0; slot--) {
      const tagged = words[2 * slot + 1]
      if (tagged === 0) continue
      const hash = former.hashAt(slot)
      // Entries with equal hashes move together.
      if (left <= 0 && hash !== boundary) break
      lowest = current.putBelow(lowest, hash, tagged & belowTag, words[2 * slot])
      if (lowest === 0) break
      left--
      boundary = hash
      unmoved = slot - 1
    }
    this.boundary = boundary
    this.#unmoved = unmoved
    if (lowest === 0) this.#rebuild()
    else if (slot === 0) this.#endGrowth(current)
  }

  /** Moves all entries to a larger array at once. Used for small tables, and when too many hashes cluster together. */
  #rebuild(): void {
    for (;;) {
      const slots = new Slots(this.#nextCount())
      const lowest = takeAll(slots, slots.last + 1, this.current, this.current.last)
      if (lowest === 0 || takeAll(slots, lowest, this.former, this.#unmoved) === 0) continue
      this.#endGrowth(slots)
      return
    }
  }

  #endGrowth(slots: Slots): void {
    this.current = slots
    this.former = noSlots
    this.boundary = 0
    this.#unmoved = 0
  }

  #nextCount(): number {
    const count = this.#countOf(this.#sizes)
    assert(count <= 2 ** hashBits, 'a table has no more slots than there are hashes')
    this.#sizes++
    return count
  }

  #countOf(size: number): number {
    return Math.ceil(countMin * growth ** (size + this.#stagger))
  }

  /** Checks the invariants and throws on a violation. Visits every slot. */
  validate(): void {
    const entries = validateSlots(this.former, this.#unmoved) + validateSlots(this.current, this.current.last)
    assert(entries === this.#used, 'the entry count matches the slots')
  }
}

function bytesOf(slots: Slots): number {
  return slots === noSlots ? 0 : slots.words.byteLength
}

/** The result of `copyDown`. All tables share it, since nothing is kept between calls. */
let copied: Int32Array = new Int32Array(0)

/** Appends the entries with hashes in [from, to) to `copied` at `start`, in descending order. Returns their end. */
function copyDown(slots: Slots, from: number, to: number, start: number): number {
  const { words, reach, step } = slots
  const isInRange = (slot: number): boolean => words[2 * slot + 1] !== 0 && slots.hashAt(slot) >= from
  let first = Math.min(slots.homeOf(to), slots.last)
  while (first > 0 && (words[2 * first + 1] === 0 ? first > slots.homeOf(from) : slots.hashAt(first) >= to)) first--
  let below = Math.min(slots.homeOf(from), first)
  while (below > 0 && isInRange(below)) below--
  if (copied.length < start + 3 * (first - below + 1)) copied = grown(copied, 2 * (start + 3 * (first - below + 1)))
  const into = copied
  let end = start
  for (let slot = first; slot > below; slot--) {
    const tagged = words[2 * slot + 1]
    const least = (((slot - reach) * step) | 0) - 2
    into[end] = least + (((tagged >>> tagShift) - least) & tagMask)
    into[end + 1] = tagged & belowTag
    into[end + 2] = words[2 * slot]
    // The next entry overwrites an empty slot's. A branch would be mispredicted for every third slot.
    end += ((tagged | -tagged) >> 31) & 3
  }
  return end
}

/**
 * Copies the entries of `from`, up to slot `last`, below the entries already in `into`. Returns the lowest occupied
 * slot of `into`, or 0 if an entry does not fit.
 */
function takeAll(into: Slots, lowest: number, from: Slots, last: number): number {
  const { words } = from
  for (let slot = last; slot > 0 && lowest > 0; slot--) {
    const tagged = words[2 * slot + 1]
    if (tagged === 0) continue
    lowest = into.putBelow(lowest, from.hashAt(slot), tagged & belowTag, words[2 * slot])
  }
  return lowest
}

/** Checks every slot and counts the entries up to slot `last`. */
function validateSlots(slots: Slots, last: number): number {
  const { words, reach } = slots
  assert(words[1] === 0, 'slot 0 is empty')
  let entries = 0
  let least = 2 ** hashBits
  let leastEmpty = slots.last + 1
  for (let slot = slots.last; slot > 0; slot--) {
    if (words[2 * slot + 1] === 0) {
      leastEmpty = slot
      continue
    }
    const hash = slots.hashAt(slot)
    const home = slots.homeOf(hash)
    assert(hash <= least, 'hashes ascend with the slots')
    assert(home >= slot, 'an entry is at home or in a lower slot')
    assert(home < leastEmpty, 'no slot between an entry and its home is empty')
    assert(home - slot < reach, 'an entry is near its home')
    least = hash
    if (slot <= last) entries++
  }
  return entries
}
