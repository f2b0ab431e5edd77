/** Redis on replicated shards: forwarding, leader changes and consistency levels. Keys tagged {s} are in shard 0, {t} in 1. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { contentsOf } from '../collections/contents-suite.ts'
import { RandomCommands } from '../server/random-commands-suite.ts'
import { encode, TestClient } from '../server/server-suite.ts'
import { notifyKeyEvents } from '../server/start.ts'
import { TestCluster } from './cluster-suite.ts'

/** The replies received so far, on one line and without string lengths. */
function replies({ received }: TestClient): string {
  return received
    .replace(/\$\d+\r\n/g, '')
    .replaceAll('\r\n', ' ')
    .trim()
}

/** Sends inline commands, separated by semicolons, as one pipeline. */
async function ask(client: TestClient, commands: string, ms = 200): Promise<string> {
  await client.say(`${commands.replaceAll('; ', '\r\n')}\r\n`, ms)
  return replies(client)
}

test('a leader, a follower and a node without replicas give the same replies', async (t) => {
  const cluster = await TestCluster.start(t)
  for (const name of ['a', 'b', 'c']) {
    const client = await cluster.connect(name)
    assert.equal(await ask(client, 'FLUSHALL; SET s 1; SET t 2; INCR s; MGET s t; DBSIZE'), '+OK +OK +OK :2 *2 2 2 :2')
    assert.equal(await ask(client, 'WATCH s; MULTI; INCR s; EXEC; MULTI; EXEC'), '+OK +OK +QUEUED *1 :3 +OK *0')
    assert.equal(await ask(client, 'SCAN 0; SCAN 1; SELECT 3; GET s; SELECT 0'), '*2 1 *1 s *2 0 *1 t +OK $-1 +OK')
    const digest = await ask(client, `SCRIPT LOAD "return '${name}' .. redis.call('GET', KEYS[1])"`)
    assert.equal(
      await ask(client, `EVALSHA ${digest} 1 s; EVALSHA ${digest} 1 t; EVAL "return 7" 0`),
      `${name}3 ${name}2 :7`,
    )
    assert.match(await ask(client, 'INFO; CONFIG GET *; MEMORY STATS'), /cluster_enabled:1.*maxmemory.*keys.count/)
    assert.match(await ask(client, 'ORBIT.LANE USER'), /^-ERR unknown command/)
  }
})

test('a follower restarts, drops an uncommitted tail, and leads with its collections intact', async (t) => {
  const cluster = await TestCluster.start(t)
  const writer = await cluster.connect('a')
  await ask(writer, 'HSET {s}h f 1; RPUSH {s}l x y; SADD {s}s m; ZADD {s}z 2 b 1 a; XADD {s}x 1-1 f v')
  await ask(writer, 'XGROUP CREATE {s}x g 0; XREADGROUP GROUP g c STREAMS {s}x >; SADD {s}ttl 1 2 3; EXPIRE {s}ttl 5')
  const reads =
    'HGETALL {s}h; LRANGE {s}l 0 -1; SMEMBERS {s}s; ZRANGE {s}z 0 -1; XRANGE {s}x - +; XPENDING {s}x g; EXISTS {s}new'
  const committed = '*2 f 1 *2 x y *1 m *2 a b *1 *2 1-1 *2 f v *4 :1 1-1 1-1 *1 *2 c 1 :0'
  const position = cluster.store('a', 0).log.committed
  cluster.shards[0].hasQuorum = false
  assert.equal(
    await ask(writer, 'HSET {s}h f 2 g 3; LPOP {s}l; DEL {s}s; ZADD {s}z 3 a; XACK {s}x g 1-1; SADD {s}new n'),
    '',
  )
  await cluster.ship(0, 'a', 'b')
  const reader = await cluster.connect('b')
  assert.equal(await ask(reader, `READONLY; ${reads}; READWRITE`), `+OK ${committed} +OK`)

  cluster.depose(0)
  await cluster.open('b', 0)
  const promoted = cluster.store('b', 0)
  assert.ok(promoted.log.head > position)
  await promoted.log.truncateAfter(position)
  cluster.elect(0, 'b')
  assert.equal(await ask(reader, reads), committed)
  assert.match(writer.received, /^(-UNCERTAIN .*\r\n){6}$/)
  assert.equal(await ask(writer, reads), committed)
  // If the new leader reused a generation number, the new hash would show the elements of an older collection.
  assert.equal(await ask(reader, 'HSET {s}new n 1; HGETALL {s}new; DEL {s}z', 7000), ':1 *2 n 1 :1')
  const { keys, orphans } = contentsOf(promoted.owner)
  assert.deepEqual([keys.size, orphans], [5, 0])
})

