/** Call streams on Node's own servers: node:http2, and node:http for the JSON gateway. */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import http2, { type ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { KiB, MiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import {
  type CallStream,
  type Fields,
  type Http2Connection,
  http2Codes,
  http2Limits,
  roundTripMsMax,
  type StreamHandler,
  type StreamListener,
} from './call-stream.ts'
import { PieceWriter, pieceBytesMax } from './piece-writer.ts'
import type { Origin } from './server-call.ts'

const http2Options = {
  settings: { maxConcurrentStreams: http2Limits.streamsMax, initialWindowSize: http2Limits.streamWindowBytes },
  maxSessionMemory: http2Limits.queuedBytesMax / MiB,
  streamResetBurst: http2Limits.resetsBurst,
  streamResetRate: http2Limits.resetsPerSecond,
  maxHeaderListPairs: http2Limits.headersMax,
  maxSessionInvalidFrames: http2Limits.invalidFramesMax,
  maxSessionRejectedStreams: http2Limits.refusedStreamsMax,
}
/** Such a backlog need not wait for a round. */
const shortReplyBytesMax = 1024
const frameBytes = 16 * KiB
const streamIdMax = 2 ** 31 - 1
const withTrailers = { waitForTrailers: true, sendDate: false }

/** A broken connection or stream also closes, and that ends its calls. */
export const ignore = (): void => {}

export function serveNodeHttp2(socket: Socket, origin: Origin, clock: Clock, serve: StreamHandler): Http2Connection {
  const session = http2.performServerHandshake(socket, http2Options)
  const close = session.close.bind(session)
  // node:http2 calls this when the client sends GOAWAY, and then refuses the requests that arrive with that frame.
  // A client's GOAWAY forbids only streams of the server's, so the session closes once those requests have been read.
  session.close = () => void clock.turn().then(() => close())
  session.on('error', ignore).on('stream', (stream, headers) => {
    serve(new NodeHttp2Stream(stream, headers, clock))
    stream.on('close', () => origin.client.isRefused && close())
  })
  session.setLocalWindowSize(http2Limits.connectionWindowBytes)
  const drain = async (): Promise<void> => {
    if (session.closed || session.destroyed) return
    session.goaway(http2Codes.none, streamIdMax)
    // A PING overtakes the frames that are queued.
    await clock.turn()
    const answered = Promise.withResolvers<unknown>()
    const timer = clock.after(roundTripMsMax, () => answered.resolve(undefined))
    if (!session.destroyed) session.ping(answered.resolve)
    await answered.promise
    timer.cancel()
    close()
  }
  return { drain }
}

class NodeHttp2Stream implements CallStream {
  readonly #stream: ServerHttp2Stream
  readonly #headers: IncomingHttpHeaders
  readonly #clock: Clock
  readonly #writer: PieceWriter

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, clock: Clock) {
    this.#stream = stream.on('error', ignore)
    this.#headers = headers
    this.#clock = clock
    this.#writer = new PieceWriter(stream, () => this.#nextPieceBytes())
  }

  /**
   * nghttp2 serves the oldest stream first. While the connection's window is closed, younger streams may not have had their turn,
   * so this one offers a single byte. That leaves them the next window, and tells this stream when it has opened.
   *
   * In Node 22 the streams alternate frame by frame instead. Through a narrow window, no larger piece would end for a long time.
   */
  #nextPieceBytes(): number {
    if (this.unsentBytes <= shortReplyBytesMax) return pieceBytesMax
    const windowBytes = this.#stream.session?.state.remoteWindowSize ?? 0
    return windowBytes === 0 ? 1 : windowBytes <= pieceBytesMax ? frameBytes : pieceBytesMax
  }

  get awaitsTurn(): boolean {
    return this.unsentBytes > 0 && this.#stream.session?.state.remoteWindowSize === 0
  }

  get isOpen(): boolean {
    return !this.#stream.destroyed && !this.#stream.closed
  }

  get hasResponded(): boolean {
    return this.#stream.headersSent
  }

  get unsentBytes(): number {
    return this.#writer.unsentBytes
  }

  get resetCode(): number | undefined {
    return this.#stream.rstCode
  }

  header(name: string): string | undefined {
    return firstOf(this.#headers[name])
  }

  listen(listener: StreamListener): void {
    const stream = this.#stream
    this.#writer.listener = listener
    stream.on('data', (chunk: Buffer) => listener.onData(chunk))
    stream.on('end', () => stream.aborted || listener.onEnd())
    stream.on('close', () => listener.onClose())
    // A reset stream closes only once its input is consumed, and the handler may have stopped reading.
    stream.on('aborted', () => stream.isPaused() && stream.destroy())
  }

  pause(): void {
    if (!this.#stream.aborted) this.#stream.pause()
  }

  resume(): void {
    this.#stream.resume()
  }

  respond(headers: Fields, hasTrailers: boolean): void {
    if (this.isOpen) this.#stream.respond(headers, hasTrailers ? withTrailers : undefined)
  }

  write(chunk: Uint8Array | string): void {
    // The response to a HEAD request has ended from the start.
    if (!this.#stream.writableEnded) this.#writer.write(chunk)
  }

  end(trailers?: Fields, last?: Uint8Array): void {
    const stream = this.#stream
    if (!this.isOpen) return
    if (!stream.headersSent) {
      stream.respond({ ':status': 200, ...trailers }, { endStream: true })
      this.#stopRequest()
    } else if (!stream.writableEnded && !this.#writer.isEnded) {
      stream.on('wantTrailers', () => {
        stream.sendTrailers(trailers ?? {})
        this.#stopRequest()
      })
      if (last !== undefined) this.#writer.write(last)
      this.#writer.end(() => stream.end())
    }
  }

  reset(code: number): void {
    // Only `destroy` frees the unsent bytes of a client that does not read. It always sends this code.
    if (code === http2Codes.internal) this.#stream.destroy(new Error('the stream was reset'))
    else this.#stream.close(code)
  }

  #stopRequest(): void {
    const stream = this.#stream
    if (stream.readableEnded) return
    // node:http2 submits trailers in the next turn, and a reset would discard them.
    void this.#clock.turn().then(() => {
      if (!stream.destroyed && stream.state.remoteClose === 0) stream.close(http2Codes.none)
    })
  }
}

