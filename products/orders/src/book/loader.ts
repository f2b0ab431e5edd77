/**
 * Loads a shard's order book from its store and, on a follower or a read-only store, keeps it up to date. The work is split into short
 * steps, so that a large book does not block the event loop.
 *
 * Invariant: while `pending` is set, nothing else uses the book's orders.
 */

import { hasCode, OrbitError, second } from '@orbitkv/base'
import type { Shard } from '@orbitkv/shard'
import type { InstrumentRules } from '../commands/rules.ts'
import { flushEntries, IndexWriter } from '../index/index-writer.ts'
import { Book } from './book.ts'
import type { Instrument } from './instruments.ts'
import { follow, loadOrders, type Steps } from './replay.ts'

const retryMs = 10 * second

export class Loader {
  book!: Book
  /** The load or update in progress, if any. After a failure, the rejected promise stays here until `tick` retries. */
  pending: Promise<void> | undefined
  /** Whether another replica or process writes the orders. */
  readonly follows: boolean
  readonly #shard: Shard
  readonly #rules: ReadonlyMap<string, InstrumentRules>
  readonly #onCurrent: (book: Book) => void
  #isWhole = false
  #retryAtMs = Number.POSITIVE_INFINITY

  /** `onCurrent` is called each time the book has caught up with the store. Unless it `follows`, that happens only once. */
  constructor(
    shard: Shard,
    rules: ReadonlyMap<string, InstrumentRules>,
    onCurrent: (book: Book) => void,
    isReadOnly = false,
  ) {
    this.follows = isReadOnly || shard.role === 'follower'
    this.#shard = shard
    this.#rules = rules
    this.#onCurrent = onCurrent
  }

  /**
   * The book, if it can be reused after the shard changes role (leader or follower). It must be fully loaded and hold
   * only committed state. If any instrument failed to load, the book is discarded so that the load is retried.
   */
  get reusable(): Book | undefined {
    const { book } = this
    const isCommitted = book.revision <= this.#shard.store.publishedRevision
    return this.#isWhole && isCommitted && book.instruments.unloaded.size === 0 ? book : undefined
  }

  /**
   * Brings the book `from` up to date, or loads a new one if it is undefined. `from` must hold only committed state.
   * The first step runs synchronously.
   */
  update(from: Book | undefined): void {
    const steps = this.#steps(from)
    if (!steps.next().done) this.#goOn(steps)
  }

  tick(): void {
    if (this.#shard.clock.monotonic() >= this.#retryAtMs) this.#goOn(this.#steps(undefined))
  }

  #goOn(steps: Steps): void {
    this.#retryAtMs = Number.POSITIVE_INFINITY
    this.pending = this.#finish(steps)
    this.pending.catch((error: unknown) => {
      this.#retryAtMs = this.#shard.clock.monotonic() + retryMs
      this.#shard.reportError(error)
    })
  }

  async #finish(steps: Steps): Promise<void> {
    const { clock, signal } = this.#shard
    try {
      for (let step: ReturnType<Steps['next']> | undefined; !step?.done; step = steps.next()) {
        await (step?.value instanceof Promise ? step.value : clock.turn())
        signal.throwIfAborted()
      }
      this.pending = undefined
    } finally {
      steps.return()
    }
  }

  *#steps(from: Book | undefined): Steps {
    this.#isWhole = from !== undefined
    if (from !== undefined) this.book = from
    while (!this.#isWhole || !(yield* follow(this.book))) {
      yield* this.#load()
      // A leader has nothing to catch up on, since only this service writes its orders. The log after the book's
      // revision may also not be visible to readers yet.
      if (!this.follows) break
    }
    this.#onCurrent(this.book)
  }

  *#load(): Steps {
    const { store } = this.#shard
    this.book = new Book(store.owner, this.#rules, { loadsOrders: false })
    this.#isWhole = false
    // A follower's store changes during the load, so it reads from a snapshot.
    const snapshot = this.follows ? store.snapshot({ name: 'orders' }) : undefined
    try {
      for (const step of loadOrders(this.book, snapshot?.revision, true)) {
        if (!this.follows && !(step instanceof Promise)) this.#indexLoaded(step!)
        yield step
      }
    } catch (error) {
      if (snapshot !== undefined && hasCode(error, 'engine.compacted')) return
      throw error
    } finally {
      snapshot?.close()
    }
    this.#isWhole = true
    for (const error of this.book.instruments.unloaded.values()) this.#shard.reportError(error)
  }

  /**
   * Flushes index entries during a load, to bound memory. Format version 1 has no stored index, so loading it creates
   * in-memory entries for all its finished orders.
   */
  #indexLoaded(instrument: Instrument): void {
    const shard = this.#shard
    if (instrument.index.recentCount < 4 * flushEntries) return
    try {
      shard.store.owner.beginTurn()
      new IndexWriter(this.book, instrument).flush(flushEntries)
      shard.commit().catch((error: unknown) => shard.reportError(error))
    } catch (error) {
      // Ignore a refused write, so that the orders of a full or read-only store can still be opened.
      if (!(error instanceof OrbitError)) throw error
    }
  }
}
