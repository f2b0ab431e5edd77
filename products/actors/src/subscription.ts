/** Following the events of an actor by long polling, from any position and across leader changes. */

import type { Router } from '@orbitkv/routing'
import { actorErrors } from './api/errors.ts'
import { decodeValue } from './api/json.ts'
import { checkPosition } from './api/reference.ts'
import type { ActorEvent, ActorSubscription } from './api/types.ts'
import type { ActorName, EventsReply, EventsRequest } from './protocol.ts'
import { callActor } from './runtime/environment.ts'

export interface EventStep {
  readonly position: string
  readonly event?: ActorEvent
}

/** Throws `actors.bad_argument` at once. Ends with the signal's reason. */
export function followEvents(
  router: Router,
  actor: ActorName,
  from: string | undefined,
  signal: AbortSignal,
): AsyncGenerator<EventStep> {
  checkPosition(from)
  async function* steps(after: EventsRequest['after']): AsyncGenerator<EventStep> {
    for (let waits = false; ; waits = true) {
      const poll = callActor<EventsReply>(router, { kind: 'events', ...actor, after, waits }, { idempotent: true })
      const reply = await unlessAborted(poll, signal)
      after = reply.events.at(-1)?.sequence ?? reply.after
      if (!waits || reply.events.length === 0) yield { position: String(reply.after) }
      for (const { sequence, name, data, time } of reply.events) {
        signal.throwIfAborted()
        yield { position: String(sequence), event: { id: String(sequence), name, data: decodeValue(data), time } }
      }
      signal.throwIfAborted()
    }
  }
  return steps(from === 'start' ? from : from === undefined ? 'now' : Number(from))
}

export class Subscription implements ActorSubscription {
  readonly ready: Promise<void>
  resumeFrom: string | undefined
  readonly #lifetime = new AbortController()
  readonly #events: AsyncGenerator<ActorEvent, undefined>
  readonly #onClose: () => void

  constructor(open: (signal: AbortSignal) => AsyncGenerator<EventStep>, onClose: () => void) {
    const steps = open(this.#lifetime.signal)
    this.#onClose = onClose
    this.ready = steps.next().then(({ value }) => {
      this.resumeFrom = value.position
    })
    // Iterating reports the same error.
    this.ready.catch(() => {})
    this.#events = this.#follow(steps)
  }

  next(): Promise<IteratorResult<ActorEvent, undefined>> {
    return this.#events.next()
  }

  return(): Promise<IteratorResult<ActorEvent, undefined>> {
    this.close()
    return this.#events.return(undefined)
  }

  close(): void {
    this.#lifetime.abort(actorErrors.closed())
    this.#onClose()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
  }

  async *#follow(steps: AsyncGenerator<EventStep>): AsyncGenerator<ActorEvent, undefined> {
    try {
      await this.ready
      for await (const { position, event } of steps) {
        this.resumeFrom = position
        if (event !== undefined) yield event
      }
    } catch (error) {
      if (!this.#lifetime.signal.aborted) throw error
    } finally {
      this.close()
    }
  }
}

function unlessAborted<Value>(promise: Promise<Value>, signal: AbortSignal): Promise<Value> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}
