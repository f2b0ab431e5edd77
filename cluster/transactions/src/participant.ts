/**
 * The participating side of two-phase commit: the parts that a shard has prepared for other shards' transactions.
 *
 * A part is `reserved` or `prepared`. `reserve` and `prepare` take its locks, and it holds them until it ends:
 *
 *   state      `prepare`   `commit`   `abort`, `release` or a later round   a new leader
 *   reserved   prepared    -          ends                                  has lost it
 *   prepared   -           applied    ends, and its record is deleted       locks its slots again
 */

/// <reference lib="es2024.collection" />

import { assert, type Eventually } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { loadAndRun, type Shard, type Unlock } from '@orbitkv/shard'
import type { Check, Message, Participant, Prepare, Reserve, Step, Vote } from './protocol.ts'
import { serviceName } from './protocol.ts'
import {
  append,
  dependencyChanges,
  isPrepared,
  type Prepared,
  preparedChanges,
  preparedDeletes,
  readPrepared,
} from './records.ts'

/** A part that is this old is probably left over from a coordinator that stopped. */
const inquireAfterMs = 500

type PartState =
  /** It has no record, so its locks end with this leader. */
  | 'reserved'
  /** It has voted to commit and is in the log. Only its coordinator can end it. */
  | 'prepared'

interface Held {
  readonly state: PartState
  readonly part: Prepared
  readonly unlock: Unlock
  readonly sinceMs: number
}

export function participantOf(shard: Shard, service: string): Participant {
  const participant = shard.service(service) as Partial<Participant> | undefined
  if (participant?.apply === undefined) throw routingErrors.no_such_service({ shard: shard.id, service })
  return participant as Participant
}

export class PreparedParts {
  readonly #shard: Shard
  readonly #chunkBytes: number
  /** Oldest first. */
  readonly #held = new Map<string, Held>()
  /** Coordinators that have not answered yet. */
  readonly #inquired = new Set<number>()

  constructor(shard: Shard, chunkBytes: number) {
    this.#shard = shard
    this.#chunkBytes = chunkBytes
    for (const part of readPrepared(shard.store.owner)) {
      const unlock = shard.locks.inherit(part.slots)
      this.#held.set(part.id, { state: 'prepared', part, unlock, sinceMs: Number.NEGATIVE_INFINITY })
    }
  }

