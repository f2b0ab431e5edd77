/**
 * Derives the idempotency keys of a turn's nested calls. If the turn runs again, its nested calls get the same keys and so their
 * recorded replies. Reads need this too: a different reply could change the arguments of later calls, which would then take effect a
 * second time.
 */

import { actorLimits } from '../api/limits.ts'
import { digest } from '../digest.ts'
import type { NestedCall } from '../journal-types.ts'
import { type ActorName, type Idempotency, labelOf } from '../protocol.ts'
import type { Activation } from './activation.ts'
import type { Job } from './job.ts'
import type { ShardTurn } from './turn.ts'

export class CallKeys {
  readonly #activation: Activation
  readonly #turn: ShardTurn
  /** How many times each distinct nested call has been made, so that identical calls get different keys. */
  #counts: Map<string, number> | undefined
  /** The nested calls whose replies are kept for long, until the turn has committed. */
  readonly #unacknowledged: { readonly target: ActorName; readonly key: string }[] = []

  constructor(activation: Activation, turn: ShardTurn) {
    this.#activation = activation
    this.#turn = turn
  }

  idempotencyOf(job: Job, { target, method, args, place, count: given, ordinal }: NestedCall): Idempotency | undefined {
    const { shard, uniqueKey } = this.#activation.environment
    const { type, stored } = this.#turn
    const { guard, mark } = job
    const retainMs = mark !== undefined ? type.retriedMs(job.method) : (guard?.retainMs ?? actorLimits.nestedReceiptMs)
    // A job without a guard is never rerun after a nested call. Only a cluster's router can then repeat the nested
    // call, so a standalone store (epoch 0) needs no key.
    if (guard === undefined) return shard.epoch === 0 ? undefined : { key: uniqueKey(), retainMs, isAutomatic: true }
    const call = `${labelOf(target)} ${method} ${args}`
    const name = digest(place === undefined ? call : `${place} ${call}`)
    this.#counts ??= new Map()
    const count = given ?? (this.#counts.get(name) ?? 0) + 1
    this.#counts.set(name, count)
    const key = this.#keyOf(guard.identity, name, count)
    if (guard.formerIdentity) return { key, retainMs, formerKey: this.#keyOf(guard.formerIdentity, name, count) }
    if (place === undefined) return { key, retainMs }
    job.run?.lastCalls.onCall(place, digest(key))
    const { repeats, calledAs } = stored?.header ?? {}
    const round = repeats?.calls.includes(digest(key)) ? repeats.round : undefined
    if (calledAs === undefined || ordinal === undefined) return { key, retainMs, round }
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
