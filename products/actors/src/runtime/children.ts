/**
 * The messages between a run and its children. A cancelled parent asks each child to cancel, and is told of its own cancellation only
 * once they have ended. A child that has finished before it could be told gives its parent its result.
 *
 * A *report* is a child's message to a parent that holds its actor. It passes that parent, as a call of the child does. A child's reports
 * have a channel of their own, in which its end follows them.
 */

import type { OutgoingMessage } from '../code.ts'
import { digest } from '../digest.ts'
import { childSignal } from '../journal-types.ts'
import { type ActorName, labelOf, type Outcome, type Parent } from '../protocol.ts'
import { ActorAddress, peerSuffix } from '../storage/keys.ts'
import { addMessage } from '../storage/outbox.ts'
import type { Records } from '../storage/records.ts'
import { type Environment, hasFormat6 } from './environment.ts'
import type { StoredRun } from './stored-run.ts'

/** Reserved method names. The arguments of the first are a run, a signal and whether the child was cancelled; the second has a `Parent`. */
export const childMessage = 'onChildEnd()'
export const parentMessage = 'onParentCancelled()'
const scannedMessagesMax = 100

export function tellParent(child: StoredRun, parent: Parent, outcome: Outcome): void {
  const { batch, environment, phase } = child
  const isCancelled = child.isTold || (phase === 'cancelling' && 'error' in outcome) || child.isEndedUntold
  const args = JSON.stringify([parent.run, parent.signal, isCancelled])
  const reports = reportChannelOf(child.address, parent)
  const hasReports =
    child.sent.some((one) => isReport(environment, parent, one)) ||
    environment.records.count('outbox', reports.range()) > 0
  const sender = hasReports ? reports : mayWaitForParent(child, parent) ? ownChannelOf(child.address) : child.address
  addMessage(batch, environment.records, sender, { target: parent, method: childMessage, args })
}

/** A message for an exclusive method is no report, since it might wait for the parent. */
export function isReport(
  { registry, shard }: Environment,
  parent: Parent,
  { target, method }: OutgoingMessage,
): boolean {
  const passes = parent.holds === true && !registry.find(target.type)?.isExclusive(method)
  return passes && labelOf(target) === labelOf(parent) && hasFormat6(shard.router)
}

export function reportChannelOf(child: ActorName, { run, signal }: Parent): ActorAddress {
  return ownChannelOf(child, digest(`${run} ${signal}`))
}

/** Whether the parent has yet to get a report, and must not see the child's result. The child's end is then still to be sent. */
export function awaitsReport(records: Records, child: ActorName, parent: Parent): boolean {
  const [first] = records.range('outbox', { ...reportChannelOf(child, parent).range(), limit: 1 })
  return first?.header.holders !== undefined
}

/** The actor that has sent the messages of a channel. */
export function actorBehind({ type, id }: ActorName): ActorAddress {
  return new ActorAddress({ type: type.replace(/\(.+\)$/, ''), id })
}

export function onChildEnd(parent: StoredRun, signal: string, isCancelled: boolean): void {
  const [index] = parent.entries.with('waiting').find(([, step]) => step.name === signal && step.child) ?? []
  if (index === undefined || !isCancelled) parent.signal(signal, '')
  else {
    parent.entries.amend(index, { child: 'cancelled', isShielded: undefined })
    parent.rouse()
  }
}

/** Asks the children that a cancelled run awaits to cancel, once each. */
export function cancelChildren(run: StoredRun): void {
  const { batch, environment, address, entries } = run
  for (const [index, { kind, name: signal, child }] of entries.with('waiting')) {
    const [, type, id] = /^\S+ of ([^/]+)\/(.*) \(\S+\)$/s.exec(signal.slice(childSignal.length)) ?? []
    if (kind !== 'signal' || !signal.startsWith(childSignal) || child !== undefined || type === undefined) continue
    const args = JSON.stringify([{ type: address.type, id: address.id, run: run.id, signal }])
    addMessage(batch, environment.records, ownChannelOf(address), { target: { type, id }, method: parentMessage, args })
    entries.amend(index, { child: 'cancelling', isShielded: true })
  }
}

export function isSameParent(one: Parent | undefined, other: Parent): boolean {
  return one?.signal === other.signal && one.run === other.run && labelOf(one) === labelOf(other)
}

/** Whether an earlier message of the child's actor may be waiting for that very parent. */
function mayWaitForParent({ environment, address, sent }: StoredRun, parent: ActorName): boolean {
  const type = environment.registry.find(parent.type)
  if ('holds' in parent) return true
  const range = { ...address.range(peerSuffix(parent)), limit: scannedMessagesMax }
  const stored = Array.from(environment.records.range('outbox', range), ({ header }) => header)
  return stored.length === scannedMessagesMax || [...stored, ...sent].some(({ method }) => type?.isExclusive(method))
}

/** A sender whose messages wait behind none of the actor's own. No type has this name, and the same id keeps it on the actor's shard. */
function ownChannelOf({ type, id }: ActorName, name = ''): ActorAddress {
  return new ActorAddress({ type: `${type}(${name})`, id })
}
