/**
 * Collects a call's side effects other than its new state, and enforces the limits on those that are not committed. Each effect
 * belongs to the step that made it, or else to the method.
 *
 * Invariants:
 * 1. Of two changes to one key or reminder the later one stays, whichever commits first.
 * 2. A message that commits before an earlier one to its receiver reserves that one's position. See runtime/reservations.ts.
 */

import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { Effects } from '../code.ts'
import { labelOf } from '../protocol.ts'
import type { RunningStep } from './running-steps.ts'

const { effectsMax, effectBytesMax } = actorLimits

/** Selects effects by their step, which is undefined for those of the method. */
export type Selection = (step: RunningStep | undefined) => boolean

type Change = { [List in keyof Effects]: { readonly list: List; readonly item: Effects[List][number] } }[keyof Effects]
type Effect = Change & { readonly bytes: number; readonly step: RunningStep | undefined; reservation?: number }

export class PendingEffects {
  /** The latest change to each key and reminder. */
  readonly keys = new Map<string, string>()
  readonly reminders = new Map<string, Effects['reminders'][number]>()
  readonly #turn: { readonly step: RunningStep | undefined }
  #effects: Effect[] = []
  #bytes = 0
  #reservations = 0

  constructor(turn: { readonly step: RunningStep | undefined }) {
    this.#turn = turn
  }

  /** `text` is the part of the item that counts against the limit. */
  add<List extends keyof Effects>(list: List, item: Effects[List][number], text: string): void {
    const what = 'the sum of keys, messages, reminders and events of one call'
    if (this.#effects.length >= effectsMax) throw actorErrors.too_large({ what, max: effectsMax, unit: 'items' })
    const bytes = Buffer.byteLength(text)
    if (this.#bytes + bytes > effectBytesMax) throw actorErrors.too_large({ what, max: effectBytesMax, unit: 'bytes' })
    this.#push({ list, item, bytes, step: this.#turn.step } as Effect)
  }

  has(isSelected: Selection): boolean {
    return this.#effects.some(({ step }) => isSelected(step))
  }

  keysOf(isSelected: Selection): Map<string, string> {
    return new Map(this.#effects.flatMap(({ list, item, step }) => (list === 'keys' && isSelected(step) ? [item] : [])))
  }

  /** The steps that made the latest changes to the matching keys. */
  writersOf(matches: (key: string) => boolean): RunningStep[] {
    const writers = new Map<string, RunningStep | undefined>()
    for (const { list, item, step } of this.#effects)
      if (list === 'keys' && matches(item[0])) writers.set(item[0], step)
    return [...writers.values()].filter((step) => step !== undefined)
  }

  /** The steps whose changes to a run must commit before this one, because either of the two starts it. */
  predecessorsOf({ kind, run }: Effects['runs'][number]): RunningStep[] {
    return this.#effects.flatMap(({ list, item, step }) =>
      step && list === 'runs' && item.run === run && (kind === 'start' || item.kind === 'start') ? [step] : [],
    )
  }

  discard(isSelected: Selection): void {
    this.#keep(this.#effects.filter(({ step }) => !isSelected(step)))
  }

  /** Removes the selected effects in order to commit them. */
  take(isSelected: Selection): Effects | undefined {
    const taken = new PendingEffects(this.#turn)
    const kept = new Map<unknown, Effect[]>()
    this.#reserveOvertaken(isSelected)
    for (const effect of this.#effects) {
      const { list, item, step, reservation } = effect
      const subject = list === 'keys' || list === 'reminders' ? `${list} ${item[0]}` : effect
      if (list === 'messages' && reservation !== undefined) {
        const pending = isSelected(step) ? undefined : { args: '', isPending: true }
        taken.#push({ ...effect, list, item: { ...item, reservation, ...pending } })
      } else if (isSelected(step)) taken.#push(effect)
      if (isSelected(step)) kept.delete(subject)
      else kept.set(subject, [...(kept.get(subject) ?? []), effect])
    }
    this.#keep([...kept.values()].flat())
    return taken.finish()
  }

  /** Returns all of the effects, or undefined if there are none. */
  finish(): Effects | undefined {
    if (this.#effects.length === 0) return undefined
    const all = { keys: [...this.keys], reminders: [...this.reminders.values()], messages: [], events: [], runs: [] }
    for (const { list, item } of this.#effects)
      if (list !== 'keys' && list !== 'reminders') all[list].push(item as never)
    return all
  }

  #reserveOvertaken(isSelected: Selection): void {
    const receivers = new Set<string>()
    for (const effect of this.#effects.toReversed()) {
      if (effect.list !== 'messages') continue
      const receiver = labelOf(effect.item.target)
      if (isSelected(effect.step)) receivers.add(receiver)
      else if (receivers.has(receiver)) effect.reservation ??= this.#reservations++
    }
  }

  #keep(effects: readonly Effect[]): void {
    this.#effects = []
    this.#bytes = 0
    this.keys.clear()
    this.reminders.clear()
    for (const effect of effects) this.#push(effect)
  }

  #push(effect: Effect): void {
    this.#effects.push(effect)
    this.#bytes += effect.bytes
    if (effect.list === 'keys') this.keys.set(...effect.item)
    else if (effect.list === 'reminders') this.reminders.set(effect.item[0], effect.item)
  }
}

/**
 * Whether these effects store data under the actor. If so, it needs a state record even if its state is unchanged, so
 * that it can be listed and deleted.
 */
export function createsActor({ keys, reminders, events, runs }: Effects): boolean {
  const setsReminder = reminders.some(([, change]) => change !== null)
  const startsRun = runs.some(({ kind }) => kind === 'start')
  return setsReminder || startsRun || events.length > 0 || keys.some(([, text]) => text !== '')
}
