/**
 * The sixteen databases of SELECT. Each has its own keyspaces, collections and garbage collector (`GarbageCollector`). Commands are
 * unaware of this: they receive an `Owner` that maps to the right keyspaces.
 *
 * SWAPDB only changes which keyspaces belong to a database, by writing one record. Each database therefore has a storage
 * index (`storageIndex`), which equals its number until it is swapped. Index 0 holds the keys that the embedded API sees, and
 * commands access it through the store's own `Owner`, with no wrapper.
 *
 * Invariant: whenever a command runs, `call.owner` and `call.collections` belong to the database of `call.session`.
 */

import { type Change, copyValue, deleteRangeChange, Loads, putChange } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import type { Loader, Owner } from '@orbitkv/store'
import { Collections } from '../collections/collections.ts'
import type { CompactLimits } from '../collections/compact-limits.ts'
import { GarbageCollector } from '../collections/garbage-collector.ts'
import {
  databaseCount,
  databasesKeyspace,
  elementKeyspace,
  keyspaceAt,
  markerKeyspace,
} from '../collections/keyspaces.ts'
import type { Call } from './command.ts'
import { DatabaseOwner } from './database-owner.ts'
import type { Session } from './session.ts'

/** The state of one storage index. */
interface DatabaseState {
  /** The wrapper that maps keyspace numbers to this storage index. Index 0 needs none. */
  readonly mapped: DatabaseOwner | undefined
  readonly collections: Collections
  readonly collector: GarbageCollector
}

const swapMapKey = new Uint8Array(0)
const firstKey = new Uint8Array(0)

export class Databases {
  /** Called when a write to a key may allow a blocked client to be served. */
  onReady: (database: number, key: Uint8Array, start: number, end: number) => void = () => {}
  /** Called outside any command with the key of an expired collection. */
  onExpired: (database: number, key: Uint8Array) => void = () => {}
  /** The storage index of each database. A transaction that fails puts back the earlier array. */
  storageIndexes: readonly number[]
  readonly #compactLimits: CompactLimits
  readonly #isLeader: boolean
  readonly #store: Owner & Partial<Loader>
  readonly #clock: Clock
  readonly #states: (DatabaseState | undefined)[] = []
  /** The store, or the running transaction. */
  #base: Owner
  /**
   * What commands read and write through: `#base` inside the observer's wrapper, or `#base` itself if there is no
   * observer.
   */
  #top: Owner
  #observer: ((base: Owner) => Owner) | undefined

  constructor(owner: Owner, clock: Clock, compactLimits: CompactLimits, isLeader: boolean) {
    this.#compactLimits = compactLimits
    this.#isLeader = isLeader
    this.#store = owner
    this.#base = owner
    this.#top = owner
    this.#clock = clock
    this.storageIndexes = readSwapMap(owner)
    // Resume garbage collection that a shutdown interrupted, even if no client selects the database.
    for (let storageIndex = 0; storageIndex < databaseCount; storageIndex++) {
      if (storageIndex === 0 || owner.count(keyspaceAt(storageIndex, markerKeyspace)) > 0) this.#at(storageIndex)
    }
  }

  /** Binds a call to a session and to that session's database. */
  enter(call: Call, session: Session): void {
    const state = this.#at(this.storageIndexes[session.database])
    call.session = session
    call.owner = state.mapped ?? this.#top
    call.collections = state.collections
  }

  /** Returns the collections of a database. The caller must commit their pending changes. */
  collectionsOf(database: number): Collections {
    return this.#at(this.storageIndexes[database]).collections
  }

  ownerOf(database: number): Owner {
    return this.#at(this.storageIndexes[database]).mapped ?? this.#top
  }

  /** The store or the running transaction, with unmapped keyspace numbers. */
  get base(): Owner {
    return this.#base
  }

  /** Directs all reads and writes of commands to `base`. */
  set base(base: Owner) {
    this.#base = base
    this.#top = this.#observer?.(base) ?? base
    const top = this.#top
    for (const state of this.#states) {
      if (state === undefined) continue
      if (state.mapped === undefined) state.collections.pending.base = top
      else state.mapped.base = top
    }
  }

  /** Installs a wrapper around the store and around every transaction, to observe what commands do. Undefined removes it. */
  set observer(observer: ((base: Owner) => Owner) | undefined) {
    this.#observer = observer
    this.base = this.#base
  }

