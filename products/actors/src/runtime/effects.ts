/** What a call has asked for besides a new state. Held in memory until the call succeeds, then added to its batch. */

import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import {
  type ActorAddress,
  channelTag,
  directoryKeyspace,
  keyspaces,
  peerSuffix,
  reminderTag,
  sequenceOf,
} from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'
import type { NewReminder } from './schedule.ts'

const { effectsMax, effectBytesMax, outboxMax, remindersMax } = actorLimits

export class Effects {
  /** The empty text is a deletion. */
  readonly keys = new Map<string, string>()
  /** Undefined is a cancellation. */
  readonly reminders = new Map<string, { readonly reminder: NewReminder; readonly args: string } | undefined>()
  readonly messages: { readonly target: ActorName; readonly method: string; readonly args: string }[] = []
  readonly events: { readonly name: string; readonly data: string }[] = []
  readonly #records: Records
  readonly #address: ActorAddress
  #count = 0
  #bytes = 0

  constructor(records: Records, address: ActorAddress) {
    this.#records = records
    this.#address = address
  }

  /** Whether the actor needs a state record, so that it is listed and can be deleted. */
  get createsActor(): boolean {
    const setsReminder = [...this.reminders.values()].some((change) => change !== undefined)
    return setsReminder || this.events.length > 0 || [...this.keys.values()].some((text) => text !== '')
  }

  /** Counts one more effect against the limits of a call, and returns its text. */
  admit(text: string): string {
    const what = 'the sum of keys, messages, reminders and events of one call'
    if (this.#count === effectsMax) throw actorErrors.too_large({ what, max: effectsMax, unit: 'items' })
    const bytes = this.#bytes + Buffer.byteLength(text)
    if (bytes > effectBytesMax) throw actorErrors.too_large({ what, max: effectBytesMax, unit: 'bytes' })
    this.#count++
    this.#bytes = bytes
    return text
  }

  /** All but the messages. */
  addOwnTo(batch: Batch, eventsMax: number): void {
    for (const [name, text] of this.keys) {
      const key = this.#address.key(name)
      if (text !== '') batch.put('keys', key, null, text)
      else if (this.#records.has('keys', key)) batch.delete('keys', key)
    }
    if (this.reminders.size > 0) this.#addReminders(batch)
    if (this.events.length > 0) this.#addEvents(batch, eventsMax)
  }

  addMessagesTo(batch: Batch): void {
    const address = this.#address
    if (this.messages.length === 0) return
    if (this.#records.count('outbox', address.range()) + this.messages.length > outboxMax) {
      throw actorErrors.outbox_full({ actor: labelOf(address), max: outboxMax })
    }
    for (const { target, method, args } of this.messages) {
      const peer = peerSuffix(target)
      batch.put('outbox', address.key(peer, batch.nextSequence()), { method, time: batch.now }, args)
      const timerKey = address.key(channelTag + peer)
      if (!this.#records.has('timers', timerKey)) batch.setTimer(timerKey, { dueAt: batch.now, delays: 0 })
    }
  }

  #addReminders(batch: Batch): void {
    const address = this.#address
    let added = 0
    for (const [name, change] of this.reminders) {
      const key = address.key(reminderTag + name)
      added += Number(change !== undefined) - Number(this.#records.has('timers', key))
      const reminder = change && { ...change.reminder, sequence: batch.nextSequence() }
      const timer = reminder && { dueAt: Math.max(reminder.at, batch.now), delays: 0, reminder }
      batch.setTimer(key, timer, change?.args)
    }
    if (added > 0 && this.#records.count('timers', address.range(reminderTag)) + added > remindersMax) {
      throw actorErrors.too_large({ what: labelOf(address), max: remindersMax, unit: 'reminders' })
    }
  }

  /** An actor's events have consecutive numbers, above those of any deleted actor of its name. */
  #addEvents(batch: Batch, eventsMax: number): void {
    const address = this.#address
    const range = address.range()
    const [newest] = this.#records.keys(keyspaces.events, { ...range, reverse: true, limit: 1 })
    const first = newest === undefined ? batch.nextSequence() : sequenceOf(newest) + 1
    const oldestKept = Math.max(0, first + this.events.length - eventsMax)
    for (const [index, { name, data }] of this.events.entries()) {
      const header = { name, time: batch.now, ...(newest === undefined && index === 0 && { isFirst: true as const }) }
      if (first + index >= oldestKept) batch.put('events', address.key('', first + index), header, data)
    }
    // Twice as many as are added, so that a lowered limit is reached in time.
    const expired = { gte: range.gte, lt: address.key('', oldestKept), limit: 2 * this.events.length }
    for (const key of this.#records.keys(keyspaces.events, expired)) batch.delete('events', key)
  }
}

/** Undelivered messages, receipts and inbox positions stay: they keep deliveries and retries exact. */
export function deleteActor(batch: Batch, records: Records, address: ActorAddress): void {
  if (records.has('states', address.prefix)) {
    batch.delete('states', address.prefix)
    batch.unindex(directoryKeyspace, address.directoryKey)
  }
  for (const table of ['keys', 'events', 'deadLetters'] as const) batch.deleteAll(table, address)
  for (const key of records.keys(keyspaces.timers, address.range(reminderTag))) batch.setTimer(key, undefined)
}
