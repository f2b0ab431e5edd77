/**
 * A copy of one ordered index leaf's entries, as a checkpoint saves and restores them. It omits the leaf's layout,
 * which is rebuilt on load.
 */

/** An entry is four words: two for the 8 key bytes that follow the leaf's common prefix, then segment and offset. */
export const leafEntryWords = 4
/** Upper bound on the entries of a leaf. */
export const leafEntriesMax = 1024

export class LeafCopy {
  /** The leaf's slot count, so that the restored leaf has the same capacity. */
  slots = 0
  /** The common prefix of the leaf's keys. Each entry stores the 8 key bytes that follow it. */
  prefix: Uint8Array = new Uint8Array(0)
  count = 0
  readonly words: Uint32Array = new Uint32Array(leafEntriesMax * leafEntryWords)

  add(high: number, low: number, segment: number, offset8: number): void {
    const at = this.count++ * leafEntryWords
    this.words[at] = high
    this.words[at + 1] = low
    this.words[at + 2] = segment
    this.words[at + 3] = offset8
  }
}
