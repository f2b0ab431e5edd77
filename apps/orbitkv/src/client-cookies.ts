/**
 * Reconnects a page's streams when its cookies change, as after a logout in another tab. A WebSocket or stream keeps the cookies with
 * which it was opened, and a script may not be able to read them. So the page asks the server for a digest of those that it sends now.
 */

import type { Api } from '@orbitkv/client'
import { portableClock as clock } from '@orbitkv/runtime/portable'

/** The members of the client's `Channel` and `Link` that the watch uses. */
interface Channel {
  send(
    request: object,
    attempt: object,
    resolve: (response: { readonly body: Uint8Array }) => void,
    reject: (error: unknown) => void,
  ): void
}

interface Link {
  readonly origin: string
  readonly socket: Channel | undefined
  readonly authorization: string | undefined
  overHttp(authorization: string | undefined): Channel
  reconnect(): void
}

const intervalMs = 10_000
const request = { method: 'GET', url: '/v1/actor-login', headers: {} }

export class CookieWatch {
  readonly #transport: { readonly nodes: { readonly home: Link } }
  #streams = 0
  #checkedAtMs = -Infinity
  #checking: Promise<void> | undefined
  #isWatching = false
  #last: string | undefined

  constructor(api: Api) {
    this.#transport = Object(api)
  }

  /** Returns a promise if a request has to wait for a check. Outside a page, only a proxy or a handler can add cookies. */
  check(): Promise<void> | undefined {
    const { origin, socket } = this.#transport.nodes.home
    if (!('location' in globalThis) && !/\/\/.*\//.test(origin)) return undefined
    if (socket === undefined && this.#streams === 0) this.#checkedAtMs = clock.monotonic()
    else if (clock.monotonic() - this.#checkedAtMs >= intervalMs) this.#start()
    return this.#checking
  }

  /** Call it with 1 when a stream has opened, and with -1 when that has ended. */
  countStream(by: 1 | -1): void {
    this.#streams += by
    if (this.#isWatching) return
    // A stream over HTTP cannot be asked for its cookies, so the first check records them.
    if (this.#transport.nodes.home.socket === undefined) this.#checkedAtMs = -Infinity
    void this.#watch()
  }

  async #watch(): Promise<void> {
    this.#isWatching = this.#streams > 0
    if (!this.#isWatching) return
    await this.check()
    clock.after(intervalMs / 10, () => void this.#watch())
  }

  #start(): void {
    this.#checkedAtMs = clock.monotonic()
    this.#checking ??= this.#compare().finally(() => (this.#checking = undefined))
  }

  async #compare(): Promise<void> {
    const link = this.#transport.nodes.home
    const { socket, authorization } = link
    const [present, opened] = await Promise.all([this.#ask(link.overHttp(authorization)), socket && this.#ask(socket)])
    if (present === undefined) return
    const last = this.#last
    this.#last = present
    // Middleware may change the cookies of only one of the two, so a difference counts once.
    if (present !== last && present !== (opened ?? last ?? present)) link.reconnect()
  }

  /** A refusal is an answer too, as when middleware sends a visitor to the login. An outage is none. */
  #ask(channel: Channel): Promise<string | undefined> {
    const attempt = { deadlineMs: clock.monotonic() + intervalMs, isInDoubt: false, isOver: false }
    return new Promise((resolve) => {
      const onError = (error: unknown): void => {
        const { status = Object(error).details?.status } = Object(error)
        resolve(status < 500 && status !== 429 ? `refused with ${status}` : undefined)
      }
      channel.send(request, attempt, ({ body }) => resolve(String(body)), onError)
    })
  }
}