/** Only the JSON gateway uses it, so it sends no trailers. */
export class Http1Stream implements CallStream {
  readonly #request: IncomingMessage
  readonly #response: ServerResponse
  readonly #origin: Origin
  readonly #writer: PieceWriter

  constructor(request: IncomingMessage, response: ServerResponse, origin: Origin) {
    this.#request = request
    this.#response = response
    this.#origin = origin
    this.#writer = new PieceWriter(response)
  }

  get isOpen(): boolean {
    return !this.#response.destroyed
  }

  get hasResponded(): boolean {
    return this.#response.headersSent
  }

  get unsentBytes(): number {
    return this.#writer.unsentBytes
  }

  header(name: string): string | undefined {
    if (name === ':path') return this.#request.url
    return name === ':method' ? this.#request.method : firstOf(this.#request.headers[name])
  }

  listen(listener: StreamListener): void {
    this.#writer.listener = listener
    this.#request.on('data', (chunk: Buffer) => listener.onData(chunk)).on('end', () => listener.onEnd())
    // A pipelined response that still waits for its turn is not told that its connection has closed.
    this.#request.on('error', () => listener.onClose())
    this.#response.on('close', () => listener.onClose())
  }

  pause(): void {
    this.#request.pause()
  }

  resume(): void {
    this.#request.resume()
  }

  respond({ ':status': status, ...headers }: Fields): void {
    if (this.#origin.client.isRefused) this.#response.shouldKeepAlive = false
    this.#response.writeHead(Number(status), headers)
  }

  write(chunk: Uint8Array | string): void {
    this.#writer.write(chunk)
  }

  end(): void {
    this.#writer.end(() => this.#response.end())
  }

  reset(): void {
    this.#response.destroy()
  }
}

function firstOf(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value
}
