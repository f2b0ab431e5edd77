/**
 * What an actor's `authenticate` may know of an HTTP request or a WebSocket handshake.
 *
 * Invariant: it learns nothing of a page of another origin, even an allowed one. A browser adds its cookies to any page's
 * WebSocket, and a proxy may have turned them into other headers.
 */

import type { IncomingHttpHeaders } from 'node:http'
import { isCrossOrigin } from './origins.ts'

/** These describe one call or its transport. Without them, a visitor's calls share one result of `authenticate`. */
const callHeader =
  /^(orbit-|content-|sec-websocket-)|^(idempotency-key|last-event-id|traceparent|tracestate|connection|upgrade)$/

export class Visitor {
  #headers: IncomingHttpHeaders
  readonly #hidden: string | undefined
  #text: string | undefined

  /** On a server, `Authorization` is a database login, which actors must not see. */
  constructor(headers: IncomingHttpHeaders, place: 'server' | 'application') {
    this.#headers = headers
    this.#hidden = place === 'server' ? 'authorization' : undefined
  }

  /** Takes the headers that the application's middleware gives an open WebSocket now. */
  renew(headers: IncomingHttpHeaders): void {
    this.#headers = headers
    this.#text = undefined
  }

  get hasCookies(): boolean {
    return Boolean(this.#headers.cookie)
  }

  /** The headers as a JSON object. */
  get headersText(): string | undefined {
    if (this.#text !== undefined || isCrossOrigin(this.#headers)) return this.#text
    const shown = Object.keys(this.#headers).filter((name) => name !== this.#hidden && !callHeader.test(name))
    this.#text = JSON.stringify(this.#headers, shown)
    return this.#text
  }
}
