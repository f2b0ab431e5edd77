/** Deletes expired keys in the background, in bounded pieces and without waiting for the disk on the event loop. */

import { retryCold } from '@orbitkv/engine'
import { type Clock, type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { ExpiryIndex } from './expiry-index.ts'

/**
 * The result of deleting a batch of expired keys: `done`, refused for now (`later`, as on a full disk), or refused
 * permanently (`never`).
 */
export type Expired = 'done' | 'later' | 'never'

const keysPerPiece = { min: 32, max: 500 }
/** Watchers wait for the deletions, so they take at least half of the time, and all of it once they are this far behind. */
const lateMsMax = 20_000
/** While keys are overdue, each write with an expiry adds deletions that need no rest, so that writers cannot outrun them. */
const owedKeys = { perWrite: 2, max: 50_000 }
/**
 * The longest timer delay. Expiry times follow the wall clock, which may jump, so they are checked at least this often.
 */
const sleepMsMax = 1000

export class Expirer {
  readonly #expiries: ExpiryIndex
  readonly #clock: Clock
  readonly #expire: (limit: number) => Expired
  readonly #upkeep: UpkeepJob
  #keyCount = keysPerPiece.max
  /** Whether the last piece left expired keys. */
  #isBehind = false
  #owedKeyCount = 0
  #timer: Timer | undefined
  #dueAt = Number.POSITIVE_INFINITY
  #stopped = true
  #isOn = true

  constructor(expiries: ExpiryIndex, clock: Clock, expire: (limit: number) => Expired) {
    this.#expiries = expiries
    this.#clock = clock
    this.#expire = expire
    const share = (): number => Math.max(1 / 2, (clock.now() - this.#dueAt) / lateMsMax)
    this.#upkeep = new UpkeepJob(clock, { share, keepsAlive: false })
  }

  start(): void {
    this.#stopped = false
    this.#schedule()
  }

  /** Call it after a batch of `writeCount` changes, whose first key expires at `at`. */
  scheduleBy(at: number, writeCount = 1): void {
    if (this.#isBehind) this.#owedKeyCount = Math.min(this.#owedKeyCount + owedKeys.perWrite * writeCount, owedKeys.max)
    if (at < this.#dueAt) this.#schedule()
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
  }

  #schedule(after?: Expired): void {
    this.#timer?.cancel()
    this.#timer = undefined
    const next = this.#expiries.next()
    this.#dueAt = this.#isActive && next !== undefined ? next : Number.POSITIVE_INFINITY
    const delayMs = after === 'later' ? sleepMsMax : Math.min(this.#dueAt - this.#clock.now(), sleepMsMax)
    this.#isBehind = after === 'done' && delayMs <= 0
    if (!this.#isBehind) {
      this.#owedKeyCount = 0
      if (Number.isFinite(this.#dueAt)) this.#timer = this.#clock.after(Math.max(1, delayMs), this.#deleteSome)
      return
    }
    const count = Math.max(this.#upkeep.nextCount(this.#keyCount), this.#owedKeyCount, keysPerPiece.min)
    this.#keyCount = Math.min(count, keysPerPiece.max)
    // A microtask runs before the writers get another turn, and keeps the stack flat.
    if (this.#owedKeyCount > 0) queueMicrotask(this.#deleteSome)
    else this.#timer = this.#upkeep.afterRest(this.#deleteSome)
  }

  readonly #deleteSome = (): void => {
    this.#upkeep.begin()
    this.#owedKeyCount = Math.max(0, this.#owedKeyCount - this.#keyCount)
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
  }
}
