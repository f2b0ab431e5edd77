/**
 * The overlay: changes that are in the log but not yet in the table, in log order. Reads consult it first.
 *
 * Only published changes move to the table, so truncating the log never has to undo a table write.
 */

import { countWhile } from '@orbitkv/base'
import type { IdRange } from './keys.ts'
import type { Version } from './version.ts'

/** The state that a read sees: changes up to a position and a revision. One of the two is infinite. */
export interface View {
  readonly position: number
  readonly revision: number
}

export const latestView: View = { position: Number.POSITIVE_INFINITY, revision: Number.POSITIVE_INFINITY }

export interface PendingVersion {
  readonly id: string
  readonly sequence: number
  readonly position: number
  readonly revision: number
  version: Version
  /** The version that it replaces, here or in the table. */
  previous: Version | undefined
  /** False until `previous` has been looked up in the table. Reads do not need it, so a logged batch applies without that. */
  isLinked: boolean
  /** The time of its batch, if the batch was complete when it was added. */
  time: number | undefined
  /** The key's previous change, while that is pending. */
  older: PendingVersion | undefined
  /** The value's offset in its log segment, if this process appended it. */
  logValueStart: number
}

/** A range delete that covers too many keys to keep a tombstone for each in memory. */
export interface PendingRange extends IdRange {
  readonly keyspace: number
  readonly sequence: number
  readonly position: number
  readonly revision: number
  /** The index of its record within the batch. */
  readonly index: number
}

export type Pending = PendingVersion | PendingRange

/** Up to this many new ids are inserted one by one. With more, the list is sorted again. */
const insertedMax = 16

/** The pending keys of one keyspace. They are sorted only when a range is read. */
class PendingKeys {
  readonly newest = new Map<string, PendingVersion>()
  #sorted: string[] | undefined
  #unsorted: string[] = []

