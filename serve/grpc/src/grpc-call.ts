/** One gRPC call on an HTTP/2 stream. */

import { type Fields, http2Codes } from './call-stream.ts'
import { FrameReader, frame, frameParts } from './framing.ts'
import type { Message } from './message.ts'
import type { Route } from './route.ts'
import { ServerCall } from './server-call.ts'
import { GrpcError, status, toGrpcError } from './status.ts'

const responseHeaders = { ':status': 200, 'content-type': 'application/grpc' }
const success = { 'grpc-status': '0' }
const acceptedEncodings = ['identity', 'gzip']
const errorTextLengthMax = 1024
/** Messages sent in one task share a write, until they have this many bytes. */
const batchBytesMax = 64 * 1024

type UnaryRoute = Route & { kind: 'unary' }

export class GrpcCall extends ServerCall {
  /** Set for a unary call, whose request is read as it arrives. */
  #unaryReader: FrameReader<unknown> | undefined
  #responseType: Message<unknown> | undefined
  #batch: Buffer[] = []
  #batchBytes = 0
  #isInMessage = false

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
    if (route.kind === 'stream') void this.#runStream(route, reader)
    else this.#unaryReader = reader
  }

  override onData(chunk: Buffer): void {
    if (this.#unaryReader === undefined) super.onData(chunk)
    else if (this.phase === 'receiving') void this.#receiveUnary(this.route as UnaryRoute, this.#unaryReader, chunk)
  }

  override onEnd(): void {
    if (this.phase === 'receiving') this.fail(new GrpcError(status.internal, 'unexpected EOF'))
    else super.onEnd()
  }

  async #receiveUnary(route: UnaryRoute, reader: FrameReader<unknown>, chunk: Buffer): Promise<void> {
    try {
      this.observer?.received(chunk.length)
      const request = reader.next(chunk)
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
    this.stream.respond(responseHeaders, true)
    this.#isInMessage = true
    await this.writeParts(parts)
    this.#isInMessage = false
    this.#end(success)
  }

  async #runStream(route: Route & { kind: 'stream' }, reader: FrameReader<unknown>): Promise<void> {
    this.phase = 'running'
    try {
      await route.handle(reader.read(this.chunks()), this)
      this.#end(success)
    } catch (error) {
      this.fail(error)
    }
  }

  get #isOpen(): boolean {
    return this.phase !== 'ended' && this.stream.isOpen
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
    if (!this.stream.hasResponded) this.stream.respond(responseHeaders, true)
    this.write(batch.length === 1 ? batch[0] : Buffer.concat(batch))
  }

  fail(error: unknown, metadata?: Fields): void {
    const { status: code, message } = toGrpcError(error)
    const text = Buffer.from(message.slice(0, errorTextLengthMax)).toString()
    const encoded = text.replace(/[^ -$&-~]+/g, encodeURIComponent)
    this.#end({ 'grpc-status': String(code), 'grpc-message': encoded, ...metadata })
  }

  #end(trailers: Fields, last?: Buffer): void {
    if (!this.#isOpen) return
    this.#flush()
    if (last !== undefined) this.observer?.sent(last.length)
    this.markEnded(Number(trailers['grpc-status']))
    const { stream } = this
    // Trailers cannot follow part of a message.
    if (this.#isInMessage) stream.reset(http2Codes.cancel)
    else if (!stream.hasResponded && last === undefined) stream.end({ ...responseHeaders, ...trailers })
    else {
      if (!stream.hasResponded) stream.respond(responseHeaders, true)
      stream.end(trailers, last)
      this.holdOutput()
    }
  }
}
