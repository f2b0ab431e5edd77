/** Long polls for the events of an actor. A subscription is only a position, so it survives a leader change. */

import { second } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import { type ActorName, type EventsReply, type EventsRequest, labelOf } from '../protocol.ts'
import { ActorAddress, keyspaces, sequenceOf } from '../storage/keys.ts'
import { type Environment, resume } from './environment.ts'

const { subscriptionsMax, pageBytesMax } = actorLimits
/** An idle poll returns after this long, which shows that the leader is alive. */
const pollMs = 3 * second
const pageEventsMax = 1000

export class EventPolls {
  readonly #environment: Environment
  readonly #waiting = new Map<string, Set<() => void>>()
  #count = 0

  constructor(environment: Environment) {
    this.#environment = environment
  }

  async poll(request: EventsRequest): Promise<EventsReply> {
    const address = new ActorAddress(request)
    const reply = this.#read(address, request.after)
    if (reply.events.length > 0 || !request.waits) return reply
    await this.#wait(labelOf(request))
    resume(this.#environment)
    return this.#read(address, request.after)
  }

  wake(actor: ActorName): void {
    for (const wake of this.#waiting.get(labelOf(actor)) ?? []) wake()
  }

  wakeAll(): void {
    for (const polls of this.#waiting.values()) for (const wake of polls) wake()
  }

  #read(address: ActorAddress, after: EventsRequest['after']): EventsReply {
    const { records } = this.#environment
    const { gte, lt } = address.range()
    if (after === 'now') {
      const [newest] = records.keys(keyspaces.events, { gte, lt, reverse: true, limit: 1 })
      return { after: newest === undefined ? 0 : sequenceOf(newest), events: [] }
    }
    const range = { gt: after === 'start' ? gte : address.key('', after), lt, limit: pageEventsMax }
    const events: EventsReply['events'] = []
    let bytes = 0
    for (const { key, header, text } of records.range('events', range)) {
      const sequence = sequenceOf(key)
      if (events.length === 0 && after !== 'start' && sequence !== after + 1 && header.isFirst !== true) {
        throw actorErrors.events_expired({ actor: labelOf(address), from: after })
      }
      events.push({ sequence, name: header.name, time: header.time, data: text })
      bytes += text.length
      if (bytes >= pageBytesMax) break
    }
    return { after: after === 'start' ? (events[0]?.sequence ?? 1) - 1 : after, events }
  }

  #wait(label: string): Promise<void> {
    if (this.#count >= subscriptionsMax) throw actorErrors.overloaded({ max: subscriptionsMax, what: 'subscriptions' })
    const polls = this.#waiting.get(label) ?? new Set()
    this.#waiting.set(label, polls)
    this.#count++
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel()
        polls.delete(wake)
        if (polls.size === 0) this.#waiting.delete(label)
        this.#count--
        resolve()
      }
      const timer = this.#environment.shard.clock.after(pollMs, wake)
      polls.add(wake)
    })
  }
}
