/**
 * Long polls that wait for an instrument's next event, optionally for one user only. A poll lasts a few seconds at
 * most.
 *
 * A poll for one user is not woken by other users' events, and its caller can skip them without reading them.
 */

import type { Clock } from '@orbitkv/runtime'
import { LongPolls, longPollsMax } from '@orbitkv/shard'
import { TextInput } from '../commands/draft.ts'
import { ordersErrors } from '../errors.ts'
import { orderOf, sequenceOf } from '../format/chunks.ts'
import { userKey, userKeyOf } from '../index/keys.ts'
import { limits } from '../types.ts'

/**
 * The key of polls for all users. Other polls are keyed by a hash of the user, where a collision only causes a spurious
 * wake-up.
 */
const anyUser = -1
const hashMask = 0x3fff_ffff

interface Waits {
  /** By user hash. */
  readonly polls: LongPolls<number, number>
  /** The last event that was offered to them. */
  newest: number
}

export class EventWaiters {
  readonly #clock: Clock
  readonly #byInstrument = new Map<string, Waits>()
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
    if (this.#count >= longPollsMax) throw ordersErrors.too_many_streams({ max: longPollsMax })
    const text = this.#user
    text.setString(user)
    const hash = text.isGiven ? userKey(0, text.view, 0, text.length) & hashMask : anyUser
    const waits = this.#byInstrument.get(instrument) ?? { polls: new LongPolls(this.#clock), newest: 0 }
    this.#byInstrument.set(instrument, waits)
    this.#count++
    const skipped = await waits.polls.wait(hash, () => waits.newest)
    this.#count--
    if (this.#byInstrument.get(instrument)?.polls.count === 0) this.#byInstrument.delete(instrument)
    return skipped ?? 0
  }

  /** Wakes the polls that wait for these events, which are offsets in the view. */
  notify(instrument: string, view: DataView, events: readonly number[]): void {
    const waits = this.#byInstrument.get(instrument)
    if (waits === undefined) return
    waits.polls.wake(anyUser)
    for (let i = 0; i < events.length && waits.polls.count > 0; i++) {
      const event = events[i]!
      waits.newest = sequenceOf(view, event)
      waits.polls.wake(userKeyOf(0, view, orderOf(view, event)) & hashMask, waits.newest - 1)
    }
  }

  close(): void {
    this.#isClosed = true
    this.wakeAll()
  }

  wakeAll(): void {
    for (const { polls } of this.#byInstrument.values()) polls.wakeAll()
  }
}
