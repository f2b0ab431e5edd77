/** When the remote client gives up a connection whose calls are waiting. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { healthCheck } from '@orbitkv/grpc'
import { Channel } from './channel.ts'

function answer(stream: ServerHttp2Stream): void {
  stream.respond({ ':status': 200, 'grpc-status': '0' })
  stream.end(Buffer.alloc(5))
}

test('waiting calls share one probe, and keep their connection until it answers nothing', async (t) => {
  const waiting: ServerHttp2Stream[] = []
  const server = createServer().listen(0, '127.0.0.1').once('stream', answer)
  await once(server, 'listening')
  const channel = new Channel(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, {})
  t.after(() => {
    channel.close()
    server.close()
  })
  await channel.open()
  server.on('stream', (stream: ServerHttp2Stream) => waiting.push(stream.on('error', () => {})))
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const calls = [1, 2, 3].map(() => channel.call(healthCheck, {}, { effect: 'once' }))
  while (waiting.length < calls.length) await once(server, 'stream')
  for (const index of [0, 1]) {
    t.mock.timers.tick(5000)
    answer(waiting[index]!)
    await calls[index]
  }
  while (waiting.length === calls.length) await once(server, 'stream')
  assert.equal(waiting.length, calls.length + 1)
  t.mock.timers.tick(5000)
  t.mock.timers.tick(5000)
  await assert.rejects(calls[2]!, { code: 'routing.outcome_unknown' })
})

test('calls that wait for a server are sent in the order made, whatever their delays', async (t) => {
  const paths: unknown[] = []
  let isUp = true
  const server = createServer().listen(0, '127.0.0.1')
  server.on('stream', (stream: ServerHttp2Stream, headers) => {
    if (!isUp) return stream.on('error', () => {}).respond({ ':status': 200, 'grpc-status': '14' }, { endStream: true })
    if (headers[':path'] !== healthCheck.path) paths.push(headers[':path'])
    answer(stream)
  })
  await once(server, 'listening')
  const channel = new Channel(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, {})
  t.after(() => {
    channel.close()
    server.close()
  })
  await channel.open()
  isUp = false
  const made = Array.from({ length: 8 }, (_, index) => `/call/${index}`)
  const calls: Promise<unknown>[] = []
  for (const path of made) {
    calls.push(channel.call({ ...healthCheck, path }, {}, { effect: path === made.at(-1) ? 'none' : 'idempotent' }))
    await once(server, 'stream')
  }
  isUp = true
  await Promise.all(calls)
  assert.deepEqual(paths, made)
})
