/**
 * A cached copy of the cluster's records, and compare-and-swap on them.
 *
 * The copy may be stale at any time: safety comes from `swap`. While the coordinator is down, empty, holds another
 * cluster or was restored to older records, the last good copy stays in use.
 *
 * A watch keeps the copy current. An unbroken watch proves that the coordinator's history has not been replaced, so a
 * refresh reads only the changes. A restart, restore or compaction of etcd can break the watch, and the next refresh
 * then reads all records.
 */

import { Mutex, messageOf } from '@orbitkv/base'
import { type Coordinator, type Entry, type Listing, testSwap } from './coordinator.ts'
import { coordinatorErrors } from './errors.ts'
import { type ClusterRecord, decodeRecord, encodeRecord, isOlder, type Kind, type Records } from './records.ts'

interface Cached extends Entry {
  /** Undefined for a deletion, and for a kind that this release does not know. */
  readonly record: Records[Kind] | undefined
}

/** `keys` lists the changed keys, and is empty if only `completeRevision` rose. If absent, any key may have changed. */
type Listener = (keys?: readonly string[]) => void

const updateAttemptsMax = 20
const deletionLeaseMs = 60_000
const clusterKey = 'cluster/config'

export class Metadata {
  /** Once set, `refresh` refuses the records of any other cluster. */
  clusterId: string | undefined
  /** Why the last refresh refused the coordinator's records. While it is set, `swap` writes nothing. */
  refusal: Error | undefined
  /** Counts the full reads of all records. Each full read forgets the deletions before it. */
  generation = 0
  /** The copy has every change up to this revision. */
  completeRevision = 0
  readonly #coordinator: Coordinator
  readonly #listeners = new Set<Listener>()
  /** The exact text that each record was read from. */
  readonly #texts = new WeakMap<object, string>()
  /** The results of `all`, until a record of their kind changes. */
  readonly #byKind = new Map<string, ReadonlyMap<string, Records[Kind]>>()
  #cache = new Map<string, Cached>()
  /** The records that the node knew before the first refresh, as given to `neverGoBack`. */
  #remembered: Map<string, Pick<Cached, 'record'>> | undefined
  /** The highest revision seen. */
  #revision = 0
  readonly #refreshes = new Mutex()
  #nextRefresh: Promise<void> | undefined
  #cancelWatch: (() => void) | undefined

  constructor(coordinator: Coordinator) {
    this.#coordinator = coordinator
  }

  get cluster(): ClusterRecord | undefined {
    // Routing reads this for every command, and `get` would build and hash the key each time.
    return this.#cache.get(clusterKey)?.record as ClusterRecord | undefined
  }

  get isWatching(): boolean {
    return this.#cancelWatch !== undefined
  }

  get<K extends Kind>(kind: K, name: string | number): Records[K] | undefined {
    return this.#cache.get(`${kind}/${name}`)?.record as Records[K] | undefined
  }

  /** The records of one kind by name, in name order. Returns the same map for as long as none of them can have changed. */
  all<K extends Kind>(kind: K): ReadonlyMap<string, Records[K]> {
    if (!this.#byKind.has(kind)) {
      const prefix = `${kind}/`
      const found: [string, Records[Kind]][] = []
      for (const [key, { record }] of this.#cache) {
        if (record !== undefined && key.startsWith(prefix)) found.push([key.slice(prefix.length), record])
      }
      this.#byKind.set(kind, new Map(found.sort(([a], [b]) => (a < b ? -1 : 1))))
    }
    return this.#byKind.get(kind) as ReadonlyMap<string, Records[K]>
  }

  /** Makes `refresh` refuse any record that is older than its entry in `known`, or than a version seen since. */
  neverGoBack(known: Iterable<readonly [key: string, record: Records[Kind]]>): void {
    this.#remembered = new Map(Array.from(known, ([key, record]) => [key, { record }]))
  }

  onChange(listener: Listener): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Lists the copy as a coordinator would. If `after` is a revision of this generation, deletions are included. */
  listing(after?: number): Listing {
    const entries: Entry[] = []
    let count = 0
    for (const { key, value, revision } of this.#cache.values()) {
      if (value !== undefined) count++
      if (after === undefined ? value !== undefined : revision > after) entries.push({ key, value, revision })
    }
    return { entries, revision: this.completeRevision, count: after === undefined ? undefined : count }
  }

