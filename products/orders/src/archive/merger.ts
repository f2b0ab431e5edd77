/**
 * Asks the archive to merge what each instrument has archived since its last merge. It runs on a shard's leader.
 *
 * No progress is stored. A new leader starts with the whole archive, and so finishes any merge that was interrupted.
 */

import type { Shard } from '@orbitkv/shard'
import type { Book } from '../book/book.ts'
import { type Instrument, putFormatMarker } from '../book/instruments.ts'
import type { Archive } from './archive.ts'
import { callArchive } from './archiver.ts'

export class Merger {
  readonly #shard: Shard
  readonly #book: Book
  readonly #archive: Archive
  readonly #intervalMs: number
  /** The sequence number up to which each instrument is merged. */
  readonly #merged = new WeakMap<Instrument, number>()
  #dueAtMs = 0
  #isMarked = false

  constructor(shard: Shard, book: Book, archive: Archive, intervalMs: number) {
    this.#shard = shard
    this.#book = book
    this.#archive = archive
    this.#intervalMs = intervalMs
  }

  isBehind(instrument: Instrument): boolean {
    return (this.#merged.get(instrument) ?? 0) < instrument.counters.archived
  }

  tick(): void {
    const { clock } = this.#shard
    if (clock.monotonic() < this.#dueAtMs) return
    this.#dueAtMs = Number.POSITIVE_INFINITY
    void this.#mergeAll().finally(() => {
      this.#dueAtMs = clock.monotonic() + this.#intervalMs
    })
  }

  /** An instrument that fails delays no other, and is tried again in the next pass. */
  async #mergeAll(): Promise<void> {
    const { signal } = this.#shard
    let failure: unknown
    for (const instrument of [...this.#book.instruments.stored()].filter((one) => this.isBehind(one))) {
      const after = this.#merged.get(instrument) ?? 0
      const last = instrument.counters.archived
      try {
        if (!this.#isMarked) await this.#mark()
        const range = { instrument: instrument.name, after, last }
        await callArchive(() => this.#archive.mergeBatches!(range, signal))
        this.#merged.set(instrument, last)
      } catch (error) {
        failure ??= error
      }
      if (signal.aborted) return
    }
    if (failure !== undefined) this.#shard.reportError(failure)
  }

  async #mark(): Promise<void> {
    const book = this.#book
    book.owner.beginTurn()
    book.write(() => putFormatMarker(book.batch))
    await this.#shard.commit()
    this.#isMarked = true
  }
}
