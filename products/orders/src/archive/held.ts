/**
 * Tracks what was sent, and when, to an archive that does not sync its writes. This state is only in memory: a new
 * leader resends everything, the archive deduplicates it, and the wait starts again.
 */

import type { Instrument } from '../instruments.ts'

export class Held {
  /**
   * What was sent and when, oldest first. An instrument has at most one mark for each round within `holdMs`, and one older
   * mark.
   */
  readonly #marks = new Map<Instrument, { sequence: number; atMs: number }[]>()

  /** The last event that has been sent. */
  sentUpTo(instrument: Instrument): number {
    return Math.max(instrument.counters.archived, this.#marks.get(instrument)?.at(-1)?.sequence ?? 0)
  }

  add(instrument: Instrument, sequence: number, atMs: number): void {
    if (!this.#marks.has(instrument)) this.#marks.set(instrument, [])
    this.#marks.get(instrument)!.push({ sequence, atMs })
  }

  /** For each instrument, the last event that had been sent by this time. */
  sentBy(atMs: number): Map<Instrument, number> {
    const sequences = new Map<Instrument, number>()
    for (const [instrument, marks] of this.#marks) {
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
