/** One gRPC call on an HTTP/2 stream. */

import { constants, type IncomingHttpHeaders, type OutgoingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import type { Clock } from '@orbitkv/runtime'
import { FrameReader, frame, frameParts } from './framing.ts'
import type { Message } from './message.ts'
import type { Route } from './route.ts'
import { type Origin, ServerCall } from './server-call.ts'
import { GrpcError, status, toGrpcError } from './status.ts'

const responseHeaders = { ':status': 200, 'content-type': 'application/grpc' }
const withTrailers = { waitForTrailers: true, sendDate: false }
const success = { 'grpc-status': '0' }
const acceptedEncodings = ['identity', 'gzip']
const errorTextLengthMax = 1024
/** Messages sent in one task share a write, until they have this many bytes. */
const batchBytesMax = 64 * 1024

export class GrpcCall extends ServerCall {
  readonly #stream: ServerHttp2Stream
  #responseType: Message<unknown> | undefined
  #batch: Buffer[] = []
  #batchBytes = 0
  #isInMessage = false

  constructor(origin: Origin, headers: IncomingHttpHeaders, stream: ServerHttp2Stream, clock: Clock) {
    super(origin, headers, stream, clock)
    this.#stream = stream
  }

  /** Throws a GrpcError for a bad timeout. */
  run(route: Route, messageBytesMax: number): void {
    const reader = new FrameReader(route.method.request, messageBytesMax, (bytes) => this.holdInput(bytes))
    this.#responseType = route.method.response
    const encoding = this.header('grpc-encoding') || 'identity'
    if (!acceptedEncodings.includes(encoding)) {
      const text = `grpc: the encoding "${encoding}" is not supported; use ${acceptedEncodings.join(' or ')}`
      this.fail(new GrpcError(status.unimplemented, text), { 'grpc-accept-encoding': acceptedEncodings.join() })
      return
    }
    reader.acceptsGzip = encoding === 'gzip'
    this.startDeadline(status.internal)
    if (route.kind === 'stream') {
      void this.#runStream(route, reader)
      return
    }
    this.#stream.on('data', (chunk: Buffer) => {
      if (this.phase === 'receiving') void this.#receiveUnary(route, reader, chunk)
    })
    this.#stream.on('end', () => {
      if (this.phase === 'receiving') this.fail(new GrpcError(status.internal, 'unexpected EOF'))
    })
  }

  async #receiveUnary(route: Route & { kind: 'unary' }, reader: FrameReader<unknown>, chunk: Buffer): Promise<void> {
    try {
      this.observer?.received(chunk.length)
      const request = reader.push(chunk)[0]
      if (request === undefined) return
      this.phase = 'running'
      const response = await route.handle(request, this)
      const paged = this.paged(route.method.response, response)
      if (paged !== undefined) await this.#endInParts(frameParts(route.method.response, (await paged).message))
      else this.#end(success, frame(route.method.response, response))
    } catch (error) {
      this.fail(error)
    }
  }

  async #endInParts(parts: readonly Uint8Array[]): Promise<void> {
    if (!this.#isOpen) return
    this.#stream.respond(responseHeaders, withTrailers)
    this.#isInMessage = true
    await this.writeParts(parts)
    this.#isInMessage = false
    this.#end(success)
  }

  async #runStream(route: Route & { kind: 'stream' }, reader: FrameReader<unknown>): Promise<void> {
    this.phase = 'running'
    // A reset stream closes only once its input is consumed, and the handler may have stopped reading.
    this.#stream.on('aborted', () => this.#stream.destroy())
    try {
      await route.handle(reader.read(this.#chunks()), this)
      this.#end(success)
    } catch (error) {
      this.fail(error)
    }
    this.#stream.resume()
  }

  async *#chunks(): AsyncGenerator<Buffer> {
    for await (const chunk of this.#stream.iterator({ destroyOnReturn: false })) {
      this.observer?.received(chunk.length)
      yield chunk
    }
  }

  get #isOpen(): boolean {
    return this.phase !== 'ended' && !this.#stream.destroyed && !this.#stream.closed
  }

  send(response: unknown): void {
    if (!this.#isOpen) return
    const framed = frame(this.#responseType as Message<unknown>, response)
    // A microtask runs once the sender has yielded, so batching delays nothing.
    if (this.#batch.push(framed) === 1) queueMicrotask(() => this.#flush())
    this.observer?.sent(framed.length)
    this.#batchBytes += framed.length
    if (this.#batchBytes >= batchBytesMax) this.#flush()
  }

  #flush(): void {
    const batch = this.#batch
    if (batch.length === 0) return
    this.#batch = []
    this.#batchBytes = 0
    if (!this.#isOpen) return
    if (!this.#stream.headersSent) this.#stream.respond(responseHeaders, withTrailers)
    this.write(batch.length === 1 ? batch[0] : Buffer.concat(batch))
  }

  fail(error: unknown, metadata?: OutgoingHttpHeaders): void {
    const { status: code, message } = toGrpcError(error)
    const text = Buffer.from(message.slice(0, errorTextLengthMax)).toString()
    const encoded = text.replace(/[^ -$&-~]+/g, encodeURIComponent)
    this.#end({ 'grpc-status': String(code), 'grpc-message': encoded, ...metadata })
  }

  #end(trailers: OutgoingHttpHeaders, last?: Buffer): void {
    if (!this.#isOpen) return
    this.#flush()
    if (last !== undefined) this.observer?.sent(last.length)
    this.markEnded(Number(trailers['grpc-status']))
    const stream = this.#stream
    // Trailers cannot follow part of a message.
    if (this.#isInMessage) stream.close(constants.NGHTTP2_CANCEL)
    else if (!stream.headersSent && last === undefined) {
      stream.respond({ ...responseHeaders, ...trailers }, { endStream: true })
      this.#stopRequest()
    } else {
      if (!stream.headersSent) stream.respond(responseHeaders, withTrailers)
      stream.on('wantTrailers', () => {
        stream.sendTrailers(trailers)
        this.#stopRequest()
      })
      stream.end(last)
      this.holdOutput()
    }
  }

  /** After the trailers, resets a stream that the client has not ended. It would otherwise stay allocated. */
  #stopRequest(): void {
    const stream = this.#stream
    if (stream.readableEnded) return
    // node:http2 submits trailers in the next turn, and a reset would discard them.
    void this.clock.turn().then(() => {
      if (!stream.destroyed && stream.state.remoteClose === 0) stream.close(constants.NGHTTP2_NO_ERROR)
      stream.resume()
    })
  }
}
