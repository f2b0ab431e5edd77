/**
 * Subscriptions to an actor's events. They can start at any position, survive leader changes, and hold a connection.
 */

import { hasCode, second } from '@orbitkv/base'
import { actorErrors } from './api/errors.ts'
import { decodeValue } from './api/json.ts'
import { checkPosition } from './api/reference.ts'
import type { ActorEvent, ActorSubscription, ConnectionStatus, OnOutput, SubscribeOptions } from './api/types.ts'
import { disconnectEvent } from './code.ts'
import { randomKey } from './digest.ts'
import { captureContext } from './empty-context.ts'
import { isOutage } from './failure.ts'
import { type Cursor, type EventStep, type Feed, type Feeds, type Page, type PageReader, pageOf } from './feeds.ts'
import { type ActorName, labelOf, type Sender } from './protocol.ts'
import type { ConnectReply, Reader } from './protocol-clients.ts'
import { resumptionKeyOf } from './resumptions.ts'
import { callActor } from './runtime/environment.ts'

/**
 * How often a subscriber is told its position while it has no events, for example because all are for other
 * connections.
 */
const progressMs = second
/** How often a subscriber is authenticated again. The shard may remember each result for 5 s more. */
const readmitMs = 10 * second
const timeouts = ['actors.deadline_exceeded', 'routing.timeout']

const loginRefusals = new WeakSet<object>()

/** Whether a subscription has ended with this error because its login no longer gives its first caller. */
export function isLoginRefusal(error: unknown): boolean {
  return loginRefusals.has(Object(error))
}

export type Steps = AsyncIterableIterator<EventStep>

export interface FollowOptions {
  readonly from: string | undefined
  /** If the sender has a connection, it is kept open until the subscription ends. */
  readonly sender: Sender | Promise<Sender>
  /** Returns the sender with its present credentials and headers. */
  readonly renewSender: () => Sender | Promise<Sender>
  /** The random text with which a remote client marks every request of this stream. */
  readonly secret?: string | undefined
  /** Where the output starts: `now`, `start` or the mark of an item. Without it, there is none. */
  readonly outputFrom: string | undefined
  /** The timeout of `onConnect`. */
  readonly timeoutMs: number
}

/**
 * Returns an iterator over an actor's events and output. An invalid `from` throws `actors.bad_argument` synchronously.
 * Aborting the signal ends the iterator with the signal's reason, and a caller that stops early must abort it.
 */
export function followEvents(feeds: Feeds, actor: ActorName, options: FollowOptions, signal: AbortSignal): Steps {
  const from = checkPosition(options.from)
  const after = from === 'start' ? from : from === undefined ? 'now' : Number(from)
  return new Follower(feeds, actor, options, signal, { after, mark: options.outputFrom })
}

/**
 * The iterator behind `followEvents`. It is not an async generator, because the extra promises per item would double
 * the cost of an event. Await each `next` before calling it again.
 */
class Follower implements Steps, PageReader {
  identity!: Reader
  readonly inContext = captureContext()
  readonly #feeds: Feeds
  readonly #actor: ActorName
  readonly #options: FollowOptions
  readonly #signal: AbortSignal
  readonly #start: Cursor
  readonly #cleanups: (() => void)[] = []
  #feed!: Feed
  #sender!: Sender
  #page: Page | undefined
  #index = 0
  /** The timestamp of the last page that produced an item, for pacing progress reports. */
  #toldAt = 0
  #admittedAt = 0
  #hasChangedCaller = false
  #failure: { readonly reason: unknown } | undefined
  #resolve!: (step: IteratorResult<EventStep>) => void
  #reject: ((reason: unknown) => void) | undefined

  constructor(feeds: Feeds, actor: ActorName, options: FollowOptions, signal: AbortSignal, start: Cursor) {
    this.#feeds = feeds
    this.#actor = actor
    this.#options = options
    this.#signal = signal
    this.#start = start
  }

