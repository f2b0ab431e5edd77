/** The nested calls that a method makes outside its steps, from the request to the moment at which the method sees the reply. */

import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import type { OutgoingMessage } from '../code.ts'
import { digest } from '../digest.ts'
import { childSignal, type NestedCall, runMarker } from '../journal-types.ts'
import { labelOf, type Outcome, resultOf } from '../protocol.ts'
import type { RecordedCall } from './replay.ts'
import { SentCalls } from './sent-calls.ts'
import { stayFor } from './stays.ts'
import type { RunnerTurn } from './turn.ts'

export interface PendingCall extends PromiseWithResolvers<string> {
  readonly message: NestedCall
}

const timesMax = 1000

export class NestedCalls {
  /** Each shows the method one reply. They are in the order of arrival. */
  readonly replies: (() => void)[] = []
  readonly unsent = new Map<number, PendingCall>()
  inFlight = 0
  /** The number of calls in the journal. */
  count = 0
  readonly #turn: RunnerTurn
  readonly #onReply: () => void
  #place = ''
  #counts: Map<string, number> | undefined
  /**
   * The times that a stored run has read since its last checkpoint. They are stored before a call, so that a turn after a crash
   * makes the call with the same arguments, and it takes effect once.
   */
  #times: number[]
  #timesRead = 0
  #sent: SentCalls

  constructor(turn: RunnerTurn, onReply: () => void) {
    this.#turn = turn
    this.#onReply = onReply
    this.#times = [...(turn.start.run?.times ?? [])]
    this.#sent = new SentCalls(turn.start.run?.sent)
  }

  get isBusy(): boolean {
    return this.inFlight + this.unsent.size + this.replies.length > 0
  }

  now(): number {
    if (this.#timesRead === timesMax) return this.#turn.host.now()
    this.#times[this.#timesRead] ??= this.#turn.host.now()
    return this.#times[this.#timesRead++]
  }

  onCheckpoint(): void {
    this.#times = []
    this.#timesRead = 0
    this.#sent = new SentCalls()
  }

  /** Adds what identifies a call of a stored run that has reached this many entries. */
  identify(message: OutgoingMessage, entries: number): NestedCall {
    const place = `${entries} false`
    if (this.#counts === undefined || place !== this.#place) this.#counts = new Map()
    this.#place = place
    const call = placed(message, place, this.#counts)
    if (this.#turn.start.isFormat4) return call
    const id = digest(`${place} ${call.count} ${call.args}`).slice(0, 8)
    return { ...call, signal: `${childSignal}${call.method} of ${labelOf(call.target)} (${id})` }
  }

  add(message: NestedCall, recorded?: RecordedCall): PendingCall {
    const call = { ...Promise.withResolvers<string>(), message: { ...message, ...recorded?.message } }
    if (recorded === undefined) {
      this.#turn.recording.add({ kind: 'call', callee: calleeOf(message), message }, message.args.length)
    }
    this.unsent.set(recorded?.id ?? this.count++, call)
    return call
  }

  /** Shows the method a recorded reply. Returns false if it has not made that call. */
  replay(id: number, outcome: Outcome): boolean {
    const call = this.unsent.get(id)
    if (call === undefined) return false
    this.#turn.effects.renewLimits()
    settle(call, () => resultOf(outcome))
    return this.unsent.delete(id)
  }

  send(): void {
    const turn = this.#turn
    if (turn.start.run !== undefined && !this.#admitUnsent(turn.start.run.id)) return
    let progress = turn.start.run && { times: this.#times, sent: this.#sent.all }
    for (const [id, { message, resolve, reject }] of this.unsent) {
      const arrive = (outcome: Outcome, bytes: number, show: () => void): void => {
        this.inFlight--
        if (turn.isEnded && turn.start.run === undefined) show()
        this.replies.push(() => {
          turn.recording.add({ kind: 'reply', call: id, outcome }, bytes)
          if (turn.start.run !== undefined) turn.effects.renewLimits()
          show()
        })
        this.#onReply()
      }
      this.inFlight++
      const sent = turn.host.call(message, progress)
      progress = undefined
      const reply =
        turn.start.run === undefined
          ? turn.unlockFor(sent)
          : sent.then((text) => (text === runMarker ? stayFor(turn, message) : text))
      reply.then(
        (result) => arrive({ result }, result.length, () => resolve(result)),
        (error: unknown) => arrive({ error: toPlainError(error) }, 0, () => reject(error)),
      )
    }
    this.unsent.clear()
  }

  /** Fails the turn and returns false if a call could take effect a second time. A call in the journal keeps its arguments. */
  #admitUnsent(run: string): boolean {
    const turn = this.#turn
    const isOrdered = this.inFlight + this.replies.length === 0
    for (const [id, { message }] of this.unsent) {
      const call = calleeOf(message)
      if (id < turn.recording.callCount || this.#sent.add(call, message.args, isOrdered)) continue
      turn.fail(actorErrors.call_in_doubt({ actor: turn.details.actor, run, call }))
      return false
    }
    return true
  }
}

export function calleeOf({ method, target }: OutgoingMessage): string {
  return `a call of ${method} of ${labelOf(target)}`
}

/** Numbers a call among the identical ones in its place. */
export function placed(message: OutgoingMessage, place: string, counts: Map<string, number>): NestedCall {
  const name = digest(`${calleeOf(message)} ${message.args}`)
  const count = (counts.get(name) ?? 0) + 1
  counts.set(name, count)
  return { ...message, place, count }
}

export function settle<Value>(pending: Omit<PromiseWithResolvers<Value>, 'promise'>, obtain: () => Value): void {
  try {
    pending.resolve(obtain())
  } catch (error) {
    pending.reject(error)
  }
}