test('a shard without a quorum reveals nothing uncommitted and delays no other shard', async (t) => {
  const cluster = await TestCluster.start(t)
  await cluster.handOver(1)
  cluster.shards[0].hasQuorum = false
  const reads = [
    'GET s',
    'READONLY; GET s',
    'ORBIT.CONSISTENCY WRITE ONE; GET s',
    `EVAL "return redis.call('GET', 's')" 0`,
    'KEYS *',
  ]
  assert.equal(await ask(await cluster.connect('a'), 'ORBIT.CONSISTENCY WRITE ONE; SET s dirty'), '+OK +OK')
  for (const read of reads) assert.match(await ask(await cluster.connect('a'), read), /^(\+OK)?$/, read)
  assert.equal(await ask(await cluster.connect('c'), 'GET s'), '')
  assert.equal(await ask(await cluster.connect('a'), 'PING; SET t 1; GET t'), '+PONG +OK 1')
})

test('a failed commit replaces each reply with an error, and the connection keeps its levels', async (t) => {
  const cluster = await TestCluster.start(t)
  const [client, selecting] = [await cluster.connect('a'), await cluster.connect('a')]
  await ask(client, 'ORBIT.CONSISTENCY WRITE ALL; SETRANGE s 200000 x; SET t 1; GET t')
  cluster.shards[0].hasQuorum = false
  await ask(client, 'MGET s s; GET t; GET s')
  await ask(selecting, 'GET s; SELECT 1')
  cluster.depose(0)
  await cluster.pass(200)
  assert.match(client.received, /^-CLUSTERDOWN .*\r\n\$1\r\n1\r\n-CLUSTERDOWN .*\r\n$/)
  assert.equal(await ask(client, 'ORBIT.CONSISTENCY'), '*4 read strong write all')
  assert.deepEqual([selecting.received, selecting.isClosed], ['', true])
})

test('commands wait for an election, and get a specific error if there is none', async (t) => {
  const cluster = await TestCluster.start(t)
  const client = await cluster.connect('c')
  cluster.depose(0)
  assert.match(await ask(client, 'INCR s; INCR t', 3500), /^-CLUSTERDOWN the command had no effect.* :1$/)
  assert.match(await ask(client, 'DEL s t', 3500), /^-CLUSTERDOWN the command had no effect/)
  assert.equal(await ask(client, 'GET t'), '1')
  assert.match(await ask(client, 'CLUSTER INFO'), /cluster_state:fail/)
  assert.equal(await ask(client, 'INCR s; INCR s', 1500), '')
  cluster.elect(0, 'a')
  await cluster.pass(200)
  assert.equal(replies(client), ':1 :2')
})

test('when a leader stops responding, reads move to the next one and writes are reported as uncertain', async (t) => {
  const cluster = await TestCluster.start(t)
  const [writer, reader] = [await cluster.connect('c'), await cluster.connect('c')]
  await ask(writer, 'SET s 1')
  await cluster.ship(0, 'a', 'b')
  cluster.network.part('a', 'c')
  await ask(writer, 'INCR s')
  await ask(reader, 'GET s')
  cluster.elect(0, 'b')
  await cluster.pass(1000)
  assert.match(replies(writer), /^-UNCERTAIN/)
  assert.equal(replies(reader), '1')
  cluster.network.part('b', 'c')
  assert.match(await ask(writer, 'INCR s', 5000), /^-UNCERTAIN .*did not reply in time/)
})

