/**
 * The frames of a WebSocket connection. Each binary message holds one or more:
 *
 *   u8 type | u32 id | blob head | blob body
 *
 * A head is JSON or empty, except that of `operations` (operations.ts), and that of `results`, which is the session token.
 * The id names an exchange: a request, the events of its stream if it has one, and its reply.
 */

import { decodeText } from '@orbitkv/bytes/portable'
import { type ByteReader, type ByteWriter, decodeJson } from './bytes.ts'
import { subprotocolV2, subprotocolV3, subprotocolV4 } from './connection.ts'
import * as frameTypes from './frame-types.ts'
import { readErrors } from './malformed.ts'
import { type OperationsHead, readOperationsHead, writeOperationsHead } from './operations.ts'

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
export function takesOperations(protocol: string, { kind, deadline }: OperationsHead): boolean {
  return protocol >= (deadline !== undefined ? subprotocolV4 : kind.endsWith('scan') ? subprotocolV3 : subprotocolV2)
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
    if (head.length > limitBytes) throw readErrors.malformed({ problem: `a head has more than ${limitBytes} bytes` })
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
    throw readErrors.malformed({ problem: `frame type ${type}` })
  return { type, id: reader.u32(), head: decode(type, reader.blob()), body: reader.blob() }
}

function decodeHead(type: FrameType, head: Uint8Array): unknown {
  if (type === frameTypes.results) return decodeText(head)
  return head.length === 0 ? undefined : decodeJson(head)
}