  get scansToCount(): boolean {
    return this.#store.scansToCount === true
  }

  get mayMiss(): boolean {
    return this.#store.mayMiss === true
  }

  /** Returns the number of the database that is currently stored at `storageIndex`. */
  databaseAt(storageIndex: number): number {
    return this.storageIndexes.indexOf(storageIndex)
  }

  /** Returns the keyspace that holds a database's keys. */
  keyspaceOf(database: number): number {
    return keyspaceAt(this.storageIndexes[database], 0)
  }

  /** Swaps the contents of two databases, atomically for all clients. */
  swap(one: number, other: number): void {
    const storageIndexes = this.storageIndexes.slice()
    storageIndexes[one] = this.storageIndexes[other]
    storageIndexes[other] = this.storageIndexes[one]
    this.#base.write([putChange(databasesKeyspace, swapMapKey, Uint8Array.from(storageIndexes))])
    this.storageIndexes = storageIndexes
  }

  /** Reloads the mapping from databases to storage indexes, which can be stale on a follower. */
  reread(): void {
    this.storageIndexes = readSwapMap(this.#base)
  }

  /** Reads the stored SWAPDB map, so that the store notices if a reply depends on an uncommitted swap. */
  touchMap(): void {
    this.#store.get(databasesKeyspace, swapMapKey, 0, 0)
  }

  /** Deletes every key of these databases, as one batch. */
  empty(databases: readonly number[]): void {
    const changes: Change[] = []
    const sizes = databases.map((database) => {
      const storageIndex = this.storageIndexes[database]
      return { storageIndex, keys: this.#base.count(keyspaceAt(storageIndex, 0)) }
    })
    // Delete the largest database last. In cache mode the store then has no other keys left, so it can reset its
    // eviction state in one step.
    for (const { storageIndex, keys } of sizes.sort((one, other) => one.keys - other.keys)) {
      const hasElements = this.#at(storageIndex).collections.any
      // A database without keys has no reachable elements. Garbage collection removes the unreachable ones.
      if (storageIndex !== 0 && keys === 0) continue
      for (const keyspace of hasElements ? [0, elementKeyspace, markerKeyspace] : [0]) {
        changes.push(deleteRangeChange(keyspaceAt(storageIndex, keyspace), firstKey))
      }
    }
    if (changes.length > 0) this.#base.write(changes)
  }

  /** Discards the pending changes of a failed command, in all databases. */
  drop(): void {
    for (const state of this.#states) state?.collections.pending.drop()
  }

  /** Wakes garbage collection after a collection was evicted from this storage index. */
  wakeCollector(storageIndex: number): void {
    this.#at(storageIndex).collector.scheduleAt(0)
  }

  stop(): void {
    for (const state of this.#states) state?.collector.stop()
  }

  #at(storageIndex: number): DatabaseState {
    // `enter` must never throw a miss, because it also cleans up after one. These few reads happen once.
    return this.#states[storageIndex] ?? Loads.outside(() => this.#open(storageIndex))
  }

  #open(storageIndex: number): DatabaseState {
    // These two use the store directly, because they reserve generation numbers and delete garbage outside any
    // transaction.
    const owner = storageIndex === 0 ? this.#store : new DatabaseOwner(this.#store, storageIndex)
    const mapped = storageIndex === 0 ? undefined : new DatabaseOwner(this.#top, storageIndex)
    const collections = new Collections(owner, this.#compactLimits, this.scansToCount)
    collections.pending.base = mapped ?? this.#top
    const collector = new GarbageCollector(owner, this.#clock)
    if (!this.#isLeader) collector.stop()
    collections.onMarker = (at) => collector.scheduleAt(at)
    collector.onExpired = (key) => this.onExpired(this.databaseAt(storageIndex), key)
    collections.onReady = (key, start, end) => this.onReady(this.databaseAt(storageIndex), key, start, end)
    const state = { mapped, collections, collector }
    this.#states[storageIndex] = state
    return state
  }
}

export function readSwapMap(owner: Owner): number[] {
  const record = owner.get(databasesKeyspace, swapMapKey, 0, 0)
  return record === undefined
    ? Array.from({ length: databaseCount }, (_, storageIndex) => storageIndex)
    : [...copyValue(record)]
}
