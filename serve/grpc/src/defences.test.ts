/** Clients that exceed the limits of HTTP/2. node:http2 is the oracle for those that it has. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import net from 'node:net'
import { describe, type TestContext, test } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { KiB, MiB } from '@orbitkv/base'
import { nativeHttp2 } from '@orbitkv/native'
import { http2Codes, http2Limits } from './call-stream.ts'
import {
  data,
  field,
  flags,
  http2Frame,
  newestField,
  noNativeHttp2,
  RawClient,
  request,
  startServer,
  types,
  until,
  windowSetting,
  word,
} from './frames-suite.ts'
import { bidiStream, frame, type Http2Implementation, message, string, unary } from './index.ts'

const Text = message({ text: string(1) })
const method = (path: string) => ({ path, request: Text, response: Text })
const hello = frame(Text, { text: 'hello' })
const megabyte = Text.encode({ text: 'x'.repeat(MiB) })
const times = (count: number, make: (stream: number) => Buffer, first = 1): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, index) => make(first + 2 * index)))
const ping = http2Frame(types.ping, 0, 0, Buffer.alloc(8))

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

function liveBytes(): number {
  // The second collection waits until the first has freed its buffers.
  collectGarbage()
  collectGarbage()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

async function start(t: TestContext, http2: Http2Implementation, buffersBytesMax = 1024 * MiB) {
  const gate = Promise.withResolvers<void>()
  const signals: AbortSignal[] = []
  const routes = [
    unary({ ...method('/echo'), jsonPaths: ['/echo'] }, async (request) => request),
    unary(method('/header'), async ({ text }, call) => ({ text: call.header(text) ?? 'absent' })),
    unary(method('/large'), async () => megabyte),
    bidiStream(method('/late'), async (requests, call) => {
      signals.push(call.signal)
      await gate.promise
      for await (const { text } of requests) call.send({ text: String(text.length) })
    }),
    bidiStream(method('/endless'), async (_, call) => {
      signals.push(call.signal)
      for (; ; await call.drained()) call.send(megabyte)
    }),
  ]
  const started = await startServer(t, http2, routes, { buffersBytesMax })
  const assertServes = async (): Promise<void> =>
    assert.equal((await started.client.call(method('/echo'), { text: 'a' })).text, 'a')
  /** The server ends the connection by itself, keeps nothing of it, and serves others. */
  async function assertDropped(raw: RawClient): Promise<void> {
    await raw.closed
    await assertServes()
    await until(() => started.server.openCalls === 0 && started.clients.entries.size === 1)
    assert.equal(started.clients.bufferedBytes, 0)
  }
  return { ...started, gate, signals, assertServes, assertDropped }
}

async function assertEchoes(raw: RawClient, stream: number, ...fields: Buffer[]): Promise<void> {
  raw.send(request(stream, '/echo', ...fields), data(stream, hello))
  assert.deepEqual((await raw.take(types.data, stream)).payload, hello)
}

