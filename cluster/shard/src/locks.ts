/**
 * The locks of one shard, held by transactions that span shards and by a split.
 *
 * A request takes whole slots or, if it names keys, only those keys in them. Whole slots conflict with every other
 * request for those slots. Two requests for keys conflict only if one writes a key that the other writes or reads.
 *
 * A request joins all its queues at once, so requests on one shard cannot deadlock, and conflicting requests are granted in
 * arrival order. Work that takes no lock must check `isFree` and run in the same synchronous step, or else acquire the lock.
 *
 * Names are found by hashing. Ranges are compared with each other request by binary search, and only they make a request sort.
 */

import { assert } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Clock, Timer } from '@orbitkv/runtime'
import { containsAny, mergeRanges, type NameRange } from './name-ranges.ts'

export type LockedSlots = readonly number[] | 'all'

/** A raw key is named by its bytes as a Latin-1 string. Every other name starts with a higher character. */
export interface LockedKeys {
  readonly writes: readonly string[]
  readonly reads: readonly string[]
  /** Half-open intervals of names that are read, whether such keys exist or not. */
  readonly ranges?: readonly (readonly [gte: string, lt: string])[]
}

/** Releases the lock, unless the running attempt misses. Calling it again does nothing. */
export type Unlock = () => void

/** Outlasts the failover of another shard, which a holder may be waiting for. */
export const lockWaitMsMax = 5000
const waitersMax = 65_536

/** The name of a key, a slot, or `wholeShard`. A request shares the slots and the shard that contain what it takes. */
type Resource = string | number
const wholeShard = -1

interface Needs {
  /** A request takes either names or slots. */
  readonly exclusive: readonly string[] | readonly number[]
  readonly shared: readonly Resource[]
  readonly spans?: Spans | undefined
  /** The exclusive names, once they have been compared with ranges. */
  sortedNames?: readonly string[] | undefined
}

/** The shared resources that cannot be listed. */
interface Spans {
  readonly hasAllSlots: boolean
  readonly ranges: readonly NameRange[]
  /** The merged ranges, once they have been compared with names. */
  merged?: readonly NameRange[]
}

interface Request extends Needs {
  readonly successors: Request[]
  predecessors: number
  /** The number of resources whose last exclusive request this is. */
  lastCount: number
  /** When the request began to wait or, once granted, to hold the lock. */
  sinceMs: number
  waiter?: { readonly resolve: (unlock: Unlock) => void; readonly reject: (error: Error) => void; timer: Timer }
}

export class SlotLocks {
  readonly #shard: number
  readonly #clock: Clock
  readonly #lastExclusive = new Map<Resource, Request>()
  /** The distinct values of `#lastExclusive`. */
  readonly #lastWriters = new Set<Request>()
  /** The requests that have shared a resource since its last exclusive request. */
  readonly #sharers = new Map<Resource, Set<Request>>()
  readonly #spanning = new Set<Request>()
  readonly #waiting = new Set<Request>()
  #isClosed = false

  constructor(shard: number, clock: Clock) {
    this.#shard = shard
    this.#clock = clock
  }

  get isEmpty(): boolean {
    return this.#lastExclusive.size === 0 && this.#sharers.size === 0
  }

  isFree(slots: LockedSlots, keys?: LockedKeys): boolean {
    return this.isEmpty || this.#predecessorsOf(needsOf(slots, keys)).size === 0
  }

  /** Fails with `routing.locked`, or with `routing.not_leader` once the table is closed. */
  acquire(slots: LockedSlots, keys?: LockedKeys): Promise<Unlock> {
    const needs = needsOf(slots, keys)
    return this.#request(needs, this.#predecessorsOf(needs))
  }

  /**
   * Resolves once the current holders and waiters have released: all of them, or those that conflict with `keys` in any slot.
   * It blocks no request, and fails as `acquire` does.
   */
  async barrier(keys?: LockedKeys): Promise<undefined> {
    await this.#request({ exclusive: [], shared: [] }, this.#predecessorsOf(needsOf('all', keys)))
  }

  /** Takes a lock that is free. */
  take(slots: LockedSlots, keys?: LockedKeys): Unlock {
    assert(this.isFree(slots, keys), 'a slot has one holder')
    return this.#unlockOf(this.#enqueue(needsOf(slots, keys), new Set()))
  }

  /** Takes the slots of a part that an earlier leader prepared. Several such parts may have had different keys in one slot. */
  inherit(slots: LockedSlots): Unlock {
    const needs = needsOf(slots)
    const request = this.#enqueue(needs, this.#predecessorsOf(needs))
    // It leaves the queues once it is unlocked and the parts before it have left.
    const holder = this.#enqueue({ exclusive: [], shared: [] }, new Set())
    holder.successors.push(request)
    request.predecessors++
    return this.#unlockOf(holder)
  }

