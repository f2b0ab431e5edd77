/** Commands across workers: routing, reply order and rejected commands. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'
import { encode, type TestClient } from '../server/server-suite.ts'
import { startTestWorkers, type TestWorkers, type TestWorkersOptions } from './workers-suite.ts'

async function withWorkers(
  options: TestWorkersOptions,
  run: (workers: TestWorkers, client: TestClient) => Promise<void>,
): Promise<void> {
  const workers = await startTestWorkers(options)
  const client = await workers.connect(0)
  await run(workers, client)
  await workers.close()
}

test('a key is stored on the shard of its slot, whichever worker receives the command', () =>
  withWorkers({}, async (workers, client) => {
    const other = await workers.connect(1)
    for (const shard of [0, 1]) {
      const key = workers.keyOf(shard)
      assert.equal(await client.call('SET', key, `value ${shard}`), '+OK\r\n')
      assert.equal(await client.call('GET', key), `$7\r\nvalue ${shard}\r\n`)
      assert.equal(await other.call('GET', key), `$7\r\nvalue ${shard}\r\n`)
      assert.equal(workers.stores[shard]?.stats().keysLive, 1)
    }
  }))

test("a pipeline's replies stay in order, whichever workers produce them", () =>
  withWorkers({}, async (workers, client) => {
    const keys = [0, 1, 1, 0, 1, 0, 0, 1].map((shard, i) => workers.keyOf(shard, `k${i}`))
    const commands = keys.flatMap((key, i) => [
      ['SET', key, `v${i}`],
      ['GET', key],
      ['ECHO', `e${i}`],
    ])
    const replies = await client.say(commands.map(encode).join(''))
    assert.equal(replies, keys.map((_, i) => `+OK\r\n$2\r\nv${i}\r\n$2\r\ne${i}\r\n`).join(''))
  }))

test("a forwarded reply waits for that worker's disk, and later replies wait behind it", () =>
  withWorkers({}, async (workers, client) => {
    const [here, there] = [workers.keyOf(0), workers.keyOf(1)]
    await client.call('SET', here, 'old')
    const disk = workers.disks[1]
    assert.ok(disk)
    const hold = disk.holdSyncs()
    assert.equal(
      await client.say(encode(['GET', here]) + encode(['SET', there, 'x']) + encode(['GET', here])),
      '$3\r\nold\r\n',
    )
    client.received = ''
    hold.release()
    await workers.pass(100)
    assert.equal(client.received, '+OK\r\n$3\r\nold\r\n')
  }))

test('multi-key commands take keys of any shards', () =>
  withWorkers({ workers: 2, shards: 4 }, async (workers, client) => {
    const keys = [0, 1, 2, 3, 0, 2].map((shard, i) => workers.keyOf(shard, `many${i}`))
    for (const key of keys) await client.call('SET', key, key)
    const values = keys.map((key) => `$${key.length}\r\n${key}\r\n`).join('')
    assert.equal(await client.call('MGET', ...keys, 'absent'), `*7\r\n${values}$-1\r\n`)
    assert.equal(await client.call('EXISTS', ...keys, ...keys), ':12\r\n')
    assert.equal(await client.call('TOUCH', ...keys, 'absent'), ':6\r\n')
    assert.equal(await client.call('DBSIZE'), ':6\r\n')
    assert.match(await client.call('MSET', keys[0], '1', keys[1], '2'), /^\+OK/)
    assert.equal(await client.call('COPY', keys[0], keys[1], 'REPLACE'), ':1\r\n')
    assert.equal(await client.call('MSET', '{a}1', '1', '{a}2', '2'), '+OK\r\n')
    assert.equal(await client.call('RENAME', '{a}1', '{a}3'), '+OK\r\n')
    assert.equal(await client.call('DEL', ...keys.slice(0, 3)), ':3\r\n')
    assert.equal(await client.call('UNLINK', ...keys), ':3\r\n')
    assert.equal(await client.call('DBSIZE'), ':2\r\n')
    assert.equal(await client.call('FLUSHALL'), '+OK\r\n')
    assert.equal(await client.call('DBSIZE'), ':0\r\n')
    assert.equal(await client.call('RANDOMKEY'), '$-1\r\n')
  }))

test('a scan from any worker returns every key of all shards once', () =>
  withWorkers({ workers: 2, shards: 3 }, async (workers, client) => {
    const other = await workers.connect(1)
    const wanted = new Set<string>()
    for (let i = 0; i < 60; i++) {
      wanted.add(`key${i}`)
      await client.call('SET', `key${i}`, 'x')
    }
    const found: string[] = []
    let cursor = '0'
    let turn = 0
    do {
      const reply = await (turn++ % 2 === 0 ? client : other).call('SCAN', cursor, 'COUNT', '7')
      const words = reply.split('\r\n')
      cursor = words[2]
      for (let i = 5; i < words.length; i += 2) found.push(words[i])
    } while (cursor !== '0')
    assert.deepEqual(found.toSorted(), [...wanted].toSorted())
    const keys = await other.call('KEYS', '*')
    assert.equal(keys.split('\r\n')[0], '*60')
  }))

test("a single-slot transaction runs on that slot's shard, with its watches", () =>
  withWorkers({}, async (workers, client) => {
    const other = await workers.connect(1)
    const key = workers.keyOf(1)
    const say = (...commands: string[][]): Promise<string> => client.say(commands.map(encode).join(''))
    assert.equal(
      await say(['MULTI'], ['INCR', key], ['INCR', key], ['EXEC'], ['GET', key]),
      '+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:2\r\n$1\r\n2\r\n',
    )
    assert.equal(await say(['WATCH', key], ['MULTI'], ['INCR', key], ['EXEC']), '+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:3\r\n')
    assert.equal(await client.call('WATCH', key), '+OK\r\n')
    assert.equal(await other.call('SET', key, '10'), '+OK\r\n')
    assert.equal(await say(['MULTI'], ['INCR', key], ['EXEC']), '+OK\r\n+QUEUED\r\n*-1\r\n')
    // EXEC and UNWATCH both clear the watches.
    assert.equal(await say(['MULTI'], ['INCR', key], ['EXEC']), '+OK\r\n+QUEUED\r\n*1\r\n:11\r\n')
    await client.call('WATCH', key)
    await other.call('SET', key, '20')
    assert.equal(
      await say(['UNWATCH'], ['WATCH', key], ['MULTI'], ['INCR', key], ['EXEC']),
      '+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:21\r\n',
    )
  }))

test("a client blocked on another worker's key gets its element before its next command runs", () =>
  withWorkers({}, async (workers, client) => {
    const other = await workers.connect(0)
    const key = workers.keyOf(1)
    assert.equal(await client.say(encode(['BLPOP', key, '0']) + encode(['PING'])), '')
    client.received = ''
    assert.equal(await other.call('RPUSH', key, 'a'), ':1\r\n')
    assert.equal(client.received, `*2\r\n$${key.length}\r\n${key}\r\n$1\r\na\r\n+PONG\r\n`)
    assert.equal(await client.say(encode(['BLPOP', key, '0.5']), 400), '')
    await workers.pass(200)
    assert.equal(client.received, '*-1\r\n')
    // A disconnected client does not consume an element.
    await client.say(encode(['BLPOP', key, '0']))
    client.connection.destroy()
    await workers.pass(100)
    await other.call('RPUSH', key, 'b')
    assert.equal(await other.call('LLEN', key), ':1\r\n')
  }))

test('a client blocked on another worker can be unblocked from any worker', () =>
  withWorkers({}, async (workers, client) => {
    const other = await workers.connect(1)
    const id = (await client.call('CLIENT', 'ID')).slice(1, -2)
    for (const [how, reply] of [
      ['TIMEOUT', '*-1\r\n'],
      ['ERROR', '-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n'],
    ] as const) {
      assert.equal(await client.say(encode(['BLPOP', workers.keyOf(1), '0'])), '')
      client.received = ''
      assert.equal(await other.call('CLIENT', 'UNBLOCK', id, how), ':1\r\n')
      await workers.pass(100)
      assert.equal(client.received, reply)
    }
    assert.equal(await other.call('CLIENT', 'UNBLOCK', id), ':0\r\n')
  }))

test('a client blocked on another worker does not delay shutdown', async () => {
  const workers = await startTestWorkers()
  const client = await workers.connect(0)
  assert.equal(await client.say(encode(['BLPOP', workers.keyOf(1), '0'])), '')
  const closing = workers.listeningServers[0]?.close(60_000)
  await workers.pass(1000)
  assert.ok(client.isClosed)
  await closing
  await workers.close()
})

test('messages reach subscribers on every worker', () =>
  withWorkers({}, async (workers, client) => {
    const other = await workers.connect(1)
    await client.call('SUBSCRIBE', 'news')
    await other.call('PSUBSCRIBE', 'n*')
    const publisher = await workers.connect(1)
    client.received = ''
    other.received = ''
    assert.equal(await publisher.call('PUBLISH', 'news', 'hello'), ':2\r\n')
    assert.equal(client.received, '*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\nhello\r\n')
    assert.equal(other.received, '*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$5\r\nhello\r\n')
    assert.equal(await publisher.call('PUBSUB', 'NUMSUB', 'news'), '*2\r\n$4\r\nnews\r\n:1\r\n')
    assert.equal(await publisher.call('PUBSUB', 'CHANNELS'), '*1\r\n$4\r\nnews\r\n')
  }))

test('forwarded commands keep their protocol version and database', () =>
  withWorkers({}, async (workers, client) => {
    const key = workers.keyOf(1)
    await client.call('HSET', key, 'f', 'v')
    await client.call('HELLO', '3')
    assert.equal(await client.call('HGETALL', key), '%1\r\n$1\r\nf\r\n$1\r\nv\r\n')
    await client.call('SELECT', '2')
    assert.equal(await client.call('HGETALL', key), '%0\r\n')
    assert.equal(await client.call('SET', key, 'two'), '+OK\r\n')
    await client.call('SELECT', '0')
    assert.equal(await client.call('TYPE', key), '+hash\r\n')
    assert.equal(await client.call('BLPOP', workers.keyOf(1, 'list'), '0.01'), '_\r\n')
  }))

test('forwarded commands still run when CLIENT REPLY suppresses their replies', () =>
  withWorkers({}, async (workers, client) => {
    const key = workers.keyOf(1)
    assert.equal(
      await client.say(encode(['CLIENT', 'REPLY', 'SKIP']) + encode(['INCR', key]) + encode(['INCR', key])),
      ':2\r\n',
    )
  }))

test('commands on one key stay in order after a multi-shard command', () =>
  withWorkers({}, async (workers, client) => {
    const [here, there] = [workers.keyOf(0), workers.keyOf(1)]
    const say = (...commands: string[][]): Promise<string> => client.say(commands.map(encode).join(''))
    for (const key of [here, there]) {
      assert.equal(await say(['DEL', here, there], ['SET', key, '1'], ['GET', key]), ':0\r\n+OK\r\n$1\r\n1\r\n')
      assert.equal(await client.call('GET', key), '$1\r\n1\r\n')
      assert.equal(await say(['FLUSHALL'], ['SET', key, '2'], ['INCR', key]), '+OK\r\n+OK\r\n:3\r\n')
      assert.equal(await client.call('GET', key), '$1\r\n3\r\n')
      assert.equal(
        await say(['DEL', here, there], ['MULTI'], ['INCR', key], ['EXEC'], ['DEL', here, there], ['GET', key]),
        ':1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n:1\r\n$-1\r\n',
      )
      await say(['RPUSH', key, 'a'])
      assert.equal(await say(['DEL', here, there], ['BLPOP', key, '0.1']), ':1\r\n')
      await workers.pass(300)
      assert.ok(client.received.endsWith('*-1\r\n'))
      client.received = ''
      const watching = [['SET', key, '1'], ['WATCH', key], ['DEL', here, there], ['MULTI'], ['SET', key, '2'], ['EXEC']]
      assert.equal(await say(...watching), '+OK\r\n+OK\r\n:1\r\n+OK\r\n+QUEUED\r\n*-1\r\n')
      assert.equal(await client.call('EXISTS', key), ':0\r\n')
    }
  }))

test('WATCH is rejected inside a transaction, whichever shard has its key', () =>
  withWorkers({}, async (workers, client) => {
    for (const shard of [0, 1]) {
      const key = workers.keyOf(shard)
      const commands = [['MULTI'], ['WATCH', key], ['SET', key, '1'], ['EXEC']]
      assert.equal(
        await client.say(commands.map(encode).join('')),
        '+OK\r\n-ERR WATCH inside MULTI is not allowed\r\n+QUEUED\r\n*1\r\n+OK\r\n',
      )
    }
  }))

test('WATCH and blocking commands do not overtake commands waiting for ring buffer space', () =>
  withWorkers({ ringBytes: 4096 }, async (workers, client) => {
    const key = workers.keyOf(1)
    const value = 'v'.repeat(20_000)
    const commands = [['SET', key, value], ['WATCH', key], ['MULTI'], ['APPEND', key, 'x'], ['EXEC'], ['STRLEN', key]]
    const replies = await client.say(commands.map(encode).join(''), 500)
    assert.equal(replies, '+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:20001\r\n:20001\r\n')
    assert.equal(
      await client.say(encode(['SET', key, value]) + encode(['BLPOP', key, '0']), 500),
      '+OK\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n',
    )
  }))

test('values larger than a ring buffer pass through it', () =>
  withWorkers({ ringBytes: 4096 }, async (workers, client) => {
    const key = workers.keyOf(1)
    const value = 'v'.repeat(30_000)
    assert.equal(await client.say(encode(['SET', key, value]), 500), '+OK\r\n')
    const many = Array.from({ length: 5 }, () => encode(['GET', key])).join('')
    assert.equal((await client.say(many, 500)).length, 5 * (30_000 + 10))
  }))

test('replies for a disconnected client are dropped, and the lanes keep working', () =>
  withWorkers({}, async (workers, client) => {
    const gone = await workers.connect(0)
    gone.send(Array.from({ length: 50 }, () => encode(['GET', workers.keyOf(1)])).join(''))
    gone.connection.destroy()
    await workers.pass(100)
    assert.equal(await client.call('GET', workers.keyOf(1)), '$-1\r\n')
    assert.equal(workers.listeningServers[0]?.connections, 1)
  }))

test('CLIENT KILL skips the caller by default, and otherwise closes it after its reply', () =>
  withWorkers({}, async (workers, client) => {
    const [here, there] = [await workers.connect(0), await workers.connect(1)]
    const id = (await client.call('CLIENT', 'ID')).slice(1, -2)
    assert.equal(await client.call('CLIENT', 'KILL', 'ID', id), ':0\r\n')
    assert.equal(await client.call('CLIENT', 'KILL', 'TYPE', 'normal'), ':2\r\n')
    assert.ok(here.isClosed && there.isClosed && !client.isClosed)
    assert.match(await client.call('CLIENT', 'KILL', 'ID', 'x'), /^-ERR client-id should be greater than 0/)
    assert.equal(await client.call('CLIENT', 'KILL', '1.2.3.4:5'), '-ERR No such client\r\n')

    // Another client's unsynced write holds the reply back until long after the other worker has answered.
    const writer = await workers.connect(0)
    const hold = workers.disks[0]?.holdSyncs()
    writer.send(encode(['SET', workers.keyOf(0), 'x']))
    assert.equal(await client.say(encode(['CLIENT', 'KILL', 'ID', id, 'SKIPME', 'no']) + encode(['PING'])), '')
    assert.ok(!client.isClosed)
    hold?.release()
    await workers.pass(100)
    assert.equal(client.received, ':1\r\n')
    assert.ok(client.isClosed)
  }))

test("CLUSTER reports each worker's port", () =>
  withWorkers({ workers: 2, shards: 4 }, async (workers, client) => {
    const [first, second] = workers.listeningServers.map(({ address }) => address)
    const slots = await client.call('CLUSTER', 'SLOTS')
    assert.match(slots, new RegExp(`^\\*2\\r\\n\\*3\\r\\n:0\\r\\n:8191\\r\\n\\*4\\r\\n[^:]+:${first?.port}\\r\\n`))
    assert.match(slots, new RegExp(`:8192\\r\\n:16383\\r\\n\\*4\\r\\n[^:]+:${second?.port}\\r\\n`))
    assert.match(await client.call('CLUSTER', 'INFO'), /cluster_state:ok/)
  }))

test('a message published in a transaction or script reaches every worker', () =>
  withWorkers({}, async (workers, client) => {
    const listeners = [await workers.connect(0), await workers.connect(1)]
    for (const listener of listeners) {
      await listener.call('SUBSCRIBE', 'news')
      listener.received = ''
    }
    const key = workers.keyOf(1)
    const commands = [['MULTI'], ['INCR', key], ['PUBLISH', 'news', 'hello'], ['EXEC']]
    assert.match(await client.say(commands.map(encode).join('')), /\*2\r\n:1\r\n:2\r\n$/)
    const script = "return redis.call('PUBLISH', 'news', 'again')"
    assert.equal(await client.call('EVAL', script, '1', key), ':2\r\n')
    const heard = ['hello', 'again'].map((text) => `*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\n${text}\r\n`).join('')
    for (const listener of listeners) assert.equal(listener.received, heard)
  }))

test('key events reach subscribers on every worker', () =>
  withWorkers({}, async (workers, client) => {
    const listener = await workers.connect(0)
    assert.equal(await client.call('CONFIG', 'SET', 'notify-keyspace-events', 'KEA'), '+OK\r\n')
    await listener.call('SUBSCRIBE', '__keyevent@0__:set')
    for (const shard of [0, 1]) {
      listener.received = ''
      const key = workers.keyOf(shard)
      await client.call('SET', key, 'x')
      await workers.pass(100)
      assert.ok(listener.received.endsWith(`\r\n$${key.length}\r\n${key}\r\n`), `shard ${shard}`)
    }
  }))

test('scripts, users, settings and INFO cover all shards of every worker', () =>
  withWorkers({ workers: 2, shards: 4 }, async (workers, client) => {
    const listener = await workers.connect(1)
    await client.call('CONFIG', 'SET', 'notify-keyspace-events', 'EA')
    await client.call('ACL', 'SETUSER', 'app', 'on', '>pw', '~key:*', '+@all')
    await client.call('AUTH', 'app', 'pw')
    await listener.call('SUBSCRIBE', '__keyevent@0__:incrby')
    const digest = (await client.call('SCRIPT', 'LOAD', "return redis.call('INCR', KEYS[1])")).slice(5, -2)
    for (const shard of [0, 1, 2, 3])
      assert.equal(await client.call('EVALSHA', digest, 1, workers.keyOf(shard)), ':1\r\n')
    assert.equal(listener.received.match(/key:\d+/g)?.length, 4)
    assert.match(await client.call('INFO'), /orbitkv_shards:4\r.*connected_clients:2\r.*db0:keys=4,/s)
  }))

test('a script reaches the keys of another shard', () =>
  withWorkers({}, async (workers, client) => {
    const [here, there] = [workers.keyOf(0), workers.keyOf(1)]
    const script = "return redis.call('INCR', ARGV[1])"
    assert.equal(await client.call('EVAL', script, '1', here, there), ':1\r\n')
    assert.equal(await client.call('EVAL', script, '1', there, there), ':2\r\n')
    assert.equal(await client.call('EVAL', "return redis.call('DBSIZE')", '1', here), ':1\r\n')
    assert.equal(await client.call('DBSIZE'), ':1\r\n')
  }))

test('the connection limit is shared by all workers', () =>
  withWorkers({ limits: { clientsMax: 3 } }, async (workers, client) => {
    const [here, there] = [await workers.connect(0), await workers.connect(1)]
    for (const worker of [0, 1]) {
      const late = await workers.connect(worker)
      assert.equal(late.received, '-ERR max number of clients reached\r\n')
    }
    there.connection.destroy()
    here.connection.destroy()
    await workers.pass(100)
    assert.equal(await (await workers.connect(1)).call('PING'), '+PONG\r\n')
    assert.equal(await client.call('PING'), '+PONG\r\n')
  }))

test('the slow log merges the entries of all shards, newest first', () =>
  withWorkers({ workers: 2, shards: 3 }, async (workers, client) => {
    await client.call('CONFIG', 'SET', 'slowlog-log-slower-than', 0)
    for (const shard of [2, 0, 1]) {
      await workers.pass(1000)
      await client.call('SET', workers.keyOf(shard), 'x')
    }
    const shown = (reply: string): string[] => reply.match(/key:\d+/g) ?? []
    const newestFirst = [1, 0, 2].map((shard) => workers.keyOf(shard))
    for (const worker of [0, 1]) {
      const asker = await workers.connect(worker)
      assert.deepEqual(shown(await asker.call('SLOWLOG', 'GET', -1)), newestFirst)
      assert.match(await asker.call('SLOWLOG', 'GET', 1), /^\*1\r\n/)
    }
    const numbers = [...(await client.call('SLOWLOG', 'GET', -1)).matchAll(/\*6\r\n:(\d+)/g)].map(([, id]) => id)
    assert.equal(new Set(numbers).size, numbers.length)
    assert.match(await client.call('SLOWLOG', 'GET', -2), /^-ERR count should be/)
    assert.equal(await client.call('SLOWLOG', 'RESET'), '+OK\r\n')
  }))

test('a shard with a failed disk rejects writes with a specific error and serves reads, through any worker', async () => {
  const workers = await startTestWorkers()
  const [waiting, blocked] = [await workers.connect(0), await workers.connect(0)]
  await blocked.call('BLPOP', workers.keyOf(1, 'list'), 0)
  workers.disks[1]?.fail({ operation: 'sync', error: 'failed' })
  await waiting.call('SET', workers.keyOf(1), 'x')
  assert.ok(waiting.isClosed, 'the outcome of its command is unknown')
  assert.ok(!blocked.isClosed)
  for (const worker of [0, 1]) {
    const client = await workers.connect(worker)
    assert.match(await client.call('SET', workers.keyOf(1), 'x'), /^-MISCONF /)
    assert.equal(await client.call('GET', workers.keyOf(1)), '$-1\r\n')
    assert.equal(await client.call('SET', workers.keyOf(0), 'x'), '+OK\r\n')
    assert.match(await client.call('INFO', 'persistence'), /\r\naof_last_write_status:err\r\n/)
    assert.match(await client.call('BLPOP', workers.keyOf(1, 'list'), 0.01), /^\*-1/)
  }
})

test('ACL LOG merges the denials of all workers, newest first', () =>
  withWorkers({}, async (workers, client) => {
    for (const [index, worker] of [1, 0, 1].entries()) {
      const guesser = await workers.connect(worker)
      assert.match(await guesser.call('AUTH', `guess${index}`, 'x'), /^-WRONGPASS/)
      await workers.pass(1000)
    }
    const shown = (reply: string): string[] => [...new Set(reply.match(/guess\d/g))]
    for (const protocol of [2, 3]) {
      await client.call('HELLO', protocol)
      assert.deepEqual(shown(await client.call('ACL', 'LOG')), ['guess2', 'guess1', 'guess0'])
      assert.deepEqual(shown(await client.call('ACL', 'LOG', 1)), ['guess2'])
    }
    assert.equal(await client.call('ACL', 'LOG', 'RESET'), '+OK\r\n')
    assert.deepEqual(shown(await (await workers.connect(1)).call('ACL', 'LOG')), [])
  }))

test('clients that do not read forwarded replies delay no other client, and get them all later', () =>
  withWorkers({ limits: { outputPauseBytes: 8 * KiB, outputBytesMax: 256 * KiB } }, async (workers, client) => {
    const [large, small] = [workers.keyOf(1, 'large'), workers.keyOf(1, 'small')]
    await client.call('SET', large, 'x'.repeat(16 * KiB))
    await client.call('SET', small, 'y')
    const lazy = await Promise.all(Array.from({ length: 12 }, () => workers.connect(0)))
    const asked = 20
    for (const one of lazy) {
      // Send small replies first, so that the size estimate is low when the large ones arrive.
      await one.say(encode(['GET', small]).repeat(20))
      one.received = ''
      one.connection.pause()
      one.send(encode(['GET', large]).repeat(asked))
    }
    await workers.pass(100)
    assert.equal(await client.call('GET', small), '$1\r\ny\r\n')
    assert.ok(!client.isClosed)
    for (const one of lazy) one.connection.resume()
    await workers.pass(10_000)
    for (const one of lazy) assert.equal(one.isClosed || one.received.length, asked * (16 * KiB + 10))
  }))

test('a new client that pipelines reads of large values from other workers gets them all', () => {
  const limits = { outputPauseBytes: 330 * KiB, outputBytesMax: 700 * KiB }
  return withWorkers({ workers: 3, limits }, async ({ connect, keyOf }, client) => {
    const keys = [1, 2].map((shard) => keyOf(shard))
    for (const key of keys) await client.call('SET', key, 'x'.repeat(300 * KiB))
    const newcomer = await connect(0)
    const both = keys.map((key) => encode(['GET', key])).join('')
    const replies = await newcomer.say(both.repeat(2), 1000)
    assert.equal(replies.length, 4 * (300 * KiB + '$307200\r\n\r\n'.length))
  })
})

for (const workers of [1, 2]) {
  test(`commands stay in order when a shard withholds its replies, with ${workers} workers`, () => {
    const limits = { outputPauseBytes: 128 * KiB, outputBytesMax: 256 * KiB }
    return withWorkers({ workers, shards: 2, limits }, async ({ keyOf }, client) => {
      const [large, key] = [keyOf(1, 'large'), keyOf(1)]
      const value = 'x'.repeat(16 * KiB)
      await client.call('SET', large, value)
      await client.say(encode(['TTL', large]).repeat(20))
      const say = async (...commands: string[][]): Promise<string> => {
        const reply = await client.say(encode(['GET', large]).repeat(6) + commands.map(encode).join(''), 1000)
        return reply.replaceAll(`$${value.length}\r\n${value}\r\n`, '')
      }
      assert.equal(
        await say(['SET', key, '1'], ['WATCH', key], ['MULTI'], ['GET', key], ['EXEC']),
        '+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$1\r\n1\r\n',
      )
      assert.equal(
        await say(['SET', key, '2'], ['SELECT', '1'], ['FLUSHALL'], ['SELECT', '0'], ['GET', key]),
        '+OK\r\n+OK\r\n+OK\r\n+OK\r\n$-1\r\n',
      )
    })
  })
}

test('a reply over the limit becomes an error for its client, and the lane stays open', () =>
  withWorkers(
    { limits: { outputPauseBytes: 8 * KiB, outputBytesMax: 256 * KiB } },
    async ({ connect, keyOf }, client) => {
      const [large, small] = [keyOf(1, 'large'), keyOf(1, 'small')]
      await client.call('SET', large, 'x'.repeat(16 * KiB))
      const other = await connect(0)
      other.send(encode(['GET', small]))
      assert.match(
        await client.say(encode(['MGET', ...Array(20).fill(large)]) + encode(['GET', small])),
        /^-ERR the reply exceeds the limit .*\r\n\$-1\r\n$/,
      )
      assert.equal(other.received, '$-1\r\n')
    },
  ))

test('a client waiting for a lane continues when the shard closes that lane', async () => {
  const workers = await startTestWorkers({ workers: 3 })
  const [client, writer] = [await workers.connect(0), await workers.connect(0)]
  const [key, list, elsewhere] = [workers.keyOf(1), workers.keyOf(1, 'list'), workers.keyOf(2)]
  const holds = [1, 2].map((shard) => workers.disks[shard]?.holdSyncs())
  workers.disks[1]?.fail({ operation: 'sync', error: 'failed' })
  writer.send(encode(['SET', key, 'x']))
  await workers.pass(10)
  client.send(encode(['SET', elsewhere, 'x']) + encode(['BLPOP', list, '0.01']))
  await workers.pass(10)
  for (const hold of holds) hold?.release()
  await workers.pass(1000)
  assert.ok(writer.isClosed)
  assert.equal(client.received, '+OK\r\n*-1\r\n')
})

test('a lane that is closed while full blocks no client', async () => {
  const limits = { outputPauseBytes: 256 * KiB, outputBytesMax: 256 * KiB }
  const workers = await startTestWorkers({ workers: 3, limits })
  const { connect, keyOf, pass } = workers
  const [client, reader] = [await connect(0), await connect(0)]
  const [large, elsewhere] = [keyOf(1, 'large'), keyOf(2)]
  await client.call('SET', large, 'x'.repeat(32 * KiB))
  await client.call('SET', elsewhere, 'y')
  const hold = workers.disks[1]?.holdSyncs()
  workers.disks[1]?.fail({ operation: 'sync', error: 'failed' })
  // The shard stops reading from the lane while this write waits for its disk.
  reader.send(encode(['SET', keyOf(1), 'x']) + encode(['GET', large]))
  await pass(100)
  for (let i = 0; i < 6; i++) (await connect(0)).send(encode(['SET', keyOf(1), 'x'.repeat(1000 * KiB)]))
  await pass(1000)
  assert.equal(await client.call('GET', elsewhere), '', 'clients wait while a lane is full')
  hold?.release()
  await pass(1000)
  assert.ok(reader.isClosed)
  assert.equal(client.received, '$1\r\ny\r\n')
})

test('a half-closed client gets all its replies, unless it is blocked on a key', () =>
  withWorkers({}, async ({ connect, disks, keyOf, pass }, client) => {
    const [key, list] = [keyOf(1), keyOf(1, 'list')]
    /** The simulated network has no half-close, so signal the end of input to the server directly. */
    const sendLast = async (...commands: string[][]): Promise<string> => {
      const last = await connect(0)
      const hold = disks[1]?.holdSyncs()
      last.send(commands.map(encode).join(''))
      await pass(20)
      ;(last.connection as unknown as { peer: Connection }).peer.onEnd?.()
      hold?.release()
      await pass(1000)
      assert.ok(last.isClosed)
      return last.received
    }
    const transaction = [['MULTI'], ['INCR', key], ['EXEC'], ['GET', key]]
    assert.equal(await sendLast(['WATCH', key], ...transaction), '+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n$1\r\n1\r\n')
    const behindWrite = await sendLast(['SET', key, '5'], ['WATCH', key], ...transaction)
    assert.equal(behindWrite, '+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:6\r\n$1\r\n6\r\n')
    await sendLast(['BLPOP', list, '0'])
    // More commands than one turn runs, so that the client blocks only after its input has ended.
    await sendLast(...Array(20).fill(['SET', key, '7']), ['BLPOP', list, '0'])
    assert.equal(await client.call('RPUSH', list, 'a'), ':1\r\n')
    assert.equal(await client.call('LLEN', list), ':1\r\n', 'the element was not consumed')
  }))

test('commands forwarded between shards of one worker are answered while replies are being delivered', () =>
  withWorkers({ workers: 1, shards: 2, durability: 'none' }, async ({ keyOf }, client) => {
    const [key, list] = [keyOf(1), keyOf(1, 'list')]
    const commands = [
      ['SET', key, 'x'],
      ['WATCH', key],
      ['GET', key],
      ['RPUSH', list, 'a'],
      ['BLPOP', list, '0'],
    ]
    const replies = await client.say(commands.map(encode).join(''))
    assert.equal(replies, `+OK\r\n+OK\r\n$1\r\nx\r\n:1\r\n*2\r\n$${list.length}\r\n${list}\r\n$1\r\na\r\n`)
  }))
