/**
 * Detects deadlocks between independent calls, such as A calling B while B calls A. (A cycle within one chain of calls
 * is rejected on arrival.) When a nested call has waited too long, the detector searches the wait-for graph from its
 * actor, across shards.
 *
 * Every actor in a cycle may detect it, so the victim is chosen deterministically. Among the actors where a call of the
 * cycle is waiting, the one with the lowest name rejects that call.
 */

import type { Shard } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { type ActorName, labelOf, type WaitsReply } from '../protocol.ts'
import type { Activation } from './activation.ts'
import { callActor } from './environment.ts'

interface Step extends WaitsReply {
  readonly actor: ActorName
}

const probeAfterMs = 500
const probedActorsMax = 256
const probesMax = 64

export class DeadlockDetector {
  readonly #shard: Shard
  readonly #probedAtMs = new WeakMap<Activation, number>()
  #probes = 0

  constructor(shard: Shard) {
    this.#shard = shard
  }

  check(activation: Activation, nowMs: number): void {
    if (this.#probes === probesMax || nowMs - (this.#probedAtMs.get(activation) ?? -probeAfterMs) < probeAfterMs) return
    const suspects = activation.mailbox.newcomers.filter(
      (who) => who.job.origin?.chain.length && who.waitedMs(nowMs) >= probeAfterMs,
    )
    if (suspects.length === 0) return
    const { type, id } = activation.address
    const probe = async (): Promise<void> => {
      const cycle = await this.#findCycle([{ actor: { type, id }, ...activation.waits }], new Set())
      if (cycle === undefined || victimOf(cycle) !== activation.label) return
      const caller = labelOf(cycle[cycle.length - 1].actor)
      const waiter = suspects.find((who) => who.job.origin?.chain.some((actor) => labelOf(actor) === caller))
      if (waiter !== undefined && activation.mailbox.newcomers.includes(waiter))
        waiter.abort(deadlock(cycle.map(({ actor }) => actor)))
    }
    this.#probedAtMs.set(activation, nowMs)
    this.#probes++
    // A probe that cannot reach a shard is repeated; the calls' deadlines bound the wait in any case.
    probe()
      .catch(() => {})
      .finally(() => this.#probes--)
  }

  async #findCycle(path: readonly Step[], seen: Set<string>): Promise<readonly Step[] | undefined> {
    for (const actor of path[path.length - 1].callees) {
      const label = labelOf(actor)
      if (label === labelOf(path[0].actor)) return path
      if (seen.has(label) || seen.size === probedActorsMax) continue
      seen.add(label)
      const waits = await callActor<WaitsReply>(this.#shard.router, { kind: 'waits', ...actor }, { idempotent: true })
      const cycle = await this.#findCycle([...path, { actor, ...waits }], seen)
      if (cycle !== undefined) return cycle
    }
    return undefined
  }
}

/** Builds the deadlock error. Its message repeats the first actor at the end, as in `a -> b -> a`. */
export function deadlock(cycle: readonly ActorName[]): Error {
  return actorErrors.deadlock({ cycle: [...cycle, cycle[0]].map(labelOf).join(' -> ') })
}

function victimOf(cycle: readonly Step[]): string | undefined {
  const blocking = cycle.filter(({ callers }, index) => {
    const previous = labelOf((cycle.at(index - 1) as Step).actor)
    return callers.some((caller) => labelOf(caller) === previous)
  })
  return blocking.map(({ actor }) => labelOf(actor)).sort()[0]
}