  /** Resolves to undefined if the slots are taken and the message may not wait. */
  async reserve(message: Reserve): Promise<Vote | undefined> {
    const { locks, clock } = this.#shard
    const { id, slots, keys, service, work } = message
    if (!message.isReserved && this.#held.has(id)) await this.#endEarlierRound(message)
    const earlier = message.isReserved ? this.#reserved(id) : undefined
    const had = earlier?.part.slots ?? []
    const known = new Set(had === 'all' ? [] : had)
    const added = slots === 'all' ? slots : [...new Set(slots)].filter((slot) => !known.has(slot))
    let hasWaited = false
    if (earlier === undefined || (had !== 'all' && added.length > 0)) {
      hasWaited = !locks.isFree(added, keys)
      if (!message.mayWait && hasWaited) return undefined
      const unlockAdded = message.mayWait ? await locks.acquire(added, keys) : locks.take(added, keys)
      const part: Prepared = { ...message, slots: added === 'all' ? added : [...known, ...added], chunks: 0 }
      const unlock = (): void => {
        earlier?.unlock()
        unlockAdded()
      }
      this.#held.set(id, { state: 'reserved', part, unlock, sinceMs: earlier?.sinceMs ?? clock.monotonic() })
    }
    if (work === undefined) return { canCommit: true, value: undefined, ...(hasWaited && { hasWaited }) }
    return loadAndRun(this.#shard, () => participantOf(this.#shard, service).vote(work))
  }

  #reserved(id: string): Held {
    const held = this.#held.get(id)
    if (held?.state !== 'reserved') throw routingErrors.unavailable({ shard: this.#shard.id })
    return held
  }

  /** The `release` of the earlier round is late, or an earlier leader had it and lost it. */
  async #endEarlierRound({ id, round = 0 }: Prepare | Reserve): Promise<void> {
    await this.abort({ id, round: round - 1 })
    if (this.#held.has(id)) throw routingErrors.unavailable({ shard: this.#shard.id })
  }

  /** Resolves to undefined if a lock is taken and the message may not wait. */
  async prepare(message: Prepare): Promise<Step<Vote> | undefined> {
    if (message.isReserved) {
      return loadAndRun(this.#shard, () => {
        const { part, unlock } = this.#reserved(message.id)
        return this.#vote({ ...message, slots: part.slots }, unlock)
      })
    }
    const { locks } = this.#shard
    if (this.#held.has(message.id)) await this.#endEarlierRound(message)
    const hasWaited = !locks.isFree(message.slots, message.keys)
    if (message.mayWait === false && hasWaited) return undefined
    const unlock = await locks.acquire(message.slots, message.keys)
    try {
      const step = await loadAndRun(this.#shard, () => this.#vote(message, unlock))
      return hasWaited ? { ...step, value: { ...step.value, hasWaited } } : step
    } catch (error) {
      if (!this.#held.has(message.id)) unlock()
      throw error
    }
  }

  #vote(message: Prepare, unlock: Unlock): Eventually<Step<Vote>> {
    const { store, clock } = this.#shard
    assert(this.#held.get(message.id)?.state !== 'prepared', 'a part is prepared once in a round')
    const { work = message.work, ...vote } = participantOf(this.#shard, message.service).vote(message.work)
    if (!vote.canCommit) {
      unlock()
      return { value: vote, revision: 0 }
    }
    const changes = preparedChanges({ ...message, work }, this.#chunkBytes)
    append(store.owner, changes)
    this.#held.delete(message.id)
    const part: Prepared = { ...message, work, chunks: changes.length }
    this.#held.set(message.id, { state: 'prepared', part, unlock, sinceMs: clock.monotonic() })
    return this.#durable(vote)
  }

  check(message: Check): Eventually<Step<Vote> | undefined> {
    return loadAndRun(this.#shard, () => {
      if (!this.#shard.locks.isFree(message.slots, message.keys)) return undefined
      const vote = participantOf(this.#shard, message.service).vote(message.work)
      return vote.mustLog ? undefined : this.#durable(vote)
    })
  }

  /** Idempotent, but only the first call returns the result. */
  async commit(id: string, decisionRevision: number): Promise<Step<unknown>> {
    return loadAndRun(this.#shard, () => this.#apply(id, decisionRevision))
  }

  #apply(id: string, decisionRevision: number): Eventually<Step<unknown>> {
    const held = this.#held.get(id)
    if (held === undefined) return this.#durable(undefined)
    assert(held.state === 'prepared', 'only a prepared part is committed')
    const { service, work, coordinator } = held.part
    const { owner } = this.#shard.store
    const records = [...preparedDeletes(held.part), ...dependencyChanges(owner, [[coordinator, decisionRevision]])]
    let result: unknown
    try {
      result = participantOf(this.#shard, service).apply(work, records)
    } catch (error) {
      // Once the part is written, another attempt would apply it twice.
      if (isPrepared(owner, id)) throw error
      this.#shard.reportError(error)
    }
    this.#release(held)
    return this.#durable(result)
  }

  /** Ends a part, unless it is of a round after `round`. */
  abort({ id, round = Number.POSITIVE_INFINITY }: { id: string; round?: number }): void | Promise<void> {
    return loadAndRun(this.#shard, () => {
      const held = this.#held.get(id)
      if (held === undefined || (held.part.round ?? 0) > round) return
      if (held.state === 'prepared') append(this.#shard.store.owner, preparedDeletes(held.part))
      this.#release(held)
    })
  }

  /** Asks coordinators whether old parts were aborted. A coordinator resends a commit until it is applied. */
  tick(): void {
    const oldMs = this.#shard.clock.monotonic() - inquireAfterMs
    const old: Prepared[] = []
    for (const { part, sinceMs } of this.#held.values()) {
      if (sinceMs > oldMs) break
      if (!this.#inquired.has(part.coordinator)) old.push(part)
    }
    for (const [coordinator, parts] of Map.groupBy(old, (part) => part.coordinator)) {
      this.#inquired.add(coordinator)
      this.#inquire(coordinator, parts)
        .catch((error: unknown) => this.#shard.reportError(error))
        .finally(() => this.#inquired.delete(coordinator))
    }
  }

  async #inquire(coordinator: number, parts: readonly Prepared[]): Promise<void> {
    const { router, signal } = this.#shard
    const message: Message = { kind: 'inquire', ids: parts.map(({ id }) => id) }
    // Without an answer, the next tick asks again.
    const reply = await router.call<string[]>(coordinator, serviceName, message, { idempotent: true }).catch(() => {})
    if (signal.aborted || !reply?.value.length) return
    for (const id of reply.value) await this.abort({ id })
    await this.#shard.commit()
  }

  #release({ part, unlock }: Held): void {
    assert(!isPrepared(this.#shard.store.owner, part.id), 'a part holds its locks until its record is deleted')
    this.#held.delete(part.id)
    unlock()
  }

  /** In a cluster, the host holds the reply until a quorum has synced. A standalone store must be synced here. */
  #durable<Value>(value: Value): Eventually<Step<Value>> {
    const step = { value, revision: this.#shard.store.owner.revision }
    return this.#shard.epoch === 0 ? this.#shard.sync().then(() => step) : step
  }
}
