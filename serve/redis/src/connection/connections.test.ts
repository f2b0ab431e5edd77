/** Many connections at once, half-open connections and very slow clients. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encode, startTestServer, TestClient } from '../server/server-suite.ts'

test('many half-open connections stay within the limits and are closed by the idle timeout', async () => {
  const clientsMax = 300
  const setup = await startTestServer({ limits: { clientsMax, idleTimeoutMs: 5000 } })
  const steady = await setup.connect('steady')
  const bufferBytes = async (): Promise<number> =>
    Number(/mem_clients_normal:(\d+)/.exec(await steady.call('INFO', 'memory'))?.[1])
  const before = await bufferBytes()
  const crowd: TestClient[] = []
  for (let i = 0; i < 1000; i++) {
    void setup.network
      .host('crowd')
      .connect(setup.server.address)
      .then((connection) => {
        const client = new TestClient(connection, setup.pass)
        client.send(encode(['SET', 'k', 'x'.repeat(1000)]).slice(0, -500))
        crowd.push(client)
      })
  }
  await setup.pass(100)
  assert.equal(await steady.call('PING'), '+PONG\r\n')
  assert.equal(crowd.length, 1000)
  assert.equal(setup.server.connections, clientsMax)
  assert.equal(setup.server.stats.connectionsRejected, 1001 - clientsMax)

  setup.network.vanish('crowd')
  for (let second = 0; second < 8; second++) {
    await setup.pass(1000)
    assert.equal(await steady.call('ECHO', second), `$1\r\n${second}\r\n`)
  }
  assert.equal(setup.server.connections, 1)
  assert.ok((await bufferBytes()) <= before, 'their buffers are released')
  assert.equal(await (await setup.connect('late')).call('EXISTS', 'k'), ':0\r\n')
  await setup.close()
})

test('a client that sends one byte at a time gets its reply and delays no other client', async () => {
  const setup = await startTestServer()
  const [slow, other] = [await setup.connect(), await setup.connect()]
  const command = encode(['SET', 'a', 'slow'])
  for (const [index, byte] of [...command].entries()) {
    assert.equal(slow.received, '')
    slow.send(byte)
    assert.equal(await other.call('ECHO', index), `$${String(index).length}\r\n${index}\r\n`)
  }
  assert.equal(slow.received, '+OK\r\n')
  await setup.close()
})

test("a user's connections are limited, and an administrator can still log in and act", async () => {
  const setup = await startTestServer({ access: { limits: { userConnectionsMax: 1 } } })
  const first = await setup.connect()
  await first.call('ACL', 'SETUSER', 'root', 'on', '>pw', '+@all')
  await first.call('ACL', 'SETUSER', 'ann', 'on', '>pw', '+ping')
  await first.call('CONFIG', 'SET', 'user-commands-per-second-max', 2)
  await first.call('ACL', 'SETUSER', 'default', '-@admin')
  const [admin, ann, excess] = [await setup.connect(), await setup.connect(), await setup.connect()]
  assert.match(await admin.call('PING'), /^-NOAUTH/)
  assert.equal(await admin.call('AUTH', 'root', 'pw'), '+OK\r\n')
  assert.match(await admin.say('PING\r\n'.repeat(10)), /^-ERR/m)
  assert.match(await admin.call('CLIENT', 'LIST'), /user=root/)
  assert.equal(await ann.call('AUTH', 'ann', 'pw'), '+OK\r\n')
  assert.match(await excess.call('AUTH', 'ann', 'pw'), /^-ERR .*connections/)
  assert.ok(excess.isClosed)
  await setup.close()
})

test('clients that read no replies are closed to stay within the budget of all protocols', async () => {
  const setup = await startTestServer({ access: { clients: { buffersBytesMax: 3_000_000 } } })
  const steady = await setup.connect()
  await steady.say(encode(['SET', 'k', 'x'.repeat(100_000)]), 1000)
  for (let i = 0; i < 6; i++) {
    const client = await setup.connect()
    client.connection.pause()
    await client.say('GET k\r\n'.repeat(20))
  }
  assert.ok(setup.server.connections <= 4, `${setup.server.connections} connections are open`)
  assert.equal(await steady.call('PING'), '+PONG\r\n')
  await setup.close()
})