test('a leader change preserves watches and blocked clients', async (t) => {
  const cluster = await TestCluster.start(t)
  for (const name of ['a', 'c']) {
    const [watcher, waiter] = [await cluster.connect(name), await cluster.connect(name)]
    await ask(watcher, 'WATCH s')
    await ask(waiter, 'BLPOP {s}q 0', 5000)
    await cluster.handOver(0)
    assert.equal(await ask(watcher, 'PING'), '+PONG')
    assert.equal(await ask(watcher, 'WATCH {s}2; MULTI; SET s 1; EXEC'), '+OK +OK +QUEUED *1 +OK')
    await ask(watcher, 'WATCH s; SET s 2')
    await cluster.handOver(0)
    assert.equal(await ask(watcher, 'MULTI; SET s 3; EXEC; GET s'), '+OK +QUEUED *-1 2')
    assert.equal(replies(waiter), '')
    await ask(watcher, 'RPUSH {s}q x')
    assert.equal(replies(waiter), '*2 {s}q x')
  }
})

test('a session read fails once if the shard never reached its token, but not for an unacknowledged write', async (t) => {
  const cluster = await TestCluster.start(t)
  for (const name of ['a', 'b', 'c']) {
    const client = await cluster.connect(name)
    await ask(client, 'ORBIT.CONSISTENCY READ SESSION; SET s 1; SET t 2')
    for (const read of ['GET s', 'MGET s t']) {
      assert.match(await ask(client, `ORBIT.TOKEN 0-8191.0500; ${read}`), /^\+OK -SESSIONLOST/)
      assert.equal(await ask(client, 'GET s'), '1')
    }
  }
  const sessions = [await cluster.connect('a'), await cluster.connect('c')]
  await cluster.ship(0, 'a', 'b')
  cluster.shards[0].hasQuorum = false
  // A connection is closed if a command that sets it up fails together with a write.
  for (const client of sessions) await ask(client, 'ORBIT.CONSISTENCY READ SESSION')
  for (const client of sessions) await ask(client, 'INCR s; INCR s')
  cluster.depose(0)
  cluster.elect(0, 'b')
  await cluster.pass(200)
  for (const client of sessions) assert.equal(await ask(client, 'GET s'), '1')
})

test('eventual reads may be stale; session reads see their own writes and those of a token', async (t) => {
  const cluster = await TestCluster.start(t)
  const [session, other] = [await cluster.connect('b'), await cluster.connect('b')]
  assert.equal(await ask(other, 'ORBIT.CONSISTENCY READ SESSION; GET s'), '+OK $-1')
  await cluster.ship(0, 'a', 'b')
  const said = await ask(session, 'ORBIT.CONSISTENCY READ SESSION; SET s 1; GET s; ORBIT.TOKEN')
  assert.match(said, /^\+OK \+OK 1 \S+$/)
  assert.equal(await ask(session, 'GET s'), '1')
  assert.equal(await ask(other, `GET s; ORBIT.TOKEN ${said.split(' ')[3]}; GET s`), '$-1 +OK 1')
  assert.match(await ask(other, 'ORBIT.TOKEN nonsense'), /^-ERR invalid session token/)
  assert.equal(await ask(other, 'READONLY; GET s; WATCH s; GET s; RESET; GET s'), '+OK $-1 +OK 1 +RESET 1')
  await cluster.ship(0, 'a', 'b')
  cluster.depose(0)
  assert.equal(await ask(session, 'GET s'), '1')
})

