/** The open event streams of a server. A source is read only as fast as its client takes events; a failure is the final event, `error`. */

import { type ErrorBody, httpErrors } from './errors.ts'
import type { EventSource, ServerEvent } from './route.ts'

/** An event whose data is JSON text. */
export type EncodedEvent = ServerEvent & { readonly data: string; readonly error?: ErrorBody }

type Step = IteratorResult<EncodedEvent, undefined>

export interface StreamOptions {
  /** Registers what to call once the client is gone, which may be at once. */
  readonly onClose: (end: () => void) => void
  /** Registers a callback for when the client loses the right to the stream. Returns a function that unregisters it. */
  readonly onRevoked: (end: (refusal: Error) => void) => (() => void) | undefined
  readonly describeError: (error: unknown) => ErrorBody
  /** Called before each event. A failure ends the stream. */
  readonly admit: (bytes: number) => Promise<unknown> | undefined
}

export class EventStreams {
  readonly #open = new Set<AbortController>()
  #closeReason: Error | undefined

  /** Rejects if the source fails before its first event, so that the reply can still have an error status. */
  async open(
    source: EventSource,
    { onClose, onRevoked, describeError, admit }: StreamOptions,
  ): Promise<AsyncIterable<EncodedEvent>> {
    const lifetime = new AbortController()
    if (this.#closeReason !== undefined) lifetime.abort(this.#closeReason)
    const events = source(lifetime.signal)[Symbol.asyncIterator]()
    this.#open.add(lifetime)
    const stopWatching = onRevoked((refusal) => lifetime.abort(refusal))
    onClose(() => {
      stopWatching?.()
      this.#open.delete(lifetime)
      lifetime.abort(httpErrors.unavailable({ reason: 'the connection is closed' }))
      events.return?.().catch(describeError)
    })
    let first: IteratorResult<ServerEvent> | undefined = await events.next()
    let hasFailed = false
    function fail(error: unknown): Step {
      const cause = lifetime.signal.aborted ? lifetime.signal.reason : error
      hasFailed = true
      const body = describeError(cause)
      return { done: false, value: { event: 'error', data: JSON.stringify({ error: body }), error: body } }
    }
    function pass({ done, value }: IteratorResult<ServerEvent>): Step | Promise<Step> {
      try {
        lifetime.signal.throwIfAborted()
        if (done === true) return { done, value: undefined }
        const step = { done: false, value: encode(value) } as const
        return admit(step.value.data.length)?.then(() => step, fail) ?? step
      } catch (error) {
        return fail(error)
      }
    }
    // Not a generator, whose several promises for each event would be most of the cost of sending it to many clients.
    function next(): Promise<Step> {
      if (hasFailed) return Promise.resolve({ done: true, value: undefined })
      const pending = first === undefined ? events.next() : Promise.resolve(first)
      first = undefined
      return pending.then(pass, fail)
    }
    return { [Symbol.asyncIterator]: () => ({ next }) }
  }

  /** Also ends the streams that open later. */
  closeAll(reason: Error): void {
    this.#closeReason = reason
    for (const lifetime of this.#open) lifetime.abort(reason)
  }
}

/** Streams that send the same object one after the other share its encoding. */
let newest: { readonly event: ServerEvent; readonly encoded: EncodedEvent } | undefined

function encode(event: ServerEvent): EncodedEvent {
  if (newest?.event === event) return newest.encoded
  const data =
    newest !== undefined && newest.event.data === event.data ? newest.encoded.data : JSON.stringify(event.data)
  newest = { event, encoded: { ...event, data } }
  return newest.encoded
}
