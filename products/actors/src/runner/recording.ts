/** Collects what a method observes until its next checkpoint. Any method may become a run, so adding to it must be cheap. */

import { assert, hasCode } from '@orbitkv/base'
import { encodeResult } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { StoredState } from '../code.ts'
import { digest } from '../digest.ts'
import { isBulkRead, type Lineage, type Observation, runMarker, type StateObservation } from '../journal-types.ts'

const { journalBytesMax } = actorLimits
/** About the size of an observation without its texts. */
const observationBytes = 32

export class Recording {
  /** The last state that was added or restored, and the one before that. */
  base: StoredState | undefined
  #earlierBase: StoredState | undefined
  /** The number of calls that the stored journal has. */
  callCount = 0
  #observations: Observation[] = []
  #bytes = 0
  #readBytes = 0

  constructor(stored: readonly Observation[] = []) {
    for (const one of stored) if (isBulkRead(one)) this.#readBytes += readBytesOf(one.name, one.value)
  }

  /** Past the limit of a journal it keeps nothing, and the method can no longer reach a checkpoint. */
  add(observation: Observation, bytes = 0): void {
    this.#bytes += observationBytes + bytes
    if (this.#bytes <= journalBytesMax) this.#observations.push(observation)
    else this.#observations.length = 0
  }

  /** Records the outputs of the method's schemas. If they cannot be stored, a replay has to apply the schemas again. */
  addArguments(values: readonly unknown[]): void {
    try {
      this.add({ kind: 'args', text: encodeResult(values, 'the argument list') })
    } catch (error) {
      if (!hasCode(error, 'actors.not_json') && !hasCode(error, 'actors.too_large')) throw error
    }
  }

  addRead(name: string, value: unknown): void {
    const last = this.#observations.at(-1)
    const read = { kind: 'read', name, value, count: 1 } as const
    const bytes = readBytesOf(name, value)
    if (last?.kind === 'read' && last.value === value && last.name === name) last.count++
    else if (!isBulkRead(read)) this.add(read, bytes - observationBytes)
    else if (this.#readBytes + bytes > journalBytesMax) this.#bytes = Infinity
    else {
      this.#readBytes += bytes
      this.#observations.push(read)
    }
  }

  addState({ version, text }: StoredState, lineage?: Lineage): void {
    const last = this.#observations.at(-1)
    // A reentrant step may see any number of states, of which a replay needs only the last.
    if (
      lineage === undefined &&
      this.#earlierBase !== undefined &&
      last?.kind === 'state' &&
      last.lineage === undefined
    ) {
      this.#observations.pop()
      this.#bytes -= observationBytes + last.text.length
      this.base = this.#earlierBase
    }
    const state = this.#shorten({ kind: 'state', version, text, lineage })
    this.add(state, state.text.length)
  }

  /** Returns the observations in their stored form, and starts anew. Throws `actors.too_large`. */
  take(): Observation[] {
    if (this.#bytes > journalBytesMax) {
      throw actorErrors.too_large({ what: 'what a run reads outside its steps', max: journalBytesMax, unit: 'bytes' })
    }
    const observations = this.#observations.splice(0)
    this.#bytes = 0
    const answered = new Set<number>()
    for (const one of observations) {
      if (one.kind === 'reply' && !('result' in one.outcome && one.outcome.result === runMarker)) answered.add(one.call)
    }
    return observations.map((one) => {
      if (one.kind !== 'call') return one
      const message = answered.has(this.callCount++) ? undefined : one.message
      return { ...one, digest: digest(one.message!.args), message }
    })
  }

  #shorten(state: StateObservation): StateObservation {
    this.#earlierBase = this.base
    this.base = state
    if (this.#earlierBase === undefined) return state
    const old = this.#earlierBase.text
    const { text } = state
    const shorter = Math.min(old.length, text.length)
    let head = 0
    let tail = 0
    while (head < shorter && old.charCodeAt(head) === text.charCodeAt(head)) head++
    while (head + tail < shorter && old.charCodeAt(old.length - 1 - tail) === text.charCodeAt(text.length - 1 - tail))
      tail++
    // A mere slice would keep the whole text in memory.
    return { ...state, text: structuredClone(text.slice(head, text.length - tail)), kept: [head, tail] }
  }

  /** Reverses the shortening of the next stored state. */
  restore({ version, text, kept: [head, tail] = [0, 0] }: StateObservation): StoredState {
    const old = this.base?.text ?? ''
    assert(head + tail <= old.length, 'a recorded state keeps only what the one before it has')
    this.base = { version, text: old.slice(0, head) + text + old.slice(old.length - tail) }
    return this.base
  }
}

function readBytesOf(name: string, value: unknown): number {
  return observationBytes + name.length + bytesOf(value)
}

function bytesOf(value: unknown): number {
  if (Array.isArray(value)) return value.reduce((bytes: number, member) => bytes + bytesOf(member), 0)
  return typeof value === 'string' ? value.length : observationBytes
}
