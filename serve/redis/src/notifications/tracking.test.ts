/** CLIENT TRACKING: which clients get which invalidations. Behaviour matches Redis 7.0.15 unless a test says otherwise. */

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

const invalidation = (...keys: string[]): string =>
  `>2\r\n$10\r\ninvalidate\r\n*${keys.length}\r\n${keys.map((key) => `$${key.length}\r\n${key}\r\n`).join('')}`
const fullInvalidation = '>2\r\n$10\r\ninvalidate\r\n_\r\n'

/** Returns what a client receives while `act` runs. */
async function heard(client: TestClient, act: () => unknown): Promise<string> {
  client.received = ''
  await act()
  await setup.pass(100)
  return client.received
}

async function track(...options: string[]): Promise<void> {
  assert.equal(await reader.call('CLIENT', 'TRACKING', 'ON', ...options), '+OK\r\n')
}

describe('a client that has read a key', () => {
  test('is notified of one change, and of the next only after reading the key again', async () => {
    await track()
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 1)), invalidation('k'))
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), '')
    await reader.call('MGET', 'k', 'l')
    assert.equal(
      await heard(reader, () => other.call('MSET', 'k', 3, 'l', 3, 'm', 3)),
      invalidation('k') + invalidation('l'),
    )
    await reader.call('GET', 'k')
    assert.equal(await reader.call('SET', 'k', 4), `+OK\r\n${invalidation('k')}`)
  })

  test('is not notified of a change that it has already seen', async () => {
    await track()
    assert.equal(await reader.say(encode(['SET', 'k', 1]) + encode(['GET', 'k'])), '+OK\r\n$1\r\n1\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), invalidation('k'))
    // A write after the read is a separate change, even if it could have joined the previous batch.
    const commands = [encode(['RPUSH', 'l', 'a']), encode(['LLEN', 'l']), encode(['RPUSH', 'l', 'b'])]
    assert.equal(await reader.say(commands.join('')), `:1\r\n:1\r\n:2\r\n${invalidation('l')}`)
  })

  test('is still notified after reading the same key name in another database', async () => {
    await track()
    await reader.call('GET', 'k')
    const hold = setup.disk.holdSyncs()
    other.send(encode(['SET', 'k', 1]))
    await setup.pass(10)
    reader.send(encode(['SELECT', 1]) + encode(['GET', 'k']))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `+OK\r\n_\r\n${invalidation('k')}`)
  })

  test('is notified of changes within a collection, in a transaction and in a script', async () => {
    await other.call('HSET', 'h', 'f', 1)
    await track()
    await reader.call('HGET', 'h', 'f')
    assert.equal(await heard(reader, () => other.call('HSET', 'h', 'f', 2)), invalidation('h'))
    await reader.call('MULTI')
    await reader.call('HGETALL', 'h')
    await reader.call('EXEC')
    assert.equal(
      await heard(reader, () => other.call('EVAL', 'redis.call("HDEL", KEYS[1], "f")', 1, 'h')),
      invalidation('h'),
    )
    await reader.call('EVAL', 'return redis.call("HGET", KEYS[1], "f")', 1, 'h')
    assert.equal(await heard(reader, () => other.call('HSET', 'h', 'f', 3)), invalidation('h'))
  })

  test('is notified of expiry, and of writes by the embedding process', async () => {
    await track()
    await other.call('SET', 'k', 1, 'PX', 1000)
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => setup.pass(5000)), invalidation('k'))
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => void setup.store.put('k', 'embedded')), invalidation('k'))
  })

  test('gets a full invalidation when databases are flushed or swapped', async () => {
    await track()
    for (const command of [['FLUSHALL'], ['FLUSHDB', 'ASYNC'], ['SWAPDB', 0, 1]]) {
      await other.call('SET', 'k', 1)
      await reader.call('GET', 'k')
      assert.equal(await heard(reader, () => other.call(...(command as [string]))), fullInvalidation, String(command))
      assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), '')
      await reader.call('GET', 'k')
      assert.equal(await heard(reader, () => other.call('SET', 'k', 3)), invalidation('k'))
    }
  })

  test('gets a full invalidation when a burst of changes ends the store watch', async () => {
    await track()
    await reader.call('GET', 'k')
    const large = new Uint8Array(1024 * 1024)
    const many = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) void setup.store.put('large', large)
    }
    assert.equal(await heard(reader, many), fullInvalidation)
    await reader.call('GET', 'k')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 1)), invalidation('k'))
  })

  test('is notified when a full table evicts its oldest keys', async () => {
    await track()
    const keys = Array.from({ length: 30 }, (_, i) => `key:${String(i).padStart(2, '0')}`)
    const first = await heard(reader, async () => {
      for (const key of keys) await reader.call('GET', key)
    })
    assert.match(first, /invalidate/)
    assert.match(await other.call('INFO', 'stats'), /tracking_total_keys:13\r\ntracking_total_items:13\r\n/)
    assert.equal(await heard(reader, () => other.call('SET', 'key:00', 1)), '')
    assert.equal(await heard(reader, () => other.call('SET', 'key:29', 1)), invalidation('key:29'))
  })

  test('selects tracking for one command or transaction with OPTIN and OPTOUT', async () => {
    const change = (): Promise<string> => other.call('MSET', 'a', 1, 'b', 1, 'c', 1)
    await track('OPTIN')
    await reader.call('GET', 'a')
    await reader.call('CLIENT', 'CACHING', 'YES')
    await reader.call('GET', 'b')
    await reader.call('GET', 'c')
    assert.equal(await heard(reader, change), invalidation('b'))
    await reader.call('CLIENT', 'CACHING', 'YES')
    await reader.call('MULTI')
    await reader.call('GET', 'a')
    await reader.call('GET', 'b')
    await reader.call('EXEC')
    await reader.call('GET', 'c')
    assert.equal(await heard(reader, change), invalidation('a') + invalidation('b'))
    await reader.call('CLIENT', 'TRACKING', 'OFF')
    await track('OPTOUT')
    await reader.call('CLIENT', 'CACHING', 'NO')
    // CLIENT CACHING applies to the next command even if that command is rejected.
    await reader.call('GET')
    await reader.call('GET', 'a')
    await reader.call('CLIENT', 'CACHING', 'NO')
    await reader.call('GET', 'b')
    assert.equal(await heard(reader, change), invalidation('a'))
  })

  test('is notified of all changes except its own with NOLOOP', async () => {
    await track('NOLOOP')
    await reader.call('GET', 'k')
    assert.equal(await reader.call('SET', 'k', 1), '+OK\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'k', 2)), invalidation('k'))
    await reader.call('GET', 'k')
    for (let i = 0; i < 20; i++) {
      await reader.call('MGET', 'k', 'l')
      // While a sync is in progress, writes within one millisecond join one batch where possible.
      const hold = setup.disk.holdSyncs()
      await other.call('SET', 'm', 1)
      reader.send(encode(['SET', 'k', 3]))
      other.send(encode(['SET', 'l', 1]))
      await setup.pass(10)
      assert.equal(await heard(reader, () => hold.release()), `+OK\r\n${invalidation('l')}`, `round ${i}`)
    }
  })

  test("is notified of other clients' changes made before it enabled NOLOOP", async () => {
    await track()
    await reader.call('GET', 'k')
    const hold = setup.disk.holdSyncs()
    await other.call('SET', 'k', 1)
    reader.send(encode(['CLIENT', 'TRACKING', 'ON', 'NOLOOP']))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `+OK\r\n${invalidation('k')}`)
  })

  test("is notified with NOLOOP of another client's change just before its own", async () => {
    await track('NOLOOP')
    await reader.call('HGETALL', 'h')
    const hold = setup.disk.holdSyncs()
    await other.call('SET', 'm', 1)
    // Both changes become visible together, after the next sync.
    other.send(encode(['HSET', 'h', 'b', 1]))
    await setup.pass(10)
    reader.send(encode(['HSET', 'h', 'c', 1]))
    await setup.pass(10)
    assert.equal(await heard(reader, () => hold.release()), `:1\r\n${invalidation('h')}`)
  })

  test('is not notified after it turns tracking off', async () => {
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

for (const mode of [[], ['BCAST']]) {
  test(`a client's own write is invalidated before its next reply: TRACKING ON ${mode}`, async () => {
    await track(...mode)
    for (const [commands, expected] of [
      [[['SET', 'k', 1]], `+OK\r\n${invalidation('k')}`],
      [[['SETNX', 'k', 2]], ':0\r\n'],
      [[['MULTI'], ['DEL', 'k'], ['EXEC']], `+OK\r\n+QUEUED\r\n*1\r\n:1\r\n${invalidation('k')}`],
      [[['EVAL', 'return redis.call("HSET", "k", "f", 1)', 0]], `:1\r\n${invalidation('k')}`],
      [[['FLUSHDB']], `+OK\r\n${fullInvalidation}`],
    ] as const) {
      await reader.call('EXISTS', 'k')
      assert.equal(await reader.say(commands.map(encode).join('') + encode(['PING'])), `${expected}+PONG\r\n`)
    }
  })
}

describe('BCAST', () => {
  test('reports every key with a matching prefix, whether read or not', async () => {
    await track('BCAST', 'PREFIX', 'a', 'PREFIX', 'b', 'NOLOOP')
    assert.equal(
      await heard(reader, () => other.call('MSET', 'a1', 1, 'c1', 1, 'b1', 1)),
      invalidation('a1') + invalidation('b1'),
    )
    assert.equal(await reader.call('SET', 'a1', 2), '+OK\r\n')
    assert.equal(await heard(reader, () => other.call('SET', 'a1', 3)), invalidation('a1'))
    assert.equal(await heard(reader, () => other.call('FLUSHALL')), fullInvalidation)
  })

  test('requires read access to all keys, for as long as it is on', async () => {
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

test('an evicted key is invalidated', async () => {
  const cached = await startTestServer()
  const [client, writer] = [await cached.connect(), await cached.connect()]
  await client.call('HELLO', 3)
  await client.call('CLIENT', 'TRACKING', 'ON')
  await client.call('CONFIG', 'SET', 'maxmemory', '100000', 'maxmemory-policy', 'allkeys-lru')
  await writer.call('SET', 'first', 'x'.repeat(50_000))
  await client.call('STRLEN', 'first')
  client.received = ''
  for (let i = 0; i < 5; i++) await writer.call('SET', `k${i}`, 'x'.repeat(50_000))
  assert.equal(client.received, invalidation('first'))
  await cached.close()
})

for (const [what, by, answer] of [
  ['its own write', [['SET', 'large', 'x'.repeat(50_000)]], '+OK\r\n'],
  // An eviction caused by lowering the limit may share a batch with the previous write.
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
  test(`a NOLOOP client is notified when ${what} evicts a key that it has read`, async () => {
    const cached = await startTestServer()
    const client = await cached.connect()
    await client.call('HELLO', 3)
    await client.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')
    await client.call('CONFIG', 'SET', 'maxmemory', '100000', 'maxmemory-policy', 'allkeys-lru')
    await client.call('SET', 'read', 'x'.repeat(50_000))
    await client.call('STRLEN', 'read')
    assert.equal(await client.say(by.map(encode).join('')), answer + invalidation('read'))
    await cached.close()
  })
}

test('REDIRECT sends invalidations to another connection, as channel messages in RESP2', async () => {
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

test('conflicting options are rejected, as is CACHING without OPTIN or OPTOUT', async () => {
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

test('tracking is rejected with several shards', async () => {
  const workers = await startTestWorkers({ workers: 2 })
  const client = await workers.connect(0)
  assert.match(await client.call('CLIENT', 'TRACKING', 'ON'), /^-ERR CLIENT TRACKING is not possible with several/)
  assert.equal(await client.call('CLIENT', 'TRACKING', 'OFF'), '+OK\r\n')
  await workers.close()
})
