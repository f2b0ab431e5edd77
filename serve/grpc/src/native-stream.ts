/**
 * A call stream on the addon's HTTP/2. It keeps its unsent bytes until nghttp2 has room for them in a frame.
 *
 * Invariants: nghttp2 has at most one offer of the stream, for a prefix of its chunks. Trailers are submitted only when no
 * chunk is left, because they would overtake it. A closed stream holds nothing and never calls the addon.
 */

import { assert, KiB } from '@orbitkv/base'
import type { Http2Binding } from '@orbitkv/native'
import { type CallStream, type Fields, http2Codes, type StreamListener } from './call-stream.ts'

/** What a stream needs of its connection. */
export interface StreamOwner {
  readonly binding: Http2Binding
  readonly session: number
  readonly isOpen: boolean
  /** The number of the round in which streams now take turns. */
  readonly round: number
  /** The present time, as the value of a `date` header. */
  date(): string
  /** Schedules a write to the socket, and a call of the stream's `submit` in its turn. */
  wake(stream?: NativeStream): void
  forget(stream: NativeStream): void
}

/** Of a repeated header with one of these names, node:http2 keeps the first. It joins the values of the others. */
const singleValued = new Set(
  `access-control-request-method authorization content-encoding content-language content-length content-location content-md5
  content-range content-type date dnt from host if-match if-modified-since if-none-match if-range if-unmodified-since
  max-forwards proxy-authorization range referer upgrade-insecure-requests user-agent`.split(/\s+/),
)
/** nghttp2 reopens a window only once half of it has been read, so it need not hear of less than this. */
const creditBytesMin = 64 * KiB
/** A stream's turn is one frame. */
const offerBytesMax = 16 * KiB
const encodedFields = new WeakMap<Fields, Buffer>()

export class NativeStream implements CallStream {
  readonly id: number
  /** The bytes of its headers that count towards the shared buffers. */
  readonly heldBytes: number
  hasResponded = false
  unsentBytes = 0
  resetCode: number | undefined
  /** Whether the connection is due to call `submit`. */
  isAwake = false
  readonly #owner: StreamOwner
  /** Names and values in turn. */
  readonly #headers: readonly string[]
  #listener: StreamListener | undefined
  /** `ending`: the call has ended the response, and nghttp2 has not been told. `ended`: it has been told. */
  #state: 'open' | 'ending' | 'ended' | 'closed' = 'open'
  #trailers: Fields | undefined
  #chunks: Uint8Array[] = []
  /** The first unsent byte is in this chunk, at this offset. */
  #chunkIndex = 0
  #chunkOffset = 0
  #offeredBytes = 0
  #offerRound = 0
  /** Bytes that have arrived, and for which the client's window has not been reopened. */
  #creditBytes = 0
  #isPaused = false
  #isRequestComplete = false

  constructor(owner: StreamOwner, id: number, headers: readonly string[], heldBytes: number) {
    this.#owner = owner
    this.id = id
    this.#headers = headers
    this.heldBytes = heldBytes
  }

  get isOpen(): boolean {
    return this.#state === 'open' && this.#owner.isOpen
  }

