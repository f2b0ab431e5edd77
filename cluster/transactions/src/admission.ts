/**
 * Limits the transactions that the coordinators of one worker run at a time. The others wait in an `Intake`, before they take
 * a lock, so a burst neither blocks the event loop nor slows down the transactions that have started.
 *
 * Invariants:
 * 1. The transactions with a place have at most `runningPartsMax` parts, apart from the one that started last.
 * 2. Unless it is stuck, a transaction keeps its place until its decision has been applied, so decided ones go before new ones.
 * 3. A transaction that is withdrawn never leaves the line, and does not commit if a later write may have overtaken it. Any
 *    other runs to its end, and so does one whose plan has `onWithdrawn`.
 */

import type { Eventually } from '@orbitkv/base'
import { Intake, type IntakeEntry, Job, type Router, routingErrors } from '@orbitkv/routing'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { randomId } from '@orbitkv/transport'
import { type Message, type Plan, serviceName } from './protocol.ts'

/** The messages of this many parts make up the longest turn of an event loop, for which every other request waits. */
const runningPartsMax = 1024
/** A transaction costs its coordinator about as much as this many parts, however few it has. */
const partsMin = 3
/** This many mutations or conditions cost about as much as a further part. */
const itemsPerPart = 8
/** Even the largest transaction leaves places for others, which can run while it waits for a sync. */
const itemPartsMax = runningPartsMax / 4

const admissions = new WeakMap<Router, Admission>()
/** Tickets are only compared, so their randomness changes no simulation. */
const ticketPrefix = randomId(realRandomUint32).slice(0, 16)
let ticketCount = 0

/** The shards of a worker share its router. */
export function admissionOf({ router }: Shard): Admission {
  if (!admissions.has(router)) admissions.set(router, new Admission(router))
  return admissions.get(router)!
}

/** Whether the worker of this router would start another transaction soon. */
export function hasRoomForTransactions(router: Router): boolean {
  return admissions.get(router)?.hasLine !== true
}

/** Returns a name for `Plan.ticket`, under which the transaction is withdrawn from its coordinator once the job is abandoned. */
export function ticketFor(router: Router, job: Job | undefined): string | undefined {
  if (job === undefined) return undefined
  const ticket = `${ticketPrefix}.${(++ticketCount).toString(36)}`
  job.onAbandon(() => {
    const message: Message = { kind: 'withdraw', ticket }
    // A coordinator that cannot be reached has lost its line, or refuses the transaction at its deadline.
    for (const shard of job.awaited) {
      if (!router.down.has(shard)) router.call(shard, serviceName, message, { idempotent: true }).catch(() => {})
    }
  })
  return ticket
}

function weightOf({ parts, checks, itemCount = 0 }: Plan<unknown, unknown, unknown>): number {
  const ofItems = Math.min(Math.floor(itemCount / itemsPerPart), itemPartsMax)
  return Math.max(parts.size + (checks?.size ?? 0) + ofItems, partsMin)
}

/** What the admission knows of one transaction. */
export class Place extends Job {
  readonly shard: Shard
  hasWaitedForLock = false
  isWithdrawn = false
  /** Takes it out of the line. */
  onWithdrawn: (() => void) | undefined

  constructor(shard: Shard) {
    super()
    this.shard = shard
  }

  /** A lock's queue keeps its order. A wait there lets later writes overtake only on the keys that are locked after it. */
  noteLockRequest(): void {
    if (this.hasWaitedForLock) this.noteWait()
  }

  /** Without a message under way, it awaits a lock or a commit of its own shard. */
  override get blockers(): readonly number[] {
    return this.awaited.length === 0 ? [this.shard.id] : this.awaited
  }
}

export class Admission {
  readonly #intake: Intake
  readonly #byTicket = new Map<string, Set<Place>>()

  constructor(router: Router) {
    this.#intake = new Intake(router.clock, { places: runningPartsMax, hasRoom: () => false, router })
  }

  get hasLine(): boolean {
    return this.#intake.hasLine
  }

  /** Runs a transaction once it has a place. Fails with `routing.overloaded` or `routing.not_leader` if it gets none. */
  async run<Result>(
    shard: Shard,
    plan: Plan<unknown, unknown, unknown>,
    run: (place: Place) => Promise<Result>,
  ): Promise<Result> {
    const { timeoutMs = Number.POSITIVE_INFINITY, ticket, onWithdrawn } = plan
    const place = new Place(shard)
    if (ticket !== undefined) this.#byTicket.set(ticket, (this.#byTicket.get(ticket) ?? new Set()).add(place))
    let entry: Eventually<IntakeEntry> | undefined
    try {
      entry = this.#intake.enter({
        job: place,
        weight: weightOf(plan),
        timeoutMs: () => timeoutMs,
        onClose: (end) => (place.onWithdrawn = onWithdrawn ?? end),
      })
      if (entry instanceof Promise) entry = await entry
      place.onWithdrawn = undefined
      shard.signal.throwIfAborted()
      return await run(place)
    } finally {
      if (!(entry instanceof Promise)) entry?.leave()
      const places = ticket === undefined ? undefined : this.#byTicket.get(ticket)
      if (places?.delete(place) && places.size === 0) this.#byTicket.delete(ticket!)
    }
  }

  /** Withdraws the transactions of one request that have not ended. */
  withdraw(ticket: string): void {
    for (const place of this.#byTicket.get(ticket) ?? []) {
      place.isWithdrawn = true
      place.onWithdrawn?.()
    }
  }

  /** Sends the waiting transactions of a shard on to its next leader. */
  dismiss(shard: Shard): void {
    this.#intake.dismiss((job) =>
      (job as Place).shard === shard ? routingErrors.not_leader({ shard: shard.id }) : undefined,
    )
  }
}
