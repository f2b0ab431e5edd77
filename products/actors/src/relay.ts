/**
 * Passes a gateway's calls to whichever process owns the store, and holds them while the owner changes.
 *
 * Invariants: each owner gets a call at most once, and gets the held calls in their order. Every call of a method has an
 * idempotency key, so that the next owner does not repeat what the last one has committed.
 */

import { hasCode } from '@orbitkv/base'
import { type Call, type Endpoint, type Reply, routingErrors } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { actorLimits } from './api/limits.ts'
import { randomKey } from './digest.ts'
import type { ActorRequest } from './protocol.ts'

interface Pending extends PromiseWithResolvers<Reply> {
  readonly call: Call<ActorRequest>
  readonly key: string
  isInDoubt: boolean
  /** Undefined while an owner has the call. */
  heldSinceMs: number | undefined
}

const pendingMax = 65_536

export class Relay implements Endpoint {
  readonly #clock: Clock
  /** The calls without a reply, oldest first. */
  readonly #pending = new Set<Pending>()
  readonly #id = randomKey()
  #calls = 0
  #owner: Endpoint | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The replies that callers of methods wait for. */
  get awaited(): Promise<Reply>[] {
    return [...this.#pending].flatMap(({ call, promise }) => (call.request.kind === 'call' ? [promise] : []))
  }

  async call(call: Call): Promise<Reply> {
    if (this.#pending.size === pendingMax) throw routingErrors.overloaded({ max: pendingMax })
    const pending: Pending = {
      ...Promise.withResolvers<Reply>(),
      call: call as Pending['call'],
      key: `${this.#id}-${this.#calls++}`,
      isInDoubt: false,
      heldSinceMs: this.#clock.monotonic(),
    }
    this.#pending.add(pending)
    this.#send(pending)
    return pending.promise.finally(() => this.#pending.delete(pending))
  }

  /** Sends the held calls, and all later ones, to a new owner. */
  attach(owner: Endpoint): void {
    this.#owner = owner
    for (const pending of this.#pending) if (pending.heldSinceMs !== undefined) this.#send(pending)
  }

  /** Fails the calls that have been held for this long. */
  expire(heldMsMax: number, reasonOf: () => unknown): void {
    const latestMs = this.#clock.monotonic() - heldMsMax
    for (const pending of this.#pending) {
      if ((pending.heldSinceMs ?? Infinity) > latestMs) continue
      const reason = 'its process has stopped serving, and no other has taken over'
      this.#pending.delete(pending)
      pending.reject(pending.isInDoubt ? routingErrors.outcome_unknown({ reason }, reasonOf()) : reasonOf())
    }
  }

  #send(pending: Pending): void {
    const owner = this.#owner
    if (owner === undefined) return
    pending.heldSinceMs = undefined
    owner.call(attemptOf(pending)).then(pending.resolve, (error: unknown) => {
      if (hasCode(error, 'routing.outcome_unknown')) pending.isInDoubt = true
      else if (!hasCode(error, 'routing.not_leader')) return pending.reject(error)
      pending.heldSinceMs = this.#clock.monotonic()
      if (this.#owner !== owner) this.#send(pending)
    })
  }
}

function attemptOf({ call, key, isInDoubt }: Pending): Call {
  const { request } = call
  if (request.kind !== 'call' && request.kind !== 'delete') return call
  const given = request.idempotency ?? { key, retainMs: actorLimits.receiptMs, isAutomatic: true, isSecret: true }
  return { ...call, request: { ...request, idempotency: isInDoubt ? { ...given, isAutomatic: false } : given } }
}