  get awaitsTurn(): boolean {
    return this.unsentBytes > 0 && (this.#offeredBytes === 0 || this.#offerRound === this.#owner.round)
  }

  header(name: string): string | undefined {
    const headers = this.#headers
    let value: string | undefined
    for (let index = 0; index < headers.length - 1; index += 2) {
      if (headers[index] !== name) continue
      if (value === undefined) value = headers[index + 1]
      else if (!singleValued.has(name)) value += `${name === 'cookie' ? ';' : ','} ${headers[index + 1]}`
    }
    return value
  }

  listen(listener: StreamListener): void {
    this.#listener = listener
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#reopenWindow()
  }

  respond(headers: Fields, hasTrailers: boolean): void {
    if (!this.isOpen) return
    const isLast = this.header(':method') === 'HEAD'
    this.#submitFields(hasTrailers ? encodeOnce(headers) : encode({ ...headers, date: this.#owner.date() }), isLast)
  }

  write(chunk: Uint8Array | string): void {
    if (!this.isOpen || chunk.length === 0) return
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk
    this.#chunks.push(bytes)
    this.unsentBytes += bytes.length
    this.#owner.wake(this)
  }

  end(trailers?: Fields, last?: Uint8Array): void {
    if (!this.isOpen) return
    if (!this.hasResponded) {
      this.#submitFields(encode({ ':status': 200, ...trailers, date: this.#owner.date() }), true)
      return
    }
    if (last !== undefined) this.write(last)
    this.#state = 'ending'
    this.#trailers = trailers
    this.#owner.wake(this)
  }

  reset(code: number): void {
    if (this.#state === 'closed') return
    this.#owner.binding.reset(this.#owner.session, this.id, code)
    this.#owner.wake()
    this.onClosed()
  }

  /** For the connection: gives nghttp2 the next part of the response, unless it still has one. */
  submit(): void {
    this.isAwake = false
    if (this.#offeredBytes > 0 || this.#state === 'ended' || this.#state === 'closed') return
    const { binding, session } = this.#owner
    const length = Math.min(this.unsentBytes, offerBytesMax)
    const isEnding = this.#state === 'ending' && length === this.unsentBytes
    if (isEnding && this.#trailers === undefined) {
      binding.offer(session, this.id, length, 1)
      this.#state = 'ended'
    } else if (length > 0) binding.offer(session, this.id, length, 0)
    else if (isEnding) this.#submitFields(encodeOnce(this.#trailers as Fields), true)
    this.#offeredBytes = length
    this.#offerRound = this.#owner.round
  }

  /** For the connection: moves the next unsent bytes into `output[start, end)`. */
  fill(output: Uint8Array, start: number, end: number): void {
    assert(end - start <= this.#offeredBytes, 'nghttp2 sends only what was offered')
    this.#offeredBytes -= end - start
    this.unsentBytes -= end - start
    for (let at = start; at < end; ) {
      const chunk = this.#chunks[this.#chunkIndex]!
      const length = Math.min(chunk.length - this.#chunkOffset, end - at)
      output.set(length === chunk.length ? chunk : chunk.subarray(this.#chunkOffset, this.#chunkOffset + length), at)
      at += length
      this.#chunkOffset += length
      if (this.#chunkOffset < chunk.length) break
      this.#chunks[this.#chunkIndex++] = noBytes
      this.#chunkOffset = 0
    }
    if (2 * this.#chunkIndex < this.#chunks.length) return
    this.#chunks = this.#chunks.slice(this.#chunkIndex)
    this.#chunkIndex = 0
  }

  /** Follows `fill`, once the connection has filled every gap. */
  onSent(): void {
    if (this.#offeredBytes === 0 && (this.unsentBytes > 0 || this.#state === 'ending')) this.#owner.wake(this)
    this.#listener?.onSent()
    if (this.unsentBytes === 0) this.#listener?.onDrain()
  }

  onData(chunk: Buffer): void {
    this.#creditBytes += chunk.length
    this.#listener?.onData(chunk)
    this.#reopenWindow()
  }

  onEnd(): void {
    this.#isRequestComplete = true
    this.#listener?.onEnd()
  }

  /** The trailers have been sent, so a reset can no longer discard them. */
  onFinished(): void {
    if (!this.#isRequestComplete) this.reset(http2Codes.none)
  }

  onClosed(resetCode?: number): void {
    const listener = this.#listener
    this.resetCode = resetCode
    this.#state = 'closed'
    this.#listener = undefined
    if (this.unsentBytes > 0) this.#chunks = []
    this.unsentBytes = 0
    this.#owner.forget(this)
    listener?.onClose()
  }

  #submitFields(fields: Buffer, isLast: boolean): void {
    this.hasResponded = true
    if (isLast) this.#state = 'ended'
    this.#owner.binding.headers(this.#owner.session, this.id, fields, isLast ? 1 : 0)
    this.#owner.wake()
  }

  #reopenWindow(): void {
    if (this.#isPaused || this.#creditBytes < creditBytesMin || this.#state === 'closed') return
    this.#owner.binding.consume(this.#owner.session, this.id, this.#creditBytes)
    this.#creditBytes = 0
    this.#owner.wake()
  }
}

const noBytes = new Uint8Array(0)

function encode(fields: Fields): Buffer {
  let text = ''
  for (const name in fields) text += `${name}\0${fields[name]}\0`
  return Buffer.from(text, 'latin1')
}

/** Most calls send the same two objects. */
function encodeOnce(fields: Fields): Buffer {
  let encoded = encodedFields.get(fields)
  if (encoded === undefined) {
    encoded = encode(fields)
    encodedFields.set(fields, encoded)
  }
  return encoded
}