test('a follower answers every kind of read like its leader', async (t) => {
  const cluster = await TestCluster.start(t)
  await cluster.handOver(1)
  const [leader, follower] = [await cluster.connect('a'), await cluster.connect('b')]
  await ask(follower, 'READONLY')
  const varies = /rand|ttl|scan|xinfo|xpending|orbit|expire|etex/
  const commandsWith = (flag: 'write' | 'readonly'): RandomCommands =>
    new RandomCommands(
      new Random(1),
      ({ flags, keys, fullName, mayBlock }) =>
        flags.includes(flag) && keys !== undefined && !mayBlock && !varies.test(fullName),
    )
  const [writes, reads] = [commandsWith('write'), commandsWith('readonly')]
  const pipeline = (commands: RandomCommands): string =>
    Array.from({ length: 300 }, () => encode(commands.next())).join('')
  for (let round = 0; round < 3; round++) {
    await leader.say(pipeline(writes), 1000)
    for (const shard of [0, 1]) await cluster.ship(shard, 'a', 'b')
    const commands = `${pipeline(reads)}PING\r\n`
    assert.equal(await follower.say(commands, 500), await leader.say(commands, 500))
    assert.match(follower.received, /PONG\r\n$/)
  }
})

test('a lane opens only for a known version and a shard that the node leads', async (t) => {
  const cluster = await TestCluster.start(t)
  for (const line of ['lane 1 0 8191\n', 'lane 1 1 16383\n', 'lane 2 0 8191\n', 'lane 1', 'x'.repeat(1000)]) {
    const [stream] = await Promise.all([cluster.network.host('c').connect(cluster.nodes.a.peer), cluster.pass(100)])
    const peer = new TestClient(stream, cluster.pass)
    assert.deepEqual(
      [await peer.say(line, 2500), peer.isClosed],
      line === 'lane 1 0 8191\n' ? ['1\n', false] : ['', true],
    )
    if (peer.isClosed) continue
    await peer.call('INCR', 's')
    await cluster.handOver(0)
    await cluster.handOver(0)
    await cluster.pass(100)
    assert.equal(peer.received, ':1\r\n\0')
  }
})

test('the write level reaches the leader from any node', async (t) => {
  const cluster = await TestCluster.start(t)
  for (const name of ['a', 'c']) {
    const client = await cluster.connect(name)
    for (const level of ['one', 'all', 'quorum']) {
      await ask(client, `ORBIT.CONSISTENCY WRITE ${level}; GET s`)
      for (const write of ['SET s 1', 'MULTI; INCR s; EXEC', 'DEL s {s}2', `EVAL "redis.call('INCR', KEYS[1])" 1 s`]) {
        cluster.levels.length = 0
        await ask(client, write)
        assert.deepEqual([...new Set(cluster.levels)], [level], `${write} on ${name}`)
      }
    }
  }
})

test('messages and key events reach every node once, and settings survive a role change', async (t) => {
  const cluster = await TestCluster.start(t)
  const listeners = [await cluster.connect('a'), await cluster.connect('b'), await cluster.connect('c')]
  for (const listener of listeners)
    await ask(listener, 'CONFIG SET notify-keyspace-events KA; SUBSCRIBE news __keyspace@0__:s')
  await cluster.handOver(0)
  const client = await cluster.connect('c')
  await ask(client, 'PUBLISH news hello')
  await ask(client, 'PSETEX s 10 v', 2000)
  await cluster.ship(0, 'b', 'a')
  notifyKeyEvents(cluster.nodes.b.host, 0, [{ name: 'del', key: Buffer.from('s') }])
  await cluster.pass(200)
  cluster.shards[0].hasQuorum = false
  await ask(client, 'MULTI; SET s 1; PUBLISH news uncommitted; EXEC')
  for (const listener of listeners) {
    const heard = [...replies(listener).matchAll(/message \S+ (\w+)/g)].map((match) => match[1])
    assert.deepEqual(heard, ['hello', 'set', 'expire', 'expired', 'del'])
  }
})

