/** Runs the contract suite on every implementation of the TCP network. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import net from 'node:net'
import { test } from 'node:test'
import { hasCode } from '@orbitkv/base'
import { type Connection, isReset } from './network.ts'
import { networkSuite, replyBytes } from './network-suite.ts'
import { createRealNetwork, tunedPathWorks } from './real-network.ts'

const deadlineMs = 20_000

for (const path of ['native', 'tuned', 'public', 'automatic'] as const) {
  networkSuite(`TCP, ${path} path`, () => ({
    network: createRealNetwork({ path }),
    host: '127.0.0.1',
    halfOpen: (address) => net.connect({ ...address, allowHalfOpen: true }),
    pass: withDeadline,
  }))
}

for (const path of ['native', 'tuned', 'public'] as const) {
  // Not over TLS: Node's client drops data that arrives after it has half-closed.
  test(`a client that half-closes after the server did receives the remaining data: ${path} path`, async () => {
    const listener = await createRealNetwork({ path }).listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      connection.onData = () => {
        connection.send(Buffer.alloc(replyBytes, 'r'), 0, replyBytes)
        connection.end()
      }
    })
    const client = net.connect({ ...listener.address, allowHalfOpen: true })
    client.write('x')
    let count = 0
    for await (const bytes of client) {
      if (count === 0) client.end()
      count += (bytes as Buffer).length
    }
    assert.equal(count, replyBytes)
    await listener.close()
  })

  for (const way of ['destroy', 'resetAndDestroy'] as const) {
    const options = { skip: process.platform !== 'linux' }
    test(`replies to a client that has gone tell a reset from a close: ${way}, ${path} path`, options, async (t) => {
      const accepted = Promise.withResolvers<Connection>()
      const listener = await createRealNetwork({ path }).listen({ host: '127.0.0.1', port: 0 }, accepted.resolve)
      t.after(() => listener.close())
      const client = net.connect(listener.address)
      const [connection] = await Promise.all([accepted.promise, once(client, 'connect')])
      const closed = new Promise<Error | undefined>((resolve) => (connection.onClose = resolve))
      connection.onEnd = () => {}
      connection.pause()
      client[way]()
      const timer = setInterval(() => connection.send(Buffer.from('reply'), 0, 5), 1)
      const error = await closed
      clearInterval(timer)
      assert.equal(isReset(error), way === 'resetAndDestroy', String(error))
    })
  }
}

test('the tuned path works on this version of Node', async () => {
  assert.equal(await tunedPathWorks(), true)
})

test('listening on a non-local address fails with the reason', async () => {
  const refused = await createRealNetwork()
    .listen({ host: '192.0.2.1', port: 0 }, () => {})
    .catch((error: unknown) => error)
  assert.ok(hasCode(refused, 'network.address_refused'), String(refused))
})

/** Turns a hang into a failure with a message. No result depends on this timeout. */
function withDeadline<Result>(promise: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`still waiting after ${deadlineMs} ms`)), deadlineMs)
    promise.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
