/**
 * Limits the transactions that the coordinators of one worker run at a time. The others wait in arrival order, before they
 * take a lock, so a burst neither blocks the event loop nor slows down the transactions that have started.
 *
 * A transaction is `waiting`, then `running`, and possibly `blocked`, which no longer counts. Slowness alone never blocks it,
 * since under overload all are slow. Instead the worker probes each shard that a slow transaction awaits. If the shard answers
 * the probe first, the transaction waits for a lock there, and if the probe finds no leader, the shard is down.
 *
 * Invariants:
 * 1. The running transactions have at most `runningPartsMax` parts, apart from the one that started last.
 * 2. A transaction keeps its place until its decision has been applied, so decided ones go before new ones.
 * 3. No transaction starts after its deadline; see `WaitingLine`.
 */

import { hasCode } from '@orbitkv/base'
import { type Router, routingErrors, WaitingLine } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { type Message, serviceName } from './protocol.ts'

/** The messages of this many parts make up the longest turn of an event loop, for which every other request waits. */
const runningPartsMax = 1024
/** A transaction costs its coordinator about as much as this many parts, however few it has. */
const partsMin = 3
/** The time without a message after which a transaction is slow, and the time limit of a probe. */
const slowMs = 500
/** The ticks of a worker's shards that come within this time share one sweep. */
const sweepMs = 50

const probe: Message = { kind: 'inquire', ids: [] }
const admissions = new WeakMap<Router, Admission>()

/** The shards of a worker share its router. */
export function admissionOf({ router }: Shard): Admission {
  if (!admissions.has(router)) admissions.set(router, new Admission(router))
  return admissions.get(router)!
}

/** Whether the worker of this router would start another transaction soon. */
export function hasRoomForTransactions(router: Router): boolean {
  return (admissions.get(router)?.waitingCount ?? 0) === 0
}

/** What the admission knows of one transaction. */
export class Place {
  readonly shard: Shard
  readonly parts: number
  readonly deadlineMs: number
  /** The shards whose replies it awaits. */
  readonly awaited: Set<number> = new Set()
  /** It awaits the end of a snapshot's pause, which has a time limit and holds back new transactions too. */
  isPaused = false
  /** Set once it has started. */
  noteEnd: (() => void) | undefined
  /** When it last sent a message or got a reply. */
  progressMs = 0

  constructor(shard: Shard, parts: number, timeoutMs: number = Number.POSITIVE_INFINITY) {
    this.shard = shard
    this.parts = Math.max(parts, partsMin)
    this.deadlineMs = shard.clock.monotonic() + timeoutMs
  }

  /** Notes that the transaction awaits a shard until `reply` settles. */
  awaits<Value>(shard: number, reply: Promise<Value>): Promise<Value> {
    const onReply = (): void => {
      this.awaited.delete(shard)
      this.progressMs = this.shard.clock.monotonic()
    }
    this.awaited.add(shard)
    this.progressMs = this.shard.clock.monotonic()
    reply.then(onReply, onReply)
    return reply
  }

  /** Without a message under way, it awaits a lock or a commit of its own shard. */
  get blockers(): number[] {
    return this.awaited.size === 0 && !this.isPaused ? [this.shard.id] : [...this.awaited]
  }
}

export class Admission {
  readonly #router: Router
  readonly #running = new Set<Place>()
  #runningParts = 0
  /** It is empty unless the running transactions have reached their limit. */
  readonly #waiting: WaitingLine<Place>
  #sweepAtMs = 0
  readonly #probed = new Set<number>()
  /** The shards for which the last probe found no leader. */
  readonly #down = new Set<number>()

  constructor(router: Router) {
    this.#router = router
    this.#waiting = new WaitingLine(router.clock, runningPartsMax)
  }

  get waitingCount(): number {
    return this.#waiting.length
  }

  /** Returns undefined if the transaction may start at once. Fails with `routing.overloaded` or `routing.not_leader`. */
  enter(place: Place): Promise<void> | undefined {
    return this.#runningParts < runningPartsMax ? void this.#start(place) : this.#waiting.join(place)
  }

  leave(place: Place): void {
    if (!this.#running.has(place)) return
    place.noteEnd?.()
    this.#release(place)
  }

  /** Sends the waiting transactions of a shard on to its next leader. */
  dismiss(shard: Shard): void {
    this.#waiting.dismiss((place) =>
      place.shard === shard ? routingErrors.not_leader({ shard: shard.id }) : undefined,
    )
    for (const place of this.#running) if (place.shard === shard) this.#release(place)
  }

  /** Every shard of the worker calls this at each of its ticks. */
  tick(): void {
    if (this.#waiting.length === 0) this.#down.clear()
    if (this.#waiting.length === 0 || this.#nowMs < this.#sweepAtMs) return
    const nowMs = this.#nowMs
    this.#sweepAtMs = nowMs + sweepMs
    this.#waiting.refuseLate()
    for (const place of [...this.#running]) {
      const { blockers, progressMs } = place
      const isStopped = blockers.some((shard) => this.#down.has(shard))
      if (isStopped || nowMs - progressMs >= slowMs) for (const shard of blockers) void this.#probe(shard)
      if (isStopped) this.#release(place)
    }
  }

  get #nowMs(): number {
    return this.#router.clock.monotonic()
  }

  #start(place: Place): void {
    place.noteEnd = this.#waiting.noteStart()
    place.progressMs = this.#nowMs
    this.#running.add(place)
    this.#runningParts += place.parts
  }

  #release(ended: Place): void {
    if (this.#running.delete(ended)) this.#runningParts -= ended.parts
    while (this.#runningParts < runningPartsMax) {
      const place = this.#waiting.startNext()
      if (place === undefined) return
      this.#start(place)
    }
  }

  /** A probe takes the same way as a transaction's message, and waits for the same commit, but for no lock. */
  async #probe(shard: number): Promise<void> {
    if (this.#probed.has(shard)) return
    this.#probed.add(shard)
    const slowSinceMs = this.#nowMs - slowMs
    const error = await this.#router.call(shard, serviceName, probe, { idempotent: true, timeoutMs: slowMs }).then(
      () => undefined,
      (failure: unknown) => failure,
    )
    this.#probed.delete(shard)
    if (hasCode(error, 'routing.unavailable')) this.#down.add(shard)
    else this.#down.delete(shard)
    if (error !== undefined) return
    for (const place of [...this.#running]) {
      if (place.progressMs <= slowSinceMs && place.blockers.includes(shard)) this.#release(place)
    }
  }
}