  /** Rejects waiting and later requests. Locks that are held stay held. */
  close(): void {
    this.#isClosed = true
    for (const request of this.#waiting)
      this.#endWait(request)?.reject(routingErrors.not_leader({ shard: this.#shard }))
  }

  #request(needs: Needs, predecessors: ReadonlySet<Request>): Promise<Unlock> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw routingErrors.not_leader({ shard: this.#shard })
      if (this.#waiting.size >= waitersMax) throw routingErrors.overloaded({ max: waitersMax })
      // Fail at once if a holder is stuck. Waiting would be futile, and would delay the requests pipelined behind.
      const stuckSinceMs = this.#clock.monotonic() - lockWaitMsMax
      for (const earlier of predecessors) if (earlier.sinceMs <= stuckSinceMs) throw this.#locked()
      const request = this.#enqueue(needs, predecessors)
      if (predecessors.size === 0) return resolve(this.#unlockOf(request))
      const timer = this.#clock.after(lockWaitMsMax, () => this.#endWait(request)?.reject(this.#locked()))
      request.waiter = { resolve, reject, timer }
      this.#waiting.add(request)
    })
  }

  #enqueue({ exclusive, shared, spans, sortedNames }: Needs, predecessors: ReadonlySet<Request>): Request {
    const sinceMs = this.#clock.monotonic()
    const request: Request = {
      exclusive,
      shared,
      spans,
      sortedNames,
      successors: [],
      predecessors: predecessors.size,
      lastCount: exclusive.length,
      sinceMs,
    }
    for (const earlier of predecessors) earlier.successors.push(request)
    for (const resource of shared) this.#sharers.set(resource, (this.#sharers.get(resource) ?? new Set()).add(request))
    for (const resource of exclusive) {
      const earlier = this.#lastExclusive.get(resource)
      if (earlier !== undefined && --earlier.lastCount === 0) this.#lastWriters.delete(earlier)
      this.#lastExclusive.set(resource, request)
      this.#sharers.delete(resource)
    }
    if (exclusive.length > 0) this.#lastWriters.add(request)
    if (spans !== undefined) this.#spanning.add(request)
    return request
  }

  #predecessorsOf(needs: Needs): Set<Request> {
    const { exclusive, shared, spans } = needs
    const found = new Set<Request | undefined>()
    for (const resource of shared) found.add(this.#lastExclusive.get(resource))
    for (const resource of exclusive) {
      found.add(this.#lastExclusive.get(resource))
      for (const sharer of this.#sharers.get(resource) ?? []) found.add(sharer)
    }
    if (exclusive.length > 0)
      for (const earlier of this.#spanning) if (takesFrom(needs, earlier.spans!)) found.add(earlier)
    if (spans !== undefined) for (const earlier of this.#lastWriters) if (takesFrom(earlier, spans)) found.add(earlier)
    found.delete(undefined)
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
      this.#dequeue(request)
      for (const next of request.successors) {
        if (--next.predecessors > 0) continue
        next.sinceMs = this.#clock.monotonic()
        const waiter = this.#endWait(next)
        if (waiter === undefined) released.push(next)
        else waiter.resolve(this.#unlockOf(next))
      }
    }
  }

  #dequeue(request: Request): void {
    this.#spanning.delete(request)
    this.#lastWriters.delete(request)
    for (const resource of request.exclusive) {
      if (this.#lastExclusive.get(resource) === request) this.#lastExclusive.delete(resource)
    }
    for (const resource of request.shared) {
      const sharers = this.#sharers.get(resource)
      if (sharers?.delete(request) && sharers.size === 0) this.#sharers.delete(resource)
    }
  }

  #locked(): Error {
    return routingErrors.locked({ shard: this.#shard, waitMs: lockWaitMsMax })
  }
}

function needsOf(slots: LockedSlots, keys?: LockedKeys): Needs {
  if (keys === undefined)
    return slots === 'all' ? { exclusive: [wholeShard], shared: [] } : { exclusive: slots, shared: [wholeShard] }
  const { writes, reads, ranges = [] } = keys
  const isOfAll = slots === 'all'
  return {
    exclusive: writes,
    shared: [wholeShard, ...(isOfAll ? [] : slots), ...reads],
    spans: isOfAll || ranges.length > 0 ? { hasAllSlots: isOfAll, ranges } : undefined,
  }
}

/** Whether one of the writer's exclusive resources lies in the spans. */
function takesFrom(writer: Needs, spans: Spans): boolean {
  if (typeof writer.exclusive[0] === 'number') return spans.hasAllSlots
  if (spans.ranges.length === 0) return false
  spans.merged ??= mergeRanges(spans.ranges)
  writer.sortedNames ??= (writer.exclusive as readonly string[]).toSorted()
  return containsAny(spans.merged, writer.sortedNames)
}
