/**
 * A copy of one ordered index leaf's entries, as a checkpoint saves and restores them. It omits the leaf's layout,
 * which is rebuilt on load.
 */

/** An entry is four words: two for the 8 key bytes that follow the leaf's common prefix, then segment and offset. */
export const leafEntryWords = 4
/** Upper bound on the entries of a leaf. */
export const leafEntriesMax = 1024

/** Maps an entry's location to the one that a checkpoint saves, or to undefined if it saves none. */
export type Locate = (
  segment: number,
  offset8: number,
) => { readonly segment: number; readonly offset8: number } | undefined

export class LeafCopy {
  /** The leaf's slot count, so that the restored leaf has the same capacity. */
  slots = 0
  /** The common prefix of the leaf's keys. Each entry stores the 8 key bytes that follow it. */
  prefix: Uint8Array = new Uint8Array(0)
  count = 0
  readonly words: Uint32Array = new Uint32Array(leafEntriesMax * leafEntryWords)
}

/** Fills a copy from the words [from, to) of a leaf's slots. A slot has the layout of an entry, and segment 0 if it is a gap. */
export function copySlots(into: LeafCopy, slots: Int32Array, from: number, to: number): void {
  const { words } = into
  let end = 0
  for (let at = from; at < to; at += leafEntryWords) {
    const segment = slots[at + 2]
    words[end] = slots[at]
    words[end + 1] = slots[at + 1]
    words[end + 2] = segment
    words[end + 3] = slots[at + 3]
    // The next entry overwrites a gap's. A branch would be mispredicted for every third slot.
    end += ((segment | -segment) >> 31) & leafEntryWords
  }
  into.count = end / leafEntryWords
}

/** Applies `locate` to the entries, except to those in the segments that `isSettled` marks with 1. */
export function locateEntries(leaf: LeafCopy, locate: Locate, isSettled: Uint8Array): void {
  const { words } = leaf
  const end = leaf.count * leafEntryWords
  let kept = 0
  /** The entries from here on have not been moved down over the skipped ones yet. */
  let unmoved = 0
  for (let at = 0; at < end; at += leafEntryWords) {
    const segment = words[at + 2]
    if (segment < isSettled.length && isSettled[segment] === 1) continue
    const located = locate(segment, words[at + 3])
    if (located === undefined) {
      words.copyWithin(kept, unmoved, at)
      kept += at - unmoved
      unmoved = at + leafEntryWords
    } else {
      words[at + 2] = located.segment
      words[at + 3] = located.offset8
    }
  }
  words.copyWithin(kept, unmoved, end)
  leaf.count = (kept + end - unmoved) / leafEntryWords
}