for (const http2 of ['node', 'native'] as const) {
  describe(http2, { skip: http2 === 'native' && noNativeHttp2 }, () => {
    test('a full listener counts the connections that it drops, and has room again when one closes', async (t) => {
      const created = t.mock.method(net, 'createServer')
      const { server, clients, assertServes } = await start(t, http2)
      const listener = created.mock.calls[0].result!
      // The real limit is beyond the file descriptors that most test processes may have.
      listener.maxConnections = 2
      await assertServes()
      const connect = (): net.Socket => net.connect(server.port, '127.0.0.1').on('error', () => {})
      for (const dropped of [1, 2]) {
        const held = connect()
        held.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
        await once(held, 'data')
        await once(connect().resume(), 'close')
        assert.equal(clients.turnedAway.etcd, dropped)
        held.destroy()
        await until(() => clients.entries.size === 1)
      }
      await assertServes()
    })

    test('a request may have 128 headers, and one with more loses only its stream', async (t) => {
      const raw = await (await start(t, http2)).open()
      const fields = Array<Buffer>(http2Limits.headersMax - 5).fill(field('a', 'b'))
      await assertEchoes(raw, 1, ...fields)
      raw.send(request(3, '/echo', ...fields, field('a', 'b')))
      assert.equal(await raw.resetCode(3), http2Codes.excessiveLoad)
      await assertEchoes(raw, 5)
    })

    test('large headers arrive whole across reads, and endless ones end the connection', async (t) => {
      const { open, assertDropped } = await start(t, http2)
      const raw = await open()
      const value = 'v'.repeat(60_000)
      const call = request(1, '/header', field('a', value), field('b', value))
      for (let at = 0; at < call.length; at += 7001) {
        await new Promise((resolve) => raw.socket.write(call.subarray(at, at + 7001), () => setImmediate(resolve)))
      }
      raw.send(data(1, frame(Text, { text: 'b' })))
      const reply = []
      for (let count = 0; count < 4; count++) reply.push((await raw.take(types.data, 1)).payload)
      assert.deepEqual(Buffer.concat(reply), frame(Text, { text: value }))
      raw.send(
        http2Frame(types.headers, 0, 3),
        times(9, () => http2Frame(types.continuation, 0, 3)),
      )
      await assertDropped(raw)
    })

    test('an invalid header is dropped, and repeated ones are joined', async (t) => {
      const raw = await (await start(t, http2)).open()
      const repeated = ['token', 'authorization', 'cookie'].flatMap((name) => [field(name, 'a'), field(name, 'é')])
      const expected = { bad: 'absent', token: 'a, é', authorization: 'a', cookie: 'a; é' }
      for (const [index, [name, text]] of Object.entries(expected).entries()) {
        const stream = 1 + 2 * index
        raw.send(request(stream, '/header', field('bad', 'a\0token\0b'), ...repeated))
        raw.send(data(stream, frame(Text, { text: name })))
        assert.deepEqual((await raw.take(types.data, stream)).payload, frame(Text, { text }), name)
      }
    })

    const floods: Record<string, Buffer> = {
      'empty frames': Buffer.concat([request(1, '/late'), times(1100, () => http2Frame(types.data, 0, 1))]),
      'invalid requests': times(1100, (stream) => request(stream, '/echo', field('connection', 'close'))),
      'an answer to a PING that was never sent': http2Frame(types.ping, flags.ack, 0, Buffer.alloc(8)),
      'an answer to settings that were never sent': http2Frame(types.settings, flags.ack, 0),
      'a flood of PINGs': times(10_000, () => ping),
      'a flood of settings': times(10_000, () => http2Frame(types.settings, 0, 0)),
      'a GOAWAY with an error': Buffer.concat([
        request(1, '/late'),
        http2Frame(types.goAway, 0, 0, Buffer.of(...word(0), ...word(2))),
      ]),
    }
    for (const [name, frames] of Object.entries(floods)) {
      test(`the connection ends after ${name}`, async (t) => {
        const { open, assertDropped } = await start(t, http2)
        const raw = await open()
        raw.send(frames)
        await assertDropped(raw)
      })
    }

    test('a window that overflows is answered with GOAWAY', async (t) => {
      const { open, assertDropped } = await start(t, http2)
      const raw = await open()
      raw.send(request(1, '/late'), http2Frame(types.windowUpdate, 0, 0, word(2 ** 31 - 1)))
      assert.notEqual((await raw.take(types.goAway)).payload.readUInt32BE(4), http2Codes.none)
      // The node:http2 of Node 22.18 leaves it to the client to close the connection.
      if (http2 === 'node') raw.socket.resetAndDestroy()
      else await assertDropped(raw)
    })

    test('a client may drop thousands of calls at once, but not without end', async (t) => {
      const { open, assertServes } = await start(t, http2)
      const raw = await open()
      const cancel = (stream: number): Buffer => http2Frame(types.reset, 0, stream, word(http2Codes.cancel))
      raw.send(times(3000, (stream) => Buffer.concat([request(stream, '/echo'), cancel(stream)])))
      await assertEchoes(raw, 6001)
      raw.send(times(2 * http2Limits.resetsBurst, () => cancel(1)))
      assert.notEqual((await raw.take(types.goAway)).payload.readUInt32BE(4), http2Codes.none)
      await assertServes()
    })

    test('a window reopens only as the handler reads', async (t) => {
      const { open, gate } = await start(t, http2)
      const raw = await open()
      const text = 'x'.repeat(MiB - 100)
      raw.send(request(1, '/late'), data(1, frame(Text, { text }), false))
      await assertEchoes(raw, 3)
      await raw.roundTrip()
      assert.ok(!raw.frames.some(({ type, stream }) => type === types.windowUpdate && stream === 1))
      gate.resolve()
      await raw.take(types.windowUpdate, 1)
      assert.deepEqual((await raw.take(types.data, 1)).payload, frame(Text, { text: String(text.length) }))
    })

    test('streams that send ahead of their handlers wait, however small the shared budget is', async (t) => {
      const { open, gate } = await start(t, http2, 4 * MiB)
      const raw = await open()
      const ahead = Buffer.concat(Array(100).fill(frame(Text, { text: 'x'.repeat(10_000) })))
      raw.send(times(8, (stream) => Buffer.concat([request(stream, '/late'), data(stream, ahead)])))
      await raw.roundTrip()
      gate.resolve()
      await until(() => raw.socket.destroyed || raw.frames.filter(({ type }) => type === types.headers).length === 16)
      const replies = raw.frames.filter(({ type }) => type === types.data).map(({ payload }) => payload)
      assert.deepEqual(Buffer.concat(replies), Buffer.concat(Array(800).fill(frame(Text, { text: '10000' }))))
    })

    test('open calls with large tokens leave room for other requests', async (t) => {
      const { open, server, client } = await start(t, http2, 4 * MiB)
      const raw = await open()
      raw.send(times(150, (stream) => request(stream, '/late', field('token', 't'.repeat(16_000)))))
      await raw.roundTrip()
      assert.equal(server.openCalls, 150)
      const text = 'x'.repeat(100_000)
      assert.equal((await client.call(method('/echo'), { text })).text, text)
    })

    test('requests that arrive a byte at a time keep only their own bytes', async (t) => {
      const { open, gate } = await start(t, http2)
      const raw = await open()
      const text = 'x'.repeat(20_000)
      const framed = frame(Text, { text })
      const bodies = [framed, framed, Buffer.from(JSON.stringify({ text }))]
      const post = Object.entries({ ':method': 'POST', ':scheme': 'http', ':authority': 'test', ':path': '/echo' })
      const json = http2Frame(types.headers, flags.endHeaders, 5, Buffer.concat(post.map((pair) => field(...pair))))
      raw.send(windowSetting(MiB), request(1, '/echo'), request(3, '/late'), json)
      const bytesAt = (at: number): Buffer =>
        times(3, (stream) => data(stream, bodies[stream >> 1]!.subarray(at, at + 1), false))
      const unknown = http2Frame(99, 0, 0, Buffer.alloc(16 * KiB))
      const before = liveBytes()
      // Frames that the server ignores make each read large.
      for (let at = 0; at < text.length; at += 100) {
        raw.send(...Array.from({ length: 100 }, (_, index) => bytesAt(at + index)), unknown, unknown, unknown)
        await raw.roundTrip()
      }
      const keptBytes = liveBytes() - before
      assert.ok(keptBytes < 1.5 * MiB, `${keptBytes} bytes are kept for 60,000`)
      raw.send(times(3, (stream) => data(stream, bodies[stream >> 1]!.subarray(text.length))))
      gate.resolve()
      assert.deepEqual((await raw.take(types.data, 1)).payload, framed.subarray(0, 16 * KiB))
      assert.deepEqual((await raw.take(types.data, 3)).payload, frame(Text, { text: String(text.length) }))
      assert.deepEqual((await raw.take(types.data, 5)).payload, bodies[2]!.subarray(0, 16 * KiB))
    })

    test('a client that does not read is evicted to keep the shared budget', async (t) => {
      const { open, clients, assertDropped } = await start(t, http2, 8 * MiB)
      const raw = await open()
      raw.send(
        windowSetting(0),
        times(20, (stream) => Buffer.concat([request(stream, '/large'), data(stream, hello)])),
      )
      await assertDropped(raw)
      assert.equal(clients.dropped.buffers, 1)
    })

    test('a connection that never says what it speaks is closed after ten seconds', async (t) => {
      const { server, clock, clients, assertServes, assertDropped } = await start(t, http2)
      await assertServes()
      const raw = new RawClient(server.port)
      await until(() => clients.entries.size === 2)
      clock.advance(10_000)
      await assertDropped(raw)
    })

    test('connections that close in the middle of calls leave nothing', async (t) => {
      const { open, server, clients, signals, assertServes } = await start(t, http2)
      await assertServes()
      const countSessions = (): number => nativeHttp2()?.sessionCount() ?? 0
      const sessions = countSessions()
      for (const close of ['destroy', 'resetAndDestroy', 'end'] as const) {
        const raw = await open()
        raw.send(request(1, '/endless'), request(3, '/late'), data(3, hello, false))
        raw.send(request(5, '/echo', field('a', 'b'.repeat(40_000))), data(5, hello.subarray(0, 7), false))
        await raw.roundTrip()
        raw.send(request(7, '/echo').subarray(0, 40))
        raw.socket[close]()
      }
      await until(() => server.openCalls === 0 && clients.entries.size === 1)
      assert.deepEqual([clients.bufferedBytes, clients.inputBytes, countSessions() <= sessions], [0, 0, true])
      assert.deepEqual(
        signals.map(({ aborted }) => aborted),
        Array(6).fill(true),
      )
    })

    test('a closing server sends two GOAWAY frames, and finishes the calls that came before the second', async (t) => {
      const { open, server, gate, clock } = await start(t, http2)
      const raw = await open()
      raw.send(request(1, '/late'), data(1, hello))
      await raw.roundTrip()
      const closed = server.close()
      const { payload } = await raw.take(types.ping)
      assert.equal(raw.frames.filter(({ type }) => type === types.goAway).length, 1)
      assert.deepEqual(
        (await raw.take(types.goAway)).payload,
        Buffer.concat([word(2 ** 31 - 1), word(http2Codes.none)]),
      )
      raw.send(request(3, '/echo'), data(3, hello), http2Frame(types.ping, flags.ack, 0, payload))
      const last = await raw.take(types.goAway)
      raw.send(request(5, '/echo'), data(5, hello))
      gate.resolve()
      await Promise.all([raw.take(types.data, 1), raw.closed])
      clock.advance(1000)
      await closed
      // node:http2 ignores a stream that follows any GOAWAY. The client learns that it has not run, and sends it again.
      const served = http2 === 'native' ? [3] : []
      assert.deepEqual(last.payload, Buffer.concat([word(served[0] ?? 1), word(http2Codes.none)]))
      assert.deepEqual(
        raw.frames.flatMap(({ type, stream }) => (type === types.data ? stream : [])),
        served,
      )
    })
  })
}

