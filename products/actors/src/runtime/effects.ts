/** Converts a call's changes (state, keys, messages, reminders and events) into the writes of one batch. */

import { day, minute } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import { disconnectEvent, type Effects, type EmittedEvent, type StoredState, type TurnResult } from '../code.ts'
import type { HostedType } from '../hosted-type.ts'
import { labelOf } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import { deleteKeys } from '../storage/erasure.ts'
import {
  type ActorAddress,
  directoryKeyspace,
  dismissalTag,
  keyspaces,
  reminderTag,
  sequenceOf,
} from '../storage/keys.ts'
import type { Headers, Records } from '../storage/records.ts'
import { isReport, reportChannelOf } from './children.ts'
import { type Environment, hasFormat6 } from './environment.ts'
import { changeRuns } from './run-changes.ts'
import { StoredRun } from './stored-run.ts'
import { tokenOf } from './unfinished.ts'

const { outboxMax, remindersMax, effectsMax, pageBytesMax } = actorLimits
/** How long the last events of a deleted actor stay, for the subscribers that have not read them yet. */
const lingerMs = minute
/** How long a client that was away is still refused when it resumes a connection that the actor has ended. */
const dismissalMs = day

export function addChanges(
  batch: Batch,
  environment: Environment,
  address: ActorAddress,
  turn: { readonly type: HostedType; readonly state: StoredState | undefined },
  { state, removed = [], effects, deletesActor }: TurnResult,
  run: StoredRun | undefined,
): void {
  const { records } = environment
  const { type, state: old } = turn
  if (run !== undefined || effects?.messages.length)
    addMessages(batch, environment, address, turn, effects?.messages ?? [], run)
  for (const { name, to, data } of effects?.events ?? []) {
    const stored = name === disconnectEvent ? records.get('connections', address.key(to!)) : undefined
    if (stored === undefined) continue
    batch.put('connections', address.key(to!), { ...stored.header, isDismissed: true }, stored.text)
    batch.put('receipts', address.key(dismissalTag + to), { fingerprint: '' }, data, dismissalMs)
  }
  if (deletesActor) {
    deleteActor(batch, environment, address, type, effects?.events)
    return
  }
  if (effects !== undefined) {
    for (const [name, text] of effects.keys) {
      const key = address.key(name)
      if (text !== '') batch.put('keys', key, null, text)
      else if (records.has('keys', key)) batch.delete('keys', key)
    }
    addReminders(batch, records, address, effects.reminders)
    changeRuns(environment, batch, address, type, effects.runs)
    addEvents(batch, environment, address, effects.events, type.manifest.eventsMax)
  }
  if (state === undefined) return
  const names = old?.removed?.length ? new Set([...old.removed, ...removed]) : removed
  const hasNames = removed.length > 0 || hasFormat6(environment.shard.router)
  batch.put('states', address.prefix, hasNames ? [type.version, ...names] : type.version, state)
  if (old === undefined) batch.index(directoryKeyspace, address.directoryKey)
}

/**
 * Deletes an actor's state, keys, reminders, runs, events and dead letters. Its latest events stay briefly for current
 * subscribers. Undelivered messages, recorded replies and the last sequence number from each sender are kept, because
 * exactly-once delivery and retries need them. Connections are also kept.
 *
 * A type with `authorize` keeps only the events that end connections. The hook would judge the readers of the others by
 * the initial state, which may admit anyone.
 */
export function deleteActor(
  batch: Batch,
  environment: Environment,
  address: ActorAddress,
  type: HostedType | undefined,
  lastEvents: readonly EmittedEvent[] = [],
): void {
  const { records } = environment
  StoredRun.deleteAll(environment, batch, address)
  if (records.has('states', address.prefix)) {
    batch.delete('states', address.prefix)
    batch.unindex(directoryKeyspace, address.directoryKey)
  }
  deleteKeys(batch, records, address)
  for (const table of ['events', 'deadLetters'] as const) batch.deleteAll(table, address)
  for (const key of records.keys(keyspaces.timers, address.range(reminderTag))) batch.setTimer(key, undefined)

  const isGuarded = type?.hasHook('authorize') === true
  let bytes = 0
  for (const { key, header, text } of records.range('events', {
    ...address.range(),
    reverse: true,
    limit: effectsMax,
  })) {
    if (isGuarded || batch.now - header.time >= lingerMs || bytes >= pageBytesMax) break
    batch.put('events', key, { ...header, isDeleted: true }, text, lingerMs)
    bytes += text.length
  }
  const kept = isGuarded ? lastEvents.filter(({ name }) => name === disconnectEvent) : lastEvents
  for (const { sequence, header, data } of numbered(batch, environment, address, kept)) {
    batch.put('events', address.key('', sequence), { ...header, isDeleted: true }, data, lingerMs)
  }
}

