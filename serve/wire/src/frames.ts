/**
 * The frames of a WebSocket connection. Each binary message holds one or more:
 *
 *   u8 type | u32 id | blob head | blob body
 *
 * A head is JSON or empty, except that of `operations` (operations.ts), and that of `results`, which is the session token.
 * The id names an exchange: a request, the events of its stream if it has one, and its reply.
 */

import { KiB, MiB } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes/portable'
import { type ByteReader, type ByteWriter, decodeJson } from './bytes.ts'
import { wireErrors } from './errors.ts'
import { type OperationsHead, readOperationsHead, writeOperationsHead } from './operations.ts'

export const socketPath = '/v1/connect'
/** Without a WebSocket, one request to this path carries so many streams. */
export const sharedStreamsPath = '/v1/streams'
export const sharedStreamsMax = 100
/** The WebSocket subprotocol, which carries the version. */
export const subprotocol = 'orbitkv.v1'
/** Offered beside `subprotocol`. A server that chooses it takes `operations` frames. */
export const subprotocolV2 = 'orbitkv.v2'
/** A server that chooses this one also takes scans in `operations` frames. The names sort by version. */
export const subprotocolV3 = 'orbitkv.v3'
/** Browsers cannot set headers, so they offer `Authorization` as a second subprotocol: this prefix and its base64url. */
export const authorizationPrefix = 'orbitkv.authorization.'

/** Of a message to the server. A larger request goes over HTTP, where it delays no other. */
export const messageBytesMax: number = 2 * MiB
export const headBytesMax: number = 64 * KiB
/** The bytes of event bodies that a stream may send before it gets credit. */
export const initialCreditBytes: number = 256 * KiB
/** The close code that says that no request without a reply was run. */
export const drainedCode = 4000

export const frameTypes = {
  request: 1,
  reply: 2,
  event: 3,
  credit: 4,
  cancel: 5,
  ping: 6,
  pong: 7,
  part: 8,
  operations: 9,
  results: 10,
} as const
export type FrameType = (typeof frameTypes)[keyof typeof frameTypes]

export type Headers = Readonly<Record<string, string>>
export type RequestHead = readonly [method: string, url: string, headers: Headers]
export type ReplyHead = readonly [status: number, headers: Headers]
export type EventHead = readonly [event: string, id?: string]

export interface Frame {
  readonly type: FrameType
  readonly id: number
  readonly head: unknown
  readonly body: Uint8Array
}

/** Whether a connection with this subprotocol takes an `operations` frame with this head. */
export function takesOperations(protocol: string, { kind }: OperationsHead): boolean {
  return protocol >= (kind.endsWith('scan') ? subprotocolV3 : subprotocolV2)
}

export function writeFrame(
  writer: ByteWriter,
  type: FrameType,
  id: number,
  head?: unknown,
  body: Uint8Array | string = '',
): void {
  writer.u8(type)
  writer.u32(id)
  if (type === frameTypes.operations) writeOperationsHead(writer, head as OperationsHead)
  else if (type === frameTypes.results) writer.blob(head as string)
  else writer.blob(head === undefined ? '' : JSON.stringify(head))
  writer.blob(body)
}

export function readFrame(reader: ByteReader, limitBytes: number = Number.POSITIVE_INFINITY): Frame {
  return readFrameWith(reader, (type, head) => {
    if (head.length > limitBytes) throw wireErrors.malformed({ problem: `a head has more than ${limitBytes} bytes` })
    return type === frameTypes.operations ? readOperationsHead(head) : decodeHead(type, head)
  })
}

/** Reads a frame that a server sends. A browser's bundle then needs no code for the frames of clients. */
export function readServerFrame(reader: ByteReader): Frame {
  return readFrameWith(reader, decodeHead)
}

function readFrameWith(reader: ByteReader, decode: typeof decodeHead): Frame {
  const type = reader.u8() as FrameType
  if (type < frameTypes.request || type > frameTypes.results)
    throw wireErrors.malformed({ problem: `frame type ${type}` })
  return { type, id: reader.u32(), head: decode(type, reader.blob()), body: reader.blob() }
}

function decodeHead(type: FrameType, head: Uint8Array): unknown {
  if (type === frameTypes.results) return decodeText(head)
  return head.length === 0 ? undefined : decodeJson(head)
}
