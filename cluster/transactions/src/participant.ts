/**
 * The participating side of two-phase commit: the parts that a shard has prepared for other shards' transactions.
 *
 * A prepared part holds its locks, on every later leader too, until the batch that applies or aborts it. A reservation
 * is a part without a record, whose locks end with this leader.
 */

/// <reference lib="es2024.collection" />

import { assert } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { loadAndRun, type Shard, type Unlock } from '@orbitkv/shard'
import {
  type Message,
  type Participant,
  type Prepare,
  type Reserve,
  type Step,
  serviceName,
  type Vote,
} from './protocol.ts'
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

interface Held {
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
      this.#held.set(part.id, { part, unlock: shard.locks.take(part.slots), sinceMs: Number.NEGATIVE_INFINITY })
    }
  }

  /** Resolves to undefined if the slots are taken and the message may not wait. */
  async reserve(message: Reserve): Promise<Vote | undefined> {
    const { locks, clock } = this.#shard
    const { id, slots, service, work } = message
    const earlier = message.isReserved ? this.#reserved(id) : undefined
    const had = earlier?.part.slots ?? []
    const known = new Set(had === 'all' ? [] : had)
    const added = slots === 'all' ? slots : [...new Set(slots)].filter((slot) => !known.has(slot))
    if (earlier === undefined || (had !== 'all' && added.length > 0)) {
      if (!message.mayWait && !locks.isFree(added)) return undefined
      const unlockAdded = message.mayWait ? await locks.acquire(added) : locks.take(added)
      const part: Prepared = { ...message, slots: added === 'all' ? added : [...known, ...added], chunks: 0 }
      const unlock = (): void => {
        earlier?.unlock()
        unlockAdded()
      }
      this.#held.set(id, { part, unlock, sinceMs: earlier?.sinceMs ?? clock.monotonic() })
    }
    if (work === undefined) return { canCommit: true, value: undefined }
    return loadAndRun(this.#shard, () => participantOf(this.#shard, service).vote(work))
  }

  #reserved(id: string): Held {
    const held = this.#held.get(id)
    if (held === undefined) throw routingErrors.unavailable({ shard: this.#shard.id })
    return held
  }

  async prepare(message: Prepare): Promise<Step<Vote>> {
    if (message.isReserved) {
      return loadAndRun(this.#shard, () => {
        const { part, unlock } = this.#reserved(message.id)
        return this.#vote({ ...message, slots: part.slots }, unlock)
      })
    }
    const unlock = await this.#shard.locks.acquire(message.slots)
    try {
      return await loadAndRun(this.#shard, () => this.#vote(message, unlock))
    } catch (error) {
      if (!this.#held.has(message.id)) unlock()
      throw error
    }
  }

  #vote(message: Prepare, unlock: Unlock): Step<Vote> | Promise<Step<Vote>> {
    const { store, clock } = this.#shard
    assert(!this.#held.get(message.id)?.part.chunks, 'a part is prepared once')
    const vote = participantOf(this.#shard, message.service).vote(message.work)
    if (!vote.canCommit) {
      unlock()
      return { value: vote, revision: 0 }
    }
    const changes = preparedChanges(message, this.#chunkBytes)
    append(store.owner, changes)
    this.#held.delete(message.id)
    this.#held.set(message.id, { part: { ...message, chunks: changes.length }, unlock, sinceMs: clock.monotonic() })
    return this.#durable(vote)
  }

  /** Idempotent, but only the first call returns the result. */
  async commit(id: string, decisionRevision: number): Promise<Step<unknown>> {
    return loadAndRun(this.#shard, () => this.#apply(id, decisionRevision))
  }

  #apply(id: string, decisionRevision: number): Promise<Step<unknown>> {
    const held = this.#held.get(id)
    if (held === undefined) return this.#durable(undefined)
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

  abort(id: string): void | Promise<void> {
    return loadAndRun(this.#shard, () => {
      const held = this.#held.get(id)
      if (held === undefined) return
      if (held.part.chunks > 0) append(this.#shard.store.owner, preparedDeletes(held.part))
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
    for (const id of reply.value) await this.abort(id)
    await this.#shard.commit()
  }

  #release({ part, unlock }: Held): void {
    assert(!isPrepared(this.#shard.store.owner, part.id), 'a part holds its locks until its record is deleted')
    this.#held.delete(part.id)
    unlock()
  }

  /** In a cluster, the host holds the reply until a quorum has synced. A standalone store must be synced here. */
  async #durable<Value>(value: Value): Promise<Step<Value>> {
    const { revision } = this.#shard.store.owner
    if (this.#shard.epoch === 0) await this.#shard.sync()
    return { value, revision }
  }
}
