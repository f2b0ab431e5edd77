/**
 * In-memory indexes, rebuilt when a table is loaded. They hold row numbers in typed arrays and no object per record.
 *
 * A row must not change its indexed fields while it is in an index. Lookups take the key from the draft row.
 */

import { grown } from '@orbitkv/bytes'
import { realRandomUint32 } from '@orbitkv/runtime'
import { cursorOf, type IndexDefinition, type TableDefinition } from './definition.ts'
import type { Field } from './fields.ts'
import { IntegerList } from './integer-list.ts'
import { draft, type Rows } from './rows.ts'
import { SortedList } from './sorted-list.ts'
import { SplitTable } from './split-table.ts'

export abstract class Index {
  readonly definition: IndexDefinition
  readonly key: Key
  protected readonly rows: Rows
  protected readonly parts = new SplitTable()
  readonly #cursor: ReturnType<typeof cursorOf> | undefined

  constructor(rows: Rows, { fields }: TableDefinition, definition: IndexDefinition) {
    this.rows = rows
    this.definition = definition
    this.key = new Key(
      rows,
      definition.on.map((name) => fields[name]!),
    )
    this.#cursor = definition.where && cursorOf(fields)
  }

  /** Whether the row belongs in this index. */
  covers(row: number): boolean {
    const cursor = this.#cursor
    if (cursor === undefined) return true
    cursor._view = this.rows.view
    cursor._base = row * this.rows.recordBytes
    return Boolean(this.definition.where!(cursor))
  }

  /** A row with the key of the draft, or 0. */
  abstract find(): number
  abstract add(row: number): void
  abstract remove(row: number): void
}

/** One row for each key. */
export class UniqueIndex extends Index {
  find(): number {
    const { key } = this
    const hash = key.hash(draft)
    const { slots, mask } = this.parts.partOf(hash)
    for (let at = (hash << 1) & mask; ; at = (at + 2) & mask) {
      const row = slots[at + 1]!
      if (row === 0 || (slots[at] === hash && key.equals(row, draft))) return row
    }
  }

  add(row: number): void {
    this.parts.add(this.key.hash(row), row)
  }

  remove(row: number): void {
    this.parts.remove(this.key.hash(row), row)
  }

  clear(): void {
    this.parts.clear()
  }
}

const linkWords = 3
const next = 0
const previous = 1
const owner = 2

/** A group is the rows of one key, in a linked list, with their count and sum. Groups are numbered from 1. */
export class GroupIndex extends Index {
  readonly sumField: Field<number> | undefined
  readonly #sorted: SortedList | undefined
  /** Per row: its neighbours in the list, and its group. */
  #links = new Int32Array(0)
  /** Per group: its first row, count and sum. */
  #heads = new Int32Array(0)
  #counts = new Int32Array(0)
  #sums = new Float64Array(0)
  #groupEnd = 1
  readonly #freeGroups = new IntegerList()

  constructor(rows: Rows, table: TableDefinition, definition: IndexDefinition) {
    super(rows, table, definition)
    this.sumField = definition.sum === undefined ? undefined : (table.fields[definition.sum] as Field<number>)
    this.#sorted = definition.ordered ? new SortedList() : undefined
  }

  find(): number {
    return this.first(this.findGroup())
  }

