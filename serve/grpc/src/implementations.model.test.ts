/** Generated calls get the same headers, messages, trailers and resets from the addon as from node:http2. */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import http2, { type ClientHttp2Session, type OutgoingHttpHeaders } from 'node:http2'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { Random, seedsFor } from '@orbitkv/base'
import { noNativeHttp2, startServer, until } from './frames-suite.ts'
import { bidiStream, frame, GrpcError, int53, message, repeated, serverStream, string, unary } from './index.ts'

const Request = message({ text: string(1), copies: int53(2), status: int53(3) })
const Reply = message({ texts: repeated(string(1)) })
const method = (name: string) => ({ path: `/T/${name}`, jsonPaths: [`/${name}`], request: Request, response: Reply })

function check({ status, text }: { status: number; text: string }): void {
  if (status !== 0) throw new GrpcError(status, text)
}

const routes = [
  unary(method('list'), async (request) => {
    check(request)
    return { texts: Array(request.copies).fill(request.text) }
  }),
  unary(method('metadata'), async (_, call) => ({
    texts: ['token', 'grpc-timeout', 'user-agent', 'none'].map((name) => `${call.header(name)}`),
  })),
  serverStream(method('feed'), async (request, call) => {
    for (let count = 0; count < request.copies; count++) {
      call.send({ texts: [request.text, String(count)] })
      await call.drained()
    }
    check(request)
  }),
  bidiStream(method('chat'), async (requests, call) => {
    for await (const request of requests) {
      check(request)
      call.send({ texts: [request.text] })
    }
  }),
]

interface Generated {
  readonly headers: OutgoingHttpHeaders
  readonly chunks: readonly Buffer[]
  readonly isEnded: boolean
}

function generate(random: Random): Generated {
  const name = random.pick(['list', 'list', 'metadata', 'feed', 'feed', 'chat', 'chat', 'none'])
  const isJson = random.chance(4)
  const isGzip = !isJson && random.chance(5)
  const requests = Array.from({ length: name === 'chat' ? random.below(4) : 1 }, () => {
    const length = random.pick([0, 1, 10, 100, 4090, 8190, 40_000, 300_000])
    const copies = length > 100 ? random.below(4) : random.pick([0, 1, 3, 1500])
    return {
      text: random.pick(['a', 'é', '%\n']).repeat(length),
      copies,
      status: random.chance(4) ? random.below(17) : 0,
    }
  })
  const encode = (request: (typeof requests)[number]): Buffer => {
    if (isJson) return Buffer.from(JSON.stringify(request))
    if (!isGzip) return frame(Request, request)
    return frame(Request, gzipSync(Request.encode(request))).fill(1, 0, 1)
  }
  let body = Buffer.concat(requests.map(encode))
  const isCut = random.chance(8)
  if (isCut) body = body.subarray(0, random.below(body.length + 1))
  else if (name !== 'chat' && !isJson && random.chance(10)) body[random.below(2)] = 1
  const cuts = Array.from({ length: random.below(3) }, () => random.below(body.length + 1)).sort((a, b) => a - b)
  const headers = {
    ':method': isJson && random.chance(5) ? 'PUT' : 'POST',
    ':path': isJson ? `/${name}` : `/T/${name}`,
    'content-type': isJson ? 'application/json' : random.pick(['application/grpc', 'application/grpc+proto']),
    ...(isGzip && { 'grpc-encoding': random.pick(['gzip', 'gzip', 'gzip', 'snappy', 'identity']) }),
    ...(random.chance(3) && { 'grpc-timeout': random.pick(['5S', '1H', '99999999H', '0n', 'soon']) }),
    ...(random.chance(3) && { token: random.pick([['a', 'b'], 'é', '', 't'.repeat(9000)]) }),
  }
  const chunks = [0, ...cuts].map((start, index) => body.subarray(start, cuts[index]))
  return { headers, chunks, isEnded: isJson || isCut || name === 'chat' || !random.chance(4) }
}

async function outcomeOf(session: ClientHttp2Session, { headers, chunks, isEnded }: Generated): Promise<object> {
  const stream = session.request(headers).on('error', () => {})
  const outcome: Record<string, unknown> = {}
  const body = createHash('sha1')
  for (const event of ['response', 'trailers']) {
    stream.on(event, (fields) => {
      outcome[event] = Object.entries(fields).map(([name, value]) => (name === 'date' ? name : `${name}: ${value}`))
    })
  }
  stream.on('data', (chunk) => body.update(chunk))
  for (const chunk of chunks) stream.write(chunk)
  if (isEnded) stream.end()
  await new Promise((resolve) => stream.on('end', resolve).on('close', resolve))
  // Node's client never closes a stream that is reset while it still has bytes to send.
  if (!isEnded) await until(() => stream.closed)
  return { ...outcome, body: body.digest('hex'), reset: stream.rstCode }
}

for (const seed of seedsFor('http2 implementations', { kept: [], fresh: 3 })) {
  test(`both implementations answer alike, seed ${seed}`, { skip: noNativeHttp2 }, async (t) => {
    const random = new Random(seed)
    const settings = { initialWindowSize: random.pick([1000, 65_535, 2 ** 22]) }
    const sides = []
    for (const implementation of ['node', 'native'] as const) {
      const started = await startServer(t, implementation, routes)
      const session = http2.connect(started.url, { settings, maxSessionMemory: 512 }).on('error', () => {})
      sides.push({ ...started, session })
    }
    for (let round = 0; round < 8; round++) {
      const calls = Array.from({ length: 10 }, () => generate(random))
      const [expected, actual]: object[][] = await Promise.all(
        sides.map(({ session }) => Promise.all(calls.map((call) => outcomeOf(session, call)))),
      )
      assert.deepEqual(actual, expected)
    }
    for (const { server, clients } of sides) await until(() => server.openCalls + clients.bufferedBytes === 0)
  })
}

test('HEAD gets the same headers from both, and no body', { skip: noNativeHttp2 }, async (t) => {
  for (const implementation of ['node', 'native'] as const) {
    const session = http2.connect((await startServer(t, implementation, routes)).url).on('error', () => {})
    const stream = session.request({ ':method': 'HEAD', ':path': '/list' })
    const status = new Promise((resolve) => stream.on('response', (headers) => resolve(headers[':status'])))
    assert.deepEqual([await stream.toArray(), await status, stream.rstCode], [[], 405, 0], implementation)
  }
})
