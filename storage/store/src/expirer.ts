/** Deletes expired keys in the background, in bounded pieces and without waiting for the disk on the event loop. */

import { retryCold } from '@orbitkv/engine'
import { type Clock, inMicrotask, type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { ExpiryIndex } from './expiry-index.ts'

/**
 * The result of deleting a batch of expired keys: `done`, refused for now (`later`, as on a full disk), or refused
 * permanently (`never`).
 */
export type Expired = 'done' | 'later' | 'never'

const keysPerPiece = { min: 16, max: 500 }
/** Watchers wait for the deletions, so they take half of the time, unless users have written within `busyMs`. */
const shares = { idle: 1 / 2, busy: 1 / 5 }
const busyMs = 10
const usualRestMsMax = 2
/** The deletions take all of the time once they are this far behind. */
const lateMsMax = 120_000
/**
 * While keys are overdue, each write with an expiry owes deletions. Writers wait while more than `free` are owed. Only
 * those that write on without waiting can owe more than `max`, and that excess is deleted before their next turn.
 */
const owedKeys = { perWrite: 2, free: 1000, max: 50_000 }
/**
 * The longest timer delay. Expiry times follow the wall clock, which may jump, so they are checked at least this often.
 */
const sleepMsMax = 1000

export class Expirer {
  readonly #expiries: Pick<ExpiryIndex, 'next'>
  readonly #clock: Clock
  readonly #expire: (limit: number) => Expired
  readonly #upkeep: UpkeepJob
  #keyCount = keysPerPiece.max
  /** Whether the last piece left expired keys. */
  #isBehind = false
  #owedKeyCount = 0
  #writtenAt = 0
  #restedFromMs = 0
  #writers: PromiseWithResolvers<void> | undefined
  #timer: Timer | undefined
  #dueAt = Number.POSITIVE_INFINITY
  #stopped = true
  #isOn = true

  constructor(expiries: Pick<ExpiryIndex, 'next'>, clock: Clock, expire: (limit: number) => Expired) {
    this.#expiries = expiries
    this.#clock = clock
    this.#expire = expire
    const share = (): number =>
      this.#writers ? 1 : Math.max(this.isBusy ? shares.busy : shares.idle, (clock.now() - this.#dueAt) / lateMsMax)
    this.#upkeep = new UpkeepJob(clock, { share, keepsAlive: false })
  }

  start(): void {
    this.#stopped = false
    this.#schedule()
  }

  /** Call it after a batch of `writeCount` changes, whose first key expires at `at`. */
  scheduleBy(at: number, writeCount = 1): void {
    if (this.#isBehind)
      this.#owedKeyCount = Math.min(this.#owedKeyCount + owedKeys.perWrite * writeCount, 2 * owedKeys.max)
    if (this.#owedKeyCount > owedKeys.free && this.#writers === undefined) {
      this.#owedKeyCount = Math.min(this.#owedKeyCount, owedKeys.max)
      this.#writers = Promise.withResolvers()
      if (this.#timer !== undefined) this.#schedule('done')
    } else if (at < this.#dueAt) this.#schedule()
  }

  noteWrite(now: number): void {
    this.#writtenAt = now
  }

  /** Whether a backlog of deletions competes with users' writes. */
  get isBusy(): boolean {
    return this.#isBehind && Math.abs(this.#clock.now() - this.#writtenAt) < busyMs
  }

  /** What a writer must await before it is acknowledged, so that it cannot outrun the deletions. */
  get backlog(): Promise<void> | undefined {
    return this.#writers?.promise
  }

  /** Whether expired keys are deleted in the background. */
  get isOn(): boolean {
    return this.#isOn
  }

  set isOn(isOn: boolean) {
    this.#isOn = isOn
    this.#schedule()
  }

  /** Whether any key has expired by `now`. */
  isDue(now: number): boolean {
    return this.#dueAt <= now
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#releaseWriters()
  }

  #schedule(after?: Expired): void {
    this.#timer?.cancel()
    this.#timer = undefined
    const next = this.#expiries.next()
    this.#dueAt = this.#isActive && next !== undefined ? next : Number.POSITIVE_INFINITY
    const delayMs = after === 'later' ? sleepMsMax : Math.min(this.#dueAt - this.#clock.now(), sleepMsMax)
    this.#isBehind = after === 'done' && delayMs <= 0
    if (!this.#isBehind) {
      this.#releaseWriters()
      if (Number.isFinite(this.#dueAt)) this.#timer = this.#clock.after(Math.max(1, delayMs), this.#deleteSome)
      return
    }
    this.#keyCount = Math.min(this.#upkeep.nextCount(this.#keyCount), keysPerPiece.max)
    this.#restedFromMs = this.#clock.monotonic()
    if (this.#writers === undefined) this.#timer = this.#upkeep.afterRest(this.#deleteSome)
    // A microtask runs before the writers get another turn, and keeps the stack flat.
    else if (this.#owedKeyCount > owedKeys.max) inMicrotask(this.#deleteSome)
    else void this.#clock.turn().then(this.#deleteSome)
  }

  #releaseWriters(): void {
    this.#isBehind = false
    this.#repay(this.#owedKeyCount)
  }

  #repay(keyCount: number): void {
    this.#owedKeyCount = Math.max(0, this.#owedKeyCount - keyCount)
    if (this.#owedKeyCount > owedKeys.free) return
    this.#writers?.resolve()
    this.#writers = undefined
  }

  readonly #deleteSome = (): void => {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#upkeep.begin()
    // A saturated event loop is late to end a rest, so the piece grows in order to keep its share.
    const lateness = Math.floor((this.#clock.monotonic() - this.#restedFromMs) / usualRestMsMax)
    const count = this.#keyCount * Math.max(1, lateness)
    this.#keyCount = Math.min(Math.max(count, keysPerPiece.min), keysPerPiece.max)
    this.#repay(this.#keyCount)
    const expired = retryCold(() =>
      this.#isActive && this.isDue(this.#clock.now()) ? this.#expire(this.#keyCount) : 'done',
    )
    if (typeof expired === 'string') this.#continue(expired)
    else expired.then(this.#continue, () => this.#continue('later'))
  }

  get #isActive(): boolean {
    return !this.#stopped && this.#isOn
  }

  readonly #continue = (expired: Expired): void => {
    if (expired !== 'never' && !this.#stopped) this.#schedule(expired)
    else this.#releaseWriters()
  }
}
