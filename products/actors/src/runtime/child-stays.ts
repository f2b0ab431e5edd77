/**
 * Unless its rules say otherwise, a run *stays* for a child that only takes steps: it keeps its actor busy and its changes uncommitted,
 * as for any other nested call. The stay ends with the child's reply, or with `runMarker`, after which the run commits and waits.
 *
 * Invariant: a stay fails nothing that waiting would have let succeed. It ends before the calls behind it are refused as busy, when
 * the child needs this actor or its step is about to time out, and when the run is cancelled or its shard stops.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { second, warnOnce } from '@orbitkv/base'
import { runMarker } from '../journal-types.ts'
import { type ActorName, type CallRequest, labelOf, type WaitsReply } from '../protocol.ts'
import type { Activation } from './activation.ts'
import { callActor, isFailure, sendCall } from './environment.ts'

/** The part of a limit that a stay may use: of its type's timeout, of the timeout of a child's step, and of the mailbox. */
export const limitShare = 0.9
const probedActorsMax = 1024
const warnAfterMs = 500

/** The actor whose child run has started the current code. It identifies the calls that an embedded child makes outside `ctx`. */
export const currentChild: AsyncLocalStorage<string> = new AsyncLocalStorage()

/** How long a parent stays during one step of its child. It leaves the step at least a second, or half of a short timeout. */
export function stayMsForStep(timeoutMs: number): number {
  return Math.min(limitShare * timeoutMs, Math.max(timeoutMs - second, timeoutMs / 2))
}

export class ChildStays {
  readonly #activation: Activation
  readonly #timeoutMs: number
  readonly #untilMs: number
  /** The child of each stay, by the function that ends the stay. */
  readonly #stays = new Map<(reply: string) => void, ActorName>()
  #isProbing = false

  constructor(activation: Activation, timeoutMs: number) {
    this.#activation = activation
    this.#timeoutMs = timeoutMs
    this.#untilMs = activation.environment.shard.clock.monotonic() + limitShare * timeoutMs
  }

  get count(): number {
    return this.#stays.size
  }

  get children(): ActorName[] {
    return [...this.#stays.values()]
  }

  /** Repeats a call that has become a run, and waits for that run's outcome. */
  stay(call: CallRequest): Promise<string> {
    const { router, clock } = this.#activation.environment.shard
    const { promise, resolve, reject } = Promise.withResolvers<string>()
    const origin = { ...call.origin!, stayMs: Math.max(1, Math.floor(this.#untilMs - clock.monotonic())) }
    this.#stays.set(resolve, { type: call.type, id: call.id })
    sendCall(router, { ...call, origin }, { timeoutMs: this.#timeoutMs }).then(resolve, (error: unknown) =>
      isFailure(error) ? reject(error) : resolve(runMarker),
    )
    this.check()
    return promise.finally(() => this.#stays.delete(resolve))
  }

  release(): void {
    for (const end of this.#stays.keys()) end(runMarker)
  }

  /** Call it when a job has begun to wait for the actor, and at each tick. */
  check(): void {
    const { owner, mailbox } = this.#activation
    if (owner.isDraining || this.#isCrowded) this.release()
    this.#warnOfWaiter()
    if (this.#isProbing || !mailbox.waiters.some(({ who }) => who.job.origin ?? who.job.run ?? who.callingChild)) return
    this.#isProbing = true
    // The next tick repeats a probe that cannot reach a shard.
    this.#probe()
      .catch(() => {})
      .finally(() => (this.#isProbing = false))
  }

  /** Whether the mailbox is about to refuse a call. One may have waited since before the stay. */
  get #isCrowded(): boolean {
    const { environment, mailbox } = this.#activation
    const waitedMs = mailbox.waiters.at(0)?.who.waitedMs(environment.shard.clock.monotonic()) ?? 0
    return (
      waitedMs >= limitShare * this.#timeoutMs || mailbox.waiters.length >= limitShare * environment.config.mailboxMax
    )
  }

  /** A child's call over the network looks like a rival's, so only the application can say whether it may enter. */
  #warnOfWaiter(): void {
    const { address, environment, mailbox } = this.#activation
    const [oldest] = mailbox.waiters
    if (this.count === 0 || !oldest || oldest.who.waitedMs(environment.shard.clock.monotonic()) < warnAfterMs) return
    const problem = `a call waits for an actor of type ${address.type}, which stays busy while its child run takes steps`
    warnOnce(
      'actors.busy',
      `${problem}; if the child makes that call, use ctx.call; to let all calls in, set children to 'wait', or set reentrant for the parent's method`,
    )
  }

  /** Releases the actor if a child waits for it, directly or through others. */
  async #probe(): Promise<void> {
    const { label, environment, mailbox } = this.#activation
    const reached = new Map(this.children.map((child) => [labelOf(child), child]))
    for (const actor of reached.values()) {
      const isCalling = mailbox.waiters.some(({ who }) => who.callingChild === labelOf(actor))
      if (isCalling || reached.has(label) || reached.size > probedActorsMax) return this.release()
      const request = { kind: 'waits', ...actor } as const
      const { callees, awaited = callees } = await callActor<WaitsReply>(environment.shard.router, request, {
        idempotent: true,
      })
      for (const next of awaited) reached.set(labelOf(next), next)
    }
  }
}
