/** The server with bad input and clients that stall or leave. */

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import http2 from 'node:http2'
import { type TestContext, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import {
  bidiStream,
  bytes,
  frame,
  GrpcClient,
  GrpcError,
  GrpcServer,
  int64,
  type Message,
  message,
  nested,
  serverStream,
  status,
  string,
  unary,
} from './index.ts'

type Tree = { text: string; id: bigint; child: Tree | undefined }
const Tree: Message<Tree> = message({ text: string(1), id: int64(2), child: nested(3, () => Tree) })
const method = (name: string) => ({ path: `/Test/${name}`, jsonPaths: [`/${name}`], request: Tree, response: Tree })
const gzip = { 'grpc-encoding': 'gzip' }

async function start(t: TestContext, messageBytesMax = 10_000) {
  const clock = new SimulatedClock()
  const events = new EventEmitter()
  const routes = [
    unary(method('echo'), async (request) => request),
    unary(method('fail'), ({ text }) => Promise.reject(new GrpcError(status.notFound, text))),
    bidiStream(method('chat'), async (requests, call) => {
      for await (const request of requests) call.send(request)
    }),
    unary(method('wait'), async (_, call) => {
      events.emit('waiting', call.remainingMs)
      await once(call.signal, 'abort')
      events.emit('ended')
      return {}
    }),
    unary(method('slow'), async (request) => {
      events.emit('waiting')
      await clock.sleep(5000)
      return request
    }),
    serverStream(method('once'), async (request, call) => call.send(Tree.encode(request))),
    serverStream(method('broken'), async ({ text }, call) => {
      if (text !== '') call.send({ text })
      throw new GrpcError(status.unavailable, 'gone')
    }),
    serverStream(method('endless'), async (_, call) => {
      call.signal.addEventListener('abort', () => events.emit('ended'))
      for (; ; await call.drained()) {
        call.send({ text: 'x'.repeat(500_000) })
        if (call.isFull) events.emit('full')
      }
    }),
  ]
  const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock, routes, messageBytesMax })
  const url = `http://127.0.0.1:${server.port}`
  const client = new GrpcClient(url)
  const session = http2.connect(url).on('error', () => {})
  t.after(() => {
    const closed = server.close()
    clock.advance(1000)
    return closed
  })
  const open = (name: string, metadata = {}) =>
    session.request({ ':method': 'POST', ':path': `/Test/${name}`, 'content-type': 'application/grpc', ...metadata })
  return { clock, events, server, url, client, session, open }
}

function framed(body: Uint8Array, flag = 0): Buffer {
  return Buffer.concat([Buffer.of(flag, 0, 0, body.length >> 8, body.length), body])
}

test('a bad request gets a status, and its connection keeps working', async (t) => {
  const { open } = await start(t)
  const nest = (depth: number): object => (depth === 0 ? {} : { child: nest(depth - 1) })
  const cases = [
    [Buffer.of(0, 0, 0), status.internal, /unexpected EOF/],
    [Buffer.of(0, 255, 255, 255, 255), status.resourceExhausted, /larger than max/],
    [framed(Buffer.of(10, 9, 65)), status.internal, /out of range/],
    [framed(Buffer.of(8, 1)), status.internal, /wrong wire type/],
    [frame(Tree, nest(400)), status.internal, /nested more than/],
    [framed(gzipSync(Buffer.alloc(100_000)), 1), status.resourceExhausted, /after decompression larger than/],
  ] as const
  for (const name of ['echo', 'chat']) {
    for (const [body, code, text] of cases) {
      const [headers] = await once(open(name, gzip).end(body), 'response')
      assert.equal(Number(headers['grpc-status']), code)
      assert.match(headers['grpc-message'], text)
    }
  }
  const [reply] = await once(open('echo', gzip).end(framed(gzipSync(Tree.encode({ text: 'a' })), 1)), 'data')
  assert.deepEqual(reply, frame(Tree, { text: 'a' }))
})

test('a closing server answers a slow call, and ends one that outlasts its deadline', async (t) => {
  const { clock, events, server, client } = await start(t)
  const slow = client.call(method('slow'), { text: 'a' })
  await once(events, 'waiting')
  const endless = assert.rejects(client.call(method('wait'), {}), { status: status.unavailable })
  await once(events, 'waiting')
  const closed = server.close(10_000)
  clock.advance(5000)
  assert.equal((await slow).text, 'a')
  clock.advance(5000)
  await Promise.all([endless, closed])
})

