/** The streams of a connection take turns, a slow reader keeps its call, and requests follow gRPC's rules. On both implementations. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { describe, type TestContext, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { KiB, MiB } from '@orbitkv/base'
import {
  data,
  http2Frame,
  noNativeHttp2,
  type RawClient,
  request,
  startServer,
  types,
  until,
  windowSetting,
  word,
} from './frames-suite.ts'
import { bidiStream, frame, type Http2Implementation, message, status, string, unary } from './index.ts'

const Text = message({ text: string(1) })
const method = (path: string) => ({ path, request: Text, response: Text })
const hello = frame(Text, { text: 'hello' })
const megabyte = Text.encode({ text: 'x'.repeat(MiB) })

async function start(t: TestContext, http2: Http2Implementation) {
  const gate = Promise.withResolvers<void>()
  const seen = { calls: 0 }
  const routes = [
    unary(method('/echo'), async (request) => {
      seen.calls++
      return request
    }),
    unary(method('/large'), async () => megabyte),
    unary(method('/late'), async () => {
      seen.calls++
      return gate.promise.then(() => ({}))
    }),
    bidiStream(method('/each'), async (requests) => {
      for await (const _ of requests) {
        seen.calls++
        await gate.promise
      }
    }),
    bidiStream(method('/endless'), async (_, call) => {
      for (; ; await call.drained()) call.send(megabyte)
    }),
  ]
  return { ...(await startServer(t, http2, routes, { buffersBytesMax: 16 * MiB * 8 })), gate, seen }
}

/** Opens the window of the connection, or of a stream, and returns once the server has used it. */
async function grant(raw: RawClient, bytes: number, stream = 0): Promise<void> {
  raw.send(http2Frame(types.windowUpdate, 0, stream, word(bytes)))
  await raw.roundTrip()
  await raw.roundTrip()
}

function bytesOf({ frames }: RawClient, stream: number): number {
  return frames.reduce(
    (sum, one) => sum + (one.type === types.data && one.stream === stream ? one.payload.length : 0),
    0,
  )
}

function compressed(bytes: Uint8Array): Buffer {
  const body = gzipSync(bytes)
  return Buffer.concat([Buffer.of(1), word(body.length), body])
}

for (const http2 of ['node', 'native'] as const) {
  describe(http2, { skip: http2 === 'native' && noNativeHttp2 }, () => {
    test('busy streams share a narrow connection, and a new call gets its turn', async (t) => {
      const raw = await (await start(t, http2)).open()
      const busy = [1, 3, 5, 7]
      raw.send(windowSetting(1024 * MiB), ...busy.map((stream) => request(stream, '/endless')))
      for (let step = 0; step < 64; step++) await grant(raw, 32 * KiB)
      for (const stream of busy)
        assert.ok(bytesOf(raw, stream) > 384 * KiB, `stream ${stream} got ${bytesOf(raw, stream)}`)
      raw.send(request(9, '/echo'), data(9, hello))
      for (let step = 0; step < 12; step++) await grant(raw, 32 * KiB)
      assert.equal(bytesOf(raw, 9), hello.length)
    })

    test('a stream whose own window is closed holds up no other', async (t) => {
      const raw = await (await start(t, http2)).open()
      raw.send(request(1, '/endless'), request(3, '/large'), data(3, hello))
      await grant(raw, 2 * MiB, 3)
      for (let step = 0; step < 40; step++) await grant(raw, 32 * KiB)
      await until(() => bytesOf(raw, 3) === megabyte.length + 5)
    })

    test('a slow reader keeps its calls, also one that waits for its turn, until it stops', async (t) => {
      const { open, clock, server } = await start(t, http2)
      const raw = await open()
      const streams = [1, 3, 5, 7, 9, 11, 13, 15, 17, 19]
      raw.send(
        windowSetting(1024 * MiB),
        ...streams.flatMap((stream) => [request(stream, '/large'), data(stream, hello)]),
      )
      for (let minute = 0; minute < 8; minute++) {
        await grant(raw, 64 * KiB)
        clock.advance(60_000)
      }
      await raw.roundTrip()
      assert.equal(server.openCalls, streams.length)
      clock.advance(120_000)
      await raw.take(types.reset, 19)
    })

    test('a stream that is not read is reset, although another makes progress', async (t) => {
      const { open, clock } = await start(t, http2)
      const raw = await open()
      raw.send(request(1, '/endless'), request(3, '/endless'))
      await grant(raw, 1024 * MiB)
      for (let minute = 0; minute < 3; minute++) {
        await grant(raw, 128 * KiB, 3)
        clock.advance(60_000)
      }
      await raw.take(types.reset, 1)
      assert.ok(!raw.frames.some(({ type }) => type === types.reset))
    })

    test('only a POST of the type of gRPC is run', async (t) => {
      const { url, seen } = await start(t, http2)
      const session = connect(url)
      t.after(() => session.destroy())
      for (const [verb, type, expected] of [
        ['GET', 'application/grpc', 405],
        ['PUT', 'application/grpc', 405],
        ['POST', 'application/json', 415],
        ['POST', 'application/grpc-web', 415],
        ['POST', undefined, 415],
        ['POST', 'application/grpc+proto', 200],
      ] as const) {
        const headers = { ':method': verb, ':path': '/echo', 'content-type': type }
        const [reply] = await once(session.request(headers, { endStream: false }).end(hello), 'response')
        assert.deepEqual([reply[':status'], seen.calls], [expected, Number(expected === 200)], `${verb} ${type}`)
      }
    })

    test('inflated messages count towards the shared budget, and a stream inflates one at a time', async (t) => {
      const { url, seen, clients, gate } = await start(t, http2)
      const session = connect(url)
      t.after(() => session.destroy())
      const headers = { ':method': 'POST', 'content-type': 'application/grpc', 'grpc-encoding': 'gzip' }
      const open = (path: string) => session.request({ ...headers, ':path': path })
      const small = compressed(Text.encode({ text: 'x'.repeat(4 * MiB - 100) }))
      const each = open('/each').end(Buffer.concat(Array(10).fill(small)))
      await until(() => seen.calls === 1)
      assert.equal(Math.round(clients.bufferedBytes / MiB), 4)
      // One client alone may go beyond its share of the budget.
      const other = connect(url)
      t.after(() => other.destroy())
      const calls = Array.from({ length: 16 }, () => other.request({ ...headers, ':path': '/late' }).end(small))
      const [refused] = await Promise.race(calls.map((call) => once(call, 'response')))
      assert.equal(Number(refused['grpc-status']), status.resourceExhausted)
      assert.equal(Math.round(clients.bufferedBytes / MiB), 64)
      gate.resolve()
      await once(each, 'response')
      await until(() => clients.bufferedBytes === 0)
    })
  })
}
