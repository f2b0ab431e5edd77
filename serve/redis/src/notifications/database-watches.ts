/**
 * The changes of the keys of all databases as the store's watches tell them: what no command did, such as a key whose time was over, among them.
 *
 * What must hold: they are handed out in turns of their own, since a batch may be published in the middle of one, and so many at a time that
 * the loop turns on: to empty a database is as many changes as it had keys. A store that has failed changes no more, and ends nothing but this.
 */

import type { Keyspace } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import type { WatchEvent, Watcher, WatchOptions } from '@orbitkv/store'
import { databaseCount, keyspaceAt, redisKeyspace } from '../collections/keyspaces.ts'

export type OpenWatcher = (keyspace: Keyspace, options: WatchOptions, ready: () => void) => Watcher

export interface DatabaseWatchesOptions {
  readonly clock: Clock
  /** Of the store; without it nothing is told. */
  readonly watch: OpenWatcher | undefined
  /** Runs something outside of commands, as a turn of its own or within the one that is open. */
  readonly inTurn: (run: () => void) => void
  /** Changes of the keys at a place (databases.ts), in order. */
  readonly changed: (place: number, events: readonly WatchEvent[]) => void
  /** Some will not be told. */
  readonly lost: (error: unknown) => void
}

const eventsPerTurn = 1000

export class DatabaseWatches {
  readonly #options: DatabaseWatchesOptions
  readonly #watchers = new Map<number, Watcher>()

  constructor(options: DatabaseWatchesOptions) {
    this.#options = options
  }

  /** From now on, if not already. Errors: those of `Store.watcher`. */
  open(): void {
    if (this.#watchers.size > 0) return
    for (let place = 0; place < databaseCount; place++) this.#watch(place)
  }

  /** As if opened now: what has not been handed out yet never is. */
  restart(): void {
    this.close()
    for (let place = 0; place < databaseCount; place++) this.#watchAgain(place)
  }

  close(): void {
    for (const watcher of this.#watchers.values()) watcher.close()
    this.#watchers.clear()
  }

  #watch(place: number): void {
    const { clock, watch } = this.#options
    if (watch === undefined) return
    const ready = (): void => void clock.after(0, () => this.#take(place))
    this.#watchers.set(place, watch(keyspaceAt(place, redisKeyspace), {}, ready))
  }

  #take(place: number): void {
    const watcher = this.#watchers.get(place)
    if (watcher === undefined) return
    const { changed, clock, inTurn } = this.#options
    const events: WatchEvent[] = []
    let failure: unknown
    try {
      for (let event = watcher.take(); event !== undefined; event = watcher.take()) {
        events.push(event)
        if (events.length < eventsPerTurn) continue
        clock.after(0, () => this.#take(place))
        break
      }
    } catch (error) {
      failure = error
    }
    if (events.length > 0) inTurn(() => changed(place, events))
    if (failure !== undefined) this.#begin(place, watcher, failure)
  }

  /** Begins anew where a watch has ended before its time. */
  #begin(place: number, ended: Watcher, failure: unknown): void {
    const { inTurn, lost } = this.#options
    ended.close()
    this.#watchers.delete(place)
    inTurn(() => lost(failure))
    this.#watchAgain(place)
  }

  #watchAgain(place: number): void {
    try {
      this.#watch(place)
    } catch {
      // The store has failed, or is closed: nobody changes it any more.
    }
  }
}