test('error text stays text, and a taken port is named', async (t) => {
  const { client, server } = await start(t)
  const text = '100%41\r\ngrpc-status: 0 🌍'
  await assert.rejects(client.call(method('fail'), { text }), { status: status.notFound, message: text })
  await assert.rejects(client.call(method('none'), {}), { status: status.unimplemented })
  const again = GrpcServer.listen({ host: '127.0.0.1', port: server.port, clock: realClock, routes: [] })
  await assert.rejects(again, { code: 'network.address_in_use' })
})

test('stalled calls are reset, idle streams are not', async (t) => {
  const { clock, events, client, open } = await start(t)
  const idle = client.stream(method('chat'))
  idle.send({})
  await idle.responses.next()
  const unfinished = open('echo')
  unfinished.write(Buffer.of(0, 0))
  const unread = open('endless').end(frame(Tree, {}))
  await once(events, 'full')
  const ended = Promise.all([once(events, 'ended'), once(unfinished, 'error'), once(unread, 'error')])
  clock.advance(120_000)
  await ended
  idle.send({ text: 'still here' })
  assert.equal((await idle.responses.next()).value.text, 'still here')
})

test('reset streams leave no call behind', async (t) => {
  const { server, client } = await start(t)
  for (const name of ['echo', 'chat', 'endless', 'none']) {
    for (const halfCloses of [false, true]) {
      const stream = client.stream(method(name))
      stream.send({})
      if (halfCloses) stream.end()
      await client.call(method('echo'), {})
      stream.cancel()
    }
  }
  for (let trip = 0; trip < 100 && server.openCalls > 0; trip++) await client.call(method('echo'), {})
  assert.equal(server.openCalls, 0)
})

test('the JSON gateway answers on both HTTP versions', async (t) => {
  const { url, session } = await start(t)
  const post = async (name: string, body: string, headers = {}): Promise<string> => {
    const response = await fetch(`${url}/${name}`, { method: 'POST', body, headers })
    return `${response.status} ${await response.text()}`
  }
  assert.equal(await post('echo', '{"id":9223372036854775807}'), '200 {"id":"9223372036854775807"}\n')
  assert.equal(await post('chat', '{"id":1}\n{"id":2}\n'), '200 {"result":{"id":"1"}}\n{"result":{"id":"2"}}\n')
  assert.equal(await post('fail', '{"text":"no"}'), '404 {"error":"no","code":5,"message":"no"}\n')
  assert.match(await post('echo', '{'), /^400/)
  assert.match(await post('echo', '['.repeat(9000) + ']'.repeat(9000)), /^429 .*512 levels/)
  assert.match(await post('echo', ' '.repeat(30_000)), /^429/)
  assert.match(await post('echo', '{}', { origin: 'https://example.com' }), /^403/)
  const [reply] = await once(session.request({ ':method': 'POST', ':path': '/echo' }).end('{"id":3}'), 'data')
  assert.equal(String(reply), '{"id":"3"}\n')
})

test('incomplete requests share one memory limit, which their end releases', async (t) => {
  const MiB = 1024 * 1024
  const { client, open, server } = await start(t, 200 * MiB)
  const part = Buffer.alloc(130 * MiB)
  part.writeUInt32BE(200 * MiB, 1)
  const streams = [open('echo'), open('chat')]
  for (const stream of streams) stream.on('error', () => {}).write(part)
  const [headers] = await Promise.race(streams.map((stream) => once(stream, 'response')))
  assert.equal(headers['grpc-status'], String(status.resourceExhausted))
  for (const stream of streams) stream.close(http2.constants.NGHTTP2_CANCEL)
  for (let trip = 0; trip < 1000 && server.openCalls > 0; trip++) await client.call(method('echo'), {})
  assert.equal((await client.call(method('echo'), { text: 'x'.repeat(MiB) })).text.length, MiB)
})

