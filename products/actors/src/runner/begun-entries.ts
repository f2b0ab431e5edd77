/** The steps, sleeps and waits that a method has begun and whose outcomes it has not seen, and the work that its end would drop. */

import { assert } from '@orbitkv/base'
import type { EntryRequest } from '../journal-types.ts'
import { describe, misuse } from './entry-requests.ts'
import { HiddenRaces } from './hidden-races.ts'
import type { Work } from './running-steps.ts'
import { WatchedPromise } from './watched-promise.ts'

export interface BegunEntry extends PromiseWithResolvers<unknown> {
  readonly index: number
  readonly request: EntryRequest
  readonly work: Work | undefined
  readonly promise: WatchedPromise<unknown>
  /** The number of the stretch that began it. */
  readonly stretch: number
  /** Whether the method knew of a cancellation when it began it. */
  readonly isLate: boolean
  /** The same for the entries that a loop begins for its items, such as `mail ann` and `mail bob`. */
  readonly task: string
}

export class BegunEntries {
  /** The number of entries that the method has reached, and that of those in the stored journal up to this point. */
  reached = 0
  stored = 0
  /** Whether the method has seen its cancellation. */
  isCancelled = false
  /** Describes the entries and calls that the method began after that and that were refused, by their errors. */
  readonly refusals = new Map<unknown, string>()
  /** The first of those that did not merely go on with the cancelled work. Even if the method catches it, its compensation is incomplete. */
  skipped: string | undefined
  /** The tasks that were begun before the cancellation, and whether each was repeated or cancelled. */
  readonly #tasks = new Map<string, boolean>()
  readonly #open = new Map<number, BegunEntry>()
  /** The promises of the entries and calls that have failed, and those of the calls that wait for a child, by its signal. */
  readonly #failed: (readonly [WatchedPromise<unknown>, unknown])[] = []
  #races: HiddenRaces | undefined
  #children: Map<string, WatchedPromise<unknown>> | undefined

  get size(): number {
    return this.#open.size
  }

  get awaited(): BegunEntry[] {
    return [...this.#open.values()].filter(({ promise }) => promise.isAwaited)
  }

  /** The awaited entries, without the waits that have probably lost a race, unless the method can be waiting for nothing else. */
  takers(isCalling: boolean): BegunEntry[] {
    const { awaited } = this
    const losers = this.#races?.losers
    const others = losers?.length ? awaited.filter((entry) => !losers.includes(entry)) : awaited
    return others.length > 0 || isCalling ? others : awaited
  }

  get isAwaited(): boolean {
    if (this.#open.size === 0) return false
    return [...this.#open.values()].findLast(({ promise }) => promise.isAwaited) !== undefined
  }

  get shielded(): number[] | undefined {
    if (!this.isCancelled) return undefined
    return [...this.#open.values()].flatMap(({ index, request }) => (request.isShielded ? index : []))
  }

  onBegun(task: string): void {
    if (!this.isCancelled) this.#tasks.set(task, this.#tasks.has(task))
  }

  /** `refused` describes an entry or call that is late. */
  onCancelled(error: unknown, task: string, refused: string | undefined): void {
    this.isCancelled = true
    if (refused === undefined) this.#tasks.set(task, true)
    else {
      this.refusals.set(error, refused)
      if (!this.#tasks.get(task)) this.skipped ??= refused
    }
  }

  /** The errors of the entries and calls whose promises the method has never used. */
  get unseenErrors(): unknown[] {
    return this.#failed.flatMap(([promise, error]) => (promise.isUsed ? [] : [error]))
  }

  /** Describes the entries that a branch awaits. */
  get unfinished(): string[] {
    const awaited = this.takers(true).filter(({ request }) => this.#children?.get(request.name)?.isAwaited ?? true)
    return awaited.map(({ request }) => describe(request))
  }

  begin(request: EntryRequest, work: Work | undefined, stretch: number, onUse: () => void): BegunEntry {
    const pending = Promise.withResolvers<unknown>()
    const promise = new WatchedPromise(pending.promise, (combinator) => {
      if (combinator !== undefined) this.#onCombined(entry, combinator)
      onUse()
    }).handled()
    const entry: BegunEntry = {
      ...pending,
      promise,
      index: this.reached++,
      request,
      work,
      stretch,
      isLate: this.isCancelled,
      task: `${request.kind} ${/^\p{L}*/u.exec(request.name)} ${work}`,
    }
    this.onBegun(entry.task)
    this.#open.set(entry.index, entry)
    return entry
  }

  get(index: number): BegunEntry {
    const entry = this.#open.get(index)
    assert(entry !== undefined, 'an entry starts or ends after the method has reached it, and ends once')
    return entry
  }

  /** Removes an entry whose outcome the method sees now. */
  take(index: number): BegunEntry {
    const entry = this.get(index)
    this.#open.delete(index)
    return entry
  }

  /** Returns the entries that the journal lacks, and counts them as stored. */
  takeRequests(): EntryRequest[] {
    const fresh = [...this.#open.values()].filter(({ index }) => index >= this.stored)
    this.stored = this.reached
    return fresh.map(({ request }) => request)
  }

  onFailed(promise: WatchedPromise<unknown>, error: unknown): void {
    this.#failed.push([promise, error])
  }

  /** The wait for a child's signal counts as awaited only while the promise of its call is. */
  onChild(signal: string, call: WatchedPromise<unknown>): void {
    this.#children ??= new Map()
    this.#children.set(signal, call)
  }

  #onCombined(member: BegunEntry, combinator: object): void {
    const rival = this.#open.get(this.reached - (member.index === this.reached - 1 ? 2 : 1))
    this.#races ??= new HiddenRaces()
    this.#races.onMember(combinator, rival?.stretch === member.stretch ? rival : undefined)
  }

  /** Throws unless the method may end here. */
  assertComplete(): void {
    for (const { index, request, promise } of this.#open.values()) {
      const isNew = index >= this.stored
      const isDropped = request.kind === 'step' ? isNew || !promise.isUsed : isNew && !promise.isUsed
      if (isDropped) throw misuse('awaited before the method returns')
    }
  }
}
