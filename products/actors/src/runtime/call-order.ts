/**
 * Keeps one caller's calls to an actor in order, although they are pipelined, retried, and sent over several
 * connections. A call names its predecessor: the caller's previous call, if that had no outcome when this one was sent.
 *
 * Invariant: a call starts only if its predecessor is in progress or has an outcome. Otherwise it is refused, and so in
 * turn are its successors. The client then sends them again, oldest first.
 */

import { type LongPolls, loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import { ActorAddress } from '../storage/keys.ts'
import type { Activations } from './activations.ts'
import { resume } from './environment.ts'
import { newWaiters } from './waiters.ts'

/** How long a call that has overtaken its predecessor waits for it. */
const overtakenMs = 500
const rememberedMax = 10_000

/** Calls are identified by the digest of their idempotency key. */
export class CallOrder {
  readonly #activations: Activations
  readonly #early: LongPolls<string>
  /** The latest calls that succeeded without a receipt, in two generations. Forgetting one costs only a retry. */
  #unrecorded = [new Set<string>(), new Set<string>()]

  constructor(activations: Activations) {
    this.#activations = activations
    this.#early = newWaiters(activations.environment.shard.clock, 'calls that wait for earlier ones', {
      waitMs: overtakenMs,
    })
  }

  /** Calls `submit` once the predecessor has arrived. Fails with `actors.out_of_order` if it does not arrive soon. */
  after(actor: ActorName, predecessor: string, submit: () => string | Promise<string>): string | Promise<string> {
    const arrival = loadAndRun(this.#activations.environment.shard, () =>
      this.#isKnown(actor, predecessor) ? undefined : this.#early.wait(predecessor),
    )
    if (arrival === undefined) return submit()
    return arrival.then(() => {
      resume(this.#activations.environment)
      this.assertKnown(actor, predecessor)
      return submit()
    })
  }

  /** Throws `actors.out_of_order`. */
  assertKnown(actor: ActorName, call: string): void {
    if (!this.#isKnown(actor, call)) throw actorErrors.out_of_order({ actor: labelOf(actor) })
  }

  onArrival(call: string): void {
    this.#early.wake(call)
  }

  onUnrecorded(call: string): void {
    const [newer] = this.#unrecorded
    if (newer.add(call).size === rememberedMax) this.#unrecorded = [new Set(), newer]
  }

  stop(): void {
    this.#early.wakeAll()
  }

  #isKnown(actor: ActorName, call: string): boolean {
    if (this.#activations.find(actor)?.has(call) || this.#unrecorded.some((calls) => calls.has(call))) return true
    return this.#activations.environment.records.has('receipts', new ActorAddress(actor).key(call))
  }
}
