/**
 * Long polls that wait for an instrument's next event, optionally for one user only. A poll lasts a few seconds at
 * most.
 *
 * A poll for one user is not woken by other users' events, and its caller can skip them without reading them.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { orderOf, sequenceOf } from './chunks.ts'
import { TextInput } from './draft.ts'
import { ordersErrors } from './errors.ts'
import { userKey, userKeyOf } from './index/keys.ts'
import { limits } from './types.ts'

const waitMsMax = 3 * second
const waitersMax = 10_000
/**
 * The key of polls for all users. Other polls are keyed by a hash of the user, where a collision only causes a spurious
 * wake-up.
 */
const anyUser = -1
const hashMask = 0x3fff_ffff

/** Polls that wait for the same event share a promise. */
interface Wait {
  readonly untilMs: number
  readonly done: Promise<number>
  readonly wake: (skipped: number) => void
}

export class EventWaiters {
  readonly #clock: Clock
  /** The waiting polls, by instrument and user hash. */
  readonly #waits = new Map<string, Map<number, Wait>>()
  readonly #user = new TextInput('user', limits.userBytesMax)
  #count = 0
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Waits for the next matching event or a timeout. The caller must have read all events so far. Resolves to a sequence
   * number up to which it can skip the new events, or to 0 if it can skip none.
   */
  async wait(instrument: string, user: string | undefined): Promise<number> {
    if (this.#isClosed) return 0
    if (this.#count >= waitersMax) throw ordersErrors.too_many_streams({ max: waitersMax })
    const text = this.#user
    text.setString(user)
    const hash = text.isGiven ? userKey(0, text.view, 0, text.length) & hashMask : anyUser
    const waits = this.#waits.get(instrument) ?? new Map<number, Wait>()
    this.#waits.set(instrument, waits)
    if (!waits.has(hash)) {
      let wake!: Wait['wake']
      const done = new Promise<number>((resolve) => {
        wake = resolve
      })
      waits.set(hash, { untilMs: this.#clock.monotonic() + waitMsMax, done, wake })
    }
    this.#count++
    const skipped = await waits.get(hash)!.done
    this.#count--
    return skipped
  }

  /** Wakes the polls that wait for these events, which are offsets in the view. */
  notify(instrument: string, view: DataView, events: readonly number[]): void {
    const waits = this.#waits.get(instrument)
    if (waits === undefined) return
    wake(waits, anyUser, 0)
    for (let i = 0; i < events.length && waits.size > 0; i++) {
      const event = events[i]!
      wake(waits, userKeyOf(0, view, orderOf(view, event)) & hashMask, sequenceOf(view, event) - 1)
    }
  }

  wakeOverdue(newestOf: (instrument: string) => number): void {
    const nowMs = this.#clock.monotonic()
    for (const [instrument, waits] of this.#waits) {
      for (const [hash, { untilMs }] of waits) if (untilMs <= nowMs) wake(waits, hash, newestOf(instrument))
      if (waits.size === 0) this.#waits.delete(instrument)
    }
  }

  close(): void {
    this.#isClosed = true
    for (const waits of this.#waits.values()) for (const hash of waits.keys()) wake(waits, hash, 0)
  }
}

function wake(waits: Map<number, Wait>, hash: number, skipped: number): void {
  const wait = waits.get(hash)
  if (wait === undefined) return
  waits.delete(hash)
  wait.wake(skipped)
}