  /** The group with the key of a row, or 0, which is empty. */
  findGroup(row: number = draft, hash: number = this.key.hash(row)): number {
    const { slots, mask } = this.parts.partOf(hash)
    for (let at = (hash << 1) & mask; ; at = (at + 2) & mask) {
      const group = slots[at + 1]!
      if (group === 0 || (slots[at] === hash && this.key.equals(this.#heads[group]!, row))) return group
    }
  }

  first(group: number): number {
    return group === 0 ? 0 : this.#heads[group]!
  }

  /** The next row of the same group, or 0. */
  next(row: number): number {
    return this.#links[row * linkWords + next]!
  }

  count(group: number): number {
    return group === 0 ? 0 : this.#counts[group]!
  }

  sum(group: number): number {
    return group === 0 ? 0 : this.#sums[group]!
  }

  /** The amount that a row contributes to its group's sum. */
  termOf(row: number): number {
    return this.sumField === undefined ? 0 : this.sumField.read(this.rows.view, row * this.rows.recordBytes)
  }

  /** Adjusts the sum for a row whose summed field changes while its key stays the same. */
  addToSum(row: number, difference: number): void {
    this.#sums[this.#links[row * linkWords + owner]!]! += difference
  }

  /**
   * Visits groups in key order until `visit` returns false. Starts at the first group that is not below the draft in the
   * first `fieldCount` fields, or in reverse at the last that is not above it. `visit` must not change the table.
   */
  scan(fieldCount: number, reverse: boolean, visit: (group: number) => boolean): void {
    const isPast = (group: number): boolean => {
      const order = this.key.compare(this.#heads[group]!, draft, fieldCount)
      return reverse ? order > 0 : order >= 0
    }
    this.#sorted!.scan(isPast, reverse, visit)
  }

  add(row: number): void {
    const at = row * linkWords
    if (at >= this.#links.length) this.#links = grown(this.#links, 2 * (at + linkWords))
    const hash = this.key.hash(row)
    const group = this.findGroup(row, hash) || this.#createGroup(row, hash)
    const links = this.#links
    const head = this.#counts[group] === 0 ? 0 : this.#heads[group]!
    links[at + next] = head
    links[at + previous] = 0
    links[at + owner] = group
    links[head * linkWords + previous] = row
    this.#heads[group] = row
    this.#counts[group]!++
    this.#sums[group]! += this.termOf(row)
  }

  remove(row: number): void {
    const links = this.#links
    const after = links[row * linkWords + next]!
    const before = links[row * linkWords + previous]!
    const group = links[row * linkWords + owner]!
    this.#sums[group]! -= this.termOf(row)
    if (--this.#counts[group]! === 0) {
      this.#deleteGroup(group, row)
      return
    }
    links[after * linkWords + previous] = before
    if (before === 0) this.#heads[group] = after
    else links[before * linkWords + next] = after
  }

  #createGroup(row: number, hash: number): number {
    const group = this.#freeGroups.pop() ?? this.#groupEnd++
    if (group >= this.#heads.length) {
      this.#heads = grown(this.#heads, 2 * (group + 1))
      this.#counts = grown(this.#counts, 2 * (group + 1))
      this.#sums = grown(this.#sums, 2 * (group + 1))
    }
    this.parts.add(hash, group)
    this.#sorted?.insert(group, (other) => this.key.compare(this.#heads[other]!, row) >= 0)
    return group
  }

  #deleteGroup(group: number, row: number): void {
    this.parts.remove(this.key.hash(row), group)
    this.#sorted?.remove((other) => this.key.compare(this.#heads[other]!, row) >= 0)
    this.#freeGroups.push(group)
  }
}

export function createIndex(rows: Rows, table: TableDefinition, definition: IndexDefinition): Index {
  const { unique, ordered, sum } = definition
  const isPlain = unique === true && ordered !== true && sum === undefined
  return new (isPlain ? UniqueIndex : GroupIndex)(rows, table, definition)
}

/** The fields of an index, hashed and compared in place. Hashing and equality work on whole words under a mask. */
export class Key {
  readonly fields: readonly Field[]
  readonly #rows: Rows
  /** Pairs of a word's index in the record and a mask of its bits that belong to the key. */
  readonly #masks: Int32Array
  /** Random, so that clients cannot choose keys that collide. No result depends on it. */
  readonly #seed = realRandomUint32() | 0

  constructor(rows: Rows, fields: readonly Field[]) {
    this.#rows = rows
    this.fields = fields
    const mask = new Uint8Array(rows.recordBytes)
    for (const { offset, bytes } of fields) mask.fill(0xff, offset, offset + bytes)
    const words = Array.from(new Int32Array(mask.buffer))
    this.#masks = Int32Array.from(words.flatMap((bits, word) => (bits === 0 ? [] : [word, bits])))
  }

  hash(row: number): number {
    const { words, recordWords } = this.#rows
    const masks = this.#masks
    const first = row * recordWords
    let hash = this.#seed
    for (let i = 0; i < masks.length; i += 2) {
      hash = Math.imul(hash ^ (words[first + masks[i]!]! & masks[i + 1]!), 0x9e3779b1)
      hash ^= hash >>> 15
    }
    hash = Math.imul(hash, 0x85ebca6b)
    return hash ^ (hash >>> 13)
  }

  equals(left: number, right: number): boolean {
    const { words, recordWords } = this.#rows
    const masks = this.#masks
    const a = left * recordWords
    const b = right * recordWords
    for (let i = 0; i < masks.length; i += 2) {
      const word = masks[i]!
      if (((words[a + word]! ^ words[b + word]!) & masks[i + 1]!) !== 0) return false
    }
    return true
  }

  /** Orders two rows by the first `count` fields. */
  compare(left: number, right: number, count: number = this.fields.length): number {
    const { view, recordBytes } = this.#rows
    for (let i = 0; i < count; i++) {
      const order = this.fields[i]!.compare(view, left * recordBytes, view, right * recordBytes)
      if (order !== 0) return order
    }
    return 0
  }
}