function addMessages(
  batch: Batch,
  environment: Environment,
  address: ActorAddress,
  turn: object,
  messages: Effects['messages'],
  run: StoredRun | undefined,
): void {
  const parent = run?.header.receipt?.parent
  const routed = messages.map((message) =>
    parent && isReport(environment, parent, message)
      ? { ...message, sender: reportChannelOf(address, parent), holders: [tokenOf(parent, parent.run)] }
      : { ...message, sender: address },
  )
  for (const { sender } of new Map(routed.map((message) => [message.sender.type, message])).values()) {
    if (environment.records.count('outbox', sender.range()) + messages.length > outboxMax)
      throw actorErrors.outbox_full({ actor: labelOf(address), max: outboxMax })
  }
  if (run !== undefined) run.sent = messages
  environment.runs.reservations.addMessages(batch, environment.records, turn, routed)
}

function addReminders(batch: Batch, records: Records, address: ActorAddress, changes: Effects['reminders']): void {
  let added = 0
  for (const [name, change] of changes) {
    const key = address.key(reminderTag + name)
    added += Number(change !== null) - Number(records.has('timers', key))
    const reminder =
      change === null ? undefined : { ...change.reminder, sequence: batch.nextSequence(), trace: batch.trace }
    const timer = reminder && { dueAt: Math.max(reminder.at, batch.now), delays: 0, reminder }
    batch.setTimer(key, timer, change?.args)
  }
  if (added > 0 && records.count('timers', address.range(reminderTag)) + added > remindersMax) {
    throw actorErrors.too_large({ what: labelOf(address), max: remindersMax, unit: 'reminders' })
  }
}

function addEvents(
  batch: Batch,
  environment: Environment,
  address: ActorAddress,
  emitted: readonly EmittedEvent[],
  eventsMax: number,
): void {
  const { records, eventSequenceMin } = environment
  const events = numbered(batch, environment, address, emitted)
  if (events.length === 0) return
  batch.lastEvent = events.at(-1)!.sequence
  const oldestKept = Math.max(0, events[0].sequence + events.length - eventsMax)
  for (const { sequence, header, data } of events) {
    if (sequence >= oldestKept) batch.put('events', address.key('', sequence), header, data)
  }
  // Delete up to twice as many events as are added, so that a lowered `eventsMax` is eventually reached.
  const expired = { gte: address.prefix, lt: address.key('', oldestKept), limit: 2 * events.length }
  const keys = records.keys(keyspaces.events, expired)
  // The numbers jump where a new history starts, so the events from before that are counted instead.
  if (keys.length > 0 && sequenceOf(keys[0]) < eventSequenceMin) {
    keys.splice(Math.max(0, records.count('events', address.range()) + events.length - eventsMax))
  }
  for (const key of keys) batch.delete('events', key)
}

/**
 * Assigns sequence numbers to new events. An actor's events are numbered consecutively, above those of any deleted
 * actor with the same name, and above any that a discarded history has issued.
 */
function numbered(
  batch: Batch,
  { records, eventSequenceMin }: Environment,
  address: ActorAddress,
  events: readonly EmittedEvent[],
): { sequence: number; header: Headers['events']; data: string }[] {
  if (events.length === 0) return []
  const [newest] = records.range('events', { ...address.range(), reverse: true, limit: 1 })
  const startsAnew = newest === undefined || newest.header.isDeleted === true
  const previous = newest && sequenceOf(newest.key)
  const skips = newest !== undefined && previous < eventSequenceMin
  const first = newest === undefined || skips ? batch.nextSequence() : previous + 1
  const opening = { ...(startsAnew && { isFirst: true as const }), ...(skips && { after: previous }) }
  return events.map(({ name, data, to }, index) => ({
    sequence: first + index,
    header: { name, time: batch.now, to, ...(index === 0 && opening) },
    data,
  }))
}
