/** The known nodes and the connections to them. Any node answers for any key, so one is used until it fails. */

import * as http from 'node:http'
import * as https from 'node:https'
import { unescape } from 'node:querystring'
import { realClock } from '@orbitkv/runtime'
import { encodeQuery } from './encoding.ts'
import { clientErrors, type ErrorBody, ServerError } from './errors.ts'
import type { ApiCall, ConnectOptions } from './types.ts'

/** Below the server's 30 s, so that the client closes an idle connection first. */
const idleMsMax = 20_000

export interface Attempt {
  /** The longest that the node may stay silent. */
  readonly silenceMs: number
  /** On the monotonic clock. A request that still waits for a connection then is never sent. */
  readonly deadlineMs: number
  /** Makes it a stream: it gets a connection of its own, which the signal closes. */
  readonly stream?: AbortSignal
}

export class Pool {
  readonly #seeds: readonly string[]
  readonly #module: typeof http | typeof https
  readonly #agent: http.Agent
  readonly #streamAgent: http.Agent
  readonly #headers: Record<string, string> = { 'content-type': 'application/json' }
  #origins: readonly string[]
  #current: string

  constructor(urls: readonly string[], options: ConnectOptions) {
    const parsed = urls.map(parseUrl)
    const [first] = parsed
    if (first === undefined || parsed.some((url) => url.protocol !== first.protocol)) {
      throw clientErrors.bad_argument({ name: 'url', expected: 'one or more URLs of the same scheme' })
    }
    const { username = unescape(first.username), password = unescape(first.password), tls, connections = 16 } = options
    if (username !== '' || password !== '') {
      this.#headers.authorization = `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`
    }
    this.#origins = this.#seeds = [...new Set(parsed.map((url) => url.origin))]
    this.#current = first.origin
    this.#module = first.protocol === 'https:' ? https : http
    this.#agent = new this.#module.Agent({ ...tls, keepAlive: true, maxSockets: connections, timeout: idleMsMax })
    this.#streamAgent = new this.#module.Agent({ ...tls })
  }

  get current(): string {
    return this.#current
  }

  /** Ignores nodes of another scheme: credentials meant for TLS must not go out in plain text. */
  setDiscovered(origins: readonly string[]): void {
    const { protocol } = new URL(this.#current)
    const usable = origins.filter((origin) => URL.parse(origin)?.protocol === protocol)
    this.#origins = [...new Set([...this.#seeds, ...usable])]
  }

  /** Moves to the next node, once however many requests saw this one fail. */
  failOver(origin: string): void {
    if (origin !== this.#current) return
    this.#current = this.#origins[(this.#origins.indexOf(origin) + 1) % this.#origins.length] as string
  }

  /** Resolves once the headers of a successful reply have arrived. */
  async open(url: string, call: ApiCall, attempt: Attempt): Promise<http.IncomingMessage> {
    const response = await this.#send(url, call, attempt)
    const status = response.statusCode ?? 0
    if (status < 300) return response
    const { error } = (await readJson<{ error?: ErrorBody } | null>(url, response)) ?? {}
    throw typeof error?.code === 'string' ? new ServerError(error) : foreignReply(url, status)
  }

  close(): void {
    this.#agent.destroy()
    this.#streamAgent.destroy()
  }

  #send(url: string, call: ApiCall, { silenceMs, deadlineMs, stream }: Attempt): Promise<http.IncomingMessage> {
    return new Promise((resolve, reject) => {
      const body = JSON.stringify(call.body)
      const request = this.#module.request(url, {
        method: call.method,
        path: call.path + encodeQuery(call.query),
        headers: { ...this.#headers, ...call.headers },
        agent: stream === undefined ? this.#agent : this.#streamAgent,
        timeout: silenceMs,
        signal: stream,
      })
      let isConnected = false
      request.on('socket', (socket) => {
        isConnected = !socket.connecting
        if (realClock.monotonic() > deadlineMs) request.destroy(new Error('all connections were busy'))
        else request.end(body)
        if (isConnected) return
        socket.once(this.#module === https ? 'secureConnect' : 'connect', () => {
          isConnected = true
        })
      })
      request.on('timeout', () => request.destroy(new Error(`no reply for ${silenceMs} ms`)))
      request.on('error', (error: NodeJS.ErrnoException) => {
        const reason = error.message || error.code
        reject(clientErrors[isConnected ? 'connection_lost' : 'unreachable']({ url, reason }, error))
      })
      request.on('response', resolve)
    })
  }
}

export function readJson<Reply>(url: string, response: http.IncomingMessage): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = []
    response.on('data', (chunk: Buffer) => chunks.push(chunk))
    response.on('error', (error) => reject(clientErrors.connection_lost({ url, reason: error.message }, error)))
    response.on('end', () => {
      try {
        resolve(JSON.parse(Buffer.concat(chunks).toString()))
      } catch {
        reject(foreignReply(url, response.statusCode ?? 0))
      }
    })
  })
}

function foreignReply(url: string, status: number): Error {
  if (status < 502 || status > 504) return clientErrors.bad_reply({ status })
  return clientErrors.connection_lost({ url, reason: `a proxy replied with status ${status}` })
}

/** The error does not quote the URL, which may hold a password. */
function parseUrl(text: string): URL {
  const url = URL.parse(text)
  if (url !== null && /^https?:$/.test(url.protocol) && url.pathname === '/' && url.search === '') return url
  throw clientErrors.bad_argument({ name: 'url', expected: 'like http://127.0.0.1:8080 or https://user:password@host' })
}
