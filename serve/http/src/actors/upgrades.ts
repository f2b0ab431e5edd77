/**
 * Takes a WebSocket handshake through the application's routes and middleware, which Node's `upgrade` event bypasses. The
 * handshake is emitted as an ordinary request with a secret ticket, and goes to the handler at which that ticket arrives.
 *
 * Invariant: a WebSocket opens only if an HTTP request with its path and headers reaches the same handler, or if the
 * application has chosen the handler itself and no route objects.
 */

import type { IncomingMessage, RequestListener, Server } from 'node:http'
import type { Socket } from 'node:net'
import { type Duplex, PassThrough } from 'node:stream'
import { second } from '@orbitkv/base'
import { type Clock, realRandomUint32 } from '@orbitkv/runtime'
import { socketPath } from '@orbitkv/wire'
import { isCrossOrigin } from '../origins.ts'

const { ServerResponse } = process.getBuiltinModule('node:http')

export interface Handshake {
  readonly request: IncomingMessage
  /** As it arrived, since a router changes that of the request. */
  readonly url: string
  readonly socket: Duplex
  readonly head: Buffer
}

const ticketHeader = 'orbit-upgrade'
/** How long the application may take to route a handshake. */
const routingMsMax = 30 * second

/** Every handler's listener gets every handshake, and the first one emits it. */
const tickets = new WeakMap<IncomingMessage, string>()
const waiting = new Map<string, Handshake & { readonly listeners: Set<RequestListener> }>()

/**
 * Handles an `upgrade` event for the handler that `listener` stands for. `acceptUnrouted` gets a handshake that reaches no
 * handler, and that the application neither refuses nor redirects.
 */
export function routeUpgrade(
  handshake: Handshake,
  listener: RequestListener,
  clock: Clock,
  acceptUnrouted?: () => void,
): void {
  const { request, url, socket } = handshake
  const server: Server | undefined = Object(socket).server
  if (!url.endsWith(socketPath)) {
    // Other WebSockets are the application's. If it has no listener for them, Node would leave them open.
    if (server?.listenerCount('upgrade') === 1) refuseUpgrade(socket, 404)
    return
  }
  if (tickets.has(request)) {
    waiting.get(tickets.get(request)!)?.listeners.add(listener)
    return
  }
  const ticket = Array.from({ length: 4 }, realRandomUint32).join('-')
  const refuse = (status: number): unknown => waiting.delete(ticket) && refuseUpgrade(socket, status)
  const timer = clock.after(routingMsMax, () => refuse(504))
  tickets.set(request, ticket)
  waiting.set(ticket, { ...handshake, listeners: new Set([listener]) })
  socket.on('error', () => {})
  setHeader(request, ticketHeader, ticket)
  // The same page's `fetch` would have no cookies either.
  if (isCrossOrigin(request.headers)) setHeader(request, 'cookie', '')
  const sink = new PassThrough().resume()
  const response = new ServerResponse(request)
  response.assignSocket(sink as Duplex as Socket)
  response.once('finish', () => {
    timer.cancel()
    sink.destroy()
    const status = response.statusCode
    const isUnrouted = status < 300 || status === 404 || status === 426
    if (acceptUnrouted !== undefined && isUnrouted && waiting.delete(ticket)) acceptUnrouted()
    else refuse(status < 400 ? 404 : status)
  })
  // Deferred until the other handlers' listeners have run.
  queueMicrotask(() => server?.emit('request', request, response) || listener(request, response))
}

/** Takes the handshake that a request stands for, or refuses it if this handler does not listen for upgrades. */
export function claimUpgrade({ headers }: Request, listener: RequestListener): Handshake | undefined {
  const ticket = headers.get(ticketHeader) ?? ''
  const handshake = waiting.get(ticket)
  waiting.delete(ticket)
  if (handshake === undefined || handshake.listeners.has(listener)) return handshake
  refuseUpgrade(handshake.socket, 404)
  return undefined
}

export function refuseUpgrade(socket: Duplex, status: number, body = ''): void {
  socket.on('error', () => {})
  socket.end(`HTTP/1.1 ${status} Refused\r\nconnection: close\r\n\r\n${body}`, () => socket.destroy())
}

/** Express reads `headers`, and Hono `rawHeaders`. */
function setHeader(request: IncomingMessage, name: string, value: string): void {
  const { headers, rawHeaders } = request
  headers[name] = value
  const others = rawHeaders.filter((_, index) => rawHeaders[index - (index % 2)].toLowerCase() !== name)
  request.rawHeaders = [...others, name, value]
}
