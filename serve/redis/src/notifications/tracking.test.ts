/** CLIENT TRACKING: who is told of which keys, as Redis 7.0.15 does it unless a test says otherwise. */

import assert from 'node:assert/strict'
import { after, before, beforeEach, describe, test } from 'node:test'
import { encode, startTestServer, type TestClient, type TestServer } from '../server/server-suite.ts'
import { startTestWorkers } from '../workers/workers-suite.ts'

let setup: TestServer
let reader: TestClient
let other: TestClient
before(async () => {
  setup = await startTestServer({ limits: { trackingBytesMax: 2048 } })
  reader = await setup.connect()
  other = await setup.connect()
})
beforeEach(async () => {
  await other.call('FLUSHALL')
  await reader.call('RESET')
  await reader.call('HELLO', 3)
})
after(() => setup.close())

const told = (...keys: string[]): string =>
  `>2\r\n$10\r\ninvalidate\r\n*${keys.length}\r\n${keys.map((key) => `$${key.length}\r\n${key}\r\n`).join('')}`
const toldAll = '>2\r\n$10\r\ninvalidate\r\n_\r\n'

/** What a client hears while somebody does something. */
async function heard(client: TestClient, act: () => unknown): Promise<string> {
  client.received = ''
  await act()
  await setup.pass(100)
  return client.received
}

async function track(...options: string[]): Promise<void> {
  assert.equal(await reader.call('CLIENT', 'TRACKING', 'ON', ...options), '+OK\r\n')
}