  set(pending: PendingVersion): void {
    if (pending.older === undefined && this.#sorted !== undefined) this.#unsorted.push(pending.id)
    this.newest.set(pending.id, pending)
  }

  delete(id: string): void {
    this.newest.delete(id)
    this.#sorted = undefined
    this.#unsorted.length = 0
  }

  get sorted(): readonly string[] {
    const unsorted = this.#unsorted
    if (this.#sorted === undefined) this.#sorted = [...this.newest.keys()].sort()
    else if (unsorted.length === 0) return this.#sorted
    else if (unsorted.length > insertedMax) this.#sorted = this.#sorted.concat(unsorted).sort()
    else for (const id of unsorted) this.#sorted.splice(lowerBound(this.#sorted, id), 0, id)
    unsorted.length = 0
    return this.#sorted
  }
}

export class Overlay {
  readonly queue: Pending[] = []
  /** Keys and values of the pending versions and of those that they replace. */
  bytes = 0
  #ranges: PendingRange[] = []
  #spaces = new Map<number, PendingKeys>()
  #sequence = 0

  /** Whether any change of a keyspace is pending. */
  touches(keyspace: number): boolean {
    return this.#spaces.has(keyspace) || this.hasRange(keyspace)
  }

  hasRange(keyspace: number): boolean {
    return this.#ranges.length > 0 && this.#ranges.some((range) => range.keyspace === keyspace)
  }

  get firstRange(): PendingRange | undefined {
    return this.#ranges[0]
  }

  keyspaces(): Iterable<number> {
    return this.#spaces.keys()
  }

  find(keyspace: number, id: string, view: View): PendingVersion | undefined {
    let pending = this.#spaces.get(keyspace)?.newest.get(id)
    while (pending !== undefined && !sees(view, pending)) pending = pending.older
    return pending
  }

  /** A key's version after the pending range deletes that follow it. `pending` is absent for a version from the table. */
  afterRanges(id: string, version: Version | undefined, pending: Pending | undefined, view: View): Version | undefined {
    if (this.#ranges.length === 0 || version?.kind !== 'put') return version
    for (const range of this.#ranges) {
      const covers = range.keyspace === version.keyspace && contains(range, id)
      if (covers && range.sequence > (pending?.sequence ?? 0) && sees(view, range))
        return version.deletedAt(range.revision)
    }
    return version
  }

  /** A pending range delete of a view that covers a key, and so hides its version in the table. */
  rangeOver(keyspace: number, id: string, view: View): PendingRange | undefined {
    if (this.#ranges.length === 0) return undefined
    return this.#ranges.find((range) => range.keyspace === keyspace && contains(range, id) && sees(view, range))
  }

  /** The first pending id of a range, in the direction of a scan. */
  first(keyspace: number, ids: IdRange, reverse: boolean): string | undefined {
    const sorted = this.#spaces.get(keyspace)?.sorted
    if (sorted === undefined) return undefined
    const { start, end } = ids
    const id =
      sorted[reverse ? (end === undefined ? sorted.length : lowerBound(sorted, end)) - 1 : lowerBound(sorted, start)]
    return id !== undefined && contains(ids, id) ? id : undefined
  }

  add(id: string, position: number, version: Version, previous: Version | undefined): PendingVersion {
    const keys = this.#keysOf(version.keyspace)
    const { revision } = version
    const older = keys.newest.get(id)
    const sequence = ++this.#sequence
    const pending: PendingVersion = {
      id,
      sequence,
      position,
      revision,
      version: version.keep(),
      previous: previous?.keep(),
      isLinked: true,
      time: undefined,
      older,
      logValueStart: 0,
    }
    keys.set(pending)
    this.queue.push(pending)
    this.bytes += bytesOf(pending)
    return pending
  }

  link(pending: PendingVersion, previous: Version | undefined): void {
    pending.previous = previous?.keep()
    pending.isLinked = true
    this.bytes += previous?.valueBytes ?? 0
  }

  addRange(range: Omit<PendingRange, 'sequence'>): void {
    const pending = { ...range, sequence: ++this.#sequence }
    this.queue.push(pending)
    this.#ranges.push(pending)
  }

  /** The number of changes up to a position. */
  countUpTo(position: number): number {
    return countWhile(this.queue.length, (index) => this.queue[index].position <= position)
  }

  /** Removes the oldest changes, which the table now holds. */
  shift(count: number): void {
    const removed = this.queue.splice(0, count)
    if (this.queue.length <= count) {
      this.#rebuild()
      return
    }
    const firstKept = this.queue[0].sequence
    for (const pending of removed) {
      if (isRange(pending)) this.#ranges.shift()
      else if (this.find(pending.version.keyspace, pending.id, latestView) === pending) this.#forget(pending)
      else this.bytes -= bytesOf(pending)
    }
    for (const kept of this.queue) {
      if (!isRange(kept) && kept.older !== undefined && kept.older.sequence < firstKept) kept.older = undefined
    }
  }

  /** Removes the changes after a position. */
  truncateAfter(position: number): void {
    while ((this.queue.at(-1)?.position ?? 0) > position) {
      const pending = this.queue.pop() as Pending
      if (isRange(pending)) this.#ranges.pop()
      else if (pending.older === undefined) this.#forget(pending)
      else {
        this.#spaces.get(pending.version.keyspace)?.newest.set(pending.id, pending.older)
        this.bytes -= bytesOf(pending)
      }
    }
  }

  /** The table has dropped a key's tombstone, so the key's first pending change replaces nothing. */
  forgetTombstone(keyspace: number, id: string): void {
    let pending = this.find(keyspace, id, latestView)
    while (pending?.older !== undefined) pending = pending.older
    if (pending !== undefined) pending.previous = undefined
  }

  #keysOf(keyspace: number): PendingKeys {
    let keys = this.#spaces.get(keyspace)
    if (keys === undefined) {
      keys = new PendingKeys()
      this.#spaces.set(keyspace, keys)
    }
    return keys
  }

  /** Makes new maps for the queue. A lasting `Map` would keep its removed versions until a full collection, as `InFlightMap` explains. */
  #rebuild(): void {
    this.#spaces = new Map()
    this.#ranges = this.queue.filter(isRange)
    this.bytes = 0
    for (const pending of this.queue) {
      if (isRange(pending)) continue
      const keys = this.#keysOf(pending.version.keyspace)
      pending.older = keys.newest.get(pending.id)
      keys.set(pending)
      this.bytes += bytesOf(pending)
    }
  }

  #forget(pending: PendingVersion): void {
    const { keyspace } = pending.version
    const keys = this.#spaces.get(keyspace) as PendingKeys
    keys.delete(pending.id)
    if (keys.newest.size === 0) this.#spaces.delete(keyspace)
    this.bytes -= bytesOf(pending)
  }
}

export function isRange(pending: Pending): pending is PendingRange {
  return 'start' in pending
}

/** Whether a change replaces a version of its key. Until it is linked, its own lineage tells. */
export function replacesAny({ isLinked, previous, version }: PendingVersion): boolean {
  return isLinked ? previous !== undefined : version.previousRevision > 0
}

/** Whether a change replaces a put. For a delete that is not linked, this is an estimate. */
export function replacesPut(pending: PendingVersion): boolean {
  if (pending.isLinked) return pending.previous?.kind === 'put'
  return pending.version.kind === 'put' ? pending.version.version > 1 : replacesAny(pending)
}

export function sees(view: View, { position, revision }: Pending): boolean {
  return position <= view.position && revision <= view.revision
}

export function contains({ start, end }: IdRange, id: string): boolean {
  return id >= start && (end === undefined || id < end)
}

function bytesOf({ version, previous }: PendingVersion): number {
  return version.keyBytes + version.valueBytes + (previous?.valueBytes ?? 0)
}

function lowerBound(sorted: readonly string[], id: string): number {
  return countWhile(sorted.length, (index) => sorted[index] < id)
}