  /** Resolves once the copy includes every change made before this call. */
  refresh(): Promise<void> {
    this.#nextRefresh ??= this.#refreshes.run(() => {
      this.#nextRefresh = undefined
      return this.#load()
    })
    return this.#nextRefresh
  }

  /** Refreshes, then follows changes until the watch breaks. */
  async watch(): Promise<void> {
    try {
      await this.refresh()
    } finally {
      this.unwatch()
    }
    const onEntries = (entries: readonly Entry[]): void => {
      try {
        // Only leased keys are ever deleted. Anything else means that the coordinator is being wiped.
        if (entries.some(({ key, value }) => value === undefined && !key.startsWith('live/'))) this.unwatch()
        else this.#apply(entries)
        if (this.isWatching) this.#completeTo(entries.reduce((last, { revision }) => Math.max(last, revision), 0))
      } catch {
        // The next refresh reports the invalid record.
        this.unwatch()
      }
    }
    this.#cancelWatch = this.#coordinator.watch(this.completeRevision, onEntries, () => this.unwatch())
  }

  unwatch(): void {
    this.#cancelWatch?.()
    this.#cancelWatch = undefined
  }

  /** Replaces `expected`, which came from `get` or `swap`. On a mismatch it refreshes and returns undefined. */
  async swap<K extends Kind>(
    kind: K,
    name: string | number,
    expected: Records[K] | undefined,
    record: Records[K],
    lease?: string,
  ): Promise<Records[K] | undefined> {
    if (this.refusal !== undefined) throw this.refusal
    const key = `${kind}/${name}`
    const value = encodeRecord(record)
    const revision = await this.#coordinator.swap({
      key,
      expected: expected && this.#texts.get(expected),
      value,
      lease,
    })
    if (revision === undefined) {
      await this.refresh()
      return undefined
    }
    this.#apply([{ key, value, revision }])
    this.#texts.set(record, value)
    return record
  }

  /** Deletes a directory's counter, unless it has just changed. A coordinator deletes keys only with their lease. */
  async deleteCounter(directory: string): Promise<void> {
    const counter = this.get('counters', directory)
    if (counter === undefined) return
    const lease = await this.#coordinator.grant(deletionLeaseMs)
    await this.swap('counters', directory, counter, counter, lease)
    await this.#coordinator.revoke(lease)
  }

  /** Throws `coordinator.too_large` unless the coordinator would take this record, also with `spareBytes` more. */
  async assertRoom(key: string, record: Records[Kind], spareBytes: number): Promise<void> {
    const bytes = Buffer.byteLength(encodeRecord(record))
    await this.#coordinator.swap({ ...testSwap, value: ' '.repeat(bytes + spareBytes) }).catch((error: unknown) => {
      throw /too large|larger than max/.test(messageOf(error))
        ? coordinatorErrors.too_large({ key, bytes }, error)
        : error
    })
  }

  /** Retries `swap` until it succeeds. `change` may run several times, and may see its own earlier result. */
  async update<K extends Kind>(
    kind: K,
    name: string | number,
    change: (record: Records[K] | undefined) => Records[K],
  ): Promise<Records[K]> {
    for (let attempt = 0; attempt < updateAttemptsMax; attempt++) {
      const current = this.get(kind, name)
      const written = await this.swap(kind, name, current, change(current))
      if (written !== undefined) return written
    }
    throw coordinatorErrors.contended({ key: `${kind}/${name}`, attempts: updateAttemptsMax })
  }

  async #load(): Promise<void> {
    const revisionBefore = this.#revision
    const watch = this.#cancelWatch
    const existing = new Set<string>()
    for (const { key, value } of this.#cache.values()) if (value !== undefined) existing.add(key)
    let listing = await this.#coordinator.list(watch && this.completeRevision)
    if (listing.count !== undefined) {
      if (watch === this.#cancelWatch && listing.revision >= revisionBefore && this.#merge(listing, existing)) return
      listing = await this.#coordinator.list()
    }
    this.#replace(listing, revisionBefore)
  }

  /**
   * Applies a listing of changes. `existing` holds the keys that existed when the listing was requested. Returns false
   * if a full listing is needed.
   */
  #merge({ entries, revision, count }: Listing, existing: Set<string>): boolean {
    for (const { key, value } of entries) {
      // The cluster record decides whether the others are accepted.
      if (key === clusterKey && value !== this.#cache.get(key)?.value) return false
      if (value === undefined) existing.delete(key)
      else existing.add(key)
    }
    // A deletion that the watch has yet to report shows only as a missing key.
    if (existing.size !== count) return false
    for (const cached of this.#cache.values())
      if (cached.value !== undefined && cached.revision <= revision && !existing.has(cached.key)) return false
    this.#apply(entries)
    if (this.isWatching) this.#completeTo(revision)
    return this.isWatching
  }

  #replace({ entries, revision }: Listing, revisionBefore: number): void {
    const cache = new Map(entries.map((entry) => [entry.key, this.#decode(entry)]))
    const wasRestored = revision < revisionBefore
    if (!wasRestored) for (const [key, cached] of this.#cache) if (cached.revision > revision) cache.set(key, cached)
    this.refusal = this.#refuse(cache)
    if (this.refusal !== undefined) {
      this.unwatch()
      throw this.refusal
    }
    this.#remembered?.clear()
    if (wasRestored) {
      // The coordinator was restored or replaced, so earlier revisions mean nothing.
      this.unwatch()
      this.#revision = revision
    } else this.#revision = Math.max(this.#revision, revision)
    this.#cache = cache
    this.#byKind.clear()
    this.generation++
    this.completeRevision = revision
    for (const listener of this.#listeners) listener()
  }

  #completeTo(revision: number): void {
    if (revision <= this.completeRevision) return
    this.completeRevision = revision
    this.#revision = Math.max(this.#revision, revision)
    for (const listener of this.#listeners) listener([])
  }

  #refuse(listed: ReadonlyMap<string, Cached>): Error | undefined {
    const cluster = listed.get(clusterKey)?.record as ClusterRecord | undefined
    const found = cluster?.id
    if (this.clusterId !== undefined && found !== this.clusterId) {
      return coordinatorErrors[found === undefined ? 'state_lost' : 'wrong_cluster']({ cluster: this.clusterId, found })
    }
    // A recovery takes its epochs from the replicas. An epoch that only this copy knows was never used.
    const isRecovered = (cluster?.recoveries ?? 0) > (this.cluster?.recoveries ?? 0)
    for (const [key, known] of [...(this.#remembered ?? []), ...this.#cache]) {
      if (isRecovered && key.startsWith('shards/')) continue
      if (this.#goesBack(key, listed.get(key), known))
        return coordinatorErrors.outdated({ known: `this node's ${key}` })
    }
    return undefined
  }

  #goesBack(key: string, found: Cached | undefined, known: Pick<Cached, 'record'> | undefined): boolean {
    return this.#remembered !== undefined && isOlder(key.split('/', 1)[0] as Kind, found?.record, known?.record)
  }

  #apply(entries: readonly Entry[]): void {
    const fresh = entries.filter(
      ({ key, revision }) => revision > Math.max(this.completeRevision, this.#cache.get(key)?.revision ?? 0),
    )
    for (const entry of fresh) {
      const decoded = this.#decode(entry)
      if (this.#goesBack(entry.key, decoded, this.#cache.get(entry.key))) {
        // The next refresh reports the outdated record.
        this.unwatch()
        break
      }
      this.#cache.set(entry.key, decoded)
      this.#byKind.delete(entry.key.split('/', 1)[0])
      this.#revision = Math.max(this.#revision, entry.revision)
    }
    const keys = fresh.map(({ key }) => key)
    if (keys.length > 0) for (const listener of this.#listeners) listener(keys)
  }

  #decode({ key, value, revision }: Entry): Cached {
    if (value === undefined) return { key, value, revision, record: undefined }
    const record = decodeRecord(key, value)
    if (record !== undefined) this.#texts.set(record, value)
    return { key, value, revision, record }
  }
}
