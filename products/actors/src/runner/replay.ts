/** A position in the observations of a stored run. It answers the method's reads and nested calls from those that follow. */

import { assert } from '@orbitkv/base'
import { digest } from '../digest.ts'
import type { CallObservation, Observation } from '../journal-types.ts'

export interface RecordedCall extends CallObservation {
  readonly id: number
}

export class Replay {
  /** The number of calls up to the next commit. */
  callCount = 0
  readonly #observations: readonly Observation[]
  #position = 0
  /** The reads up to the next commit by name, last first, and the calls that the method has not made yet. */
  #reads = new Map<string, { readonly value: unknown; count: number }[]>()
  #calls: RecordedCall[] = []

  constructor(observations: readonly Observation[]) {
    assert(observations.at(-1)?.kind === 'commit', 'a journal ends with a commit')
    this.#observations = observations
    this.#lookAhead()
  }

  get next(): Observation | undefined {
    return this.#observations.at(this.#position)
  }

  get missingCall(): RecordedCall | undefined {
    return this.#calls.at(0)
  }

  /** Whether the method has been shown all the outcomes and replies. */
  get isInLastStretch(): boolean {
    return !this.#observations.slice(this.#position).some(({ kind }) => kind === 'outcome' || kind === 'reply')
  }

  advance(): void {
    if (this.#observations[this.#position++].kind === 'commit') this.#lookAhead()
  }

  /** Changed code may read more than was recorded. It then gets the last value of that name, or else the present one. */
  read<Value>(name: string, read: () => Value): Value {
    const values = this.#reads.get(name)
    if (values === undefined) return read()
    const next = values.at(-1)!
    if (--next.count === 0 && values.length > 1) values.pop()
    return next.value as Value
  }

  /** Arguments may differ in a replay, if they have `Date.now()` in them, say. The order then decides. */
  takeCall(callee: string, args: string): RecordedCall | undefined {
    const wanted = digest(args)
    const exact = this.#calls.findIndex((call) => call.callee === callee && call.digest === wanted)
    const index = exact >= 0 ? exact : this.#calls.findIndex((call) => call.callee === callee)
    return index < 0 ? undefined : this.#calls.splice(index, 1)[0]
  }

  #lookAhead(): void {
    this.#reads = new Map()
    this.#calls = []
    for (let at = this.#position; at < this.#observations.length; at++) {
      const one = this.#observations[at]
      if (one.kind === 'commit') break
      if (one.kind === 'call') this.#calls.push({ ...one, id: this.callCount++ })
      if (one.kind !== 'read') continue
      const values = this.#reads.get(one.name) ?? []
      values.push({ ...one })
      this.#reads.set(one.name, values)
    }
    for (const values of this.#reads.values()) values.reverse()
  }
}
