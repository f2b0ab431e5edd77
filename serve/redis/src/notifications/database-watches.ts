/**
 * Watches the keys of all databases through the store. This also reports changes that no command made, such as expiry.
 *
 * Events are delivered from a timer, because the store may report new changes in the middle of a command. The number
 * per turn is bounded, because flushing a database produces one event per key. If the store fails, the watches end and
 * nothing else is affected.
 */

import type { Keyspace } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import type { WatchEvent, Watcher, WatchOptions } from '@orbitkv/store'
import { databaseCount, keyspaceAt, redisKeyspace } from '../collections/keyspaces.ts'

export type OpenWatcher = (keyspace: Keyspace, options: WatchOptions, ready: () => void) => Watcher

export interface DatabaseWatchesOptions {
  readonly clock: Clock
  /** Opens a store watch. If undefined, no events are reported. */
  readonly watch: OpenWatcher | undefined
  /** Runs work outside a command, in the current turn of the command loop or in a new one. */
  readonly inTurn: (run: () => void) => void
  /** Receives the key changes of one storage index (databases.ts), in order. */
  readonly changed: (storageIndex: number, events: readonly WatchEvent[]) => void
  /** Called when some events have been lost. */
  readonly lost: (error: unknown) => void
}

const eventsPerTurn = 1000

export class DatabaseWatches {
  readonly #options: DatabaseWatchesOptions
  readonly #watchers = new Map<number, Watcher>()

  constructor(options: DatabaseWatchesOptions) {
    this.#options = options
  }

  /** Starts watching, unless already started. Errors: those of `Store.watcher`. */
  open(): void {
    if (this.#watchers.size > 0) return
    for (let storageIndex = 0; storageIndex < databaseCount; storageIndex++) this.#watch(storageIndex)
  }

  /** Restarts the watches from the current revision, dropping undelivered events. */
  restart(): void {
    this.close()
    for (let storageIndex = 0; storageIndex < databaseCount; storageIndex++) this.#watchAgain(storageIndex)
  }

  close(): void {
    for (const watcher of this.#watchers.values()) watcher.close()
    this.#watchers.clear()
  }

  #watch(storageIndex: number): void {
    const { clock, watch } = this.#options
    if (watch === undefined) return
    const ready = (): void => void clock.after(0, () => this.#take(storageIndex))
    this.#watchers.set(storageIndex, watch(keyspaceAt(storageIndex, redisKeyspace), {}, ready))
  }

  #take(storageIndex: number): void {
    const watcher = this.#watchers.get(storageIndex)
    if (watcher === undefined) return
    const { changed, clock, inTurn } = this.#options
    const events: WatchEvent[] = []
    let failure: unknown
    try {
      for (let event = watcher.take(); event !== undefined; event = watcher.take()) {
        events.push(event)
        if (events.length < eventsPerTurn) continue
        clock.after(0, () => this.#take(storageIndex))
        break
      }
    } catch (error) {
      failure = error
    }
    if (events.length > 0) inTurn(() => changed(storageIndex, events))
    if (failure !== undefined) this.#begin(storageIndex, watcher, failure)
  }

  /** Replaces a watch that ended unexpectedly. */
  #begin(storageIndex: number, ended: Watcher, failure: unknown): void {
    const { inTurn, lost } = this.#options
    ended.close()
    this.#watchers.delete(storageIndex)
    inTurn(() => lost(failure))
    this.#watchAgain(storageIndex)
  }

  #watchAgain(storageIndex: number): void {
    try {
      this.#watch(storageIndex)
    } catch {
      // The store has failed or closed, so there will be no more changes.
    }
  }
}
