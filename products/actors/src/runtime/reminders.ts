/** Fires a reminder. The method's changes and the rescheduling are one batch, so each occurrence takes effect once. */

import { OrbitError } from '@orbitkv/base'
import { loadAndRun } from '@orbitkv/shard'
import type { Draws } from '../code.ts'
import type { Outcome } from '../protocol.ts'
import { afterSkipping, following, isSkipped } from '../schedule.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, reminderTag } from '../storage/keys.ts'
import type { Reminder, Stored } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { addDeadLetter, isLastAttempt, retryDelayMs } from './dead-letters.ts'
import { type Environment, resume } from './environment.ts'
import type { AttemptMark, Guard, Job } from './job.ts'
import { postponementMs } from './scheduler.ts'

export class Firing implements Guard, AttemptMark {
  readonly identity: string
  readonly source: string
  readonly dueAt: number
  readonly isOwnWork = true
  readonly reminderName: string
  readonly #environment: Environment
  readonly #key: Buffer
  readonly #stored: Stored<'timers'>
  readonly #reminder: Reminder
  readonly #address: ActorAddress
  #draws: Draws | undefined

  constructor(environment: Environment, key: Buffer, stored: Stored<'timers'>, reminder: Reminder) {
    const { address, suffix } = ActorAddress.parse(key)
    this.#environment = environment
    this.#key = key
    this.#stored = stored
    this.#reminder = reminder
    this.#address = address
    this.reminderName = suffix.slice(reminderTag.length)
    this.source = `reminder ${this.reminderName}`
    this.identity = `reminder ${reminder.sequence} ${reminder.at}`
    this.dueAt = reminder.at
    this.#draws = stored.header.draws
  }

  async run(activations: Activations): Promise<'done' | 'parked'> {
    const environment = this.#environment
    const reminder = this.#reminder
    const { method, at, attempts } = reminder
    const { type } = this.#address
    const now = environment.owner.now()
    if (!environment.registry.find(type)?.hasMethod(method)) {
      environment.onParked(`reminders for method ${method} of type ${type}`)
      return 'parked'
    }
    if (isSkipped(reminder, now) && !this.isMarked()) {
      return this.#write((batch) => this.#advance(batch, afterSkipping(reminder, now)))
    }
    try {
      const job: Job = { kind: 'method', method, args: this.#stored.text, guard: this, mark: this, ...reminder.trace }
      await activations.submit(this.#address, () => job)
      if (attempts === 0) environment.observer?.onReminder(type, Math.max(0, now - at))
      return 'done'
    } catch (error) {
      resume(environment)
      if (!(error instanceof OrbitError)) throw error
      const delays = this.#stored.header.delays
      return this.#write((batch) => {
        this.#draws = environment.records.get('timers', this.#key)?.header.draws
        this.#retry(batch, reminder, postponementMs(delays), delays + 1)
      })
    }
  }

  /** Returns an outcome if the reminder has since fired, failed, or been cancelled or replaced. */
  find(): Outcome | undefined {
    const stored = this.#environment.records.get('timers', this.#key)?.header.reminder
    const { sequence, at, attempts } = this.#reminder
    const isPending =
      stored !== undefined && stored.sequence === sequence && stored.at === at && stored.attempts === attempts
    return isPending ? undefined : { result: '' }
  }

  draw(fresh: Draws): Draws {
    this.#draws = this.#stored.header.draws ?? fresh
    return this.#draws
  }

  isMarked(): boolean {
    return this.#stored.header.isRunning === true
  }

  setMark(batch: Batch, isMarked: boolean): void {
    const { dueAt, delays } = this.#stored.header
    const timer = {
      dueAt,
      delays,
      reminder: this.#reminder,
      draws: this.#draws,
      ...(isMarked && { isRunning: true as const }),
    }
    // The due time is unchanged, so the entry in the due index stays.
    batch.put('timers', this.#key, timer, this.#stored.text)
  }

  /** A reminder that was replaced while its method waited stays as it is now. */
  recordResult(batch: Batch): void {
    if (this.find() === undefined) this.#advance(batch, following(this.#reminder, batch.now))
  }

  recordFailure(batch: Batch, error: OrbitError): void {
    const environment = this.#environment
    const { type } = this.#address
    const { method } = this.#reminder
    const attempts = this.#reminder.attempts + 1
    if (isLastAttempt(environment, type, method, attempts, error)) {
      addDeadLetter(environment, batch, this.#address, { source: this.source, method, args: this.#stored.text }, error)
      this.recordResult(batch)
    } else {
      const waitMs = retryDelayMs(environment, this.#address, { identity: this.identity, method }, attempts, error)
      this.#retry(batch, { ...this.#reminder, attempts }, waitMs, 0)
    }
  }

  #advance(batch: Batch, reminder: Reminder | undefined): void {
    const timer = reminder && { dueAt: Math.max(reminder.at, batch.now), delays: 0, reminder }
    batch.setTimer(this.#key, timer, this.#stored.text)
  }

  #retry(batch: Batch, reminder: Reminder, waitMs: number, delays: number): void {
    batch.setTimer(this.#key, { dueAt: batch.now + waitMs, delays, reminder, draws: this.#draws }, this.#stored.text)
  }

  /** Writes nothing if the reminder has changed meanwhile. */
  async #write(fill: (batch: Batch) => void): Promise<'done'> {
    await loadAndRun(this.#environment.shard, () => {
      const batch = new Batch(this.#environment)
      if (this.find() === undefined) fill(batch)
      batch.write()
    })
    return 'done'
  }
}
