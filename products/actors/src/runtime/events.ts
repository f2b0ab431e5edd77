/**
 * Serves long polls for an actor's events and streamed output. The shard keeps no state for a subscription, since each
 * poll carries its position, so subscriptions survive a leader change.
 */

import { readHistories } from '@orbitkv/engine'
import { type LongPolls, loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import { type ActorName, labelOf } from '../protocol.ts'
import type {
  EventsReply,
  EventsRequest,
  OutputChunk,
  OutputReply,
  OutputRequest,
  StoredEvent,
} from '../protocol-clients.ts'
import { ActorAddress, keyspaces, sequenceOf, sequencesPerRevision } from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'
import type { Environment } from './environment.ts'
import { OutputBuffer } from './output.ts'
import { newWaiters } from './waiters.ts'

const { pageBytesMax } = actorLimits
const pageEventsMax = 1000
const joinedMax = 10_000

const topics = {
  events: (actor: ActorName): string => labelOf(actor),
  eventsAndOutput: (actor: ActorName): string => `${labelOf(actor)}\0`,
  call: (actor: ActorName, call: string): string => `${labelOf(actor)}\0\0${call}`,
}

export class EventPolls {
  readonly #environment: Environment
  readonly #waiters: LongPolls<string>
  readonly #output: OutputBuffer
  /** The call that each retry has joined, by the id under which the retry reads output. Oldest first. */
  readonly #joined = new Map<string, string>()

  constructor(environment: Environment) {
    this.#environment = environment
    this.#waiters = newWaiters(environment.shard.clock)
    this.#output = new OutputBuffer(environment.uniqueKey())
  }

  async poll(request: EventsRequest): Promise<EventsReply> {
    const { shard } = this.#environment
    const read = (): EventsReply => this.#read(request)
    // The wait starts in the step of the read, so that no event falls between them.
    return loadAndRun(shard, () => {
      const reply = read()
      if (reply.events.length > 0 || reply.output?.length || !request.waits) return reply
      const topic = request.mark === undefined ? topics.events(request) : topics.eventsAndOutput(request)
      return this.#waiters.wait(topic).then(() => loadAndRun(shard, read))
    })
  }

  async pollOutput(request: OutputRequest): Promise<OutputReply> {
    const topic = topics.call(request, this.#joined.get(request.call) ?? request.call)
    // A poll that does not wait is the call's last. Release the earlier waiting poll, which the gateway has abandoned.
    if (!request.waits) this.#waiters.wake(topic)
    else if (this.#readOutput(request).output.length === 0) await this.#waiters.wait(topic)
    return this.#readOutput(request)
  }

  onEvents(actor: ActorName): void {
    this.#waiters.wake(topics.events(actor))
    this.#waiters.wake(topics.eventsAndOutput(actor))
  }

  onOutput(actor: ActorName, chunk: OutputChunk): void {
    const afterEvent = newestSequence(this.#environment.records, new ActorAddress(actor))
    this.#output.add(labelOf(actor), chunk, afterEvent, this.#environment.shard.clock.monotonic())
    this.#waiters.wake(topics.eventsAndOutput(actor))
    this.#waiters.wake(topics.call(actor, chunk.call))
  }

  onOutputEnd(actor: ActorName, attempt: string): void {
    this.#output.end(labelOf(actor), attempt)
  }

  /** A retry has another stream id than its call if its credentials were renewed meanwhile. */
  onJoined(actor: ActorName, streamId: string, call: string): void {
    if (streamId === call) return
    this.#joined.set(streamId, call)
    if (this.#joined.size > joinedMax) this.#joined.delete(this.#joined.keys().next().value!)
    this.#waiters.wake(topics.call(actor, streamId))
  }

  tick(): void {
    this.#output.trim(this.#environment.shard.clock.monotonic())
  }

  wakeAll(): void {
    this.#waiters.wakeAll()
  }

  #read(request: EventsRequest): EventsReply {
    const { after, events } = this.#readEvents(new ActorAddress(request), request.after)
    const time = this.#environment.owner.now()
    const type = this.#environment.registry.find(request.type)
    const isGuarded = type?.hasHook('authorize') === true
    if (request.mark === undefined) return { after, events, time, isGuarded }
    const label = labelOf(request)
    let eventsBefore = 0
    const output = this.#output.after(label, request.mark).map(({ afterEvent, ...chunk }) => {
      while (events[eventsBefore]?.sequence <= afterEvent) eventsBefore++
      return { ...chunk, eventsBefore }
    })
    return { after, events, time, isGuarded, output, mark: this.#output.newestMark(label) }
  }

  #readOutput(request: OutputRequest): OutputReply {
    const label = labelOf(request)
    const id = this.#joined.get(request.call) ?? request.call
    const output = this.#output.after(label, request.mark).filter(({ call }) => call === id)
    // The cursor passes only the call's own chunks, since a retry may poll before it has joined its call.
    return { output, mark: output.at(-1)?.mark ?? request.mark }
  }

  /** Whether a history began between two events. The earlier one may then be lost, and not merely deleted. */
  #partsHistories(after: number, sequence: number): boolean {
    const starts = readHistories(this.#environment.owner).map(({ revision }) => revision * sequencesPerRevision)
    return after > 0 && starts.some((start) => after < start && start <= sequence)
  }

  /** Whether a subscriber has seen an event that this store never had, as when it is an older copy. */
  #isUnreached(address: ActorAddress, after: number): boolean {
    const { records, owner } = this.#environment
    return after > (newestSequence(records, address) || (owner.revision + 1) * sequencesPerRevision)
  }

  /**
   * Reads a page of events. A deleted actor's last events are returned only to subscribers that were already following
   * it.
   */
  #readEvents(address: ActorAddress, after: EventsRequest['after']): Pick<EventsReply, 'after' | 'events'> {
    if (after === 'now') return { after: newestSequence(this.#environment.records, address), events: [] }
    const { gte, lt } = address.range()
    const range = { gt: after === 'start' ? gte : address.key('', after), lt, expected: pageEventsMax }
    const events: StoredEvent[] = []
    let bytes = 0
    for (const { key, header, text } of this.#environment.records.range('events', range)) {
      const sequence = sequenceOf(key)
      const follows =
        after !== 'start' &&
        (sequence === after + 1 ||
          header.after === after ||
          (header.isFirst === true && !this.#partsHistories(after, sequence)))
      if (events.length === 0 && !follows) {
        if (header.isDeleted) continue
        if (after !== 'start') throw actorErrors.events_expired({ actor: labelOf(address), from: after })
      }
      bytes += text.length
      const count = events.push({ sequence, name: header.name, time: header.time, data: text, to: header.to })
      if (bytes >= pageBytesMax || count === pageEventsMax) break
    }
    if (after !== 'start' && events.length === 0 && this.#isUnreached(address, after))
      throw actorErrors.events_expired({ actor: labelOf(address), from: after })
    if (after !== 'start') return { after, events }
    return {
      after: events.length > 0 ? events[0].sequence - 1 : newestSequence(this.#environment.records, address),
      events,
    }
  }
}

export function newestSequence(records: Records, address: ActorAddress): number {
  const [newest] = records.keys(keyspaces.events, { ...address.range(), reverse: true, limit: 1 })
  return newest === undefined ? 0 : sequenceOf(newest)
}
