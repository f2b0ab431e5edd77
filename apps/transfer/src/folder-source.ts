/**
 * The data directory of another key-value store. It is read in key order, so an import can resume after the last key
 * that it stored. Implementations: level-source.ts, lmdb-source.ts.
 *
 * Invariants: all pages of one iteration come from the same snapshot. A page has at most `pageEntriesMax` entries and
 * about `pageBytesMax` bytes, unless a single entry is larger.
 */

export interface SourceEntry {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Why the entry cannot be imported, if it cannot. */
  readonly problem?: string
}

export interface FolderSource {
  /** The path as given on the command line, for messages. */
  readonly name: string
  /**
   * Identifies the version of the source's data, to detect changes between runs; empty if the source has no such
   * identifier.
   */
  readonly state: string
  /** The size of the source, in the unit that `progressAfter` returns; undefined if unknown. */
  readonly total: number | undefined
  /** Warnings about data that is omitted or could not be verified. */
  readonly notes: readonly string[]
  /** Entries with keys greater than `after`. */
  pages(after: Uint8Array | undefined): AsyncIterable<readonly SourceEntry[]>
  /** Progress towards `total` after reading `records` records, the last of which has this key. */
  progressAfter(key: Uint8Array, records: number): Promise<number>
  close(): Promise<void>
}
