/**
 * Long-polls the shards for actors' events on behalf of a gateway's subscribers. Subscribers at the same position share
 * one poll and its reply, so the shard serves one request per gateway rather than one per subscriber. A slow subscriber
 * falls behind and polls separately, so nothing is buffered for it.
 */

import { fromPlainError, type Router } from '@orbitkv/routing'
import { type Clock, realClock } from '@orbitkv/runtime'
import { decodeValue } from './api/json.ts'
import type { ActorEvent, OutputInfo } from './api/types.ts'
import type { Refusals } from './code.ts'
import type { InContext } from './empty-context.ts'
import { type ActorName, labelOf, type Sender } from './protocol.ts'
import type { EventsReply, EventsRequest, OutputChunk, Reader } from './protocol-clients.ts'
import { Resumptions } from './resumptions.ts'
import { callActor } from './runtime/environment.ts'

/**
 * One item of a subscription: an event, a chunk of streamed output, or neither if it only reports progress. `position`
 * is the cursor after it. Subscribers share the object, so none may modify it.
 */
export interface EventStep {
  readonly position: string
  readonly event?: ActorEvent
  readonly output?: OutputInfo & { readonly data?: unknown }
  /** The event's or output's data, as JSON text. */
  readonly text?: string
  readonly to?: string | undefined
  /** The cursor in the output after this item. The first item of a subscription has it too. */
  readonly mark?: string | undefined
}

export type Cursor = Pick<EventsRequest, 'after' | 'mark'>

export interface Page extends Pick<EventsReply, 'caller' | 'isGuarded'> {
  /** The cursor before the first step. */
  readonly start: string
  readonly steps: readonly EventStep[]
  readonly next: Cursor
  /** A map key for `next`: equal cursors have equal keys. */
  readonly nextKey: string
  /** The time on the leader's clock. */
  readonly time: number
}

export interface PageReader {
  readonly identity: Reader
  /** The asynchronous context in which it subscribed. */
  readonly inContext: InContext
  /** Returns a promise if the reader must be authenticated again before it gets this page. A refusal ends the reader. */
  readmit(page: Page): Promise<void> | undefined
  onPage(page: Page): void
  end(reason: unknown): void
}

interface HeldConnection {
  readonly id: string
  /** Called if the connection has ended, or could not be renewed. */
  readonly onEnded: () => void
}

/**
 * After a page with events, a feed pauses a millisecond for this many subscribers. Its next page then holds more events,
 * and costs one write to each socket. Otherwise a crowd's writes would run between any two calls of its actor.
 */
const subscribersPerPauseMs = 20
const pauseMsMax = 100
const pausedSubscribersMin = 100

export class Feeds {
  readonly router: Router
  readonly resumptions: Resumptions
  readonly #clock: Clock | undefined
  readonly #feeds = new Map<string, Feed>()

  /** Without a clock, feeds never pause. */
  constructor(router: Router, clock?: Clock) {
    this.#clock = clock
    this.router = router
    this.resumptions = new Resumptions(clock ?? realClock)
  }

  /** Returns the actor's shared feed, and counts a reference to it. Each `join` must be paired with a `leave`. */
  join(actor: ActorName): Feed {
    const feed = this.#feeds.get(labelOf(actor)) ?? new Feed(this.router, actor, this.#clock)
    this.#feeds.set(labelOf(actor), feed)
    feed.users++
    return feed
  }

  leave(actor: ActorName): void {
    if (--this.#feeds.get(labelOf(actor))!.users === 0) this.#feeds.delete(labelOf(actor))
  }
}

export class Feed {
  users = 0
  readonly #clock: Clock | undefined
  /** The pause in progress. Polls that wait for it start together, and so reach the same cursor. */
  #pause: Promise<void> | undefined
  readonly #router: Router
  readonly #actor: ActorName
  readonly #polls = new Map<string, PageReader[]>()
  readonly #held = new Set<HeldConnection>()
  #isRenewing = false

  constructor(router: Router, actor: ActorName, clock: Clock | undefined) {
    this.#clock = clock
    this.#router = router
    this.#actor = actor
  }

  /** Asks the shard to authenticate the sender and return the first page, without waiting for events. */
  first(cursor: Cursor, sender: Sender): Promise<Page> {
    return this.#poll({ kind: 'events', ...this.#actor, ...sender, ...cursor, waits: false })
  }

  /** Authenticates a subscriber again, and returns its caller. */
  async readmit(sender: Sender, admittedAs: string): Promise<string | undefined> {
    const page = await this.#poll({ kind: 'events', ...this.#actor, ...sender, after: 'now', waits: false, admittedAs })
    return page.caller
  }

