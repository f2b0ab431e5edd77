/**
 * Runs timers when they are due, in the order of the due index. Memory holds only those that are running, so neither
 * startup nor firing depends on how many are pending.
 *
 * Invariant: every entry before the cursor is running, or is about to be rewound to.
 */

import { second } from '@orbitkv/base'
import type { Timer } from '@orbitkv/runtime'
import { Batch } from '../storage/batch.ts'
import { dueKeyspace, parseDueKey } from '../storage/keys.ts'
import { keyOf, type Stored } from '../storage/records.ts'
import { type Environment, resume } from './environment.ts'

/** Must replace or remove the timer before it resolves. */
export type RunTimer = (key: Buffer, timer: Stored<'timers'>) => Promise<void>

/** Ten full mailboxes of default size, so that one stuck actor cannot hold up the others. */
const runningMax = 10_000
const startsPerTurnMax = 256
/** Also how soon a change of the wall clock is noticed. */
const sleepMsMax = second
const errorPauseMs = second
const postponeMsMin = 100
const postponeMsMax = 10 * second

/** The wait of a timer that could not run, after so many waits before. */
export function postponementMs(delays: number): number {
  return Math.min(postponeMsMin * 2 ** delays, postponeMsMax)
}

export class Scheduler {
  readonly #environment: Environment
  readonly #run: RunTimer
  readonly #running = new Set<string>()
  #cursor: Buffer = Buffer.alloc(0)
  #timer: Timer | undefined
  /** When the next scan happens; 0 if in the next turn of the event loop. */
  #wakeAt = Number.POSITIVE_INFINITY
  #isStopped = false

  constructor(environment: Environment, run: RunTimer) {
    this.#environment = environment
    this.#run = run
    this.#wake(0)
  }

  onScheduled(dueKey: Buffer): void {
    if (dueKey.compare(this.#cursor) < 0) this.#cursor = dueKey
    this.#wake(parseDueKey(dueKey).dueAt)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #wake(time: number): void {
    const { shard, owner } = this.#environment
    if (time >= this.#wakeAt || this.#isStopped) return
    const delayMs = Math.min(time - owner.now(), sleepMsMax)
    this.#timer?.cancel()
    this.#wakeAt = delayMs > 0 ? owner.now() + delayMs : 0
    if (delayMs > 0) this.#timer = shard.clock.after(delayMs, () => this.#scan())
    else void shard.clock.turn().then(() => this.#scan())
  }

  #scan(): void {
    if (this.#isStopped) return
    const { shard, owner } = this.#environment
    this.#wakeAt = Number.POSITIVE_INFINITY
    try {
      owner.beginTurn()
      for (const dueKey of this.#takeDue()) void this.#start(dueKey)
    } catch (error) {
      shard.reportError(error)
      this.#wake(owner.now() + errorPauseMs)
    }
  }

  #takeDue(): Buffer[] {
    const { owner } = this.#environment
    const due: Buffer[] = []
    for (const record of owner.range(dueKeyspace, { gte: this.#cursor })) {
      const key = keyOf(record)
      const { dueAt } = parseDueKey(key)
      const isFull = this.#running.size + due.length >= runningMax
      if (dueAt > owner.now() || due.length === startsPerTurnMax || isFull) {
        this.#wake(isFull ? owner.now() + 1 : dueAt)
        break
      }
      this.#cursor = key
      if (!this.#running.has(key.toString('latin1'))) due.push(key)
    }
    return due
  }

  async #start(dueKey: Buffer): Promise<void> {
    const { shard, owner, records } = this.#environment
    const name = dueKey.toString('latin1')
    const { dueAt, timerKey } = parseDueKey(dueKey)
    this.#running.add(name)
    try {
      const timer = records.get('timers', timerKey)
      if (timer?.header.dueAt === dueAt) await this.#run(timerKey, timer)
      else this.#dropEntry(dueKey)
      resume(this.#environment)
      this.#running.delete(name)
      // The timer may have been set again for the same millisecond, and passed over while it ran.
      if (owner.get(dueKeyspace, dueKey, 0, dueKey.length) !== undefined) this.onScheduled(dueKey)
      await shard.commit()
    } catch (error) {
      shard.reportError(error)
      shard.clock.after(errorPauseMs, () => {
        this.#running.delete(name)
        this.onScheduled(dueKey)
      })
    }
  }

  /** Its timer went to another shard in a split, or was changed since the scan. */
  #dropEntry(dueKey: Buffer): void {
    const batch = new Batch(this.#environment)
    batch.unindex(dueKeyspace, dueKey)
    batch.write()
  }
}
