/** Large replies over TLS, whose socket takes no write at once. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { GrpcClient, GrpcServer, healthCheck, unary } from './index.ts'

test('large replies over TLS arrive whole, and do not use up the shared buffer', async (t) => {
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout -'
  const pem = execFileSync('openssl', request.split(' '), { stdio: 'pipe', encoding: 'utf8' })
  const echo = { ...healthCheck, path: '/Test/echo', response: healthCheck.request }
  const routes = [unary(echo, async (message) => message)]
  const tls = { certificate: pem, key: pem, clients: 'none' } as const
  const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock: realClock, routes, tls })
  t.after(() => server.close())
  const client = new GrpcClient(`https://127.0.0.1:${server.port}`, { ca: pem, servername: 'localhost' })
  t.after(() => client.close())
  const allocations = t.mock.method(Buffer, 'allocUnsafeSlow').mock
  const sent = [...'abcdefgh'].map((letter) => ({ service: letter.repeat(40 * KiB) }))
  for (const message of sent) assert.equal((await client.call(echo, message)).service, message.service)
  assert.equal(allocations.calls.filter((call) => call.arguments[0] === 256 * KiB).length, 0)
})
