/**
 * Reads NASDAQ TotalView-ITCH 5.0. NASDAQ's own files have a big-endian u16 length before each message. Other tools
 * write that length little-endian, leave it zero (RITCH), or omit it; the variant is detected from the first bytes of
 * the file.
 */

import { type Source, unpacked } from '@orbitkv/transfer'
import { replayErrors } from './errors.ts'
import { type Feed, type FeedEvent, other } from './feed.ts'

/**
 * The size of a message header: type, stock locate code, tracking number and a 6-byte timestamp. Some generators write
 * an 8-byte timestamp instead.
 */
const headerBytes = 11
const messageBytes: Readonly<Partial<Record<string, number>>> = {
  ...{ A: 36, F: 40, E: 31, C: 36, X: 23, D: 19, U: 35, P: 44, Q: 40, B: 19, I: 50, N: 20 },
  ...{ S: 12, R: 39, H: 25, Y: 20, L: 26, V: 35, W: 12, K: 28, J: 35, h: 21, O: 48 },
}
const bookTypes = 'AFECXDU'
const notItch = 'this is not an ITCH 5.0 message'
const pcapSignatures = ['a1b2c3d4', 'd4c3b2a1', 'a1b23c4d', '4d3cb2a1', '0a0d0d0a']

interface Framing {
  readonly prefixBytes: number
  /** The length of the message whose prefix starts at `at`. Undefined if it depends on an unknown message type. */
  lengthAt(bytes: Buffer, at: number): number | undefined
}

const typeAt = (bytes: Buffer, at: number): string => String.fromCharCode(bytes[at]!)

/**
 * Opens an ITCH file as a feed. If `symbol` is given, only that stock's events are kept. Throws `replay.bad_file` if
 * the file is recognized as another format.
 */
export async function itchFeed(source: Source, symbol: string | undefined): Promise<Feed> {
  const { head, blocks } = await unpacked(source)
  const problem = otherFormat(head)
  if (problem !== undefined) throw replayErrors.bad_file({ file: source.name, problem })
  const { prefixBytes, lengthAt } = framingOf(head)

  async function* read(onEvent: (event: FeedEvent) => void): AsyncIterable<void> {
    const isSelected = symbolFilter(symbol)
    let bytes = Buffer.alloc(0)
    /** `offset` is the file offset of `bytes`; `at` is the index of the current message in `bytes`. */
    let offset = 0
    let at = 0
    const fail = (problem: string): never => {
      throw replayErrors.bad_record({ place: `${source.name}, byte ${offset + at}`, problem })
    }
    for await (const block of blocks) {
      bytes = Buffer.concat([bytes.subarray(at), block])
      offset += at
      for (at = 0; at + prefixBytes < bytes.length; ) {
        const start = at + prefixBytes
        const length = lengthAt(bytes, at) ?? fail(notItch)
        // An empty message marks the end of a session.
        if (length > 0) {
          const type = typeAt(bytes, start)
          if (length < headerBytes || length > 0xff || !/[A-Za-z]/.test(type)) fail(notItch)
          if (start + length > bytes.length) break
          const message = bytes.subarray(start, start + length)
          const event = decode(type, message, fail)
          onEvent(isSelected(event, message.readUInt16BE(1)) ? event : other)
        }
        at = start + length
      }
      yield
    }
    if (bytes.subarray(at).some((byte) => byte !== 0)) fail('the file ends within a message')
  }
  return { priceScale: 4, quantityScale: 0, read }
}

/** Describes the file if it is recognized as something other than ITCH 5.0. */
function otherFormat(head: Buffer): string | undefined {
  if (head.length === 0) return 'the file is empty'
  const hex = head.toString('hex', 0, 4)
  if (pcapSignatures.includes(hex)) return 'this is a packet capture; extract the ITCH messages from its packets first'
  // Version 4 starts with a seconds message, which 5.0 does not have.
  if (hex.startsWith('000554') || hex.startsWith('5400')) return 'this is ITCH 4; only version 5.0 is supported'
  if (/^[\t\n\r -~]+$/.test(head.toString('latin1', 0, 64))) {
    return 'this is text, not binary ITCH 5.0; check --format (ITCH 3 and earlier are not supported)'
  }
  const isPacked = /^(504b0304|28b52ffd|fd377a58|425a68)/.test(hex)
  return isPacked ? 'this is an archive, not ITCH 5.0; only gzip compression is supported' : undefined
}

function framingOf(head: Buffer): Framing {
  const byType = (prefixBytes: number): Framing => ({
    prefixBytes,
    lengthAt: (bytes, at) => messageBytes[typeAt(bytes, at + prefixBytes)],
  })
  if (messageBytes[typeAt(head, 0)] !== undefined) return byType(0)
  if (head[0] === 0 && head[1] === 0) return byType(2)
  if (head[1] === 0) return { prefixBytes: 2, lengthAt: (bytes, at) => bytes.readUInt16LE(at) }
  return { prefixBytes: 2, lengthAt: (bytes, at) => bytes.readUInt16BE(at) }
}

/**
 * Returns a filter that accepts the events of one stock. Only add messages name their stock, so other messages are
 * matched by their numeric locate code. Some generators give all stocks the same code, so a code stays accepted once
 * the stock has used it.
 */
function symbolFilter(symbol: string | undefined): (event: FeedEvent, locate: number) => boolean {
  const isWanted = new Map<number, boolean>()
  return (event, locate) => {
    if (symbol === undefined) return true
    if (event.type !== 'add') return isWanted.get(locate) ?? true
    if (isWanted.get(locate) !== true) isWanted.set(locate, event.instrument === symbol)
    return event.instrument === symbol
  }
}

function decode(type: string, message: Buffer, fail: (problem: string) => never): FeedEvent {
  if (!bookTypes.includes(type)) return other
  const expected = messageBytes[type]!
  const body = headerBytes + message.length - expected
  if (body !== headerBytes && body !== headerBytes + 2) {
    fail(`a message of type ${type} has ${expected} bytes, not ${message.length}`)
  }
  const time = message.readUIntBE(body - 6, 6)
  const order = String(message.readBigUInt64BE(body))
  if (type === 'D') return { type: 'delete', order, time }
  if (type === 'U') {
    const newOrder = String(message.readBigUInt64BE(body + 8))
    return {
      type: 'replace',
      order,
      time,
      newOrder,
      quantity: message.readUInt32BE(body + 16),
      price: message.readUInt32BE(body + 20),
    }
  }
  if (type !== 'A' && type !== 'F') {
    return { type: type === 'X' ? 'reduce' : 'execute', order, time, quantity: message.readUInt32BE(body + 8) }
  }
  const indicator = String.fromCharCode(message[body + 8]!)
  if (indicator !== 'B' && indicator !== 'S') fail('the buy/sell indicator is neither B nor S')
  return {
    type: 'add',
    order,
    time,
    side: indicator === 'B' ? 'buy' : 'sell',
    quantity: message.readUInt32BE(body + 9),
    instrument: message
      .toString('latin1', body + 13, body + 21)
      .replaceAll('\0', ' ')
      .trim()
      .replaceAll(' ', '.'),
    price: message.readUInt32BE(body + 21),
  }
}
