/** The lock of one actor, and the calls that wait for it in order of arrival. */

import type { Job } from './job.ts'

export interface Waiter {
  /** Absent for a reentrant turn that resumes. */
  readonly job: Job | undefined
  readonly sinceMs: number
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

/** Of all mailboxes of a shard. */
export interface MailboxTotals {
  calls: number
  bytes: number
}

/** About what a waiting call takes besides its arguments. */
const waiterBytes = 1024

export class Mailbox {
  isLocked = false
  readonly waiters: Waiter[] = []
  readonly #totals: MailboxTotals

  constructor(totals: MailboxTotals) {
    this.#totals = totals
  }

  tryLock(): boolean {
    if (this.isLocked) return false
    this.isLocked = true
    return true
  }

  /** Resolves with the lock held. A turn that resumes goes first, since its deadline is running. */
  wait(job: Job | undefined, sinceMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter = { job, sinceMs, resolve, reject }
      const firstCall = job === undefined ? this.waiters.findIndex((other) => other.job !== undefined) : -1
      if (firstCall < 0) this.waiters.push(waiter)
      else this.waiters.splice(firstCall, 0, waiter)
      this.#count(waiter, 1)
    })
  }

  /** Passes the lock to the next waiter, if there is one. */
  unlock(): void {
    const next = this.waiters.shift()
    this.isLocked = next !== undefined
    if (next === undefined) return
    this.#count(next, -1)
    next.resolve()
  }

  /** Does nothing if the waiter has had its turn. */
  refuse(waiter: Waiter, error: unknown): void {
    const index = this.waiters.indexOf(waiter)
    if (index < 0) return
    this.waiters.splice(index, 1)
    this.#count(waiter, -1)
    waiter.reject(error)
  }

  #count({ job }: Waiter, sign: number): void {
    if (job === undefined) return
    this.#totals.calls += sign
    this.#totals.bytes += sign * (job.args.length + waiterBytes)
  }
}
