/**
 * Takes a WebSocket handshake through the application's routes and middleware, which Node's `upgrade` event bypasses. The
 * handshake is emitted as an ordinary request with a secret ticket, and goes to the handler at which that ticket arrives.
 *
 * Invariant: a WebSocket opens only if an HTTP request with its path and headers reaches the same handler, or if the
 * application has chosen the handler itself and no route objects.
 */

import type { IncomingHttpHeaders, IncomingMessage, RequestListener, Server } from 'node:http'
import type { Socket } from 'node:net'
import { type Duplex, PassThrough } from 'node:stream'
import { second } from '@orbitkv/base'
import { type Clock, inMicrotask, realRandomUint32 } from '@orbitkv/runtime'
import { socketPath } from '@orbitkv/wire'
import { isCrossOrigin } from '../origins.ts'

const { IncomingMessage: RepeatedRequest, ServerResponse } = process.getBuiltinModule('node:http')

export interface Handshake {
  readonly request: IncomingMessage
  /** As it arrived, since a router changes that of the request. */
  readonly url: string
  readonly socket: Duplex
  readonly head: Buffer
  /** The headers as they arrived. */
  readonly sent: IncomingHttpHeaders
  /** Whether the application has called the handler's `upgrade` itself. */
  readonly isChosen: boolean
  /** Whether it stands for a request that an open socket carries. */
  readonly isProbe?: true
  /** Present if the handshake of an open socket is repeated. It gets the headers that the middleware has left. */
  readonly onRenewed?: (headers: IncomingHttpHeaders) => void
}

const ticketHeader = 'orbit-upgrade'
/** How long the application may take to route a handshake. */
const routingMsMax = 30 * second

/** The `upgrade` functions of all handlers. */
export const upgradeListeners: WeakSet<object> = new WeakSet()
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
  const server: Server | undefined = Object(request.socket).server
  if (tickets.has(request)) {
    waiting.get(tickets.get(request)!)?.listeners.add(listener)
    return
  }
  if (!url.endsWith(socketPath) && !handshake.isProbe) {
    // Other upgrades are the application's. If it has no listener for them, Node would have made them ordinary requests.
    const listeners = server?.listeners('upgrade') ?? []
    const isUnheard = listeners.length === 1 || listeners.every((one) => upgradeListeners.has(one))
    tickets.set(request, '')
    if (server !== undefined && isUnheard) declineUpgrade(server, handshake)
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
  inMicrotask(() => server?.emit('request', request, response) || listener(request, response))
}

/**
 * Returns the handshake of an open socket as a new request, so that the application's login can judge it again. A refusal
 * closes the socket.
 */
export function repeatHandshake(first: Handshake, onRenewed: (headers: IncomingHttpHeaders) => void): Handshake {
  const { url, sent } = first
  const request = new RepeatedRequest(first.request.socket)
  Object.assign(request, { method: 'GET', url, httpVersion: '1.1', complete: true, upgrade: true })
  for (const [name, value] of Object.entries(sent)) setHeader(request, name, String(value))
  request.push(null)
  const socket = new PassThrough().once('close', () => first.socket.destroy())
  return { ...first, request, socket, onRenewed }
}

/** Returns a request that a socket carries as an HTTP request without a body. `onEnd` learns whether it has reached the handler. */
export function probeOf(
  first: Handshake,
  method: string,
  path: string,
  onEnd: (isAllowed: boolean) => void,
): Handshake {
  // No route takes this parameter, so a probe that has lost its ticket runs nothing.
  const url = `${first.url.slice(0, -socketPath.length)}${path}?probe`
  const sent = Object.entries(first.sent).filter(([name]) => !/^(upgrade|connection|sec-websocket-.*)$/.test(name))
  const probe = repeatHandshake({ ...first, url, sent: Object.fromEntries(sent) }, () => onEnd(true))
  Object.assign(probe.request, { method, upgrade: false })
  return { ...probe, isProbe: true, socket: new PassThrough().once('close', () => onEnd(false)) }
}

/** Gives the connection back to the server, which reads the request again without its offer, and then its body. */
function declineUpgrade(server: Server, { request, url, socket, head }: Handshake): void {
  const { method, httpVersion, rawHeaders } = request
  // From Node 26 on, the server has already begun to read the body.
  if (!request.complete || request.readableLength > 0) {
    const response = Object.assign(new ServerResponse(request), { shouldKeepAlive: false })
    response.assignSocket(socket.on('error', () => {}) as Socket)
    server.emit(
      'request',
      request,
      response.once('finish', () => socket.end(() => socket.destroy())),
    )
    return
  }
  const lines = rawHeaders.flatMap((name, index) =>
    index % 2 === 1 || name.toLowerCase() === 'upgrade' ? [] : `${name}: ${rawHeaders[index + 1]}\r\n`,
  )
  socket.unshift(
    Buffer.concat([Buffer.from(`${method} ${url} HTTP/${httpVersion}\r\n${lines.join('')}\r\n`, 'latin1'), head]),
  )
  server.emit('encrypted' in socket ? 'secureConnection' : 'connection', socket)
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
