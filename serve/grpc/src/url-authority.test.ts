/** The first call of etcd's Go client 3.5.0, as CoreDNS 1.8.4 makes it: with an invalid authority, long after it connected. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { frame, GrpcServer, message, string, unary } from './index.ts'

const Text = message({ text: string(1) })
const types = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6 }
const manyEndpoints = Buffer.from(`#initially=[${'http://127.0.0.1:2379;'.repeat(8)}]`)
const authorities = {
  'one endpoint': Buffer.from('9cffa35464987451ea0ffdce94d7718602275702e05c3719640db3ffcf', 'hex'),
  'a length of two bytes': Buffer.of(0x7f, manyEndpoints.length - 0x7f, ...manyEndpoints),
}

function http2Frame(type: number, flags: number, stream: number, payload: Uint8Array = Buffer.of()): Buffer {
  return Buffer.of(0, payload.length >> 8, payload.length & 0xff, type, flags, 0, 0, 0, stream, ...payload)
}

for (const [name, authority] of Object.entries(authorities)) {
  test(`an idle client that pings is answered when it calls: ${name}`, async (t) => {
    const clock = new SimulatedClock()
    const routes = [unary({ path: '/T/echo', request: Text, response: Text }, async (request) => request)]
    const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock, routes, acceptsUrlAuthority: true })
    const socket = connect(server.port, '127.0.0.1')
    t.after(() => {
      socket.destroy()
      const closed = server.close()
      // A graceful stop waits for its client until the clock has moved on.
      clock.advance(60_000)
      return closed
    })
    let input = Buffer.of()
    socket.on('data', (bytes: Buffer) => {
      input = Buffer.concat([input, bytes])
    })
    async function next(type: number): Promise<Buffer> {
      for (;;) {
        while (input.length < 9 || input.length < 9 + input.readUIntBE(0, 3)) await once(socket, 'data')
        const first = input.subarray(0, 9 + input.readUIntBE(0, 3))
        input = input.subarray(first.length)
        assert.notEqual(first[3], types.reset)
        if (first[3] === type) return first
      }
    }
    socket.write(Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), http2Frame(types.settings, 0, 0)]))
    await next(types.settings)
    socket.write(http2Frame(types.settings, 1, 0))
    socket.write(http2Frame(types.ping, 0, 0, Buffer.from('12345678')))
    assert.deepEqual(await next(types.ping), http2Frame(types.ping, 1, 0, Buffer.from('12345678')))
    clock.advance(3_600_000)
    const literal = (text: string): number[] => [text.length, ...Buffer.from(text)]
    const headers = Buffer.of(
      0x83,
      0x86,
      0x45,
      ...literal('/T/echo'),
      0x41,
      ...authority,
      0x5f,
      ...literal('application/grpc'),
    )
    const request = frame(Text, { text: 'hello' })
    socket.write(Buffer.concat([http2Frame(types.headers, 4, 1, headers), http2Frame(types.data, 1, 1, request)]))
    assert.deepEqual((await next(types.data)).subarray(9), request)
  })
}
