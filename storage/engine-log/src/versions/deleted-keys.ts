/**
 * Lists the keys deleted since an older revision, in key order. The ordered index holds only live keys, so a scan at an
 * older revision merges these in (range-cursor.ts).
 *
 * The source is the version history (versions.ts): a queue of numbered entries, called version links, one for each
 * overwrite or deletion of a key. Writes pay nothing extra, because a set of deleted keys is built only when a scan
 * first needs it. Later scans extend the set, and scans at nearby revisions share it. It stores link numbers rather
 * than record locations, so compaction can move records without updating it.
 */

import { compareBytes } from '@orbitkv/bytes'
import { gather, type Keyspace } from '@orbitkv/engine'
import type { LogRecord } from '@orbitkv/log'
import type { KeySource } from '../ordered/key-source.ts'
import { LearnedIndex } from '../ordered/learned-index.ts'
import type { Records } from './records.ts'
import { deadBit, endsLiveKey, newLink, type Versions } from './versions.ts'

/** Sets cached per store. The one that is cheapest to rebuild is evicted. */
const setsMax = 16
/**
 * A scan may reuse a cached set that reaches further back in the history than it needs. The surplus may be this many
 * history entries, or as many as the scan itself needs if that is more.
 */
const surplusLinks = 256

interface Sources {
  readonly versions: Versions
  readonly records: Records
}

export class DeletedKeys {
  readonly #sources: Sources
  #sets: DeletedKeySet[] = []

  constructor(sources: Sources) {
    this.#sources = sources
  }

  get bytes(): number {
    return this.#sets.reduce((sum, set) => sum + set.bytes, 0)
  }

  /**
   * Returns a set that includes every key of a keyspace that was deleted at or after entry `first` of the version
   * history. The set is valid until the next write.
   */
  since(keyspace: Keyspace, first: number): DeletedKeySet {
    const earliest = first - Math.max(surplusLinks, this.#sources.versions.nextNumber - first)
    let set = this.#sets.findLast((set) => set.keyspace === keyspace && set.from >= earliest && set.from <= first)
    if (set === undefined) {
      if (this.#sets.length === setsMax) {
        const smallest = this.#sets.reduce((a, b) => (b.to - b.from < a.to - a.from ? b : a))
        this.#sets.splice(this.#sets.indexOf(smallest), 1)
      }
      set = new DeletedKeySet(this.#sources, keyspace, first)
      this.#sets.push(set)
    }
    set.catchUp()
    return set
  }

  dropRetired(): void {
    if (this.#sets.length > 0) this.#sets = this.#sets.filter((set) => set.from >= this.#sources.versions.firstNumber)
  }

  clear(): void {
    this.#sets.length = 0
  }
}

/**
 * The keys of one keyspace that were deleted in entries `[from, to)` of the version history. They are kept sorted in a
 * `LearnedIndex`. Where that index normally stores a record's segment and offset, it here stores 1 and the number of
 * the history entry that last deleted the key, minus `from`.
 */
export class DeletedKeySet implements KeySource {
  readonly keyspace: Keyspace
  readonly from: number
  to: number
  readonly #versions: Versions
  readonly #records: Records
  readonly #link = newLink()
  #ordered: LearnedIndex | undefined

  constructor({ versions, records }: Sources, keyspace: Keyspace, from: number) {
    this.#versions = versions
    this.#records = records
    this.keyspace = keyspace
    this.from = this.to = from
  }

  get bytes(): number {
    return this.#ordered?.bytes ?? 0
  }

  catchUp(): void {
    const records = this.#records
    const link = this.#link
    const { guard } = records
    if (guard !== undefined) {
      gather(this.#versions.nextNumber - this.to, (index) => {
        this.#versions.load(this.to + index, link)
        if (link.keyspace === this.keyspace && endsLiveKey(link)) records.readDeleted(link)
      })
    }
    // Allows blocking page faults: an insert must not be aborted halfway by a non-resident page.
    records.guard = undefined
    try {
      for (; this.to < this.#versions.nextNumber; this.to++) {
        this.#versions.load(this.to, link)
        if (link.keyspace !== this.keyspace || !endsLiveKey(link)) continue
        const { bytes, keyStart, valueStart } = records.readDeleted(link)
        this.#ordered ??= new LearnedIndex(this)
        if (this.#ordered.find(bytes, keyStart, valueStart)) this.#ordered.replace(1, this.to - this.from)
        else this.#ordered.insert(bytes, keyStart, valueStart, 1, this.to - this.from)
      }
    } finally {
      records.guard = guard
    }
  }

  /**
   * Returns a copy of the next key from `bound` (or from the start, if undefined) that was deleted at or after entry
   * `first` of the version history. To limit its work, it may return a key that was deleted earlier.
   */
  next(bound: Uint8Array | undefined, isInclusive: boolean, isReverse: boolean, first: number): Uint8Array | undefined {
    const ordered = this.#ordered
    if (ordered === undefined) return undefined
    let isEntry: boolean
    if (bound === undefined) isEntry = ordered.select(isReverse ? ordered.size - 1 : 0)
    else {
      const found = ordered.find(bound, 0, bound.length)
      const slot = ordered.placeSlot + (found && isInclusive === isReverse ? 1 : 0)
      isEntry = isReverse ? ordered.toEntryBefore(ordered.placeLeaf, slot) : ordered.toEntry(ordered.placeLeaf, slot)
    }
    for (let skipped = 0; isEntry && skipped < surplusLinks && this.from + ordered.offset8 < first; skipped++) {
      isEntry = isReverse ? ordered.toEntryBefore(ordered.placeLeaf, ordered.placeSlot) : ordered.toNext()
    }
    if (!isEntry) return undefined
    const { bytes, keyStart, valueStart } = this.keyAt(1, ordered.offset8)
    return bytes.slice(keyStart, valueStart)
  }

  keyAt(_segment: number, distance: number): LogRecord {
    const link = this.#link
    this.#versions.load(this.from + distance, link)
    return link.alias === 0 ? this.#records.keyAt(link.segment, link.offset8) : this.#records.keyAt(deadBit, link.alias)
  }

  compareKeyAt(segment: number, distance: number, key: Uint8Array, start: number, end: number): number {
    const { bytes, keyStart, valueStart } = this.keyAt(segment, distance)
    return compareBytes(bytes, keyStart, valueStart, key, start, end)
  }
}
