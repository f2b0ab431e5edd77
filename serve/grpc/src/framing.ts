/** gRPC message framing: 0 u8 compressed | 1 u32 length, big-endian | 5.. message. */

import { gunzipSync } from 'node:zlib'
import protobuf from 'protobufjs/minimal.js'
import { GrowingBuffer } from './growing-buffer.ts'
import type { Encoded, Init, Message } from './message.ts'
import type { WithPages } from './paged.ts'
import { GrpcError, status } from './status.ts'

const prefixBytes = 5
const emptyPrefix = Buffer.alloc(prefixBytes)
const noBytes = Buffer.alloc(0)

export function frame<Value>(type: Message<Value>, value: Init<Value> | Encoded): Buffer {
  const framed =
    value instanceof Uint8Array
      ? Buffer.concat([emptyPrefix, value])
      : (type.write(protobuf.Writer.create().bool(false).fixed32(0), value).finish() as Buffer)
  framed.writeUInt32BE(framed.length - prefixBytes, 1)
  return framed
}

/** As `frame`, in parts. */
export function frameParts<Value>(type: Message<Value>, value: WithPages<Value>): Uint8Array[] {
  const parts = type.encodeParts(value)
  const prefix = Buffer.alloc(prefixBytes)
  prefix.writeUInt32BE(
    parts.reduce((sum, part) => sum + part.length, 0),
    1,
  )
  return [prefix, ...parts]
}

/** Splits a byte stream into messages. An oversized one is refused from its prefix, before it is buffered. */
export class FrameReader<Value> {
  /** Whether the sender has declared gzip. Otherwise a compressed message is an error. */
  acceptsGzip = true
  readonly #type: Message<Value>
  readonly #messageBytesMax: number
  readonly #onBuffered: (bytes: number) => void
  readonly #incomplete = new GrowingBuffer()
  #neededBytes = prefixBytes
  #rest: Buffer = noBytes

  /** `onBuffered` is told how many bytes wait for the rest of their message or were inflated, and may throw to refuse them. */
  constructor(type: Message<Value>, messageBytesMax: number, onBuffered: (bytes: number) => void = () => {}) {
    this.#onBuffered = onBuffered
    this.#type = type
    this.#messageBytesMax = messageBytesMax
  }

  /** Returns all the messages that this chunk completes. Throws a GrpcError. */
  push(chunk: Buffer): Value[] {
    const messages: Value[] = []
    for (let message = this.next(chunk); message !== undefined; message = this.next()) messages.push(message)
    return messages
  }

  /**
   * Like `push`, for one message at a time, since a small chunk can inflate to many large ones. Without a chunk it goes on in the
   * last one. A message counts as buffered until the next call.
   */
  next(chunk?: Buffer): Value | undefined {
    this.#rest = chunk ?? this.#rest
    try {
      return this.#split()
    } catch (error) {
      // The peer may keep the failed stream, and so this reader, open.
      this.#incomplete.take()
      this.#rest = noBytes
      throw error
    }
  }

  #split(): Value | undefined {
    let bytes = this.#rest
    this.#rest = noBytes
    if (this.#incomplete.length > 0) {
      this.#incomplete.append(bytes, this.#neededBytes)
      if (this.#incomplete.length < this.#neededBytes) return void this.#onBuffered(this.#incomplete.length)
      bytes = this.#incomplete.take()
    }
    this.#neededBytes = prefixBytes + (bytes.length < prefixBytes ? 0 : this.#lengthOf(bytes))
    if (bytes.length < this.#neededBytes) {
      if (bytes.length > 0) this.#incomplete.append(bytes, this.#neededBytes)
      return void this.#onBuffered(bytes.length)
    }
    if (bytes.length > this.#neededBytes) this.#rest = bytes.subarray(this.#neededBytes)
    return this.#decode(bytes.subarray(prefixBytes, this.#neededBytes), bytes[0] !== 0)
  }

  async *read(chunks: AsyncIterable<Buffer>): AsyncGenerator<Value> {
    for await (const chunk of chunks)
      for (let message = this.next(chunk); message !== undefined; message = this.next()) yield message
    if (this.#incomplete.length > 0) throw new GrpcError(status.internal, 'unexpected EOF')
  }

  #lengthOf(bytes: Buffer): number {
    const length = bytes.readUInt32BE(1)
    if (length <= this.#messageBytesMax) return length
    const text = `grpc: received message larger than max (${length} vs. ${this.#messageBytesMax})`
    throw new GrpcError(status.resourceExhausted, text)
  }

  #decode(bytes: Buffer, isCompressed: boolean): Value {
    if (isCompressed && !this.acceptsGzip) {
      throw new GrpcError(status.internal, 'grpc: compressed flag set with identity or empty encoding')
    }
    try {
      const message = isCompressed ? gunzipSync(bytes, { maxOutputLength: this.#messageBytesMax }) : bytes
      this.#onBuffered(isCompressed ? message.length : 0)
      return this.#type.decode(message)
    } catch (error) {
      if (error instanceof GrpcError) throw error
      if ((error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE') {
        const text = `grpc: received message after decompression larger than max (${this.#messageBytesMax})`
        throw new GrpcError(status.resourceExhausted, text)
      }
      throw new GrpcError(status.internal, `grpc: error unmarshalling message: ${(error as Error).message}`)
    }
  }
}
