/** Collects a call's side effects other than its new state, and enforces the per-call limits. */

import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { Effects, EmittedEvent, OutgoingMessage, ReminderChange, RunChange } from '../code.ts'

const { effectsMax, effectBytesMax } = actorLimits

export class PendingEffects {
  readonly keys = new Map<string, string>()
  readonly reminders = new Map<string, ReminderChange | null>()
  readonly messages: OutgoingMessage[] = []
  readonly events: EmittedEvent[] = []
  readonly runs: RunChange[] = []
  count = 0
  #bytes = 0

  /**
   * Whether these effects store data under the actor. If so, it needs a state record even if its state is unchanged, so
   * that it can be listed and deleted.
   */
  get createsActor(): boolean {
    const setsReminder = [...this.reminders.values()].some((change) => change !== null)
    const startsRun = this.runs.some(({ kind }) => kind === 'start')
    return setsReminder || startsRun || this.events.length > 0 || [...this.keys.values()].some((text) => text !== '')
  }

  /** Counts one more effect against the limits of a call, and returns its text. */
  admit(text: string): string {
    const what = 'the sum of keys, messages, reminders and events of one call'
    if (this.count === effectsMax) throw actorErrors.too_large({ what, max: effectsMax, unit: 'items' })
    const bytes = this.#bytes + Buffer.byteLength(text)
    if (bytes > effectBytesMax) throw actorErrors.too_large({ what, max: effectBytesMax, unit: 'bytes' })
    this.count++
    this.#bytes = bytes
    return text
  }

  /** Returns the collected effects, or undefined if there are none. */
  finish(): Effects | undefined {
    if (this.count === 0) return undefined
    const { messages, events, runs } = this
    return { keys: [...this.keys], reminders: [...this.reminders], messages, events, runs }
  }
}
