/**
 * Sends calls to shards and follows leader changes until the call's deadline.
 *
 * Invariant: a call that may have run is sent again only if it is idempotent.
 */

import { backoffMs, type Eventually, hasCode, type OrbitError, orRejected } from '@orbitkv/base'
import { awaited, type Clock } from '@orbitkv/runtime'
import type { Acknowledgement, Call, Consistency, Locator, Reply } from './call.ts'
import { clusterVersionMax } from './cluster-version.ts'
import { routingErrors } from './errors.ts'
import type { Job } from './job.ts'
import { CallOrigin } from './origin.ts'
import type { SlotMap } from './slot-map.ts'

export interface CallOptions {
  /** Default: `strong`. Writes must be strong. */
  readonly consistency?: Consistency | undefined
  readonly minRevision?: number | undefined
  /** Default: `quorum`. */
  readonly acknowledgement?: Acknowledgement | undefined
  /** Covers all attempts. Default: 10 s, which outlasts a failover. */
  readonly timeoutMs?: number | undefined
  /** How much longer to wait if a shard has the call when the timeout ends. No further attempt starts. Default: 0. */
  readonly runMs?: number | undefined
  /** Whether running the call twice is harmless. Default: only for calls that are not strong. */
  readonly idempotent?: boolean | undefined
  /** For an idempotent call, the request to send instead once an earlier attempt may have run. */
  readonly repeatedRequest?: unknown
  /** If it returns false, an idempotent call fails with `routing.outcome_unknown` instead of being sent again. */
  readonly mayRepeat?: (() => boolean) | undefined
  /** The call fails with `routing.wrong_shard` unless the shard owns all of these. */
  readonly slots?: readonly number[] | undefined
  /** Whether the reply says where the call's time went. Only such a call reads the clock at each step. */
  readonly isTimed?: boolean | undefined
  /** The request that the call's times are added to. Default: `CallOrigin.current`. */
  readonly origin?: CallOrigin | undefined
  /** The work that awaits the call. Once it may not start, the call ends as at its timeout instead of making an attempt. */
  readonly job?: Job | undefined
}

export const timeoutMsDefault = 10_000
const backoffMsMin = 5
const backoffMsMax = 100
const refusalCodes = [
  'routing.wrong_shard',
  'routing.locked',
  'routing.unavailable',
  'routing.overloaded',
  'routing.too_few_copies',
  'routing.bad_deadline',
]

interface Progress {
  attemptsInDoubt: number
  isExpired: boolean
  readonly started: Promise<Reply> | undefined
}

export class Router {
  /** Replaced when the node joins a cluster. */
  locator: Locator
  /** What every node can read; see cluster-version.ts. A cluster node sets it, and it may rise at any time. */
  clusterVersion: number = clusterVersionMax
  readonly #clock: Clock
  readonly #down = new Set<number>()
  readonly #heardMs = new Map<number, number>()

  constructor(locator: Locator, clock: Clock) {
    this.locator = locator
    this.#clock = clock
  }

  get clock(): Clock {
    return this.#clock
  }

  get slots(): SlotMap {
    return this.locator.slots
  }

  /** The shards for which an attempt has found no reachable leader, and whose leader has not answered since. */
  get down(): ReadonlySet<number> {
    return this.#down
  }

  /** When the shard last answered a call that has a job. */
  heardMs(shard: number): number {
    return this.#heardMs.get(shard) ?? Number.NEGATIVE_INFINITY
  }

  /**
   * Resolves to whether the shard's leader answers. The probe is an empty inquiry, which every release understands. It takes
   * the same way as other calls and waits for the same commit, but for no lock.
   */
  probe(shard: number): Promise<boolean> {
    return this.call(shard, 'transactions', { kind: 'inquire', ids: [] }, { idempotent: true }).then(
      () => true,
      (error: unknown) => hasCode(error, 'routing.no_such_service'),
    )
  }

  /** Fails with the service's error, `routing.unavailable`, `routing.timeout` or `routing.outcome_unknown`. */
  call<Value>(shard: number, service: string, request: unknown, options: CallOptions = {}): Promise<Reply<Value>> {
    return this.#follow(this.#callOf(shard, service, request, options), options)
  }

  /** Like `call`, but it returns no promise if this thread has the shard and answers without waiting. */
  callAtOnce<Value>(shard: number, service: string, request: unknown, options: CallOptions): Eventually<Reply<Value>> {
    const { origin = CallOrigin.current } = options
    const call = this.#callOf(shard, service, request, options)
    const endpoint = this.locator.locate(shard, call.consistency === 'strong' ? 'leader' : 'any')
    if (endpoint === undefined) return this.#follow(call, options)
    const send = (): Eventually<Reply> =>
      endpoint.callAtOnce?.(call) ?? endpoint.call(call, isRepeatable(call, options))
    const reply = CallOrigin.within(undefined, () => orRejected(send))
    if (reply instanceof Promise) return this.#follow(call, options, reply)
    if (reply.times !== undefined) origin?.add(reply.times)
    return reply as Reply<Value>
  }

