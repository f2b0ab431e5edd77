/**
 * The server's end of one WebSocket (RFC 6455): the handshake, control frames, and the buffers that count towards the budget
 * of the table of clients.
 */

import { createHash } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { ClientEntry } from '@orbitkv/access'
import type { Connection } from '@orbitkv/runtime'
import {
  type ByteWriter,
  closeCodes,
  frameInPlace,
  frameOf,
  handshakeSuffix,
  messageBytesMax,
  opcodes,
  plainHeaderBytesMax,
  type WebSocketEvents,
  WebSocketReader,
} from '@orbitkv/wire'
import { httpErrors } from './errors.ts'

/** A connection that has left HTTP. */
export interface Upgraded {
  readonly connection: Connection
  readonly client: ClientEntry
  /** Must be called once the connection has closed. */
  release(): void
}

export interface SocketListener {
  /** The bytes are the listener's to keep. */
  onMessage(message: Uint8Array, isBinary: boolean): void
  /** Part of a message has arrived. */
  onReceiving(): void
  /** The backlog has been sent. */
  onDrain(): void
  onClose(): void
}

/** The payload of a control frame has at most 125 bytes, and the code takes two. */
const reasonBytesMax = 123

/** The reply to a handshake, without its subprotocol. Throws `http.bad_request` for a malformed one. */
export function acceptanceOf({ method, headers }: Pick<IncomingMessage, 'method' | 'headers'>): string {
  const { 'sec-websocket-key': key = '', 'sec-websocket-version': version } = headers
  if (method !== 'GET' || version !== '13' || !/^[+/\dA-Za-z]{22}==$/.test(key))
    throw httpErrors.bad_request({ problem: 'a WebSocket handshake is a GET of version 13 with a Sec-WebSocket-Key' })
  const accept = createHash('sha1').update(`${key}${handshakeSuffix}`).digest('base64')
  return `HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accept}`
}

export class ServerSocket implements WebSocketEvents {
  readonly client: ClientEntry
  readonly protocol: string
  /** Set it before any `await`. */
  listener!: SocketListener
  /** It is false once either end has begun to close. No message is passed on or sent then. */
  isOpen = true
  readonly #connection: Connection
  readonly #reader: WebSocketReader = new WebSocketReader(this, true, messageBytesMax)
  /** What the client's entry has been told of unsent bytes, and of those of an incomplete message. */
  #heldBytes = 0
  #heldInputBytes = 0
  #isPaused = false
  #silentSweeps = 0

  constructor({ connection, client, release }: Upgraded, acceptance: string, protocol: string) {
    this.client = client
    this.protocol = protocol
    this.#connection = connection
    connection.onData = (bytes, start, end) => this.#read(bytes, start, end)
    connection.onDrain = () => {
      this.#account()
      this.listener.onDrain()
    }
    connection.onEnd = () => this.#end()
    connection.onClose = () => {
      this.isOpen = false
      release()
      this.listener.onClose()
    }
    client.upgrade('websocket')
    this.#write(Buffer.from(`${acceptance}\r\nSec-WebSocket-Protocol: ${protocol}\r\n\r\n`))
  }

  get backlogBytes(): number {
    return this.#connection.pendingBytes
  }

  /** While this holds, no request starts and no event is sent. */
  get isBackedUp(): boolean {
    const { pendingBytes } = this.#connection
    return pendingBytes > 0 && pendingBytes >= this.client.backlogBytesMax
  }

  /** Sends a message that starts `plainHeaderBytesMax` bytes into the writer. Returns whether its memory may be reused. */
  send({ bytes, length }: ByteWriter): boolean {
    if (!this.isOpen) return true
    this.#account()
    const isReusable = this.#connection.send(bytes, frameInPlace(bytes, plainHeaderBytesMax, length), length)
    this.#account()
    return isReusable
  }

  pause(): void {
    this.#isPaused = true
    this.#connection.pause()
  }

  resume(): void {
    if (this.#isPaused) this.#connection.resume()
    this.#isPaused = false
  }

  /** Called at a fixed interval. A peer that stays silent is asked for a pong, and then dropped. */
  checkLiveness(silentSweepsMax: number): void {
    this.#account()
    if (++this.#silentSweeps > silentSweepsMax) this.terminate()
    else if (this.#silentSweeps > 1 && this.isOpen) this.#write(frameOf(opcodes.ping, new Uint8Array(0)))
  }

  /** Begins the closing handshake. The peer's answer, or else `checkLiveness`, ends the connection. */
  close(code: number, reason = ''): void {
    if (!this.isOpen) return
    const payload = Buffer.alloc(2 + reasonBytesMax)
    payload.writeUInt16BE(code)
    this.isOpen = false
    this.#write(frameOf(opcodes.close, payload.subarray(0, 2 + payload.write(reason, 2))))
    this.resume()
  }

  terminate(): void {
    this.isOpen = false
    this.#connection.destroy()
  }

  onFrame(opcode: number, payload: Uint8Array): void {
    if (opcode === opcodes.close) {
      if (this.isOpen) this.#write(frameOf(opcode, payload.subarray(0, payload.length < 2 ? 0 : 2)))
      this.#end()
    } else if (!this.isOpen) return
    else if (opcode !== opcodes.ping) {
      this.#silentSweeps = 0
      if (opcode !== opcodes.pong) this.listener.onMessage(payload, opcode === opcodes.binary)
    } else if (!this.isBackedUp) this.#write(frameOf(opcodes.pong, payload))
  }

  onFault(code: number, problem: string): void {
    this.close(code, code === closeCodes.protocolError ? `wire.malformed: ${problem}` : problem)
    this.#end()
  }

  #read(bytes: Uint8Array, start: number, end: number): void {
    this.#reader.read(bytes, start, end)
    const { heldBytes } = this.#reader
    if (heldBytes === 0 && this.#heldInputBytes === 0) return
    if (!this.client.holdInput(heldBytes - this.#heldInputBytes)) return void this.terminate()
    this.#heldInputBytes = heldBytes
    if (heldBytes > 0) this.listener.onReceiving()
  }

  #write(bytes: Uint8Array): void {
    this.#account()
    this.#connection.send(bytes, 0, bytes.length)
    this.#account()
  }

  #end(): void {
    this.isOpen = false
    this.#connection.end()
  }

  /** Counts the bytes that wait for the peer towards the budget of buffers. */
  #account(): void {
    const change = this.#connection.pendingBytes - this.#heldBytes
    if (change === 0) return
    // A paused socket receives nothing, so the client's reading is its sign of life.
    if (change < 0 && this.#isPaused) this.#silentSweeps = 0
    this.#heldBytes += change
    this.client.hold(change)
  }
}