  next(): Promise<IteratorResult<EventStep>> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
      if (this.#failure !== undefined) reject(this.#failure.reason)
      else if (this.#page !== undefined) this.#advance(this.#page)
      else this.#open().catch((error: unknown) => this.end(error))
    })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  readmit({ time }: Page): Promise<void> | undefined {
    const { caller } = this.identity
    if (caller === undefined || Math.abs(time - this.#admittedAt) < readmitMs) return undefined
    this.#admittedAt = time
    return this.inContext(() => this.#authenticate(caller))
  }

  onPage(page: Page): void {
    if (this.#failure !== undefined) return
    this.#page = page
    this.#index = 0
    this.#advance(page)
  }

  end(reason: unknown): void {
    if (this.#hasChangedCaller && hasCode(reason, 'actors.forbidden')) loginRefusals.add(Object(reason))
    this.#failure ??= { reason }
    this.#reject?.(reason)
    for (const cleanup of this.#cleanups.splice(0)) cleanup()
  }

  /** While the service behind `authenticate` is unavailable, the subscription stays open and delivers nothing. */
  async #authenticate(admittedAs: string): Promise<void> {
    while (this.#failure === undefined) {
      try {
        const caller = await this.#feed.readmit(await this.#options.renewSender(), admittedAs)
        this.#hasChangedCaller ||= caller !== admittedAs
        this.identity = { ...this.identity, caller }
        return
      } catch (error) {
        const isUndecided = isOutage(error) || timeouts.includes(Object(error).code)
        if (!isUndecided || hasCode(error, 'actors.not_connected')) {
          loginRefusals.add(Object(error))
          throw error
        }
        await this.#feed.idle()
      }
    }
  }

  #advance(page: Page): void {
    const step = this.#take(page)
    if (step === undefined) this.#feed.follow(page, this)
    else if (step.event?.name === disconnectEvent) {
      this.end(actorErrors.disconnected({ actor: labelOf(this.#actor), reason: String(step.event.data) }))
    } else {
      this.#toldAt = page.time
      this.#resolve({ done: false, value: step })
    }
  }

  #take({ steps, time, next }: Page): EventStep | undefined {
    while (this.#index < steps.length) {
      const step = steps[this.#index++]
      if (step.to === undefined || step.to === this.#sender.connection) return step
    }
    const isQuiet = Math.abs(time - this.#toldAt) >= progressMs
    return this.#index++ === steps.length && isQuiet ? { position: String(next.after) } : undefined
  }

  async #open(): Promise<void> {
    const signal = this.#signal
    const given = this.#options.sender
    const { resumptions } = this.#feeds
    const own: Sender = given instanceof Promise ? await given : given
    const key = resumptionKeyOf(this.#actor, own, this.#options.secret)
    const resumedAs = key && resumptions.find(key)
    const sender = resumedAs === undefined ? own : { ...own, resumedAs }
    this.#sender = sender
    const abort = (): void => {
      if (key !== undefined && this.#page !== undefined && this.identity.caller !== undefined)
        resumptions.add(key, this.identity.caller)
      this.end(signal.reason)
    }
    signal.throwIfAborted()
    signal.addEventListener('abort', abort)
    this.#feed = this.#feeds.join(this.#actor)
    this.#cleanups.push(() => {
      signal.removeEventListener('abort', abort)
      this.#feeds.leave(this.#actor)
    })
    // Establish the position before connecting, so that events emitted by `onConnect` are delivered.
    let page = await this.#feed.first(this.#start, sender)
    this.identity = {
      kind: sender.connection === undefined ? 'subscribe' : 'connect',
      caller: page.caller,
      isVisitor: sender.isVisitor,
    }
    const mark = page.steps.some(({ output }) => output !== undefined) ? this.#start.mark : page.next.mark
    const isDismissed = page.steps.some(({ event, to }) => event?.name === disconnectEvent && to === sender.connection)
    if (sender.connection !== undefined && this.#failure === undefined && !isDismissed) {
      const start = await this.#connect(sender.connection, this.#start.after === 'now' ? Number(page.start) : undefined)
      if (typeof start === 'number') page = pageOf({ after: start, events: [], time: page.time, mark })
    }
    this.#page = page
    this.#toldAt = this.#admittedAt = page.time
    this.#resolve({ done: false, value: { position: page.start, mark } })
  }

  async #connect(connection: string, after: number | undefined): Promise<ConnectReply> {
    const { router } = this.#feeds
    const { timeoutMs } = this.#options
    const name = { ...this.#actor, connection, holder: randomKey() }
    // If the release fails, the connection still ends when its lease expires.
    const release = (): void => void callActor(router, { kind: 'release', ...name }, {}).catch(() => {})
    const request = { kind: 'connect', ...this.#sender, ...name, after, resumedAs: this.identity.caller } as const
    const start = await callActor<ConnectReply>(router, request, { idempotent: true, timeoutMs })
    const onEnded = (): void => this.end(actorErrors.not_connected({ actor: labelOf(name) }))
    if (this.#failure !== undefined) release()
    else this.#cleanups.push(this.#feed.hold({ id: connection, onEnded }), release)
    return start
  }
}

export class Subscription implements ActorSubscription {
  readonly ready: Promise<void>
  resumeFrom: string | undefined
  status: ConnectionStatus = 'connecting'
  readonly #lifetime = new AbortController()
  readonly #events: AsyncGenerator<ActorEvent, undefined>
  readonly #onClose: () => void
  readonly #onStatus: SubscribeOptions['onStatus']

  constructor(open: (signal: AbortSignal) => Steps, onClose: () => void, { onOutput, onStatus }: SubscribeOptions) {
    const steps = open(this.#lifetime.signal)
    this.#onClose = onClose
    this.#onStatus = onStatus
    this.ready = steps.next().then(({ value }) => {
      this.resumeFrom = value.position
      this.#report('connected')
    })
    this.ready.catch((error: unknown) => this.#report('closed', error))
    this.#events = this.#follow(steps, onOutput)
  }

  next(): Promise<IteratorResult<ActorEvent, undefined>> {
    return this.#events.next()
  }

  return(): Promise<IteratorResult<ActorEvent, undefined>> {
    this.close()
    return this.#events.return(undefined)
  }

  close(): void {
    this.#report('closed')
    this.#lifetime.abort(actorErrors.closed())
    this.#onClose()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
  }

  #report(status: ConnectionStatus, error?: unknown): void {
    if (this.status === 'closed') return
    this.status = status
    this.#onStatus?.(status, error)
  }

  async *#follow(steps: Steps, onOutput: OnOutput | undefined): AsyncGenerator<ActorEvent, undefined> {
    try {
      await this.ready
      for await (const { position, event, output, text = '' } of steps) {
        this.resumeFrom = position
        if (output !== undefined) {
          const { data: _, ...info } = output
          onOutput?.(decodeValue(text), info)
        }
        if (event !== undefined) yield { ...event, data: decodeValue(text) }
      }
    } catch (error) {
      this.#report('closed', error)
      if (!this.#lifetime.signal.aborted) throw error
    } finally {
      this.close()
    }
  }
}
