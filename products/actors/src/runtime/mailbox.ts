/** The lock of one actor, and the attempts that wait for it in order of arrival. */

import type { Job } from './job.ts'

export interface Entrant {
  readonly job: Job
}

export interface Waiter<Who> {
  readonly who: Who
  /** Whether this is a suspended reentrant call that needs the lock back, rather than a call that has not started. */
  readonly isResuming: boolean
  readonly wake: () => void
}

/** Totals over all mailboxes of a shard. */
export interface MailboxTotals {
  calls: number
  bytes: number
}

/** The approximate memory of a waiting call, apart from its arguments. */
const waiterBytes = 1024

export function countWaiter(totals: MailboxTotals, job: Job, sign: number): void {
  totals.calls += sign
  totals.bytes += sign * (job.args.length + waiterBytes)
}

export class Mailbox<Who extends Entrant> {
  holder: Who | undefined
  readonly waiters: Waiter<Who>[] = []
  readonly #totals: MailboxTotals
  /** While it is paused, only suspended calls get the lock. */
  #isPaused = false

  constructor(totals: MailboxTotals) {
    this.#totals = totals
  }

  tryLock(who: Who, isResuming = false): boolean {
    if (isResuming || !this.#isPaused) this.holder ??= who
    return this.holder === who
  }

  /**
   * Queues for the lock. Resolves once `who` holds it, or when `leave` removes `who` from the queue. A resuming
   * reentrant call goes ahead of new calls, since its deadline is already running, unless it `yields` to them.
   */
  wait(who: Who, isResuming: boolean, yields = false): Promise<void> {
    return new Promise((wake) => {
      const waiter = { who, isResuming, wake }
      const firstCall = isResuming && !yields ? this.waiters.findIndex((other) => !other.isResuming) : -1
      if (firstCall < 0) this.waiters.push(waiter)
      else this.waiters.splice(firstCall, 0, waiter)
      this.#count(waiter, 1)
    })
  }

  /** Makes the holder the first new call again, and lets no new call start until `unpause`. */
  pause(who: Who): Promise<void> {
    this.#isPaused = true
    const woken = this.wait(who, false)
    const waiter = this.waiters.pop()!
    const firstCall = this.waiters.findIndex((other) => !other.isResuming)
    this.waiters.splice(firstCall < 0 ? this.waiters.length : firstCall, 0, waiter)
    this.leave(who)
    return woken
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  unpause(): void {
    this.#isPaused = false
    this.holder ??= this.#wake(0)
  }

  /** Releases the lock or leaves the queue, whichever applies. */
  leave(who: Who): void {
    if (this.holder === who)
      this.holder = this.#wake(this.#isPaused ? this.waiters.findIndex(({ isResuming }) => isResuming) : 0)
    else this.#wake(this.waiters.findIndex((waiter) => waiter.who === who))
  }

  #wake(index: number): Who | undefined {
    if (index < 0 || this.waiters.length === 0) return undefined
    const [waiter] = this.waiters.splice(index, 1)
    this.#count(waiter, -1)
    waiter.wake()
    return waiter.who
  }

  #count({ who, isResuming }: Waiter<Who>, sign: number): void {
    if (!isResuming) countWaiter(this.#totals, who.job, sign)
  }
}
