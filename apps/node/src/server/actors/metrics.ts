/** The metrics of the actors of one worker. */

import type { ActorCode, ActorObserver, ActorService } from '@orbitkv/actors'
import { Durations, type Family, histogramOf, type Sample } from '@orbitkv/metrics'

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
    const gauge = (name: string, help: string, field: 'active' | 'mailbox' | 'outbox'): Family => ({
      name,
      type: 'gauge',
      help,
      samples: [{ value: stats.reduce((sum, one) => sum + one[field], 0) }],
    })
    const perType = (samplesOf: (totals: TypeTotals, labels: { type: string }) => Sample | Sample[]): Sample[] =>
      this.#code.describe().flatMap(({ name: type }) => samplesOf(this.#totalsOf(type), { type }))
    return [
      gauge('orbit_actors_active', 'Actors in memory.', 'active'),
      gauge('orbit_actor_mailbox_calls', 'Calls waiting for a busy actor.', 'mailbox'),
      gauge('orbit_actor_outbox_messages', 'Messages whose delivery is not yet confirmed.', 'outbox'),
      {
        name: 'orbit_actor_activations_total',
        type: 'counter',
        help: 'Actor activations.',
        samples: perType(({ activations }, labels) => ({ labels, value: activations })),
      },
      {
        name: 'orbit_actor_calls_total',
        type: 'counter',
        help: 'Calls, messages and reminders that reached an actor.',
        samples: perType(({ calls, failures }, labels) => [
          { labels: { ...labels, outcome: 'ok' }, value: calls.count - failures },
          { labels: { ...labels, outcome: 'error' }, value: failures },
        ]),
      },
      {
        name: 'orbit_actor_dead_letters_total',
        type: 'counter',
        help: 'Messages and reminders that became dead letters.',
        samples: perType(({ deadLetters }, labels) => ({ labels, value: deadLetters })),
      },
      {
        name: 'orbit_actor_call_duration_seconds',
        type: 'histogram',
        help: 'Time that a call spends in the mailbox and in its method, excluding the commit.',
        samples: perType(({ calls }, labels) => histogramOf(calls, labels)),
      },
      {
        name: 'orbit_actor_reminder_lag_seconds',
        type: 'histogram',
        help: "Delay between a reminder's scheduled time and its firing.",
        samples: perType(({ reminderLags }, labels) => histogramOf(reminderLags, labels)),
      },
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
