/** A TLS client that dies while the server is still reading its calls. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import net from 'node:net'
import { test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { GrpcClient, GrpcServer, healthCheck, serverStream, unary } from './index.ts'

test('the streams of a reset TLS connection end', async (t) => {
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout -'
  const pem = execFileSync('openssl', request.split(' '), { stdio: 'pipe', encoding: 'utf8' })
  const feed = { ...healthCheck, path: '/Test/feed' }
  const signals: AbortSignal[] = []
  const routes = [
    unary(healthCheck, async () => ({})),
    serverStream(feed, async (_, call) => {
      if (signals.push(call.signal) === 1) socket.resetAndDestroy()
      call.send({})
      await once(call.signal, 'abort')
    }),
  ]
  const tls = { certificate: pem, key: pem, clients: 'none' } as const
  const clock = new SimulatedClock()
  const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock, routes, tls })
  t.after(() => {
    const closed = server.close()
    clock.advance(1000)
    return closed
  })
  const socket: net.Socket = net.connect(server.port, '127.0.0.1').on('error', () => {})
  await once(socket, 'connect')
  const client = new GrpcClient(`https://127.0.0.1:${server.port}`, { socket, ca: pem, servername: 'localhost' })
  await client.call(healthCheck, {})
  // The calls fill several TLS records.
  const first = client.stream(feed)
  first.send({})
  first.end()
  for (let index = 0; index < 4; index++) client.stream(feed).send({ service: 'x'.repeat(15_000) })
  await once(socket, 'close')
  for (let checks = 0; checks < 100 && server.openCalls > 0; checks++) {
    await realClock.sleep(10)
    clock.advance(60_000)
  }
  assert.equal(server.openCalls, 0)
  assert.ok(signals.every(({ aborted }) => aborted))
})