describe('who has read a key', () => {
  test('is told once when it changes, and again only when it has read it again', async () => {
    await track()
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 1)), told('k'))
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), '')
    await reader.call('MGET', 'k', 'l')
    assert.equal(await heard(reader, () => other.call('MSET', 'k', 3, 'l', 3, 'm', 3)), told('k') + told('l'))
    await reader.call('GET', 'k')
    assert.equal(await reader.call('SET', 'k', 4), `+OK\r\n${told('k')}`)
  })

  test('is not told of what it has seen already', async () => {
    await track()
    assert.equal(await reader.say(encode(['SET', 'k', 1]) + encode(['GET', 'k'])), '+OK\r\n$1\r\n1\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), told('k'))
    // What comes behind the read is a change of its own, also where it could join the one before.
    const commands = [encode(['RPUSH', 'l', 'a']), encode(['LLEN', 'l']), encode(['RPUSH', 'l', 'b'])]
    assert.equal(await reader.say(commands.join('')), `:1\r\n:1\r\n:2\r\n${told('l')}`)
  })

  test('has not seen it by reading a key of the same name in another database', async () => {
    await track()
    await reader.call('GET', 'k')
    const hold = setup.disk.holdSyncs()
    other.send(encode(['SET', 'k', 1]))
    await setup.pass(10)
    reader.send(encode(['SELECT', 1]) + encode(['GET', 'k']))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `+OK\r\n_\r\n${told('k')}`)
  })

  test('is told of changes within a collection, in a transaction and in a script', async () => {
    await other.call('HSET', 'h', 'f', 1)
    await track()
    await reader.call('HGET', 'h', 'f')
    assert.equal(await heard(reader, () => other.call('HSET', 'h', 'f', 2)), told('h'))
    await reader.call('MULTI')
    await reader.call('HGETALL', 'h')
    await reader.call('EXEC')
    assert.equal(await heard(reader, () => other.call('EVAL', 'redis.call("HDEL", KEYS[1], "f")', 1, 'h')), told('h'))
    await reader.call('EVAL', 'return redis.call("HGET", KEYS[1], "f")', 1, 'h')
    assert.equal(await heard(reader, () => other.call('HSET', 'h', 'f', 3)), told('h'))
  })

  test('is told of what no command did: the end of its time, and changes by the process that has the store', async () => {
    await track()
    await other.call('SET', 'k', 1, 'PX', 1000)
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => setup.pass(5000)), told('k'))
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => void setup.store.put('k', 'embedded')), told('k'))
  })

  test('is told that anything may have changed where databases are emptied or exchanged', async () => {
    await track()
    for (const command of [['FLUSHALL'], ['FLUSHDB', 'ASYNC'], ['SWAPDB', 0, 1]]) {
      await other.call('SET', 'k', 1)
      await reader.call('GET', 'k')
      assert.equal(await heard(reader, () => other.call(...(command as [string]))), toldAll, String(command))
      assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), '')
      await reader.call('GET', 'k')
      assert.equal(await heard(reader, () => other.call('SET', 'k', 3)), told('k'))
    }
  })

  test('is told that anything may have changed where so much did at once that a watch gives up', async () => {
    await track()
    await reader.call('GET', 'k')
    const large = new Uint8Array(1024 * 1024)
    const many = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) void setup.store.put('large', large)
    }
    assert.equal(await heard(reader, many), toldAll)
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 1)), told('k'))
  })

  test('is told of the keys that stood longest in a table that is full', async () => {
    await track()
    const keys = Array.from({ length: 30 }, (_, i) => `key:${String(i).padStart(2, '0')}`)
    const first = await heard(reader, async () => {
      for (const key of keys) await reader.call('GET', key)
    })
    assert.match(first, /invalidate/)
    assert.match(await other.call('INFO', 'stats'), /tracking_total_keys:13\r\ntracking_total_items:13\r\n/)
    assert.equal(await heard(reader, () => other.call('SET', 'key:00', 1)), '')
    assert.equal(await heard(reader, () => other.call('SET', 'key:29', 1)), told('key:29'))
  })

  test('chooses with OPTIN and OPTOUT, for one command or transaction', async () => {
    const change = (): Promise<string> => other.call('MSET', 'a', 1, 'b', 1, 'c', 1)
    await track('OPTIN')
    await reader.call('GET', 'a')
    await reader.call('CLIENT', 'CACHING', 'YES')
    await reader.call('GET', 'b')
    await reader.call('GET', 'c')
    assert.equal(await heard(reader, change), told('b'))
    await reader.call('CLIENT', 'CACHING', 'YES')
    await reader.call('MULTI')
    await reader.call('GET', 'a')
    await reader.call('GET', 'b')
    await reader.call('EXEC')
    await reader.call('GET', 'c')
    assert.equal(await heard(reader, change), told('a') + told('b'))
    await reader.call('CLIENT', 'TRACKING', 'OFF')
    await track('OPTOUT')
    await reader.call('CLIENT', 'CACHING', 'NO')
    // A command that is refused is the next one, too.
    await reader.call('GET')
    await reader.call('GET', 'a')
    await reader.call('CLIENT', 'CACHING', 'NO')
    await reader.call('GET', 'b')
    assert.equal(await heard(reader, change), told('a'))
  })

  test('is not told of its own changes with NOLOOP, but of all others', async () => {
    await track('NOLOOP')
    await reader.call('GET', 'k')
    assert.equal(await reader.call('SET', 'k', 1), '+OK\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), told('k'))
    await reader.call('GET', 'k')
    for (let i = 0; i < 20; i++) {
      await reader.call('MGET', 'k', 'l')
      // While the disk syncs, what is written within a millisecond becomes one batch if it can.
      const hold = setup.disk.holdSyncs()
      await other.call('SET', 'm', 1)
      reader.send(encode(['SET', 'k', 3]))
      other.send(encode(['SET', 'l', 1]))
      await setup.pass(10)
      assert.equal(await heard(reader, () => hold.release()), `+OK\r\n${told('l')}`, `round ${i}`)
    }
  })

  test('is told of what others did before it asked for NOLOOP', async () => {
    await track()
    await reader.call('GET', 'k')
    const hold = setup.disk.holdSyncs()
    await other.call('SET', 'k', 1)
    reader.send(encode(['CLIENT', 'TRACKING', 'ON', 'NOLOOP']))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `+OK\r\n${told('k')}`)
  })

  test('is told with NOLOOP of what others did right before its own change', async () => {
    await track('NOLOOP')
    await reader.call('HGETALL', 'h')
    const hold = setup.disk.holdSyncs()
    await other.call('SET', 'm', 1)
    // Both are published at once, with the next sync.
    other.send(encode(['HSET', 'h', 'b', 1]))
    await setup.pass(10)
    reader.send(encode(['HSET', 'h', 'c', 1]))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `:1\r\n${told('h')}`)
  })

  test('is told no more once it tracks no more', async () => {
    for (const end of [['CLIENT', 'TRACKING', 'OFF'], ['RESET']]) {
      await track()
      await reader.call('GET', 'k')
      await reader.call(...end)
      await reader.call('HELLO', 3)
      assert.equal(await heard(reader, () => other.call('SET', 'k', 1)), '')
      assert.match(await reader.call('CLIENT', 'TRACKINGINFO'), /~1\r\n\$3\r\noff\r\n/)
    }
  })
})

