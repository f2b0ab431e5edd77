/** gRPC message framing: 0 u8 compressed | 1 u32 length, big-endian | 5.. message. */

import { gunzipSync } from 'node:zlib'
import protobuf from 'protobufjs/minimal.js'
import { GrowingBuffer } from './growing-buffer.ts'
import type { Encoded, Init, Message } from './message.ts'
import type { WithPages } from './paged.ts'
import { GrpcError, status } from './status.ts'

const prefixBytes = 5
const emptyPrefix = Buffer.alloc(prefixBytes)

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

  /** `onBuffered` is told how many bytes wait for the rest of their message, and may throw to refuse them. */
  constructor(type: Message<Value>, messageBytesMax: number, onBuffered: (bytes: number) => void = () => {}) {
    this.#onBuffered = onBuffered
    this.#type = type
    this.#messageBytesMax = messageBytesMax
  }

  /** Returns the messages that this chunk completes. Throws a GrpcError. */
  push(chunk: Buffer): Value[] {
    try {
      const messages = this.#split(chunk)
      this.#onBuffered(this.#incomplete.length)
      return messages
    } catch (error) {
      // The peer may keep the failed stream, and so this reader, open.
      this.#incomplete.take()
      throw error
    }
  }

  #split(chunk: Buffer): Value[] {
    const messages: Value[] = []
    let bytes = chunk
    if (this.#incomplete.length > 0) {
      this.#incomplete.append(chunk, this.#neededBytes)
      if (this.#incomplete.length < this.#neededBytes) return messages
      bytes = this.#incomplete.take()
    }
    let offset = 0
    for (;;) {
      this.#neededBytes = prefixBytes + (bytes.length - offset < prefixBytes ? 0 : this.#lengthAt(bytes, offset))
      const end = offset + this.#neededBytes
      if (end > bytes.length) break
      messages.push(this.#decode(bytes.subarray(offset + prefixBytes, end), bytes[offset] !== 0))
      offset = end
    }
    if (offset < bytes.length) this.#incomplete.append(bytes.subarray(offset), this.#neededBytes)
    return messages
  }

  async *read(chunks: AsyncIterable<Buffer>): AsyncGenerator<Value> {
    for await (const chunk of chunks) yield* this.push(chunk)
    if (this.#incomplete.length > 0) throw new GrpcError(status.internal, 'unexpected EOF')
  }

  #lengthAt(bytes: Buffer, offset: number): number {
    const length = bytes.readUInt32BE(offset + 1)
    if (length <= this.#messageBytesMax) return length
    const text = `grpc: received message larger than max (${length} vs. ${this.#messageBytesMax})`
    throw new GrpcError(status.resourceExhausted, text)
  }

  #decode(bytes: Buffer, isCompressed: boolean): Value {
    if (isCompressed && !this.acceptsGzip) {
      throw new GrpcError(status.internal, 'grpc: compressed flag set with identity or empty encoding')
    }
    try {
      return this.#type.decode(isCompressed ? gunzipSync(bytes, { maxOutputLength: this.#messageBytesMax }) : bytes)
    } catch (error) {
      if (error instanceof GrpcError) throw error
      throw new GrpcError(status.internal, `grpc: error unmarshalling message: ${(error as Error).message}`)
    }
  }
}
