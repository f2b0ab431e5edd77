/** Reads over the overlay and the table. engine.ts extends this class with the log and with maintenance. */

import { Random } from '@orbitkv/base'
import {
  type At,
  copyKey,
  engineErrors,
  type Fault,
  handOut,
  type Keyspace,
  Loads,
  latest,
  noTiering,
  published,
  type Range,
  type RecordView,
  randomKey,
  readAsync,
  scanAsync,
  steppedKeysMax,
  type Tiering,
} from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import { link } from './applier.ts'
import { idOf, section } from './keys.ts'
import {
  isRange,
  latestView,
  Overlay,
  type Pending,
  type PendingVersion,
  replacesPut,
  sees,
  type View,
} from './overlay.ts'
import { idsOf, Scan, type Sources } from './scan.ts'
import type { StoredVersions } from './stored.ts'

export interface TableStateOptions {
  readonly path: string
  readonly clock: Clock
  readonly stored: StoredVersions
}

export class TableState implements Sources {
  appendedPosition = 0
  appendedRevision = 0
  appendedTime = 0
  publishedPosition = 0
  publishedRevision = 0
  publishedTime = 0
  oldestRevision = 0
  readonly stored: StoredVersions
  readonly overlay = new Overlay()
  tiering: Tiering = noTiering
  /** The log corruption that stopped the replay. The newest state is then unknown, and reads of it fail. */
  gap: Fault | undefined
  protected closed = false
  readonly #options: TableStateOptions

  constructor(options: TableStateOptions) {
    this.#options = options
    this.stored = options.stored
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at: At = published): RecordView | undefined {
    const { stored, overlay } = this
    const view = this.#viewOf(at)
    const id = overlay.touches(keyspace) ? idOf(key, start, end) : ''
    const pending = overlay.find(keyspace, id, view)
    let version = pending?.version
    if (version === undefined) {
      version =
        view.revision >= stored.meta.revision
          ? stored.find(section.live, keyspace, key, start, end)
          : stored.rewind(stored.newest(keyspace, key, start, end), view.revision)
    }
    version = overlay.afterRanges(id, version, pending, view)
    return version?.kind === 'put' ? handOut(version, this.tiering) : undefined
  }

  gatherMiss(keyspace: Keyspace, key: Uint8Array, start: number, end: number): boolean {
    this.assertOpen()
    const { stored, overlay } = this
    if (overlay.touches(keyspace) && overlay.find(keyspace, idOf(key, start, end), latestView)) return false
    const loaded = stored.startLoad(keyspace, key, start, end)
    if (loaded !== undefined) Loads.gatherMiss(loaded)
    return loaded !== undefined
  }

  get mayMiss(): boolean {
    return this.stored.table.mayMiss === true
  }

  deletedAt(keyspace: Keyspace, key: Uint8Array, at: At = latest): number | undefined {
    const { stored, overlay } = this
    const view = this.#viewOf(at)
    const id = idOf(key, 0, key.length)
    const pending = overlay.find(keyspace, id, view)
    const seen = pending?.version ?? stored.rewind(stored.newest(keyspace, key, 0, key.length), view.revision)
    const version = overlay.afterRanges(id, seen, pending, view)
    return version === undefined || version.kind === 'put' ? undefined : version.revision
  }

  /** Tables ignore the prefetch hint. */
  prefetch(): void {}

  getAsync(keyspace: Keyspace, key: Uint8Array, at?: At): Promise<RecordView | undefined> {
    return readAsync(this, keyspace, key, at)
  }

