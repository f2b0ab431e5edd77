/**
 * Derives the idempotency keys of a turn's nested calls. If the turn runs again, its nested calls get the same keys and so their
 * recorded replies. Reads need this too: a different reply could change the arguments of later calls, which would then take effect a
 * second time.
 */

import { actorLimits } from '../api/limits.ts'
import { digest } from '../digest.ts'
import type { Checkpoint, NestedCall } from '../journal-types.ts'
import { type ActorName, type Idempotency, labelOf } from '../protocol.ts'
import type { Activation } from './activation.ts'
import type { Job } from './job.ts'
import type { ShardTurn } from './turn.ts'

export class CallKeys {
  readonly #activation: Activation
  readonly #turn: ShardTurn
  /** The keys of the calls that the method has made before it was a run, by their signals. */
  readonly #plainKeys = new Map<string | undefined, string>()
  /** How many times each distinct nested call has been made, so that identical calls get different keys. */
  #counts: Map<string, number> | undefined
  /** The nested calls whose replies are kept for long, until the turn has committed. */
  readonly #unacknowledged: { readonly target: ActorName; readonly key: string }[] = []

  constructor(activation: Activation, turn: ShardTurn) {
    this.#activation = activation
    this.#turn = turn
  }

  idempotencyOf(job: Job, call: NestedCall): Idempotency | undefined {
    const idempotency = this.#derive(job, call)
    if (job.run === undefined && idempotency !== undefined) this.#plainKeys.set(call.signal, idempotency.key)
    return idempotency
  }

  /** Adds their keys to the calls that a new run has to make again, so that it finds its children. */
  withPlainKeys(checkpoint: Checkpoint): Checkpoint {
    const observations = checkpoint.observations.map((one) =>
      one.kind === 'call' && one.message
        ? { ...one, message: { ...one.message, key: this.#plainKeys.get(one.message.signal) } }
        : one,
    )
    return { ...checkpoint, observations }
  }

  #derive(
    job: Job,
    { target, method, args, place, count: given, ordinal, key: known, signal }: NestedCall,
  ): Idempotency | undefined {
    const { shard, uniqueKey } = this.#activation.environment
    const { type, stored } = this.#turn
    const { guard, mark } = job
    const retainMs = mark !== undefined ? type.retriedMs(job.method) : (guard?.retainMs ?? actorLimits.nestedReceiptMs)
    // A job without a guard is never rerun after a nested call. Only a cluster's router can then repeat the nested
    // call, so a standalone store (epoch 0) needs a key only to find a child again.
    if (guard === undefined && shard.epoch > 0) return { key: uniqueKey(), retainMs, isAutomatic: true }
    if (guard === undefined)
      return signal === undefined ? undefined : { key: uniqueKey(), retainMs, isOnlyForRun: true }
    const call = `${labelOf(target)} ${method} ${args}`
    const name = digest(place === undefined ? call : `${place} ${call}`)
    this.#counts ??= new Map()
    const count = given ?? (this.#counts.get(name) ?? 0) + 1
    this.#counts.set(name, count)
    const key = known ?? this.#keyOf(guard.identity, name, count)
    if (guard.formerIdentity) return { key, retainMs, formerKey: this.#keyOf(guard.formerIdentity, name, count) }
    if (place === undefined) return { key, retainMs }
    job.run?.lastCalls.onCall(place, digest(key))
    const { repeats, calledAs } = stored?.header ?? {}
    const round = repeats?.calls.includes(digest(key)) ? repeats.round : undefined
    if (known !== undefined || calledAs === undefined || ordinal === undefined) return { key, retainMs, round }
    return { key, retainMs, round, formerKey: this.#keyOf(calledAs, digest(call), ordinal) }
  }

  onReply(target: ActorName, idempotency: Idempotency | undefined): void {
    if (idempotency === undefined || idempotency.retainMs <= actorLimits.nestedReceiptMs) return
    this.#unacknowledged.push({ target, key: idempotency.key })
  }

  acknowledge(): void {
    const { acknowledgements } = this.#activation.environment
    for (const { target, key } of this.#unacknowledged.splice(0)) acknowledgements.addCall(target, digest(key))
  }

  #keyOf(identity: string, name: string, count: number): string {
    return `\0${this.#activation.label}\0${identity}\0${name}\0${count}`
  }
}
