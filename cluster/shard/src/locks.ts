/**
 * Exclusive locks on the slots of one shard, held by transactions that span shards and by a split.
 *
 * A request joins the queues of all its slots at once, so requests on one shard cannot deadlock, and each slot is
 * granted in arrival order. Work that takes no lock must check `isFree` and run in the same synchronous step, or else
 * acquire the lock.
 */

import { assert } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Clock, Timer } from '@orbitkv/runtime'

export type LockedSlots = readonly number[] | 'all'

/** Releases the lock, unless the running attempt misses. Calling it again does nothing. */
export type Unlock = () => void

/** Outlasts the failover of another shard, which a holder may be waiting for. */
export const lockWaitMsMax = 5000
const waitersMax = 65_536

interface Request {
  readonly slots: LockedSlots
  readonly successors: Request[]
  predecessors: number
  /** When the request began to wait or, once granted, to hold the lock. */
  sinceMs: number
  waiter?: { readonly resolve: (unlock: Unlock) => void; readonly reject: (error: Error) => void; timer: Timer }
}

export class SlotLocks {
  readonly #shard: number
  readonly #clock: Clock
  readonly #lastBySlot = new Map<number, Request>()
  readonly #waiting = new Set<Request>()
  #lastOfAll: Request | undefined
  #isClosed = false

  constructor(shard: number, clock: Clock) {
    this.#shard = shard
    this.#clock = clock
  }

  get isEmpty(): boolean {
    return this.#lastBySlot.size === 0 && this.#lastOfAll === undefined
  }

  isFree(slots: LockedSlots): boolean {
    return this.isEmpty || this.#predecessorsOf(slots).size === 0
  }

  /** Fails with `routing.locked`, or with `routing.not_leader` once the table is closed. */
  acquire(slots: LockedSlots): Promise<Unlock> {
    return this.#request(slots, this.#predecessorsOf(slots))
  }

  /** Resolves once all current holders and waiters have released. It blocks no request, and fails as `acquire` does. */
  async barrier(): Promise<undefined> {
    await this.#request([], this.#predecessorsOf('all'))
  }

  /** Locks slots that are free. */
  take(slots: LockedSlots): Unlock {
    assert(this.isFree(slots), 'a slot has one holder')
    return this.#unlockOf(this.#enqueue(slots, new Set()))
  }

  /** Rejects waiting and later requests. Locks that are held stay held. */
  close(): void {
    this.#isClosed = true
    for (const request of this.#waiting)
      this.#endWait(request)?.reject(routingErrors.not_leader({ shard: this.#shard }))
  }

  #request(slots: LockedSlots, predecessors: ReadonlySet<Request>): Promise<Unlock> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw routingErrors.not_leader({ shard: this.#shard })
      if (this.#waiting.size >= waitersMax) throw routingErrors.overloaded({ max: waitersMax })
      // Fail at once if a holder is stuck. Waiting would be futile, and would delay the requests pipelined behind.
      const stuckSinceMs = this.#clock.monotonic() - lockWaitMsMax
      for (const earlier of predecessors) if (earlier.sinceMs <= stuckSinceMs) throw this.#locked()
      const request = this.#enqueue(slots, predecessors)
      if (predecessors.size === 0) return resolve(this.#unlockOf(request))
      const timer = this.#clock.after(lockWaitMsMax, () => this.#endWait(request)?.reject(this.#locked()))
      request.waiter = { resolve, reject, timer }
      this.#waiting.add(request)
    })
  }

  #enqueue(slots: LockedSlots, predecessors: ReadonlySet<Request>): Request {
    const request: Request = {
      slots,
      successors: [],
      predecessors: predecessors.size,
      sinceMs: this.#clock.monotonic(),
    }
    for (const earlier of predecessors) earlier.successors.push(request)
    if (slots === 'all') this.#lastOfAll = request
    else for (const slot of slots) this.#lastBySlot.set(slot, request)
    return request
  }

  #predecessorsOf(slots: LockedSlots): Set<Request> {
    const found = new Set(slots === 'all' ? this.#lastBySlot.values() : slots.map((slot) => this.#lastBySlot.get(slot)))
    found.add(this.#lastOfAll).delete(undefined)
    return found as Set<Request>
  }

  #endWait(request: Request): Request['waiter'] {
    if (!this.#waiting.delete(request)) return undefined
    request.waiter?.timer.cancel()
    return request.waiter
  }

  #unlockOf(request: Request): Unlock {
    let isHeld = true
    const release = (): void => {
      if (isHeld) this.#release(request)
      isHeld = false
    }
    return () => Loads.stage(release)
  }

  /** A request that gave up keeps its place in the queues, and is released when its turn comes. */
  #release(held: Request): void {
    const released = [held]
    for (const request of released) {
      if (this.#lastOfAll === request) this.#lastOfAll = undefined
      for (const slot of request.slots === 'all' ? [] : request.slots) {
        if (this.#lastBySlot.get(slot) === request) this.#lastBySlot.delete(slot)
      }
      for (const next of request.successors) {
        if (--next.predecessors > 0) continue
        next.sinceMs = this.#clock.monotonic()
        const waiter = this.#endWait(next)
        if (waiter === undefined) released.push(next)
        else waiter.resolve(this.#unlockOf(next))
      }
    }
  }

  #locked(): Error {
    return routingErrors.locked({ shard: this.#shard, waitMs: lockWaitMsMax })
  }
}
