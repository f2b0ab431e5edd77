/**
 * An archive that does not sync its writes can lose recent ones, so the store keeps its own copy of the events for
 * `holdMs` after sending them. `Held` records when events were sent, to tell when that time has passed.
 *
 * The times are only in memory. A new leader resends all unarchived events, the archive deduplicates them, and the wait
 * starts again.
 */

import type { Instrument } from '../book/instruments.ts'

export class Held {
  /**
   * For each instrument, the last sequence number and the time of each send, oldest first. `sentBy` trims a list to the
   * sends of the last `holdMs` and one older send.
   */
  readonly #marks = new Map<Instrument, { sequence: number; atMs: number }[]>()

  /** The sequence number of the last event that has been sent to the archive. */
  sentUpTo(instrument: Instrument): number {
    return Math.max(instrument.counters.archived, this.#marks.get(instrument)?.at(-1)?.sequence ?? 0)
  }

  add(instrument: Instrument, sequence: number, atMs: number): void {
    if (!this.#marks.has(instrument)) this.#marks.set(instrument, [])
    this.#marks.get(instrument)!.push({ sequence, atMs })
  }

  /** Returns, for each instrument, the last sequence number that had been sent by `atMs`. Discards earlier marks. */
  sentBy(atMs: number): Map<Instrument, number> {
    const sequences = new Map<Instrument, number>()
    for (const [instrument, marks] of this.#marks) {
      if (!instrument.awaitsArchive) this.#marks.delete(instrument)
      const index = marks.findLastIndex((mark) => mark.atMs <= atMs)
      if (index < 0) continue
      marks.splice(0, index)
      sequences.set(instrument, marks[0]!.sequence)
    }
    return sequences
  }

  clear(): void {
    this.#marks.clear()
  }
}