  #callOf(shard: number, service: string, request: unknown, options: CallOptions): Call {
    const { consistency = 'strong', minRevision = 0, acknowledgement = 'quorum', slots } = options
    const { origin = CallOrigin.current } = options
    const isTimed = options.isTimed || origin !== undefined
    return isTimed
      ? { shard, service, request, consistency, minRevision, acknowledgement, slots, isTimed }
      : { shard, service, request, consistency, minRevision, acknowledgement, slots }
  }

  /** Makes attempts until the deadline. `started` is the first, if the caller has made it. */
  #follow<Value>(call: Call, options: CallOptions, started?: Promise<Reply>): Promise<Reply<Value>> {
    const { shard, consistency } = call
    const { timeoutMs = timeoutMsDefault, idempotent = consistency !== 'strong' } = options
    const { origin = CallOrigin.current, job } = options
    const progress: Progress = { attemptsInDoubt: 0, isExpired: false, started }
    job?.noteCall(shard, this.#clock.monotonic())
    return new Promise((resolve, reject) => {
      const expire = (): void => {
        const mayHaveRun = progress.attemptsInDoubt > 0
        if (mayHaveRun && !progress.isExpired && options.runMs)
          timer = this.#clock.after(options.runMs, expire, awaited)
        else reject(mayHaveRun ? routingErrors.timeout({ shard, timeoutMs }) : routingErrors.unavailable({ shard }))
        progress.isExpired = true
      }
      let timer = this.#clock.after(timeoutMs, expire, awaited)
      // A shard of this thread runs the call at once, and its own calls are already part of this one's time.
      CallOrigin.within(undefined, () => this.#send(call, idempotent, options, progress)).then(
        (reply) => {
          timer.cancel()
          job?.noteReply(shard, this.#clock.monotonic())
          if (reply === undefined) return expire()
          if (job !== undefined) this.#heardMs.set(shard, job.progressMs)
          if (reply.times !== undefined) origin?.add(reply.times)
          resolve(reply as Reply<Value>)
        },
        (error: unknown) => {
          timer.cancel()
          job?.noteReply(shard, this.#clock.monotonic())
          reject(error)
        },
      )
    })
  }

  /** As `call`, to the shard that owns a slot. It follows the slot through a split. */
  callSlot<Value>(slot: number, service: string, request: unknown, options: CallOptions = {}): Promise<Reply<Value>> {
    return this.withSlotMap(
      (map, timeoutMs) => this.call(map.shardOfSlot(slot), service, request, { ...options, slots: [slot], timeoutMs }),
      options.timeoutMs,
    )
  }

  /** Runs `attempt` with the current slot map and the remaining time, and retries it on `routing.wrong_shard`. */
  async withSlotMap<Result>(
    attempt: (map: SlotMap, timeoutMs: number) => Promise<Result>,
    timeoutMs: number = timeoutMsDefault,
  ): Promise<Result> {
    const deadlineMs = this.#clock.monotonic() + timeoutMs
    for (let failures = 0, leftMs = timeoutMs; ; failures++) {
      const map = this.slots
      try {
        return await attempt(map, leftMs)
      } catch (error) {
        if (!hasCode(error, 'routing.wrong_shard')) throw error
        if (map.version === this.slots.version) await this.#clock.sleep(backoffMs(failures, backoffMsMin, backoffMsMax))
        leftMs = Math.floor(deadlineMs - this.#clock.monotonic())
        if (leftMs <= 0) throw routingErrors.unavailable({ shard: (error as OrbitError).details.shard })
      }
    }
  }

  async #send(call: Call, idempotent: boolean, options: CallOptions, progress: Progress): Promise<Reply | undefined> {
    const { repeatedRequest: repeated, mayRepeat, job } = options
    for (let attempt = 0; !progress.isExpired; attempt++) {
      // A read that a replica refused goes straight to the leader; without a leader, replicas are tried again.
      const replica = call.consistency !== 'strong' && attempt % 2 === 0 ? 'any' : 'leader'
      const started = attempt === 0 ? progress.started : undefined
      if (started === undefined && job?.mayStart === false) break
      const endpoint = started === undefined ? this.locator.locate(call.shard, replica) : { call: () => started }
      if (endpoint !== undefined) {
        progress.attemptsInDoubt++
        try {
          const isRepeated = progress.attemptsInDoubt > 1 && repeated !== undefined
          const reply = await endpoint.call(
            isRepeated ? { ...call, request: repeated } : call,
            isRepeatable(call, options),
          )
          if (this.#down.size > 0 && replica === 'leader') this.#down.delete(call.shard)
          return reply
        } catch (error) {
          // The caller may try again too, as after a split.
          job?.noteWait()
          if (wasNotRun(error)) progress.attemptsInDoubt--
          else if (progress.attemptsInDoubt > 1 && isRefusal(error)) throw refusedInDoubt(error)
          else if (!idempotent || !hasCode(error, 'routing.outcome_unknown') || mayRepeat?.() === false) throw error
        }
      }
      if (replica !== 'leader') continue
      this.#down.add(call.shard)
      job?.noteWait()
      job?.onStuck?.()
      await this.#clock.sleep(backoffMs(attempt, backoffMsMin, backoffMsMax))
    }
    return undefined
  }
}

function isRepeatable({ consistency }: Call, { idempotent, repeatedRequest, mayRepeat }: CallOptions): boolean {
  return (idempotent ?? consistency !== 'strong') && repeatedRequest === undefined && mayRepeat === undefined
}

function isRefusal(error: unknown): error is OrbitError {
  return refusalCodes.some((code) => hasCode(error, code))
}

/** A refusal says that the request was not run, which is no longer certain after an attempt whose outcome is unknown. */
function refusedInDoubt(refusal: OrbitError): Error {
  return routingErrors.outcome_unknown({ reason: `its repetition was refused with ${refusal.code}` })
}

function wasNotRun(error: unknown): boolean {
  return hasCode(error, 'routing.not_leader') || hasCode(error, 'routing.disconnected')
}