describe('native limits', { skip: noNativeHttp2 }, () => {
  const bomb = (count: number): Buffer => Buffer.alloc(count, newestField)
  const indexed = field('a', 'b'.repeat(4000), true)

  test('headers that expand are refused by their size, and count towards the shared budget', async (t) => {
    const { open, clients, assertDropped } = await start(t, 'native', 8 * MiB)
    const raw = await open()
    raw.send(request(1, '/echo', indexed, bomb(100)))
    assert.equal(await raw.resetCode(1), http2Codes.excessiveLoad)
    raw.send(times(20, (stream) => request(stream, '/late', bomb(60)), 3))
    await raw.roundTrip()
    assert.equal(Math.round(clients.inputBytes / (60 * 4000)), 20)
    // A connection that is alone may use more than its share, so it is evicted instead of refused.
    raw.send(times(1000, (stream) => request(stream, '/late', bomb(60)), 43))
    await assertDropped(raw)
  })

  test('unread requests count towards the shared budget past 256 MiB, until their calls end', async (t) => {
    const { open, clients, assertDropped } = await start(t, 'native', 4 * MiB)
    const raw = await open()
    const window = Buffer.alloc(MiB)
    const fill = (stream: number): Buffer => Buffer.concat([request(stream, '/late'), data(stream, window, false)])
    for (let index = 0; index < 258; index++) {
      raw.send(fill(1 + 2 * index))
      await raw.roundTrip()
    }
    assert.equal(clients.bufferedBytes, 2 * MiB)
    raw.send(times(3, fill, 1001))
    await assertDropped(raw)
    const next = await open()
    next.send(fill(1))
    await next.roundTrip()
    assert.equal(clients.bufferedBytes, 0)
  })

  test('new streams are refused while 512 MiB is queued, and the connection ends after 100 refusals', async (t) => {
    const { open, clients, assertDropped } = await start(t, 'native')
    const raw = await open()
    const [entry] = [...clients.entries].filter(({ remote }) => remote.port === raw.socket.localPort)
    let next = 1
    const call = (count: number): void => {
      raw.send(times(count, (stream) => request(stream, '/echo'), next))
      next += 2 * count
    }
    for (let round = 0; round < 2; round++) {
      entry!.hold(http2Limits.queuedBytesMax + 1)
      call(http2Limits.refusedStreamsMax)
      assert.equal(await raw.resetCode(next - 2), http2Codes.excessiveLoad)
      entry!.hold(-http2Limits.queuedBytesMax - 1)
      await assertEchoes(raw, next)
      next += 2
    }
    entry!.hold(http2Limits.queuedBytesMax + 1)
    call(http2Limits.refusedStreamsMax + 1)
    assert.equal((await raw.take(types.goAway)).payload.readUInt32BE(4), http2Codes.excessiveLoad)
    await assertDropped(raw)
  })

  test('a connection has 20,000 streams, and ends at the next', async (t) => {
    const { open, server, assertDropped } = await start(t, 'native')
    const raw = await open()
    const first = request(1, '/echo').subarray(9)
    const call = (stream: number): Buffer => http2Frame(types.headers, flags.endHeaders, stream, first)
    raw.send(times(http2Limits.streamsMax, call))
    await raw.roundTrip()
    assert.equal(server.openCalls, http2Limits.streamsMax)
    raw.send(call(2 * http2Limits.streamsMax + 1))
    await assertDropped(raw)
  })

  test('nothing is read while a write is blocked', async (t) => {
    const { open, server, clients, assertServes } = await start(t, 'native')
    const raw = await open()
    const [entry] = [...clients.entries].filter(({ remote }) => remote.port === raw.socket.localPort)
    raw.socket.pause()
    raw.send(windowSetting(2 ** 30), http2Frame(types.windowUpdate, 0, 0, word(2 ** 30)), request(1, '/endless'))
    // The kernel's buffers are full once the backlog stays the same.
    for (let before = -1, same = 0; same < 20; before = entry!.bufferedBytes) {
      await assertServes()
      same = entry!.bufferedBytes === before && before > 0 ? same + 1 : 0
    }
    assert.ok(entry!.bufferedBytes < 5 * MiB + 512 * KiB)
    raw.send(request(3, '/late'))
    for (let trip = 0; trip < 5; trip++) await assertServes()
    assert.equal(server.openCalls, 1)
    raw.socket.removeAllListeners('data').resume()
    await once(raw.socket, 'data')
    await until(() => server.openCalls === 2)
  })
})
