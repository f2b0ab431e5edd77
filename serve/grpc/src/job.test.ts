/** Which ways of leaving a call abandon its job. */

import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import { http2Codes } from './call-stream.ts'
import { data, field, http2Frame, noNativeHttp2, request, startServer, types, until, word } from './frames-suite.ts'
import { type Call, type Http2Implementation, healthCheck, unary } from './index.ts'

const method = { ...healthCheck, path: '/wait', jsonPaths: ['/wait'] }

async function start(t: TestContext, http2: Http2Implementation) {
  let call: Call | undefined
  const wait = unary(method, (_, own) => {
    call = own
    return new Promise(() => {})
  })
  /** Lets the client leave once its call runs, and resolves to whether that has abandoned the job. */
  async function abandons(leave: () => unknown): Promise<boolean> {
    await until(() => call !== undefined)
    const { job, signal } = call!
    leave()
    await until(() => signal.aborted)
    return job!.isAbandoned
  }
  return { ...(await startServer(t, http2, [wait])), abandons }
}

for (const http2 of ['native', 'node'] as const) {
  const options = { skip: http2 === 'native' && noNativeHttp2 }

  for (const way of ['close', 'reset', 'cancellation', 'deadline'] as const) {
    const keeps = way === 'close' || way === 'reset'
    test(`${http2}: a ${way} ${keeps ? 'keeps' : 'abandons'} the job of a call`, options, async (t) => {
      const { open, clock, abandons } = await start(t, http2)
      const raw = await open()
      raw.send(request(1, method.path, field('grpc-timeout', '1S')), data(1, Buffer.alloc(5)))
      await raw.roundTrip()
      const ways = {
        close: () => raw.socket.end(),
        reset: () => raw.socket.resetAndDestroy(),
        cancellation: () => raw.socket.end(http2Frame(types.reset, 0, 1, word(http2Codes.cancel))),
        deadline: () => clock.advance(1000),
      }
      assert.equal(await abandons(ways[way]), !keeps)
    })
  }

  test(`${http2}: a client that closes its session keeps the job of its last call`, options, async (t) => {
    const { client, abandons } = await start(t, http2)
    await client.call(healthCheck, {}).catch(() => {})
    client.call(method, {}).catch(() => {})
    assert.equal(await abandons(() => client.close()), false)
  })
}

for (const way of ['end', 'resetAndDestroy'] as const) {
  test(`${way} keeps the job of a JSON call`, async (t) => {
    const { server, abandons } = await start(t, 'node')
    const socket = connect(server.port, '127.0.0.1').on('error', () => {})
    socket.resume().write('POST /wait HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 2\r\n\r\n{}')
    assert.equal(await abandons(() => socket[way]()), false)
  })
}