test('a command for all workers waits for one that is slow to accept its lane', async (t) => {
  const cluster = await TestCluster.start(t, 1, ['a', 'b'])
  const [client, other] = [await cluster.connect('a'), await cluster.connect('b')]
  cluster.acceptMs = 1500
  assert.equal(await ask(client, 'CONFIG SET slowlog-max-len 77', 1800), '+OK')
  assert.match(await ask(other, 'CONFIG GET slowlog-max-len'), / 77$/)
})

test('a node that is slow to accept its lane is counted and gets messages, and one that refuses is soon left out', async (t) => {
  const cluster = await TestCluster.start(t)
  const [publisher, listener, counter] = [
    await cluster.connect('a'),
    await cluster.connect('b'),
    await cluster.connect('c'),
  ]
  await ask(listener, 'SUBSCRIBE news')
  cluster.acceptMs = 1500
  assert.equal(await ask(publisher, 'PUBLISH news hello; PUBSUB NUMSUB news', 2000), ':1 *2 news :1')
  assert.match(replies(listener), /message news hello$/)
  cluster.acceptMs = 0
  cluster.refusesLanes = true
  assert.equal(await ask(counter, 'PUBSUB NUMSUB news', 1200), '*2 news :0')
})

test('CLUSTER and MOVED name the current leader', async (t) => {
  const cluster = await TestCluster.start(t)
  const client = await cluster.connect('b')
  assert.equal(await ask(client, 'CONFIG SET cluster-redirects yes; GET s; GET t'), '+OK -MOVED 3828 a:7379 $-1')
  assert.match(await ask(client, 'CLUSTER SLOTS'), /^\*2 \*4 :0 :8191 \*4 a :7379 \w{40} \*0 \*4 b /)
  await cluster.handOver(0)
  assert.match(await ask(client, 'GET s; CLUSTER NODES'), /^\$-1 .*b:7379@0 myself,master - 0 0 2 connected 0-16383\n/s)
})

for (const seed of seedsFor('redis pipelines across handovers', {
  kept: [1],
  fresh: Number(process.env.ORBIT_FUZZ_SEEDS ?? 2),
})) {
  test(`pipelines run exactly once and in order across handovers, ORBIT_SEED=${seed}`, async (t) => {
    const random = new Random(seed)
    const cluster = await TestCluster.start(t, seed)
    const users: { client: TestClient; counts: Record<string, number>; expected: string[] }[] = []
    for (const name of 'aabbcc') {
      const client = await cluster.connect(name)
      await ask(client, `ORBIT.CONSISTENCY READ ${users.length % 2 === 0 ? 'STRONG' : 'SESSION'}`)
      users.push({ client, counts: { [`{s}${users.length}`]: 0, [`{t}${users.length}`]: 0 }, expected: ['+OK'] })
    }
    for (let step = 0; step < 800; step++) {
      const { client, counts, expected } = random.pick(users)
      const keys = Object.keys(counts)
      const key = random.pick(keys)
      const [command, reply] = random.pick([
        () => [`INCR ${key}`, `:${++counts[key]}`],
        () => [`GET ${key}`, `${counts[key] || '$-1'}`],
        () => [`MULTI\r\nINCR ${key}\r\nEXEC`, `+OK +QUEUED *1 :${++counts[key]}`],
        () => [`MGET ${keys.join(' ')}`, `*2 ${keys.map((one) => counts[one] || '$-1').join(' ')}`],
      ])()
      client.send(`${command}\r\n`)
      expected.push(reply)
      if (random.chance(6)) await cluster.pass(random.below(8))
      if (random.chance(80)) await cluster.handOver(random.below(2))
    }
    await cluster.pass(2000)
    for (const { client, expected } of users)
      assert.deepEqual(replies(client).split(' '), expected.join(' ').split(' '))
  })
}

