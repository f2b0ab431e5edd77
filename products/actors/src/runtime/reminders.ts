/** Fires a reminder. Its method's changes and the step to its next time are one batch, so each time takes effect once. */

import { OrbitError } from '@orbitkv/base'
import type { Outcome } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, reminderTag } from '../storage/keys.ts'
import type { Reminder, Stored } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import { type Environment, resume } from './environment.ts'
import type { Guard } from './job.ts'
import { afterSkipping, following, isSkipped } from './schedule.ts'
import { postponementMs } from './scheduler.ts'

export class Firing implements Guard {
  readonly identity: string
  readonly #environment: Environment
  readonly #key: Buffer
  readonly #stored: Stored<'timers'>
  readonly #reminder: Reminder
  readonly #address: ActorAddress
  readonly #source: string

  constructor(environment: Environment, key: Buffer, stored: Stored<'timers'>, reminder: Reminder) {
    const { address, suffix } = ActorAddress.parse(key)
    this.#environment = environment
    this.#key = key
    this.#stored = stored
    this.#reminder = reminder
    this.#address = address
    this.#source = `reminder ${suffix.slice(reminderTag.length)}`
    this.identity = `reminder ${reminder.sequence} ${reminder.at}`
  }

  async run(activations: Activations): Promise<void> {
    const environment = this.#environment
    const reminder = this.#reminder
    const now = environment.owner.now()
    if (isSkipped(reminder, now)) return this.#write((batch) => this.#advance(batch, afterSkipping(reminder, now)))
    try {
      const { method, at, attempts } = reminder
      await activations.submit(this.#address, () => ({ kind: 'method', method, args: this.#stored.text, guard: this }))
      if (attempts === 0) environment.observer?.onReminder(this.#address.type, Math.max(0, now - at))
    } catch (error) {
      resume(environment)
      if (!(error instanceof OrbitError)) throw error
      if (this.find() !== undefined) return
      const delays = this.#stored.header.delays
      this.#write((batch) => this.#retry(batch, reminder, postponementMs(delays), delays + 1))
    }
  }

  /** It has fired, or was cancelled or replaced. */
  find(): Outcome | undefined {
    const isPending = this.#environment.records.get('timers', this.#key)?.revision === this.#stored.revision
    return isPending ? undefined : { result: '' }
  }

  recordResult(batch: Batch): void {
    this.#advance(batch, following(this.#reminder, batch.now))
  }

  recordFailure(batch: Batch, error: OrbitError): void {
    const { registry, onDeadLetter } = this.#environment
    const type = registry.get(this.#address.type)
    const attempts = this.#reminder.attempts + 1
    if (attempts < type.attempts) {
      this.#retry(batch, { ...this.#reminder, attempts }, type.retryMs(attempts), 0)
      return
    }
    batch.addDeadLetter(
      this.#address,
      { source: this.#source, method: this.#reminder.method, error },
      this.#stored.text,
    )
    this.recordResult(batch)
    onDeadLetter(this.#address, this.#source, error)
  }

  #advance(batch: Batch, reminder: Reminder | undefined): void {
    const timer = reminder && { dueAt: Math.max(reminder.at, batch.now), delays: 0, reminder }
    batch.setTimer(this.#key, timer, this.#stored.text)
  }

  #retry(batch: Batch, reminder: Reminder, waitMs: number, delays: number): void {
    batch.setTimer(this.#key, { dueAt: batch.now + waitMs, delays, reminder }, this.#stored.text)
  }

  #write(fill: (batch: Batch) => void): void {
    const batch = new Batch(this.#environment)
    fill(batch)
    batch.write()
  }
}
