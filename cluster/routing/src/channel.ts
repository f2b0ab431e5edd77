/**
 * Requests and replies in both directions over a message transport: a MessagePort, or a framed connection.
 *
 * Everything sent in one turn of the event loop travels as one batch. Replies may overtake each other. The owner of the
 * transport passes incoming batches to `receive` and calls `close` when it breaks.
 */

import { InFlightMap } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { Call, Reply } from './call.ts'
import { fromPlainError, type PlainError, routingErrors, toPlainError } from './errors.ts'

export type ChannelMessage =
  | readonly [kind: 'request' | 'reply', id: number, body: unknown]
  | readonly [kind: 'error', id: number, error: PlainError]

export interface ChannelOptions<Request, Response> {
  readonly clock: Pick<Clock, 'turn'>
  /** Sends a batch, or throws and sends nothing if it cannot be encoded. */
  readonly send: (batch: readonly ChannelMessage[]) => void
  /** Answers a request from the other side. */
  readonly serve: (request: Request) => Response | Promise<Response>
}

const inFlightMax = 65_536

export class Channel<Request = Call, Response = Reply> {
  readonly #options: ChannelOptions<Request, Response>
  readonly #inFlight = new InFlightMap<number, { resolve(response: Response): void; reject(error: Error): void }>()
  #outgoing: ChannelMessage[] = []
  #nextId = 1
  #serving = 0
  #closeReason: string | undefined

  constructor(options: ChannelOptions<Request, Response>) {
    this.#options = options
  }

  /** Whether a call that either side has made is unanswered. */
  get hasCalls(): boolean {
    return this.#inFlight.size + this.#serving > 0
  }

  call(request: Request): Promise<Response> {
    return new Promise((resolve, reject) => {
      if (this.#closeReason !== undefined) throw routingErrors.disconnected({ reason: this.#closeReason })
      if (this.#inFlight.size >= inFlightMax) throw routingErrors.overloaded({ max: inFlightMax })
      const id = this.#nextId++
      this.#inFlight.set(id, { resolve, reject })
      this.#enqueue(['request', id, request])
    })
  }

  receive(batch: readonly ChannelMessage[]): void {
    if (this.#closeReason !== undefined) return
    for (const [kind, id, body] of batch) {
      if (kind === 'request') {
        void this.#serve(id, body as Request)
        continue
      }
      const caller = this.#inFlight.take(id)
      if (kind === 'error') caller?.reject(fromPlainError(body))
      else caller?.resolve(body as Response)
    }
  }

  /** Calls in flight fail with `routing.outcome_unknown`, later ones with `routing.disconnected`. */
  close(reason: string): void {
    this.#closeReason ??= reason
    for (const [id] of this.#inFlight.list()) this.#inFlight.take(id)?.reject(routingErrors.outcome_unknown({ reason }))
  }

  async #serve(id: number, request: Request): Promise<void> {
    this.#serving++
    try {
      this.#enqueue(['reply', id, await this.#options.serve(request)])
    } catch (error) {
      this.#enqueue(['error', id, toPlainError(error)])
    }
    this.#serving--
  }

  #enqueue(message: ChannelMessage): void {
    if (this.#outgoing.push(message) > 1) return
    void this.#options.clock.turn().then(() => this.#send(this.#outgoing.splice(0)))
  }

  #send(batch: readonly ChannelMessage[]): void {
    if (this.#closeReason !== undefined) return
    try {
      this.#options.send(batch)
    } catch (error) {
      // A message that cannot be encoded fails its own call only.
      const [kind, id] = batch[0]
      if (batch.length > 1) for (const message of batch) this.#send([message])
      else if (kind === 'request') this.receive([['error', id, toPlainError(error)]])
      else if (kind === 'reply') this.#send([['error', id, toPlainError(error)]])
      else this.close(toPlainError(error).message)
    }
  }
}
