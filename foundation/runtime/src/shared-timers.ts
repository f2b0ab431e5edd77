/**
 * Timers for timeouts, which are many, have few different delays, and are nearly always cancelled. All those of one delay share
 * one timer of the clock, which is set for the oldest. None keeps the process alive.
 */

import type { Clock, Timer } from './clock.ts'

/** A member of the ring of one delay, whose order is that of the due times. A `Set` would keep its dead members, as `InFlightMap` explains. */
class Entry implements Timer {
  previous: Entry = this
  next: Entry = this
  readonly dueMs: number
  readonly run: () => void

  constructor(dueMs: number, run: () => void) {
    this.dueMs = dueMs
    this.run = run
  }

  cancel(): void {
    this.previous.next = this.next
    this.next.previous = this.previous
    this.previous = this.next = this
  }
}

export class SharedTimers {
  readonly #clock: Pick<Clock, 'monotonic' | 'after'>
  /** The head of each ring, by its delay. A head is no timer. */
  readonly #rings = new Map<number, Entry>()

  constructor(clock: Pick<Clock, 'monotonic' | 'after'>) {
    this.#clock = clock
  }

  after(delayMs: number, run: () => void): Timer {
    const entry = new Entry(this.#clock.monotonic() + delayMs, run)
    const head = this.#rings.get(delayMs) ?? this.#open(delayMs)
    entry.next = head
    entry.previous = head.previous
    head.previous.next = entry
    head.previous = entry
    return entry
  }

  #open(delayMs: number): Entry {
    const head = new Entry(Infinity, () => this.#runDue(head, delayMs))
    this.#rings.set(delayMs, head)
    this.#clock.after(delayMs, head.run)
    return head
  }

  #runDue(head: Entry, delayMs: number): void {
    const nowMs = this.#clock.monotonic()
    try {
      for (let oldest = head.next; oldest.dueMs <= nowMs; oldest = head.next) {
        oldest.cancel()
        oldest.run()
      }
    } finally {
      if (head.next === head) this.#rings.delete(delayMs)
      else this.#clock.after(Math.max(1, Math.ceil(head.next.dueMs - nowMs)), head.run)
    }
  }
}