  range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    this.#viewOf(range.at ?? published)
    return this.#records(this.#scan(keyspace, range), range)
  }

  rangeAsync(keyspace: Keyspace, range: Range): AsyncIterable<RecordView> {
    return scanAsync(this, this.#options.clock, keyspace, range)
  }

  /** Constant time for a whole keyspace at a recent state; otherwise it scans the range. */
  count(keyspace: Keyspace, range: Range): number {
    const { start, end } = idsOf(range)
    const { at = published, offset = 0, limit = Number.POSITIVE_INFINITY } = range
    const view = this.#viewOf(at)
    const isRecent = view.revision >= this.stored.meta.revision && !this.overlay.hasRange(keyspace)
    let count = 0
    if (start === '' && end === undefined && isRecent) {
      count = this.#liveCount(keyspace, view)
    } else {
      const scan = new Scan(this, keyspace, { start, end }, false, offset + limit)
      while (count < offset + limit && scan.next(view) !== undefined) count++
    }
    return Math.max(0, Math.min(count - offset, limit))
  }

  /** Exactly uniform in a small keyspace, and approximately so in a large one. */
  sample(keyspace: Keyspace, fraction: number): RecordView | undefined {
    const count = this.#liveCount(keyspace, latestView)
    if (count <= steppedKeysMax && !this.overlay.hasRange(keyspace)) {
      const [record] = this.range(keyspace, { offset: Math.floor(fraction * count), limit: 1, at: latest })
      return record
    }
    const read = (range: Range): Uint8Array[] => Array.from(this.range(keyspace, { ...range, at: latest }), copyKey)
    const key = randomKey(read, new Uint8Array(0), count, new Random(fraction * 2 ** 32))
    return key && this.get(keyspace, key, 0, key.length, latest)
  }

  keyspaces(): Keyspace[] {
    const stored = Object.keys(this.stored.meta.keyspaces).map(Number)
    return [...new Set([...stored, ...this.overlay.keyspaces()])].sort((a, b) => a - b)
  }

  /** Live keys that the overlay adds to a keyspace, or to all. It leaves out large range deletes. */
  protected pendingGrowth(view: View, keyspace?: Keyspace): number {
    if (keyspace !== undefined && !this.overlay.touches(keyspace)) return 0
    let growth = 0
    for (const pending of this.overlay.queue) {
      if (!sees(view, pending)) break
      if (isRange(pending) || (keyspace !== undefined && pending.version.keyspace !== keyspace)) continue
      growth += Number(pending.version.kind === 'put') - Number(replacesPut(pending))
    }
    return growth
  }

  protected assertOpen(): void {
    if (this.closed) throw engineErrors.closed({ path: this.#options.path })
  }

  protected assertKept(revision: number): void {
    if (revision < this.oldestRevision) {
      throw engineErrors.compacted({ what: 'revision', asked: revision, oldest: this.oldestRevision })
    }
    if (revision > this.publishedRevision)
      throw engineErrors.not_yet({ asked: revision, newest: this.publishedRevision })
  }

  #liveCount(keyspace: Keyspace, view: View): number {
    const { stored, overlay } = this
    if (overlay.touches(keyspace) && !overlay.hasRange(keyspace)) {
      const isUnsure = (pending: Pending): pending is PendingVersion =>
        !isRange(pending) &&
        !pending.isLinked &&
        pending.version.kind !== 'put' &&
        pending.version.keyspace === keyspace
      link(this, overlay.queue.filter(isUnsure))
    }
    return (stored.meta.keyspaces[keyspace]?.live ?? 0) + this.pendingGrowth(view, keyspace)
  }

  #viewOf(at: At): View {
    this.assertOpen()
    if (this.gap !== undefined && (at < 0 || at >= this.appendedRevision)) throw engineErrors.corrupt({ ...this.gap })
    if (at === latest) return latestView
    if (at === published) return { position: this.publishedPosition, revision: latestView.revision }
    this.assertKept(at)
    return { position: latestView.position, revision: at }
  }

  #scan(keyspace: Keyspace, range: Range): Scan {
    const expected = range.limit ?? range.expected
    const entries = expected === undefined ? undefined : expected + (range.offset ?? 0)
    return new Scan(this, keyspace, idsOf(range), range.reverse ?? false, entries)
  }

  *#records(scan: Scan, { at = published, offset = 0, limit = Number.POSITIVE_INFINITY }: Range): Iterable<RecordView> {
    for (let index = 0; index < offset + limit; index++) {
      const entry = scan.next(this.#viewOf(at))
      if (entry === undefined) return
      if (index >= offset) yield handOut(entry.version, this.tiering) as RecordView
    }
  }
}
