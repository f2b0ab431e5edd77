/**
 * The unfinished methods of one actor that outlast a turn: its stored runs that have not failed, and its exclusive calls.
 *
 * Invariants:
 * 1. What it knows of runs follows from their stored headers and entries, so without calls it is only a cache.
 * 2. Several exclusive methods hold an actor only if they began before they were listed.
 * 3. The batch in which an exclusive run ends or fails makes the first queued run due. The others need no memory until then.
 */

import { day } from '@orbitkv/base'
import { childSignal } from '../journal-types.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import { openOf, stepKey } from '../storage/journal.ts'
import type { ActorAddress } from '../storage/keys.ts'
import type { Run, Step } from '../storage/records.ts'
import type { Environment } from './environment.ts'
import type { Earlier } from './rule.ts'
import type { StoredRun } from './stored-run.ts'

/** A deploy that changes the lists of methods wakes no queued run. */
const recheckMs = day

export interface Method {
  /** The id that it has or would have as a run. */
  readonly id: string
  readonly name: string
  /** The `Origin.holders` that wait for it. */
  readonly callers: readonly string[] | undefined
  kind: Earlier['kind']
  state: Earlier['state']
  /** Present for a stored run, with its open entries. */
  header?: Run
  open: readonly Step[]
}

export class Unfinished {
  readonly runs = new Map<string, Method>()
  /** Two indexes of the runs of the default kind. */
  readonly working = new Set<Method>()
  readonly byName = new Map<string, Set<Method>>()
  /** In the order of their turns. */
  readonly exclusive: Method[] = []
  readonly #environment: Environment
  readonly #address: ActorAddress
  #generation: number

  /** Reads the actor's runs. */
  constructor(environment: Environment, address: ActorAddress) {
    const { records, registry } = environment
    this.#environment = environment
    this.#address = address
    this.#generation = registry.generation
    const runs = Array.from(records.range('runs', address.range()), ({ key, header }) => ({ key, header }))
    runs.sort((a, b) => (a.header.queuedAs ?? 0) - (b.header.queuedAs ?? 0) || a.header.sequence - b.header.sequence)
    for (const { key, header } of runs) {
      const id = key.toString('utf8', address.prefix.length)
      const open = openOf(header).map((index) => records.get('steps', stepKey(address, id, index))!.header)
      this.onWritten(id, header, open)
    }
  }

  /** The exclusive methods whose turn it is. */
  get holders(): Method[] {
    const end = this.exclusive.findIndex((method) => !hasBegun(method))
    return this.exclusive.slice(0, end < 0 ? undefined : Math.max(1, end))
  }

  isQueued(method: Method | undefined): boolean {
    return method?.kind === 'exclusive' && !hasBegun(method) && method !== this.exclusive[0]
  }

  /** Follows a deploy, which may have changed the lists of methods. */
  refresh(): this {
    if (this.#generation === this.#environment.registry.generation) return this
    this.#generation = this.#environment.registry.generation
    for (const [id, { header, open }] of this.runs) this.onWritten(id, header, open)
    return this
  }

  /** `header` is undefined once the run has ended. */
  onWritten(id: string, header: Run | undefined, open: readonly Step[]): void {
    const old = this.runs.get(id)
    const kind = header && header.failure === undefined ? kindOf(this.#environment, this.#address, header) : undefined
    const keepsTurn = old?.kind === 'exclusive' && kind === 'exclusive'
    if (old !== undefined) {
      this.working.delete(old)
      this.byName.get(old.name)?.delete(old)
      if (old.kind === 'exclusive' && !keepsTurn) this.remove(old)
    }
    if (header === undefined || kind === undefined) return void this.runs.delete(id)
    const facts = { kind, state: stateOf(header, open), header, open }
    const run: Method = Object.assign(old ?? { id, name: header.method, callers: header.holders }, facts)
    this.runs.set(id, run)
    if (kind === 'exclusive' && !keepsTurn) this.exclusive.splice(hasBegun(run) ? 0 : this.exclusive.length, 0, run)
    if (kind !== 'default') return
    if (run.state === 'working') this.working.add(run)
    this.byName.set(run.name, (this.byName.get(run.name) ?? new Set()).add(run))
  }

  /** Takes an exclusive method out of the order. */
  remove(method: Method): void {
    this.exclusive.splice(this.exclusive.indexOf(method), 1)
  }
}

function hasBegun({ header }: Method): boolean {
  return header !== undefined && header.queuedAs === undefined
}

export function kindOf({ registry }: Environment, actor: ActorName, run: Run): Earlier['kind'] {
  const type = registry.find(actor.type)
  if (run.isExclusive ?? type?.isExclusive(run.method)) return 'exclusive'
  return type?.isReentrant(run.method) ? 'reentrant' : 'default'
}

/** Whether the entry is a sleep or a wait. A run without `holders` is from a release whose children cannot name it, so it lets go for them. */
export function letsGo({ holders }: Run, { kind, name, status }: Step): boolean {
  return status === 'waiting' && kind !== 'step' && !(holders && name.startsWith(childSignal))
}

function stateOf(header: Run, open: readonly Step[]): Earlier['state'] {
  const { queuedAs, stepCount, sent } = header
  if (queuedAs !== undefined || (stepCount === 0 && !sent?.length)) return 'queued'
  return open.length > 0 && !sent?.length && open.every((step) => letsGo(header, step)) ? 'asleep' : 'working'
}

/** Names a method in `Origin.holders`, by the id that it has or would have as a run. */
export function tokenOf(actor: ActorName, run: string): string {
  return `${labelOf(actor)}\0${run}`
}

/** Returns false if no other run is ahead of this queued exclusive one. */
export function sleepInQueue(run: StoredRun): boolean {
  const first = run.environment.runs.unfinishedOf(run.address).exclusive.find(({ header }) => header)
  if (first === undefined || first.id === run.id) return false
  const ahead = run.sibling(first.id)
  // It has to wake this run even if a deploy takes its method off the list again.
  if (!ahead?.header.isExclusive) ahead?.update({ isExclusive: true })
  // A restart can swap a queued child with its neighbour, after the holder's end has woken only one of them.
  if (ahead?.header.queuedAs !== undefined) ahead.rouse()
  run.isAsleepInQueue = true
  run.wake(run.batch.now + recheckMs)
  return true
}

/** Call it once a run has ended or failed in its batch. */
export function wakeNextInQueue(run: StoredRun): void {
  if (!run.isExclusive) return
  for (const { id, header } of run.environment.runs.unfinishedOf(run.address).exclusive) {
    const next = header && run.sibling(id)
    // A run that this batch has started under the same id is at the end of the queue.
    if (next === undefined || next.header.failure !== undefined || next.isNew) continue
    if (next.header.queuedAs !== undefined) next.rouse()
    else if (!next.header.isExclusive) next.update({ isExclusive: true })
    return
  }
}
