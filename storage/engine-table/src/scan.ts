/**
 * A range read: merges the overlay with the table's live keys and, at an old revision, its tombstones.
 *
 * It holds only the ids that are left and a prefetched chunk, so writes may happen between any two steps.
 */

import type { Range } from '@orbitkv/engine'
import { type IdRange, idOf, type KeySection, section } from './keys.ts'
import { contains, type Overlay, type View } from './overlay.ts'
import type { Entry, StoredVersions } from './stored.ts'
import type { Version } from './version.ts'

const chunkEntriesMin = 8
const chunkEntriesMax = 256
/** A scan of an old revision looks for a shortcut after this many earlier deletes, and again after four times as many. */
const tombstonesWalkedMin = 16
const noIds: IdRange = { start: '', end: '' }

export interface Sources {
  readonly stored: StoredVersions
  readonly overlay: Overlay
}

export class Scan {
  /** The remaining range of ids. */
  readonly remaining: { start: string; end: string | undefined }
  readonly #sources: Sources
  readonly #keyspace: number
  readonly #reverse: boolean
  readonly #live: Chunks
  readonly #deleted: Chunks

  constructor(sources: Sources, keyspace: number, ids: IdRange, reverse: boolean, expected = chunkEntriesMin) {
    this.remaining = { start: ids.start, end: ids.end }
    this.#sources = sources
    this.#keyspace = keyspace
    this.#reverse = reverse
    const chunks = (first: KeySection): Chunks => new Chunks(sources.stored, first, keyspace, reverse, expected)
    this.#live = chunks(section.live)
    this.#deleted = chunks(section.deleted)
  }

  /** The next key that has a put in a view. */
  next(view: View): Entry | undefined {
    const { stored, overlay } = this.#sources
    const { remaining } = this
    for (let tombstones = 0, tombstonesMax = tombstonesWalkedMin; ; ) {
      const live = this.#peekLive(view)
      const deleted = view.revision < stored.meta.revision ? this.#deleted.peek(remaining) : undefined
      const id = this.#earlier(
        this.#earlier(live?.id, deleted?.id),
        overlay.first(this.#keyspace, remaining, this.#reverse),
      )
      if (id === undefined) return undefined
      let newest: Version | undefined
      if (live?.id === id) newest = this.#live.take()
      if (deleted?.id === id) newest = this.#deleted.take()
      const pending = overlay.find(this.#keyspace, id, view)
      const version = overlay.afterRanges(id, pending?.version ?? stored.rewind(newest, view.revision), pending, view)
      if (this.#reverse) remaining.end = id
      else remaining.start = `${id}\0`
      if (version?.kind === 'put') return version === live?.version ? live : { id, version }
      if (deleted?.id === id && ++tombstones === tombstonesMax) {
        tombstonesMax *= 4
        this.#skipTombstones(view, tombstones)
      }
    }
  }

  /** Only a key that has changed since a view can be live in it and deleted now. Seeks to the first, if changes are few. */
  #skipTombstones({ revision }: View, changesMax: number): void {
    const { remaining } = this
    const changed = this.#sources.stored.changedAfter(revision, this.#keyspace, changesMax)
    if (changed === undefined) return
    let first: string | undefined
    for (const id of changed) if (contains(remaining, id)) first = this.#earlier(first, id)
    if (first === undefined) this.#deleted.seek(noIds)
    else this.#deleted.seek(this.#reverse ? { ...remaining, end: `${first}\0` } : { ...remaining, start: first })
  }

  /** Seeks past the keys that a large range delete has yet to remove. */
  #peekLive(view: View): Entry | undefined {
    const { remaining } = this
    for (;;) {
      const live = this.#live.peek(remaining)
      const range = live && this.#sources.overlay.rangeOver(this.#keyspace, live.id, view)
      if (range === undefined) return live
      if (this.#reverse) this.#live.seek({ start: remaining.start, end: range.start })
      else this.#live.seek(range.end === undefined ? noIds : { start: range.end, end: remaining.end })
    }
  }

  #earlier(a: string | undefined, b: string | undefined): string | undefined {
    if (a === undefined || b === undefined) return a ?? b
    return a < b === this.#reverse ? b : a
  }
}

/** One section of the table, read in chunks that grow while the table stays unchanged. */
class Chunks {
  readonly #read: (ids: IdRange, countMax: number) => Entry[]
  readonly #stored: StoredVersions
  #entries: Entry[] = []
  #index = 0
  #countMax: number
  #generation = -1

  constructor(stored: StoredVersions, first: KeySection, keyspace: number, reverse: boolean, expected: number) {
    this.#stored = stored
    this.#read = (ids, countMax) => stored.scan(first, keyspace, ids, reverse, countMax)
    this.#countMax = Math.max(1, Math.min(expected, chunkEntriesMax))
  }

  peek(remaining: IdRange): Entry | undefined {
    const isStale = this.#generation !== this.#stored.generation
    const isUsedUp = this.#index > 0 && this.#index === this.#entries.length
    if (isStale || isUsedUp) {
      if (!isStale) this.#countMax = Math.min(4 * this.#countMax, chunkEntriesMax)
      else if (this.#generation >= 0) this.#countMax = chunkEntriesMin
      this.#entries = this.#read(remaining, this.#countMax)
      this.#index = 0
      this.#generation = this.#stored.generation
    }
    return this.#entries[this.#index]
  }

  /** Restricts the scan to a part of the remaining ids, until the table changes. */
  seek(ids: IdRange): void {
    this.#entries = this.#read(ids, this.#countMax)
    this.#index = 0
  }

  take(): Version {
    return this.#entries[this.#index++].version
  }
}

/** If a bound is given both inclusively and exclusively, both apply. */
export function idsOf({ gt, gte, lt, lte }: Range): IdRange {
  const id = (key: Uint8Array | undefined, suffix: string): string[] =>
    key === undefined ? [] : [idOf(key, 0, key.length) + suffix]
  return {
    start: [...id(gte, ''), ...id(gt, '\0')].sort().at(-1) ?? '',
    end: [...id(lt, ''), ...id(lte, '\0')].sort()[0],
  }
}
