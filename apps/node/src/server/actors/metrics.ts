/** The metrics of the actors of one worker. */

import type { ActorCode, ActorObserver, ActorService } from '@orbitkv/actors'
import { total } from '@orbitkv/base'
import { counter, Durations, type Family, gauge, histogram, histogramOf, type Sample } from '@orbitkv/metrics'

class TypeTotals {
  activations = 0
  failures = 0
  deadLetters = 0
  readonly calls = new Durations()
  readonly reminderLags = new Durations()
}

export class ActorMetrics implements ActorObserver {
  readonly #code: ActorCode
  readonly #byType = new Map<string, TypeTotals>()

  constructor(code: ActorCode) {
    this.#code = code
  }

  onActivation(type: string): void {
    this.#totalsOf(type).activations++
  }

  onCall(type: string, isOk: boolean, durationMs: number): void {
    const totals = this.#totalsOf(type)
    totals.calls.add(durationMs * 1000)
    if (!isOk) totals.failures++
  }

  onReminder(type: string, lagMs: number): void {
    this.#totalsOf(type).reminderLags.add(lagMs * 1000)
  }

  onDeadLetter(type: string): void {
    this.#totalsOf(type).deadLetters++
  }

  /** Returns the metrics. `services` has the actor service of each shard that this worker leads. */
  families(services: readonly ActorService[]): Family[] {
    const stats = services.map((service) => service.stats())
    const perType = (samplesOf: (totals: TypeTotals, labels: { type: string }) => Sample | Sample[]): Sample[] =>
      this.#code.describe().flatMap(({ name: type }) => samplesOf(this.#totalsOf(type), { type }))
    return [
      gauge('orbit_actors_active', 'Actors in memory.', total(stats, 'active')),
      gauge('orbit_actor_mailbox_calls', 'Calls waiting for a busy actor.', total(stats, 'mailbox')),
      gauge('orbit_actor_outbox_messages', 'Messages whose delivery is not yet confirmed.', total(stats, 'outbox')),
      gauge('orbit_actor_stored_dead_letters', 'Dead letters that are stored now.', total(stats, 'deadLetters')),
      counter(
        'orbit_actor_activations_total',
        'Actor activations.',
        perType(({ activations }, labels) => ({ labels, value: activations })),
      ),
      counter(
        'orbit_actor_calls_total',
        'Calls, messages and reminders that reached an actor.',
        perType(({ calls, failures }, labels) => [
          { labels: { ...labels, outcome: 'ok' }, value: calls.count - failures },
          { labels: { ...labels, outcome: 'error' }, value: failures },
        ]),
      ),
      counter(
        'orbit_actor_dead_letters_total',
        'Messages and reminders that became dead letters.',
        perType(({ deadLetters }, labels) => ({ labels, value: deadLetters })),
      ),
      histogram(
        'orbit_actor_call_duration_seconds',
        'Time that a call spends in the mailbox and in its method, excluding the commit.',
        perType(({ calls }, labels) => histogramOf(calls, labels)),
      ),
      histogram(
        'orbit_actor_reminder_lag_seconds',
        "Delay between a reminder's scheduled time and its firing.",
        perType(({ reminderLags }, labels) => histogramOf(reminderLags, labels)),
      ),
    ]
  }

  #totalsOf(type: string): TypeTotals {
    let totals = this.#byType.get(type)
    if (totals === undefined) {
      totals = new TypeTotals()
      this.#byType.set(type, totals)
    }
    return totals
  }
}