  /** Resolves at the actor's next event, or after a few seconds. */
  async idle(): Promise<void> {
    await this.#poll({ kind: 'events', ...this.#actor, after: 'now', waits: true, isAdmitted: true })
  }

  /**
   * Polls for the page after this one and passes it to `reader`. Readers that wait at the same cursor share the poll.
   */
  follow({ next, nextKey, steps }: Page, reader: PageReader): void {
    if (this.#polls.get(nextKey)?.push(reader) !== undefined) return
    const readers = [reader]
    this.#polls.set(nextKey, readers)
    if (steps.length > 0 && this.users >= pausedSubscribersMin) {
      this.#pause ??= this.#clock
        ?.sleep(Math.min(this.users / subscribersPerPauseMs, pauseMsMax))
        .then(() => (this.#pause = undefined))
    }
    const poll = (): Promise<Page> =>
      this.#poll({ kind: 'events', ...this.#actor, ...next, waits: true, isAdmitted: true })
    void (this.#pause?.then(poll) ?? poll())
      .finally(() => this.#polls.delete(nextKey))
      .then((page) =>
        this.#deliver(
          page,
          readers.filter((one) => !this.#defers(page, one)),
        ),
      )
      .catch((error: unknown) => {
        for (const one of readers) one.end(error)
      })
  }

  /**
   * Keeps renewing the connection's lease, whether or not its events are read. Returns a function that stops the
   * renewals.
   */
  hold(held: HeldConnection): () => void {
    this.#held.add(held)
    if (!this.#isRenewing) void this.#renew()
    return () => this.#held.delete(held)
  }

  /** A reader that is authenticated again gets its page separately, so that a slow `authenticate` delays no other. */
  #defers(page: Page, reader: PageReader): boolean {
    const readmitted = reader.readmit(page)
    readmitted?.then(() => this.#deliver(page, [reader])).catch((error: unknown) => reader.end(error))
    return readmitted !== undefined
  }

  /** Passes a page to its readers, except those that `authorize` no longer allows. One request checks all of a context. */
  async #deliver(page: Page, readers: readonly PageReader[]): Promise<void> {
    if (page.isGuarded && page.steps.length > 0) {
      const groups = Map.groupBy(readers, ({ inContext }) => inContext)
      await Promise.all(Array.from(groups, ([inContext, group]) => inContext(() => this.#deliverGuarded(page, group))))
    } else for (const reader of readers) reader.onPage(page)
  }

  async #deliverGuarded(page: Page, readers: readonly PageReader[]): Promise<void> {
    const request = { kind: 'authorize', ...this.#actor, readers: readers.map(({ identity }) => identity) } as const
    const refusals = await callActor<Refusals | undefined>(this.#router, request, { idempotent: true })
    for (const [index, reader] of readers.entries()) {
      const refusal = refusals?.[index]
      if (refusal) reader.end(fromPlainError(refusal))
      else reader.onPage(page)
    }
  }

  async #renew(): Promise<void> {
    this.#isRenewing = true
    while (this.#held.size > 0) {
      const held = [...this.#held]
      const connections = held.map(({ id }) => id)
      const request = { kind: 'renew', ...this.#actor, connections } as const
      const ended = new Set(
        await callActor<string[]>(this.#router, request, { idempotent: true }).catch(() => connections),
      )
      for (const one of held) if (ended.has(one.id) && this.#held.delete(one)) one.onEnded()
    }
    this.#isRenewing = false
  }

  async #poll(request: EventsRequest): Promise<Page> {
    return pageOf(await callActor<EventsReply>(this.#router, request, { idempotent: true }))
  }
}

export function pageOf(reply: EventsReply): Page {
  const { after, events, mark, time, caller, isGuarded = false } = reply
  const next = { after: events.at(-1)?.sequence ?? after, mark }
  return {
    start: String(after),
    steps: stepsOf(reply),
    next,
    nextKey: `${next.after} ${mark}`,
    time,
    caller,
    isGuarded,
  }
}

export function outputStep({ call, index, attempt, step, mark, text }: OutputChunk, position: string): EventStep {
  const info = { call, index, ...(attempt !== undefined && { attempt }), ...(step !== undefined && { step }) }
  return { position, output: { ...info, data: decodeValue(text) }, text, mark }
}

function stepsOf({ after, events, output = [] }: EventsReply): EventStep[] {
  const steps = events.map(({ sequence, name, data: text, time, to }): EventStep => {
    const id = String(sequence)
    return { position: id, event: { id, name, data: decodeValue(text), time }, text, to }
  })
  for (const [inserted, chunk] of output.entries()) {
    const position = String(events[chunk.eventsBefore - 1]?.sequence ?? after)
    steps.splice(chunk.eventsBefore + inserted, 0, outputStep(chunk, position))
  }
  return steps
}
