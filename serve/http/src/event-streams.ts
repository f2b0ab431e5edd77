/** Server-sent events. A source is read only as fast as its client takes events; a failure is the final event, `error`. */

import type { ServerResponse } from 'node:http'
import { type ErrorBody, httpErrors } from './errors.ts'
import type { EventSource, ServerEvent } from './route.ts'

export interface StreamOptions {
  readonly response: ServerResponse
  readonly describeError: (error: unknown) => ErrorBody
  readonly onBytes: (bytes: number) => void
}

export class EventStreams {
  readonly #open = new Set<AbortController>()

  /** Rejects if the source fails before its first event, so that the reply can still have an error status. */
  async open(source: EventSource, { response, describeError, onBytes }: StreamOptions): Promise<ReadableStream> {
    const lifetime = new AbortController()
    const events = source(lifetime.signal)[Symbol.asyncIterator]()
    const end = (): void => {
      this.#open.delete(lifetime)
      lifetime.abort(httpErrors.unavailable({ reason: 'the connection is closed' }))
      events.return?.().catch(describeError)
    }
    this.#open.add(lifetime)
    if (response.destroyed) end()
    else response.once('close', end)
    const first = await events.next()
    async function* chunks(): AsyncGenerator<Uint8Array> {
      try {
        for (let step = first; step.done !== true; step = await events.next()) {
          const chunk = encode(step.value)
          onBytes(chunk.length)
          yield chunk
        }
      } catch (error) {
        yield encode({ event: 'error', data: { error: describeError(error) } })
      }
    }
    return ReadableStream.from(chunks())
  }

  closeAll(reason: Error): void {
    for (const lifetime of this.#open) lifetime.abort(reason)
  }
}

function encode({ event, id, data }: ServerEvent): Uint8Array {
  return Buffer.from(`event: ${event}\n${id === undefined ? '' : `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`)
}