test('a call ends at its grpc-timeout', async (t) => {
  const { clock, events, open, url } = await start(t)
  const statusOf = async (stream: EventEmitter) => Number((await once(stream, 'response'))[0]['grpc-status'])
  const send = (timeout: string) => statusOf(open('wait', { 'grpc-timeout': timeout }).end(frame(Tree, {})))
  const post = async (timeout: string) =>
    (await fetch(`${url}/wait`, { method: 'POST', headers: { 'grpc-timeout': timeout } })).status
  for (const [request, timeout, expected] of [
    [send, '2S', status.deadlineExceeded],
    [send, '1999001u', status.deadlineExceeded],
    [post, '2000m', 504],
  ] as const) {
    const result = request(timeout)
    assert.deepEqual(await once(events, 'waiting'), [2000])
    const ended = once(events, 'ended')
    clock.advance(2000)
    assert.equal(await result, expected)
    await ended
  }
  assert.deepEqual(
    [await send('0n'), await send('2s'), await post('')],
    [status.deadlineExceeded, status.internal, 400],
  )
  const [reply] = await once(open('echo', { 'grpc-timeout': '99999999H' }).end(frame(Tree, { id: 1n })), 'data')
  assert.deepEqual(reply, frame(Tree, { id: 1n }))
})

test('an unknown compression is unimplemented, and an undeclared one an error', async (t) => {
  const { open } = await start(t)
  const body = framed(gzipSync(Tree.encode({})), 1)
  const [unknown] = await once(open('echo', { 'grpc-encoding': 'snappy' }).end(body), 'response')
  assert.deepEqual([unknown['grpc-status'], unknown['grpc-accept-encoding']], ['12', 'identity,gzip'])
  const [undeclared] = await once(open('echo').end(body), 'response')
  assert.deepEqual([undeclared['grpc-status'], /compressed flag/.test(undeclared['grpc-message'])], ['13', true])
})

test('a stream that the client leaves open is reset after its trailers', async (t) => {
  const { open } = await start(t)
  for (const [name, code] of Object.entries({ echo: '0', once: '0', fail: '5', broken: '14', none: '12' })) {
    const stream = open(name)
    const received: http2.IncomingHttpHeaders = {}
    for (const event of ['response', 'trailers']) stream.on(event, (headers) => Object.assign(received, headers))
    stream.resume().write(frame(Tree, { text: 'a' }))
    await once(stream, 'close')
    assert.deepEqual([received['grpc-status'], stream.rstCode], [code, http2.constants.NGHTTP2_NO_ERROR], name)
  }
})

test("a request is answered although the client's GOAWAY overtakes it", async (t) => {
  const { open, session } = await start(t)
  await open('echo').end(frame(Tree, {})).toArray()
  const request = frame(Tree, { text: 'x'.repeat(9000) })
  const replies = Array.from({ length: 20 }, () => open('echo').end(request).toArray())
  const closed = once(session, 'close')
  session.close()
  for (const reply of replies) assert.deepEqual(Buffer.concat(await reply), request)
  await closed
})

test('the gateway takes the JSON that grpc-gateway takes, and reports stream errors as it does', async (t) => {
  const { url } = await start(t)
  const post = async (name: string, body: string): Promise<string> => {
    const response = await fetch(`${url}/${name}`, { method: 'POST', body })
    return `${response.status} ${await response.text()}`
  }
  for (const body of ['{"id":"1.5e1"}', '{"id":" 15"}', '{"id":15.0} ignored']) {
    assert.equal(await post('echo', body), '200 {"id":"15"}\n')
  }
  for (const id of ['1.5', '""', '"0x1"', '[1]', '1e30']) assert.match(await post('echo', `{"id":${id}}`), /^400/)
  assert.equal(await post('echo', 'null'), '200 {}\n')
  const replies = await post('chat', '{"text":"}\\"{"}{"child":{}} {\n"id":3\n}')
  assert.equal(replies, '200 {"result":{"text":"}\\"{"}}\n{"result":{"child":{}}}\n{"result":{"id":"3"}}\n')
  assert.equal(await post('once', '{"id":1}'), '200 {"result":{"id":"1"}}\n')
  const error = '{"error":{"grpc_code":14,"http_code":503,"message":"gone","http_status":"Service Unavailable"}}\n'
  assert.equal(await post('broken', '{}'), `503 ${error}`)
  assert.equal(await post('broken', '{"text":"a"}'), `200 {"result":{"text":"a"}}\n${error}`)
  const parse = (json: unknown) => [...bytes(1).fromJson(json, 0)]
  for (const json of ['+/8=', '-_8', '+/\r\n8=\n', [251, 255]]) assert.deepEqual(parse(json), [251, 255])
  for (const json of ['a', 'YQ=', 'Y Q==', 'YQ==YQ==', [256], 1]) assert.throws(() => parse(json), /base64/)
})