test('a partitioned node rejects commands immediately and closes its clients, except those that accept stale reads', async (t) => {
  const cluster = await TestCluster.start(t)
  const [idle, subscriber, waiting, stale] = await Promise.all(Array.from({ length: 4 }, () => cluster.connect('b')))
  await ask(idle, 'SET s 1')
  await cluster.ship(0, 'a', 'b')
  await ask(subscriber, 'SUBSCRIBE news')
  await ask(stale, 'READONLY')
  cluster.depose(0)
  assert.equal(await ask(waiting, 'SET s 2'), '')
  cluster.cutOff('b')
  await cluster.pass(500)
  assert.match(replies(waiting), /^-CLUSTERDOWN the command had no effect/)
  assert.deepEqual(
    [idle, subscriber, waiting, stale].map(({ isClosed }) => isClosed),
    [true, true, true, false],
  )
  assert.equal(await ask(stale, 'GET s'), '1')
  const late = await cluster.connect('b')
  assert.match(await ask(late, 'CLUSTER SLOTS; GET s', 500), /^-CLUSTERDOWN this node is cut off .* -CLUSTERDOWN/)
  assert.ok(late.isClosed)
})

/** Reads one page, and returns its cursor and the rest of the reply. */
async function page(client: TestClient, command: string): Promise<[cursor: string, items: string]> {
  const [, cursor, , ...items] = (await ask(client, command)).split(' ')
  return [cursor, items.join(' ')]
}

test('every kind of scan continues through a handover after each page, on any node', async (t) => {
  const cluster = await TestCluster.start(t)
  const clients = [await cluster.connect('a'), await cluster.connect('b'), await cluster.connect('c')]
  await ask(clients[0], 'HSET {s}h a 1 b 2 c 3; SADD {s}s a b c; ZADD {s}z 1 a 2 b 3 c')
  const scans = {
    SCAN: '{s}h,{s}s,{s}z',
    'HSCAN {s}h': 'a 1,b 2,c 3',
    'SSCAN {s}s': 'a,b,c',
    'ZSCAN {s}z': 'a 1,b 2,c 3',
  }
  for (const [command, expected] of Object.entries(scans)) {
    const pages: string[] = []
    let cursor = '0'
    for (const client of clients) {
      const [next, items] = await page(client, `${command} ${cursor} COUNT 1`)
      cursor = next
      pages.push(items)
      await cluster.handOver(0, 100)
    }
    assert.equal(pages.join(), expected)
  }
})

test('a slow scan outlasts several handovers and the many cursors of a fast one', async (t) => {
  const cluster = await TestCluster.start(t)
  const client = await cluster.connect('a')
  const long = 'x'.repeat(7000)
  const members = Array.from({ length: 160 }, (_, i) => `SADD {s}long ${i}${long}`)
  await ask(client, `SADD {s}s a b c; ${members.join('; ')}`, 1000)
  const [slow] = await page(client, 'SSCAN {s}s 0 COUNT 1')
  for (let [cursor, pages] = ['0', 0]; pages < 159; pages++)
    [cursor] = await page(client, `SSCAN {s}long ${cursor} COUNT 1`)
  for (let i = 0; i < 2; i++) await cluster.handOver(0, 500)
  assert.deepEqual(await page(client, `SSCAN {s}s ${slow}`), ['0', 'b c'])
})

test("after a failover, a cursor restarts its scan instead of matching one of the new leader's", async (t) => {
  const cluster = await TestCluster.start(t)
  const [client, atNextLeader] = [await cluster.connect('a'), await cluster.connect('b')]
  await ask(client, 'MSET {s}a 1 {s}b 1 {s}c 1')
  // More cursors than milliseconds pass, so their numbers run ahead of the clock.
  await ask(client, Array(2000).fill('SCAN 0 COUNT 1').join('; '))
  const [cursor] = await page(client, 'SCAN 0 COUNT 1')
  cluster.depose(0)
  await cluster.ship(0, 'a', 'b')
  cluster.elect(0, 'b')
  await ask(atNextLeader, Array(2000).fill('SCAN 0 COUNT 2').join('; '))
  assert.equal((await page(client, `SCAN ${cursor}`))[1], '{s}a {s}b {s}c')
})
