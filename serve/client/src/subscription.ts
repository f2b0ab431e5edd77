/**
 * An iterator over an event stream, which reconnects and resumes from the last event id.
 *
 * Events without an id are buffered until an event with an id follows, so that a reconnection never repeats a delivered
 * event. If the buffer reaches `heldCharsMax`, its events are delivered early, and may then be repeated.
 */

import { portableClock as clock } from '@orbitkv/runtime/portable'
import type { StreamEvent } from './channel.ts'
import { clientErrors } from './errors.ts'
import { heldCharsMax } from './limits.ts'
import { type Attempt, backoffMs, isTransient, mayPass, retry } from './retry.ts'
import type { OutputOptions, StreamStatus, Watch, WatchOptions } from './types.ts'

export interface SubscriptionOptions extends OutputOptions, Pick<WatchOptions, 'onStatus'> {
  readonly from?: string | undefined
  readonly signal?: AbortSignal | undefined
  /** How long to try to connect. Infinity never gives up. */
  readonly timeoutMs: number
  /** Opens the stream, starting after the given event id. The generator never returns; it ends only by throwing. */
  readonly open: (after: string | undefined, attempt: Attempt, signal: AbortSignal) => Promise<Messages>
  readonly onClose: () => void
  /** Gets the data of the first event each time the stream opens. */
  readonly onOpen?: ((data: never) => void) | undefined
}

type Messages = AsyncGenerator<StreamEvent, never>

export class Subscription<Data, Event> implements Watch<Event> {
  declare readonly ready: Promise<void>
  declare resumeFrom: string | undefined
  status: StreamStatus = 'connecting'
  readonly #options: SubscriptionOptions
  readonly #closed = new AbortController()
  readonly #failed = new AbortController()
  readonly #signal: AbortSignal
  readonly #events: AsyncGenerator<Event, undefined>

  constructor(decode: (data: Data) => Event, options: SubscriptionOptions) {
    this.#options = options
    this.#signal = AbortSignal.any([
      this.#closed.signal,
      this.#failed.signal,
      ...(options.signal === undefined ? [] : [options.signal]),
    ])
    this.resumeFrom = options.from
    this.#signal.onabort = () => this.#report('closed', this.#failed.signal.reason)
    const first = this.#connect()
    this.ready = first.then(() => {})
    // If the stream never opens, stop retrying, even if nobody iterates it.
    first.catch((error: unknown) => this.#failed.abort(error))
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
            if (event === 'output') this.#options.onOutput?.(JSON.parse(data) as never)
            else if (event !== 'progress') yield decode(JSON.parse(data))
          }
        } catch (error) {
          if (!isTransient(error) && !(this.#options.timeoutMs === Infinity && mayPass(error))) throw error
          this.#report('reconnecting', error)
          await clock.sleep(backoffMs(failures++))
        }
      }
    } catch (error) {
      if (this.#closed.signal.aborted) return
      this.#failed.abort(error)
      throw error
    } finally {
      this.close()
    }
  }

  /** Opens the stream, with retries. Resolves after the first event, whose id gives the stream's starting position. */
  #connect(): Promise<Messages> {
    const open = async (attempt: Attempt): Promise<Messages> => {
      const messages = await this.#options.open(this.resumeFrom, attempt, this.#signal)
      const { id, data } = (await messages.next()).value
      this.resumeFrom = id ?? this.resumeFrom
      this.#options.onOpen?.(JSON.parse(data) as never)
      this.#report('connected')
      return messages
    }
    const onRetry = (error: unknown): void => this.#report(this.status, error)
    return retry(open, { timeoutMs: this.#options.timeoutMs, isRepeatable: true, signal: this.#signal, onRetry })
  }

  #report(status: StreamStatus, error?: unknown): void {
    if (this.status === 'closed') return
    this.status = status
    this.#options.onStatus?.(status, error)
  }
}

async function* wholeRuns(messages: Messages): AsyncIterable<StreamEvent> {
  const held: StreamEvent[] = []
  let chars = 0
  for await (const message of messages) {
    held.push(message)
    chars += message.data.length
    if (message.id === undefined && chars < heldCharsMax) continue
    yield* held.splice(0)
    chars = 0
  }
}
