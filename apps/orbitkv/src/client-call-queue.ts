/**
 * The unfinished calls of one caller to one actor. The queue sends them oldest first, also after a failure, and limits
 * how many are in flight. Each request names the previous call, so that the server keeps that order.
 *
 * Invariant: every call before `#next` is in flight.
 */

import { portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import { stallMs, windowMax, windowMin } from './client-limits.ts'

type Send<Reply> = (headers: Readonly<Record<string, string>>) => Promise<Reply>

export interface QueuedCall {
  readonly number: number
  previous: QueuedCall | undefined
  next: QueuedCall | undefined
  key: string | undefined
  state: 'idle' | 'sent' | 'ended'
  /** Set while an attempt waits for its turn. */
  start: (() => void) | undefined
}

export class CallQueue {
  /** The number of calls that have succeeded. */
  successes = 0
  #last: QueuedCall | undefined
  #next: QueuedCall | undefined
  #count = 0
  #inFlight = 0
  /** It halves when the actor is overloaded, and grows by one with each success. */
  #window = windowMax
  /** How many further calls the next stall lets through. It doubles until the actor refuses one. */
  #probeCount = windowMin
  #stallTimer: Timer | undefined

  get isEmpty(): boolean {
    return this.#last === undefined
  }

  add(): QueuedCall {
    const previous = this.#last
    const call: QueuedCall = {
      number: this.#count++,
      previous,
      next: undefined,
      key: undefined,
      state: 'idle',
      start: undefined,
    }
    if (previous !== undefined) previous.next = call
    this.#last = call
    this.#next ??= call
    return call
  }

  /** Sends one attempt of a call when its turn has come. `key` is the call's idempotency key. */
  async attempt<Reply>(call: QueuedCall, key: string | undefined, send: Send<Reply>): Promise<Reply> {
    call.key = key
    this.#takeBack(call)
    try {
      const reply = await new Promise<Reply>((resolve, reject) => {
        call.start = () => {
          const after = call.previous?.key
          send(after === undefined || after === key ? {} : { 'orbit-after': after }).then(resolve, reject)
        }
        this.#advance()
      })
      this.#window = Math.min(this.#window + 1, windowMax)
      this.successes++
      return reply
    } catch (error) {
      if (/^actors\.(mailbox_full|out_of_order|overloaded|busy)$/.test(Object(error).code)) {
        this.#window = Math.max(this.#window >> 1, windowMin)
        this.#probeCount = windowMin
      }
      this.#takeBack(call)
      throw error
    }
  }

  /** Removes a call that has an outcome, has timed out or was aborted. */
  remove(call: QueuedCall): void {
    const { previous, next } = call
    if (call.state === 'sent') this.#inFlight--
    call.state = 'ended'
    if (previous !== undefined) previous.next = next
    if (next !== undefined) next.previous = previous
    else this.#last = previous
    if (this.#next === call) this.#next = next
    this.#advance()
  }

  #takeBack(call: QueuedCall): void {
    if (call.state !== 'sent') return
    call.state = 'idle'
    this.#inFlight--
    if (this.#next === undefined || call.number < this.#next.number) this.#next = call
  }

  #advance(): void {
    for (let call = this.#next; call !== undefined; call = this.#next) {
      if (call.state === 'idle') {
        const { start } = call
        if (start === undefined) return
        // The oldest call ignores the window, which its successors may fill while they wait for it.
        if (this.#inFlight >= this.#window && call.previous !== undefined) {
          this.#watchForStall()
          return
        }
        call.start = undefined
        call.state = 'sent'
        this.#inFlight++
        start()
      }
      this.#next = call.next
    }
  }

  #watchForStall(): void {
    const { successes } = this
    this.#stallTimer ??= clock.after(stallMs, () => {
      this.#stallTimer = undefined
      if (this.successes === successes) {
        this.#window = this.#inFlight + this.#probeCount
        this.#probeCount *= 2
      }
      this.#advance()
    })
  }
}
