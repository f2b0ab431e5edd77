/**
 * Identifies the nested calls of a stored run, so that a call which is made again after an interruption gets its recorded reply.
 * A call is known by its callee and arguments, by its *place*, and by its number among the identical calls in that place.
 *
 * The place is the number of entries in the journal, plus those that the current stretch has begun. The journal does not have the
 * order of the replies since the last checkpoint, so the entries that other stretches have begun since then must not count. There are
 * such entries only while a checkpoint waits for repeated calls; see `NestedCalls.isRepeating`.
 */

import type { OutgoingMessage } from '../code.ts'
import { digest } from '../digest.ts'
import { childSignal, type NestedCall, type Observation } from '../journal-types.ts'
import { labelOf } from '../protocol.ts'
import type { BegunEntries } from './begun-entries.ts'
import type { RunningStep } from './running-steps.ts'

export interface IdentifiedCall {
  readonly message: NestedCall
  /** Names the reply in the journal. It counts all entries, as a replay does. */
  readonly source?: string | undefined
}

export class CallPlaces {
  readonly #entries: BegunEntries
  readonly #countsByPlace = new Map<number, Map<string, number>>()
  /** The number of entries that the method had reached when the current stretch began. */
  #reachedBefore = 0

  constructor(entries: BegunEntries) {
    this.#entries = entries
  }

  /** Whether the current stretch has begun an entry that is not stored yet. */
  get followsEntry(): boolean {
    return this.#entries.reached > Math.max(this.#reachedBefore, this.#entries.stored)
  }

  /** Call it before each stretch that is not replayed. */
  onStretch(): void {
    this.#reachedBefore = this.#entries.reached
  }

  identify(given: OutgoingMessage): IdentifiedCall {
    const { reached, stored } = this.#entries
    for (const place of this.#countsByPlace.keys()) if (place < stored) this.#countsByPlace.delete(place)
    const inReplay = this.#at(reached, given)
    const heldEntries = this.#reachedBefore - stored
    return { message: heldEntries > 0 ? this.#at(reached - heldEntries, given) : inReplay, source: inReplay.signal }
  }

  #at(place: number, message: OutgoingMessage): NestedCall {
    const counts = this.#countsByPlace.get(place) ?? new Map()
    this.#countsByPlace.set(place, counts)
    const call = placed(message, `${place} false`, counts)
    return { ...call, signal: signalOf(call) }
  }
}

/**
 * Numbers a run's calls as a plain call does. An interrupted attempt of its job may have made more of them before its first entry, if
 * its branches got their replies in another order. The journal is counted and not the replay, since changed code may leave out a call.
 */
export class CallOrdinals {
  /** By the number of the call in the journal. */
  readonly all: number[] = []
  readonly #counts = new Map<string, number>()

  constructor(observations: readonly Observation[]) {
    for (const one of observations) if (one.kind === 'call') this.add(one.callee, one.digest)
  }

  add(callee: string, argsDigest = ''): void {
    const ordinal = (this.#counts.get(callee + argsDigest) ?? 0) + 1
    this.#counts.set(callee + argsDigest, ordinal)
    this.all.push(ordinal)
  }
}

/** Gives the call of a method that is no run yet its signal. The shard numbers such calls itself. */
export function withPlainSignal(message: OutgoingMessage, counts: Map<string, number>): NestedCall {
  return { ...message, signal: signalOf(placed(message, 'plain', counts)) }
}

/** runtime/children.ts reads the callee from this name. */
function signalOf({ place, count, args, method, target }: NestedCall): string {
  return `${childSignal}${method} of ${labelOf(target)} (${digest(`${place} ${count} ${args}`).slice(0, 8)})`
}

export function placedInStep(message: OutgoingMessage, { index, callCounts }: RunningStep): NestedCall {
  return { ...placed(message, `${index + 1} true`, callCounts), step: index }
}

export function calleeOf({ method, target }: OutgoingMessage): string {
  return `a call of ${method} of ${labelOf(target)}`
}

/** Numbers a call among the identical ones in its place. */
function placed(message: OutgoingMessage, place: string, counts: Map<string, number>): NestedCall {
  const name = digest(`${calleeOf(message)} ${message.args}`)
  const count = (counts.get(name) ?? 0) + 1
  counts.set(name, count)
  return { ...message, place, count }
}
