/**
 * Server-sent events as an iterator that reconnects from the last event id.
 *
 * Events without an id are held back until one with an id follows, so a reconnect repeats nothing that was handed out.
 * Only a run longer than `heldCharsMax` is handed out early, and may then be repeated.
 */

import { MiB, OrbitError, second } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { createParser, type EventSourceMessage } from 'eventsource-parser'
import { clientErrors, ServerError } from './errors.ts'
import type { Pool } from './pool.ts'
import { backoffMs, isTransient, retry } from './retry.ts'
import type { ApiCall, Watch } from './types.ts'

const heldCharsMax = 32 * MiB
const heartbeatMsMax = 5 * second

export interface SubscriptionOptions {
  readonly from: string | undefined
  readonly signal: AbortSignal | undefined
  readonly timeoutMs: number
  readonly attemptMs: number
  readonly onActivity: () => void
  readonly onClose: () => void
}

type Messages = AsyncGenerator<EventSourceMessage, never>

export class Subscription<Data, Event> implements Watch<Event> {
  readonly ready: Promise<void>
  resumeFrom: string | undefined
  readonly #pool: Pool
  readonly #call: ApiCall
  readonly #options: SubscriptionOptions
  readonly #closed = new AbortController()
  readonly #signal: AbortSignal
  readonly #events: AsyncGenerator<Event, undefined>

  constructor(pool: Pool, call: ApiCall, decode: (data: Data) => Event, options: SubscriptionOptions) {
    this.#pool = pool
    this.#call = call
    this.#options = options
    this.#signal = AbortSignal.any([this.#closed.signal, ...(options.signal === undefined ? [] : [options.signal])])
    this.resumeFrom = options.from
    const first = this.#connect()
    this.ready = first.then(() => {})
    this.#events = this.#follow(first, decode)
  }

  next(): Promise<IteratorResult<Event, undefined>> {
    return this.#events.next()
  }

  return(): Promise<IteratorResult<Event, undefined>> {
    this.close()
    return this.#events.return(undefined)
  }

  close(): void {
    this.#closed.abort(clientErrors.closed({ what: 'watch' }))
    this.#options.onClose()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
  }

  async *#follow(first: Promise<Messages>, decode: (data: Data) => Event): AsyncGenerator<Event, undefined> {
    try {
      for (let messages = await first, failures = 0; ; messages = await this.#connect()) {
        try {
          for await (const { event, id, data } of wholeRuns(messages)) {
            this.#signal.throwIfAborted()
            this.resumeFrom = id ?? this.resumeFrom
            failures = 0
            if (event !== 'progress') yield decode(JSON.parse(data))
          }
        } catch (error) {
          if (!isTransient(error)) throw error
          await realClock.sleep(backoffMs(failures++))
        }
      }
    } catch (error) {
      if (!this.#closed.signal.aborted) throw error
    } finally {
      this.close()
    }
  }

  /** Resolves after the first event, whose id says where the stream starts. */
  #connect(): Promise<Messages> {
    const attempt = async (deadlineMs: number): Promise<Messages> => {
      const messages = this.#read(deadlineMs)
      this.resumeFrom = (await messages.next()).value.id ?? this.resumeFrom
      return messages
    }
    return retry(attempt, { timeoutMs: this.#options.timeoutMs, isRepeatable: true, signal: this.#signal })
  }

  async *#read(deadlineMs: number): Messages {
    const url = this.#pool.current
    const headers = {
      ...this.#call.headers,
      ...(this.resumeFrom !== undefined && { 'last-event-id': this.resumeFrom }),
    }
    const attempt = { silenceMs: heartbeatMsMax + this.#options.attemptMs, deadlineMs, stream: this.#signal }
    const parsed: EventSourceMessage[] = []
    const parser = createParser({ onEvent: (message) => void parsed.push(message) })
    try {
      const response = await this.#pool.open(url, { ...this.#call, headers }, attempt)
      for await (const text of response.setEncoding('utf8')) {
        this.#options.onActivity()
        parser.feed(text)
        for (const message of parsed.splice(0)) {
          if (message.event === 'error') throw new ServerError(JSON.parse(message.data).error)
          yield message
        }
      }
      throw new Error('the stream ended')
    } catch (cause) {
      this.#signal.throwIfAborted()
      const reason = (cause as Error).message
      const error = cause instanceof OrbitError ? cause : clientErrors.connection_lost({ url, reason }, cause)
      if (isTransient(error)) this.#pool.failOver(url)
      throw error
    }
  }
}

async function* wholeRuns(messages: Messages): AsyncIterable<EventSourceMessage> {
  const held: EventSourceMessage[] = []
  let chars = 0
  for await (const message of messages) {
    held.push(message)
    chars += message.data.length
    if (message.id === undefined && chars < heldCharsMax) continue
    yield* held.splice(0)
    chars = 0
  }
}
