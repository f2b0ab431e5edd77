/**
 * An alias is a number that stands for the deletion of one key by a delete-range record. That one record covers many
 * keys, but the point index and the version history need a distinct location per key. The history (versions.ts) is a
 * queue of numbered entries, called version links, one for each overwrite or deletion of a key.
 *
 * An alias is five words: the location of the delete-range record, the location of the deleted record (which holds the
 * key), and the number of the history entry for this deletion. A free alias has segment 0, and its second word holds
 * the next free alias.
 */

import { assert } from '@orbitkv/base'

const aliasWords = 5
const aliasesMin = 64

export class Aliases {
  #words = new Uint32Array(aliasesMin * aliasWords)
  #used = 1
  #free = 0

  get bytes(): number {
    return this.#words.byteLength
  }

  /**
   * Records that the range delete at (segment, offset8) deleted the record at (olderSegment, olderOffset8). Returns the
   * new alias, the number that stands for this deletion.
   */
  add(segment: number, offset8: number, olderSegment: number, olderOffset8: number, link = 0): number {
    let alias = this.#free
    if (alias !== 0) this.#free = this.#words[alias * aliasWords + 1]
    else alias = this.#used++
    if (alias * aliasWords >= this.#words.length) {
      const larger = new Uint32Array(this.#words.length * 2)
      larger.set(this.#words)
      this.#words = larger
    }
    const at = alias * aliasWords
    this.#words[at] = segment
    this.#words[at + 1] = offset8
    this.#words[at + 2] = olderSegment
    this.#words[at + 3] = olderOffset8
    this.#words[at + 4] = link
    return alias
  }

  /**
   * Returns the number of the entry in the version history that records this deletion. Only the low 32 bits are stored;
   * `Versions.widen` restores the rest.
   */
  link(alias: number): number {
    return this.#words[alias * aliasWords + 4]
  }

  /** Location of the delete-range record. */
  segment(alias: number): number {
    return this.#words[alias * aliasWords]
  }

  offset8(alias: number): number {
    return this.#words[alias * aliasWords + 1]
  }

  /** Location of the record that was deleted. */
  olderSegment(alias: number): number {
    return this.#words[alias * aliasWords + 2]
  }

  olderOffset8(alias: number): number {
    return this.#words[alias * aliasWords + 3]
  }

  /** Updates the location of the deleted record after compaction moved it. */
  relocateOlder(alias: number, segment: number, offset8: number): void {
    const at = alias * aliasWords
    this.#words[at + 2] = segment
    this.#words[at + 3] = offset8
  }

  remove(alias: number): void {
    const at = alias * aliasWords
    assert(this.#words[at] !== 0, 'an alias is removed once')
    this.#words[at] = 0
    this.#words[at + 1] = this.#free
    this.#free = alias
  }
}
