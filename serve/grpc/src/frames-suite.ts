/** HTTP/2 frames for tests that send what no ordinary client would, and a server of either implementation to send them to. */

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { TestContext } from 'node:test'
import { ClientTable, type ClientTableOptions } from '@orbitkv/access'
import { native, nativeHttp2 } from '@orbitkv/native'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { GrpcClient, GrpcServer, type Http2Implementation, type Route } from './index.ts'

export const noNativeHttp2: string | false =
  nativeHttp2() === undefined && (native === undefined ? 'needs the addon' : 'this Node version lacks nghttp2 exports')

export const types = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const
export const flags = { endStream: 1, ack: 1, endHeaders: 4, padded: 8 } as const
export const preface: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
const payloadBytesMax = 16_384

export interface Frame {
  readonly type: number
  readonly flags: number
  readonly stream: number
  readonly payload: Buffer
}

export function http2Frame(type: number, flag: number, stream: number, payload: Uint8Array = Buffer.of()): Buffer {
  const length = word(payload.length).subarray(1)
  return Buffer.concat([length, Buffer.of(type, flag), word(stream), payload])
}

export function word(value: number): Buffer {
  return Buffer.of(value >>> 24, value >>> 16, value >>> 8, value)
}

/** Sets the window of every stream. */
export function windowSetting(bytes: number): Buffer {
  return http2Frame(types.settings, 0, 0, Buffer.of(0, 4, ...word(bytes)))
}

/** A literal field of HPACK. After an indexed one, the byte `newestField` repeats it. */
export function field(name: string, value: string, isIndexed = false): Buffer {
  const literal = (text: string): Buffer => {
    const length = [Math.min(text.length, 127)]
    for (let rest = text.length - 127; rest >= 0; rest = rest < 128 ? -1 : rest >> 7) {
      length.push(rest < 128 ? rest : 128 | (rest & 127))
    }
    return Buffer.concat([Buffer.from(length), Buffer.from(text, 'latin1')])
  }
  return Buffer.concat([Buffer.of(isIndexed ? 0x40 : 0), literal(name), literal(value)])
}
export const newestField = 0x80 | 62

/** The frames that open a gRPC call, with five fields besides `more`. */
export function request(stream: number, path: string, ...more: Uint8Array[]): Buffer {
  const fields = { ':method': 'POST', ':scheme': 'http', ':authority': 'test', ':path': path }
  const own = Object.entries({ ...fields, 'content-type': 'application/grpc' }).map(([name, value]) =>
    field(name, value),
  )
  const parts = payloadsOf(Buffer.concat([...own, ...more]))
  const frames = parts.map((part, index) =>
    http2Frame(
      index ? types.continuation : types.headers,
      index === parts.length - 1 ? flags.endHeaders : 0,
      stream,
      part,
    ),
  )
  return Buffer.concat(frames)
}

export function data(stream: number, bytes: Buffer, isLast = true): Buffer {
  const parts = payloadsOf(bytes)
  const flagOf = (index: number): number => (isLast && index === parts.length - 1 ? flags.endStream : 0)
  return Buffer.concat(parts.map((part, index) => http2Frame(types.data, flagOf(index), stream, part)))
}

function payloadsOf(bytes: Buffer): Buffer[] {
  const length = Math.ceil(bytes.length / payloadBytesMax)
  return Array.from({ length }, (_, index) => bytes.subarray(index * payloadBytesMax, (index + 1) * payloadBytesMax))
}

/** Returns a function that takes bytes, and calls `onFrame` for each frame that they complete. */
export function frameSplitter(onFrame: (frame: Frame) => void): (chunk: Buffer) => void {
  let input = Buffer.of()
  return (chunk) => {
    input = Buffer.concat([input, chunk])
    while (input.length >= 9 && input.length >= 9 + input.readUIntBE(0, 3)) {
      const end = 9 + input.readUIntBE(0, 3)
      onFrame({ type: input[3]!, flags: input[4]!, stream: input.readUInt32BE(5), payload: input.subarray(9, end) })
      input = input.subarray(end)
    }
  }
}

export class RawClient {
  readonly socket: Socket
  readonly frames: Frame[] = []
  readonly closed: Promise<unknown>
  readonly #events = new EventEmitter()

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1').setNoDelay(true)
    this.closed = new Promise((resolve) => this.socket.on('close', resolve))
    const split = frameSplitter((frame) => this.frames.push(frame))
    this.socket.on('data', split).on('error', () => {})
    for (const event of ['data', 'close']) this.socket.on(event, () => this.#events.emit('change'))
  }

  send(...frames: Buffer[]): void {
    this.socket.write(Buffer.concat(frames))
  }

  /** Removes and returns the first such frame, once it has arrived. */
  async take(type: number, stream = 0): Promise<Frame> {
    for (;;) {
      const index = this.frames.findIndex((frame) => frame.type === type && frame.stream === stream)
      if (index >= 0) return this.frames.splice(index, 1)[0]!
      assert.ok(!this.socket.destroyed, `the connection closed before a frame of type ${type} on stream ${stream}`)
      await once(this.#events, 'change')
    }
  }

  async resetCode(stream: number): Promise<number> {
    return (await this.take(types.reset, stream)).payload.readUInt32BE()
  }

  /** Resolves once the server has read everything that was sent. */
  async roundTrip(): Promise<void> {
    this.send(http2Frame(types.ping, 0, 0, Buffer.alloc(8)))
    await this.take(types.ping)
  }
}

export interface TestServer {
  readonly server: GrpcServer
  readonly clock: SimulatedClock
  readonly clients: ClientTable
  readonly url: string
  /** An ordinary client, on a connection of its own. */
  readonly client: GrpcClient
  /** Opens a connection, and exchanges the settings. */
  open(): Promise<RawClient>
}

export async function startServer(
  t: TestContext,
  http2: Http2Implementation,
  routes: readonly Route[],
  options: ClientTableOptions = {},
): Promise<TestServer> {
  const clock = new SimulatedClock()
  const clients = new ClientTable({ clock, ...options })
  const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock, routes, clients, http2 })
  assert.equal(server.http2, http2)
  const url = `http://127.0.0.1:${server.port}`
  const client = new GrpcClient(url)
  const opened: RawClient[] = []
  t.after(async () => {
    client.close()
    for (const { socket } of opened) socket.destroy()
    const closed = server.close()
    clock.advance(1000)
    await closed
    await until(() => clients.entries.size === 0)
  })
  async function open(): Promise<RawClient> {
    const raw = new RawClient(server.port)
    opened.push(raw)
    raw.send(preface, http2Frame(types.settings, 0, 0))
    await raw.take(types.settings)
    raw.send(http2Frame(types.settings, flags.ack, 0))
    await raw.roundTrip()
    return raw
  }
  return { server, clock, clients, url, client, open }
}

/** Waits for a state that no event announces. */
export async function until(isReached: () => boolean): Promise<void> {
  for (let checks = 0; !isReached(); checks++) {
    assert.ok(checks < 10_000, `never true: ${isReached}`)
    await realClock.sleep(1)
  }
}