describe('BCAST', () => {
  test('tells of all keys with the prefixes, read or not', async () => {
    await track('BCAST', 'PREFIX', 'a', 'PREFIX', 'b', 'NOLOOP')
    assert.equal(await heard(reader, () => other.call('MSET', 'a1', 1, 'c1', 1, 'b1', 1)), told('a1') + told('b1'))
    assert.equal(await reader.call('SET', 'a1', 2), '+OK\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'a1', 3)), told('a1'))
    assert.equal(await heard(reader, () => other.call('FLUSHALL')), toldAll)
  })

  test('is for users who may read every key, as long as they may', async () => {
    await other.call('ACL', 'SETUSER', 'eve', 'on', '>pw', '+@all', '~a*')
    const eve = await setup.connect()
    await eve.call('HELLO', 3, 'AUTH', 'eve', 'pw')
    assert.match(await eve.call('CLIENT', 'TRACKING', 'ON', 'BCAST', 'PREFIX', 'a'), /^-NOPERM/)
    await other.call('ACL', 'SETUSER', 'eve', 'allkeys')
    assert.equal(await eve.call('CLIENT', 'TRACKING', 'ON', 'BCAST'), '+OK\r\n')
    await other.call('ACL', 'SETUSER', 'eve', 'resetkeys')
    await setup.pass(10)
    assert.ok(eve.isClosed)
  })
})

test('a key that a cache gives up for others is told as one that has changed', async () => {
  const cached = await startTestServer()
  const [client, writer] = [await cached.connect(), await cached.connect()]
  await client.call('HELLO', 3)
  await client.call('CLIENT', 'TRACKING', 'ON')
  await client.call('CONFIG', 'SET', 'maxmemory', '100000', 'maxmemory-policy', 'allkeys-lru')
  await writer.call('SET', 'first', 'x'.repeat(50_000))
  await client.call('STRLEN', 'first')
  client.received = ''
  for (let i = 0; i < 5; i++) await writer.call('SET', `k${i}`, 'x'.repeat(50_000))
  assert.equal(client.received, told('first'))
  await cached.close()
})

for (const [what, by, answer] of [
  ['its own writes', [['SET', 'large', 'x'.repeat(50_000)]], '+OK\r\n'],
  // What goes at once may be added to the batch before it.
  [
    'a lower limit',
    [
      ['SET', 'small', ''],
      ['STRLEN', 'read'],
      ['CONFIG', 'SET', 'maxmemory', '10000'],
    ],
    '+OK\r\n:50000\r\n+OK\r\n',
  ],
] as const) {
  test(`a client with NOLOOP is told of what it has read and ${what} made a cache give up`, async () => {
    const cached = await startTestServer()
    const client = await cached.connect()
    await client.call('HELLO', 3)
    await client.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')
    await client.call('CONFIG', 'SET', 'maxmemory', '100000', 'maxmemory-policy', 'allkeys-lru')
    await client.call('SET', 'read', 'x'.repeat(50_000))
    await client.call('STRLEN', 'read')
    assert.equal(await client.say(by.map(encode).join('')), answer + told('read'))
    await cached.close()
  })
}

test('another connection is told in the place of the one that reads; with RESP2 as by a channel', async () => {
  const receiver = await setup.connect()
  const id = (await receiver.call('CLIENT', 'ID')).slice(1, -2)
  await track('REDIRECT', id)
  assert.equal(await reader.call('CLIENT', 'GETREDIR'), `:${id}\r\n`)
  await reader.call('GET', 'k')
  assert.equal(await heard(receiver, () => other.call('SET', 'k', 1)), '')
  await receiver.call('SUBSCRIBE', '__redis__:invalidate')
  await reader.call('GET', 'k')
  assert.equal(
    await heard(receiver, () => other.call('SET', 'k', 2)),
    '*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n',
  )
  await reader.call('GET', 'k')
  receiver.connection.destroy()
  await setup.pass(100)
  assert.equal(await heard(reader, () => other.call('SET', 'k', 3)), `>2\r\n$21\r\ntracking-redir-broken\r\n:${id}\r\n`)
  assert.match(await reader.call('CLIENT', 'TRACKINGINFO'), /broken_redirect/)
})

test('options that contradict each other are refused, and CACHING where nothing is chosen', async () => {
  const refused = async (text: RegExp, ...options: string[]): Promise<void> =>
    assert.match(await reader.call('CLIENT', ...options), text, options.join(' '))
  await refused(/^-ERR CLIENT CACHING can be called only/, 'CACHING', 'YES')
  await refused(/^-ERR syntax error/, 'TRACKING', 'MAYBE')
  await refused(/^-ERR syntax error/, 'TRACKING', 'ON', 'PREFIX')
  await refused(/^-ERR PREFIX option requires BCAST/, 'TRACKING', 'ON', 'PREFIX', 'a')
  await refused(/^-ERR OPTIN and OPTOUT are not compatible/, 'TRACKING', 'ON', 'BCAST', 'OPTIN')
  await refused(/^-ERR You can't specify both OPTIN/, 'TRACKING', 'ON', 'OPTIN', 'OPTOUT')
  await refused(/^-ERR The client ID you want redirect to does not exist/, 'TRACKING', 'ON', 'REDIRECT', '99999')
  const ab = ['BCAST', 'PREFIX', 'a', 'PREFIX', 'ab']
  await refused(/^-ERR Prefix 'a' overlaps with another provided prefix 'ab'\./, 'TRACKING', 'ON', ...ab)
  await track('BCAST', 'PREFIX', 'a')
  await refused(/^-ERR Prefix 'ax' overlaps with an existing prefix 'a'\./, 'TRACKING', 'ON', 'BCAST', 'PREFIX', 'ax')
  await refused(/^-ERR You can't switch BCAST mode on\/off/, 'TRACKING', 'ON')
  await reader.call('CLIENT', 'TRACKING', 'OFF')
  await track('OPTIN')
  await refused(/^-ERR You can't switch OPTIN\/OPTOUT/, 'TRACKING', 'ON', 'OPTOUT')
  await refused(/^-ERR CLIENT CACHING NO is only valid/, 'CACHING', 'NO')
})

test('with several shards nothing is tracked, and who asks learns it', async () => {
  const workers = await startTestWorkers({ workers: 2 })
  const client = await workers.connect(0)
  assert.match(await client.call('CLIENT', 'TRACKING', 'ON'), /^-ERR CLIENT TRACKING is not possible with several/)
  assert.equal(await client.call('CLIENT', 'TRACKING', 'OFF'), '+OK\r\n')
  await workers.close()
})
