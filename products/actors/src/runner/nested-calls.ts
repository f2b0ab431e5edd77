/** The nested calls that a method makes outside its steps, from the request to the moment at which the method sees the reply. */

import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import type { OutgoingMessage } from '../code.ts'
import { digest } from '../digest.ts'
import { isRoutingError } from '../failure.ts'
import type { NestedCall } from '../journal-types.ts'
import { type Outcome, resultOf } from '../protocol.ts'
import type { BegunEntries } from './begun-entries.ts'
import { CallOrdinals, CallPlaces, calleeOf, type IdentifiedCall, withPlainSignal } from './call-places.ts'
import type { RecordedCall } from './replay.ts'
import { callsMax, SentCalls } from './sent-calls.ts'
import type { RunnerTurn } from './turn.ts'

export interface PendingCall extends PromiseWithResolvers<string> {
  readonly message: NestedCall
  /** Whether its stretch had begun an entry before it. */
  readonly followsEntry: boolean
}

const timesMax = 1000

export class NestedCalls {
  /** Each shows the method one reply. They are in the order of arrival. */
  readonly replies: (() => void)[] = []
  readonly unsent = new Map<number, PendingCall>()
  inFlight = 0
  /** Whether one of the calls has failed with a routing error. */
  hasMetOutage = false
  /** The number of calls in the journal. */
  count = 0
  /** Present in a stored run. */
  readonly places: CallPlaces | undefined
  readonly #ordinals: CallOrdinals | undefined
  readonly #turn: RunnerTurn
  readonly #onReply: () => void
  /** The calls that an earlier turn has made too, and whose replies the method has not seen. */
  #repeated: Set<number> | undefined
  /**
   * The times that a stored run has read since its last checkpoint. They are stored before a call, so that a turn after a crash
   * makes the call with the same arguments, and it takes effect once.
   */
  #times: number[]
  #timesRead = 0
  #plainCounts: Map<string, number> | undefined
  #sent: SentCalls

  constructor(turn: RunnerTurn, entries: BegunEntries, onReply: () => void) {
    this.places = turn.start.run && new CallPlaces(entries)
    if (turn.start.run?.hasFormerKeys) this.#ordinals = new CallOrdinals(turn.start.run.observations)
    this.#turn = turn
    this.#onReply = onReply
    this.#times = [...(turn.start.run?.times ?? [])]
    this.#sent = new SentCalls(turn.start.run?.sent)
  }

  get isBusy(): boolean {
    return this.inFlight + this.unsent.size + this.replies.length > 0
  }

  /**
   * Whether a reply may still lead to a call that an earlier turn has sent since the last checkpoint. The next checkpoint waits for
   * that, since it would change the place of the call, which would then take effect a second time.
   */
  get isRepeating(): boolean {
    return this.#repeated !== undefined && this.#repeated.size > 0 && this.#sent.expectsMore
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

  /** A hook cannot become a run, so it waits in memory for a callee that does. */
  identify(given: OutgoingMessage): IdentifiedCall {
    if (this.places !== undefined) return this.places.identify(given)
    this.#plainCounts ??= new Map()
    return { message: this.#turn.start.isHook ? given : withPlainSignal(given, this.#plainCounts) }
  }

  add(message: NestedCall, recorded?: RecordedCall): PendingCall {
    const followsEntry = recorded === undefined && this.places?.followsEntry === true
    const call = { ...Promise.withResolvers<string>(), message: { ...message, ...recorded?.message }, followsEntry }
    if (recorded === undefined) {
      this.#turn.recording.add({ kind: 'call', callee: calleeOf(message), message }, message.args.length)
      this.#ordinals?.add(calleeOf(message), digest(message.args))
    }
    const id = recorded?.id ?? this.count++
    const mayRepeat = this.#sent.expectsMore && !followsEntry
    if (mayRepeat && (recorded !== undefined || this.#sent.onMade(calleeOf(message), message.args))) {
      this.#repeated ??= new Set()
      this.#repeated.add(id)
    }
    this.unsent.set(id, call)
    return call
  }

  /** Shows the method a recorded reply. Returns false if it has not made that call. */
  replay(id: number, outcome: Outcome): boolean {
    const call = this.unsent.get(id)
    if (call === undefined) return false
    this.#repeated?.delete(id)
    settle(call, () => resultOf(outcome))
    return this.unsent.delete(id)
  }

  send(): void {
    const turn = this.#turn
    if (turn.start.run !== undefined && !this.#admitUnsent(turn.start.run.id)) return
    let progress = turn.start.run && { times: this.#times, sent: this.#sent.all }
    const { hasDrawn } = turn
    const keepsLock = this.unsent.size > 0 && turn.keepsLock
    for (const [id, call] of this.unsent) {
      if (this.#isHeld(call)) continue
      const { message, resolve, reject } = call
      this.unsent.delete(id)
      const arrive = (outcome: Outcome, bytes: number, show: () => void): void => {
        this.inFlight--
        if (turn.isEnded && turn.start.run === undefined) show()
        this.replies.push(() => {
          turn.recording.add({ kind: 'reply', call: id, outcome }, bytes)
          this.#repeated?.delete(id)
          show()
        })
        this.#onReply()
      }
      this.inFlight++
      const sent = turn.host.call({ ...message, ordinal: this.#ordinals?.all[id], hasDrawn, keepsLock }, progress)
      progress = undefined
      const reply = turn.start.run === undefined ? turn.unlockFor(sent) : sent
      reply.then(
        (result) => arrive({ result }, result.length, () => resolve(result)),
        (error: unknown) => {
          this.hasMetOutage ||= isRoutingError(error)
          arrive({ error: toPlainError(error) }, 0, () => reject(error))
        },
      )
    }
  }

  /** Such a call waits for its checkpoint. `SentCalls` could not tell it from an identical one in an earlier place. */
  #isHeld({ followsEntry }: PendingCall): boolean {
    return followsEntry && this.isRepeating
  }

  /** Fails the turn and returns false if a call could take effect a second time. A call in the journal keeps its arguments. */
  #admitUnsent(run: string): boolean {
    const turn = this.#turn
    const isOrdered = this.inFlight + this.replies.length === 0
    for (const [id, pending] of this.unsent) {
      if (id < turn.recording.callCount || this.#isHeld(pending)) continue
      const call = calleeOf(pending.message)
      const outcome = this.#sent.add(call, pending.message.args, isOrdered)
      if (outcome === 'added') continue
      turn.fail(
        outcome === 'changed'
          ? actorErrors.call_in_doubt({ actor: turn.details.actor, run, call })
          : actorErrors.too_large({ what: 'what a run sends between two steps', max: callsMax, unit: 'calls' }),
      )
      return false
    }
    return true
  }
}

export function settle<Value>(pending: Omit<PromiseWithResolvers<Value>, 'promise'>, obtain: () => Value): void {
  try {
    pending.resolve(obtain())
  } catch (error) {
    pending.reject(error)
  }
}
