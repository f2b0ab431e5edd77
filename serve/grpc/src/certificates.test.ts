/** What a handler learns of a client's certificate. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { test } from 'node:test'
import { TLSSocket } from 'node:tls'
import { realClock } from '@orbitkv/runtime'
import { missingOpenssl } from '@orbitkv/runtime/certificates'
import { frame, GrpcServer, healthCheck, type Peer, unary } from './index.ts'

function selfSigned(subject: string): string {
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj ${subject} -keyout -`
  return execFileSync('openssl', request.split(' '), { stdio: 'pipe', encoding: 'utf8' })
}

test('a certificate is verified with or without a name, also in a resumed session', {
  skip: missingOpenssl(),
}, async (t) => {
  const [own, named, nameless, foreign] = ['/CN=localhost', '/CN=app', '/O=example', '/CN=root'].map(selfSigned)
  const peers: Peer[] = []
  const routes = [unary(healthCheck, async (_, { peer }) => ({ status: peers.push(peer) }))]
  const tls = { certificate: own, key: own, authorities: named + nameless, clients: 'optional' } as const
  const server = await GrpcServer.listen({ host: '127.0.0.1', port: 0, clock: realClock, routes, tls })
  t.after(() => server.close())
  // The call that leaks is a method of every TLS handle.
  const probe = new TLSSocket(undefined as never)
  const leaks = t.mock.method(Object.getPrototypeOf(Object(probe)._handle), 'getPeerX509Certificate').mock
  probe.destroy()
  for (const [pem, isVerified, certificateName] of [
    [named, true, 'app'],
    [nameless, true, undefined],
    [foreign, false, undefined],
    [undefined, false, undefined],
  ] as const) {
    let ticket: Buffer | undefined
    for (const isResumed of [false, true]) {
      const options = { ca: own, servername: 'localhost', cert: pem, key: pem, session: ticket }
      const session = connect(`https://127.0.0.1:${server.port}`, options)
      const [, socket] = await once(session, 'connect')
      socket.on('session', (given: Buffer) => (ticket = given))
      const headers = { ':method': 'POST', ':path': healthCheck.path, 'content-type': 'application/grpc' }
      await once(session.request(headers).end(frame(healthCheck.request, {})), 'response')
      assert.equal(socket.isSessionReused(), isResumed)
      session.destroy()
      const peer = peers.pop()!
      assert.deepEqual([peer.isVerified, peer.certificateName], [isVerified, certificateName])
    }
  }
  assert.equal(leaks.callCount(), 0)
})
