/** The whole server: connections, limits, faults and shutdown, on a simulated network over the real store. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hasCode, Random } from '@orbitkv/base'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { allCommands } from '../commands/index.ts'
import { isLoopback } from '../config.ts'
import { encode, startTestServer, type TestOptions, type TestServer } from './server-suite.ts'
import { startRedis } from './start.ts'

const seed = Number(process.env.ORBIT_SEED ?? 14)

async function withServer(options: TestOptions, use: (setup: TestServer) => Promise<void>): Promise<void> {
  const setup = await startTestServer({ seed, ...options })
  try {
    await use(setup)
    assert.deepEqual(
      setup.log.filter(({ level }) => level === 'error'),
      [],
    )
  } finally {
    await setup.close()
  }
}

describe(`the server, ORBIT_SEED=${seed}`, () => {
  test('a pipeline is answered in order, however the network splits it', async () => {
    await withServer({}, async ({ connect }) => {
      const client = await connect()
      const commands = Array.from({ length: 500 }, (_, i) =>
        encode(i % 2 === 0 ? ['SET', `k${i}`, i] : ['GET', `k${i - 1}`]),
      )
      const expected = Array.from({ length: 500 }, (_, i) =>
        i % 2 === 0 ? '+OK\r\n' : `$${String(i - 1).length}\r\n${i - 1}\r\n`,
      )
      assert.equal(await client.say(commands.join(''), 1000), expected.join(''))
    })
  })

  test('a value larger than the network window arrives intact in both directions', async () => {
    await withServer({ windowBytes: 1000 }, async ({ connect }) => {
      const client = await connect()
      const value = Array.from({ length: 50_000 }, (_, i) => String.fromCharCode(i % 256)).join('')
      assert.equal(await client.say(encode(['SET', 'a', value]), 2000), '+OK\r\n')
      assert.equal(await client.say(encode(['GET', 'a']), 2000), `$50000\r\n${value}\r\n`)
    })
  })

  test('a disconnect in the middle of a frame leaks nothing', async () => {
    await withServer({}, async ({ connect, server, pass }) => {
      const client = await connect()
      client.send('*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000\r\nonly the beginn')
      await pass(100)
      assert.equal(server.connections, 1)
      client.connection.destroy()
      await pass(100)
      assert.equal(server.connections, 0)
      const other = await connect()
      assert.equal(await other.call('EXISTS', 'a'), ':0\r\n')
    })
  })

  test('a protocol error gets an error reply and closes the connection, as in Redis', async () => {
    await withServer({}, async ({ connect, pass }) => {
      const client = await connect()
      const said = await client.say(`${encode(['PING'])}*1\r\n:5\r\n${encode(['PING'])}`)
      assert.equal(said, "+PONG\r\n-ERR Protocol error: expected '$', got ':'\r\n")
      await pass(100)
      assert.ok(client.isClosed)
    })
  })

  test("a frame over the limit closes the connection, but a value over the store's limit does not", async () => {
    await withServer(
      { limits: { bulkBytesMax: 100_000, frameBytesMax: 150_000 }, valueBytesMax: 50_000 },
      async ({ connect }) => {
        const client = await connect()
        const tooLarge = await client.say(encode(['SET', 'a', 'x'.repeat(50_001)]), 1000)
        assert.match(tooLarge, /^-ERR the value has 50001 bytes. the \w+ is 50000.*\r\n$/)
        assert.match(
          await client.call('SETRANGE', 'a', 99_999_999_999, 'x'),
          /^-ERR string exceeds maximum allowed size/,
        )
        assert.match(
          await client.call('SET', 'k'.repeat(9000), 'x'),
          /^-ERR the key has 9000 bytes. the \w+ is \d+\r\n$/,
        )
        assert.equal(await client.call('GET', 'a'), '$-1\r\n')
        assert.equal(await client.say('*2\r\n$3\r\nGET\r\n$100001\r\n'), '-ERR Protocol error: invalid bulk length\r\n')
        assert.ok(client.isClosed)
      },
    )
  })

  test('an inline command works, and an overlong one closes the connection', async () => {
    await withServer({}, async ({ connect }) => {
      const client = await connect()
      assert.equal(await client.say('set a "b c"\r\nget a\r\n'), '+OK\r\n$3\r\nb c\r\n')
      const said = await client.say('x'.repeat(64 * 1024 + 1), 1000)
      assert.equal(said, '-ERR Protocol error: too big inline request\r\n')
      assert.ok(client.isClosed)
    })
  })

  test('QUIT replies and closes, and later commands do not run', async () => {
    await withServer({}, async ({ connect, pass }) => {
      const client = await connect()
      assert.equal(await client.say(`${encode(['QUIT'])}${encode(['SET', 'a', '1'])}`), '+OK\r\n')
      await pass(100)
      assert.ok(client.isClosed)
      assert.equal(await (await connect()).call('EXISTS', 'a'), ':0\r\n')
    })
  })

  test('a connection over the limit gets an error', async () => {
    await withServer({ limits: { clientsMax: 2 } }, async ({ connect, pass, server }) => {
      const first = await connect()
      await connect()
      const third = await connect()
      await pass(100)
      assert.equal(third.received, '-ERR max number of clients reached\r\n')
      assert.ok(third.isClosed)
      assert.equal(server.stats.connectionsRejected, 1)
      first.connection.destroy()
      await pass(100)
      assert.equal(await (await connect()).call('PING'), '+PONG\r\n')
    })
  })

  test('a long pipeline gets only its share of each turn, so other clients are served', async () => {
    await withServer({ limits: { commandsPerTurnMax: 10 } }, async ({ connect, pass, clock }) => {
      const [greedy, modest] = [await connect(), await connect()]
      const order: string[] = []
      greedy.connection.onData = () => order.push('greedy')
      modest.connection.onData = () => order.push('modest')
      // The pipeline spans enough turns that the other client's command arrives in the middle, whatever the network
      // delay.
      greedy.send(encode(['PING']).repeat(10_000))
      modest.send(encode(['PING']))
      await pass(1000)
      assert.ok(order.indexOf('modest') < order.lastIndexOf('greedy'), order.join(' '))
      assert.ok(clock.monotonic() > 0)
    })
  })

  test('a long pipeline is fully answered with short turns', async () => {
    await withServer({ limits: { commandsPerTurnMax: 7 } }, async ({ connect }) => {
      const client = await connect()
      const commands = Array.from({ length: 300 }, (_, i) => encode(['ECHO', i]))
      const expected = Array.from({ length: 300 }, (_, i) => `$${String(i).length}\r\n${i}\r\n`)
      assert.equal(await client.say(commands.join(''), 1000), expected.join(''))
    })
  })

  test('a slow reader gets backpressure, and eventually every reply', async () => {
    await withServer(
      { windowBytes: 2000, limits: { outputPauseBytes: 5000 } },
      async ({ connect, pass, server, store }) => {
        const client = await connect()
        await client.call('SET', 'a', 'x'.repeat(1000))
        client.received = ''
        client.connection.pause()
        const before = server.stats.commandsProcessed
        client.send(encode(['GET', 'a']).repeat(500))
        await pass(2000)
        const whileSlow = server.stats.commandsProcessed - before
        assert.ok(whileSlow < 20, `${whileSlow} commands ran for a client that does not read`)
        client.connection.resume()
        await pass(20_000)
        assert.equal(server.stats.commandsProcessed - before, 500)
        assert.equal(client.received, `$1000\r\n${'x'.repeat(1000)}\r\n`.repeat(500))
        assert.equal(store.stats().writesWaiting, 0)
      },
    )
  })

  test('a pipeline is taken whole before any reply is read, up to the limit on buffered input', async () => {
    const limits = { outputPauseBytes: 5000, outputBytesMax: 300_000 }
    await withServer({ windowBytes: 2000, limits }, async ({ connect, pass }) => {
      const client = await connect()
      const value = 'x'.repeat(1000)
      const pairs = (encode(['SET', 'a', value]) + encode(['GET', 'a'])).repeat(200)
      client.connection.pause()
      client.send(pairs)
      await pass(5000)
      assert.equal(client.connection.pendingBytes, 0)
      client.send(pairs)
      await pass(5000)
      assert.ok(client.connection.pendingBytes > 0)
      client.connection.resume()
      await pass(20_000)
      assert.ok(client.received === `+OK\r\n$1000\r\n${value}\r\n`.repeat(400))
    })
  })

  test('a reply over the output limit closes only that connection', async () => {
    const limits = { outputBytesMax: 200_000, outputPauseBytes: 100_000 }
    await withServer({ limits }, async ({ connect, pass, server, log }) => {
      const [reader, other] = [await connect(), await connect()]
      await reader.say(encode(['SET', 'a', 'x'.repeat(50_000)]), 1000)
      reader.connection.pause()
      reader.send(encode(['MGET', ...Array<string>(20).fill('a')]))
      await pass(100)
      reader.connection.resume()
      await pass(1000)
      assert.ok(reader.isClosed)
      assert.equal(server.stats.connectionsCut, 1)
      assert.equal(log.filter(({ level }) => level === 'warn').length, 1)
      assert.equal(await other.call('PING'), '+PONG\r\n')
    })
  })

  test('a key list over the reply limit gets an error that suggests a remedy, and the connection stays open', async () => {
    const limits = { outputBytesMax: 200_000, outputPauseBytes: 100_000 }
    await withServer({ limits }, async ({ connect, server }) => {
      const client = await connect()
      for (let i = 0; i < 100; i++) await client.call('SET', 'k'.repeat(4000) + i, '')
      assert.match(await client.call('KEYS', '*'), /^-ERR the matching keys exceed the reply limit .*use SCAN\r\n$/)
      assert.match(await client.call('SCAN', 0, 'COUNT', 1000), /^-ERR the matching keys .*smaller COUNT\r\n$/)
      assert.match(await client.call('SCAN', 0), /^\*2\r\n\$16\r\n\d{16}\r\n\*10\r\n/)
      assert.equal(server.stats.connectionsCut, 0)
    })
  })

  test("the total size of all clients' requests is limited", async () => {
    const limits = {
      bulkBytesMax: 1_000_000,
      frameBytesMax: 1_000_000,
      outputBytesMax: 1_000_000,
      outputPauseBytes: 1000,
      buffersBytesMax: 2_000_000,
    }
    await withServer({ limits }, async ({ connect, pass, server }) => {
      const clients = []
      for (let i = 0; i < 10; i++) clients.push(await connect())
      for (const client of clients) client.send(`*2\r\n$4\r\nECHO\r\n$900000\r\n${'x'.repeat(890_000)}`)
      await pass(20_000)
      const cut = clients.filter(({ isClosed }) => isClosed).length
      assert.ok(cut >= 7 && cut < 10, `${cut} were cut`)
      assert.equal(server.stats.connectionsCut, cut)
      for (const client of clients) client.connection.destroy()
      await pass(100)
      assert.equal(await (await connect()).call('PING'), '+PONG\r\n')
    })
  })

  test('the idle timeout closes an idle connection but not a busy one', async () => {
    await withServer({ limits: { idleTimeoutMs: 10_000 } }, async ({ connect, pass }) => {
      const [idle, busy] = [await connect(), await connect()]
      for (let i = 0; i < 4; i++) {
        await pass(3000)
        assert.equal(await busy.call('PING'), '+PONG\r\n')
      }
      assert.ok(idle.isClosed)
      assert.ok(!busy.isClosed)
    })
  })

  test('a client that disconnects in the middle of its replies affects no other', async () => {
    await withServer({ windowBytes: 1000 }, async ({ connect, network, pass, server }) => {
      const [leaver, stayer] = [await connect('leaver'), await connect('stayer')]
      await stayer.call('SET', 'a', 'x'.repeat(5000))
      leaver.send(encode(['GET', 'a']).repeat(50))
      await pass(5)
      network.cut('leaver')
      await pass(100)
      assert.equal(server.connections, 1)
      assert.equal(await stayer.say(encode(['GET', 'a']), 1000), `$5000\r\n${'x'.repeat(5000)}\r\n`)
    })
  })

  test('CLIENT REPLY suppresses replies', async () => {
    await withServer({}, async ({ connect }) => {
      const client = await connect()
      const ping = encode(['PING'])
      assert.equal(
        await client.say(`${encode(['CLIENT', 'REPLY', 'SKIP'])}${ping}${encode(['ECHO', 'a'])}`),
        '$1\r\na\r\n',
      )
      assert.equal(await client.say(`${encode(['CLIENT', 'REPLY', 'OFF'])}${ping}${encode(['NOSUCH'])}`), '')
      assert.equal(await client.say(`${encode(['CLIENT', 'REPLY', 'ON'])}${ping}`), '+OK\r\n+PONG\r\n')
    })
  })

  test('CLIENT KILL closes another connection, or this one after its reply', async () => {
    await withServer({}, async ({ connect, pass }) => {
      const [killer, victim] = [await connect(), await connect()]
      const id = (await victim.call('CLIENT', 'ID')).slice(1, -2)
      assert.equal(await killer.call('CLIENT', 'KILL', 'ID', id), ':1\r\n')
      await pass(100)
      assert.ok(victim.isClosed)
      assert.equal(await killer.call('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'no'), ':1\r\n')
      await pass(100)
      assert.ok(killer.isClosed)
    })
  })

  test('HELLO changes the protocol in the middle of a pipeline, and RESET restores it', async () => {
    await withServer({}, async ({ connect }) => {
      const client = await connect()
      const get = encode(['GET', 'nokey'])
      const said = await client.say(`${get}${encode(['HELLO', 3])}${get}${encode(['RESET'])}${get}`)
      assert.ok(said.startsWith('$-1\r\n%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n'), said)
      assert.ok(said.endsWith('_\r\n+RESET\r\n$-1\r\n'), said)
    })
  })

  test('garbage input affects only the connections that sent it', async () => {
    await withServer({}, async ({ connect, pass, server }) => {
      const random = new Random(seed)
      const steady = await connect()
      const commands = [...allCommands().keys()].filter((name) => name !== 'quit')
      const words = [
        'a',
        'b',
        '0',
        '-1',
        'EX',
        'NX',
        'COUNT',
        'ID',
        '9223372036854775807',
        '1e400',
        '\r\n',
        '\xff',
        'GET',
      ]
      for (let round = 0; round < 60; round++) {
        const client = await connect()
        for (let i = 0; i < 8; i++) {
          const args = Array.from({ length: random.below(5) }, () => random.pick(words))
          const valid = encode([random.pick(commands), ...args])
          const noise = Buffer.from(random.bytes(random.between(1, 60))).toString('latin1')
          client.send(
            random.chance(4) ? noise : valid.slice(0, random.chance(8) ? random.below(valid.length) : undefined),
          )
        }
        await pass(50)
        client.connection.destroy()
        assert.equal(await steady.call('ECHO', round), `$${String(round).length}\r\n${round}\r\n`)
      }
      await pass(100)
      assert.equal(server.connections, 1)
    })
  })

  test('shutdown answers the commands already received, then closes', async () => {
    const setup = await startTestServer({ seed, limits: { commandsPerTurnMax: 5 } })
    const client = await setup.connect()
    client.send(encode(['INCR', 'a']).repeat(100))
    // Wait until some of the commands have run.
    while (setup.server.stats.commandsProcessed < 10) await setup.pass(0.01)
    const ran = setup.server.stats.commandsProcessed
    assert.ok(ran < 100)
    await setup.close()
    const replies = client.received.split('\r\n').length - 1
    assert.ok(replies >= ran, `${replies} replies to at least ${ran} commands`)
    assert.equal(replies, setup.server.stats.commandsProcessed)
    assert.ok(client.isClosed)
  })

  test('shutdown disconnects a client that does not read its replies at the deadline', async () => {
    const setup = await startTestServer({ seed, windowBytes: 1000 })
    const client = await setup.connect()
    await client.call('SET', 'a', 'x'.repeat(10_000))
    client.connection.pause()
    client.send(encode(['GET', 'a']))
    await setup.pass(100)
    let isClosed = false
    const closing = setup.server.close(500).then(() => {
      isClosed = true
    })
    await setup.pass(400)
    assert.equal(isClosed, false)
    await setup.pass(200)
    await closing
    assert.equal(setup.server.connections, 0)
    await setup.store.close()
  })
})

describe('the listening address', () => {
  test('loopback addresses are recognized', () => {
    for (const host of ['127.0.0.1', '127.1.2.3', '::1', 'localhost']) assert.ok(isLoopback(host), host)
    for (const host of ['0.0.0.0', '::', '10.0.0.1', '127.0.0.1.example.org', 'example.org', '']) {
      assert.ok(!isLoopback(host), host)
    }
  })

  test('a non-loopback address is rejected with a coded error while there is no password', async () => {
    await withServer({}, async ({ store }) => {
      const clock = new SimulatedClock()
      const refused = await startRedis({
        owner: store.owner,
        network: new SimulatedNetwork({ clock, seed }),
        clock,
        host: '0.0.0.0',
        port: 0,
        info: () => ({ version: '', store: store.stats() }),
      }).catch((error: unknown) => error)
      assert.ok(hasCode(refused, 'redis.not_loopback'), String(refused))
      assert.match(String(refused), /0\.0\.0\.0.*requirepass/)
    })
  })

  test('remote clients may connect only while a password is set', async () => {
    const strangers: string[] = []
    let login = '>sesame'
    const file = { path: 'users.acl', read: () => `user default on ${login} ~* +@all` }
    await withServer({ host: '0.0.0.0', access: { file } }, async ({ connect, pass }) => {
      const far = await connect('far')
      assert.match(await far.call('PING'), /^-NOAUTH/)
      assert.equal(await far.call('AUTH', 'sesame'), '+OK\r\n')
      login = 'nopass'
      assert.equal(await far.call('ACL', 'LOAD'), '+OK\r\n')
      const stranger = await connect('stranger')
      await pass(100)
      strangers.push(stranger.received)
      assert.equal(await far.call('CONFIG', 'SET', 'protected-mode', 'no'), '+OK\r\n')
      const again = await connect('stranger')
      assert.equal(await again.call('PING'), '+PONG\r\n')
    })
    assert.match(strangers.join(), /^-DENIED .*protected mode.*\r\n$/)
  })

  test('inconsistent limits are rejected, and every problem is reported', async () => {
    await withServer({}, async ({ store }) => {
      const clock = new SimulatedClock()
      const refused = await startRedis({
        owner: store.owner,
        network: new SimulatedNetwork({ clock, seed }),
        clock,
        port: 0,
        limits: { outputBytesMax: 2000, outputPauseBytes: 3000, bulkBytesMax: 5000, frameBytesMax: 4000 },
        info: () => ({ version: '', store: store.stats() }),
      }).catch((error: unknown) => error)
      assert.ok(hasCode(refused, 'config.invalid'), String(refused))
      assert.match(String(refused), /bulkBytesMax.*outputPauseBytes/)
    })
  })
})
