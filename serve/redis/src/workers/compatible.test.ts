/** The limits, costs and failures of commands across shards. tests/redis/one-server.test.ts compares its replies. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { Loads, putChange } from '@orbitkv/engine'
import { Router } from '@orbitkv/routing'
import { preparedKeyspace } from '@orbitkv/transactions'
import { redisConfig } from '../config.ts'
import { Scripts } from '../scripts/scripts.ts'
import { PartRunner } from '../server/part-runner.ts'
import { encode, type TestClient } from '../server/server-suite.ts'
import { TestCluster } from './cluster-suite.ts'
import { startTestWorkers, type TestWorkersOptions } from './workers-suite.ts'

async function start(context: TestContext, options: TestWorkersOptions = {}) {
  const workers = await startTestWorkers(options)
  context.after(() => workers.close())
  return { workers, a: workers.keyOf(0), b: workers.keyOf(1), client: await workers.connect(0) }
}

async function startCluster(context: TestContext, setting?: string): Promise<TestCluster> {
  const cluster = await TestCluster.start(context)
  for (const name of setting === undefined ? [] : ['a', 'b', 'c'])
    assert.equal(await ask(await cluster.connect(name), `CONFIG SET ${setting} yes`), '+OK')
  return cluster
}

function flat(reply: string): string {
  return reply
    .replace(/\$\d+\r\n/g, '')
    .trim()
    .replaceAll('\r\n', ' ')
}

async function ask(client: TestClient, commands: string, ms = 300): Promise<string> {
  return flat(await client.say(`${commands.replaceAll('; ', '\r\n')}\r\n`, ms))
}

/** Runs `step` before the first message of a kind that a router sends. */
function before(router: Router, kind: string, step: () => unknown): void {
  const { call } = router
  router.call = async (shard, service, request, options) => {
    if ((request as { kind: string }).kind === kind) {
      router.call = call
      await step()
    }
    return call.call(router, shard, service, request, options) as Promise<never>
  }
}

test('a script with many dependent steps finishes', async (context) => {
  const chain = "redis.call('SET', KEYS[1], 1) for i = 1, 200 do assert(redis.call('INCR', ARGV[1]) == i) end"
  const { a, b, client } = await start(context)
  assert.equal(await client.say(encode(['EVAL', chain, 1, a, b]), 1000), '$-1\r\n')
  assert.equal(await ask(client, `GET ${b}`), '200')
})

for (const [where, connect] of Object.entries({
  'one shard': async (context: TestContext) => {
    const alone = await startTestWorkers({ workers: 1 })
    context.after(() => alone.close())
    return alone.connect()
  },
  'three shards': async (context: TestContext) => (await start(context, { shards: 3 })).client,
  'a cluster': async (context: TestContext) => (await startCluster(context)).connect('c'),
})) {
  test(`SCAN in a script or a transaction reaches every key once, on ${where}`, async (context) => {
    const client = await connect(context)
    const call = async (...words: (string | number)[]) => flat(await client.say(encode(words), 300))
    const keys = Array.from({ length: 20 }, (_, i) => `token:${i}`)
    await call('MSET', ...keys.flatMap((key) => [key, 0]))
    const page = `local page = redis.call('SCAN', redis.call('GET', KEYS[1]) or 0, 'MATCH', 'token:*', 'COUNT', 4)
      for _, key in ipairs(page[2]) do redis.call('INCR', key) end
      redis.call('SET', KEYS[1], page[1])`
    for (let cursor = ''; cursor !== '0'; assert.match(cursor, /^\d+$/))
      cursor = await call('EVAL', `${page} return page[1]`, 1, 'cursor')
    assert.equal(await call('EVAL', `repeat ${page} until page[1] == '0' return 1`, 1, 'cursor'), ':1')
    assert.equal(await call('MGET', ...keys), `*20${' 2'.repeat(20)}`)
    const scan = 'SCAN 0 MATCH token:* COUNT 100'
    assert.equal(await ask(client, `MULTI; ${scan}; EXEC`), `+OK +QUEUED *1 ${await ask(client, scan)}`)
  })
}

test('EXEC across shards writes nothing once a watched key has changed, on any shard', async (context) => {
  const { workers, a, b, client } = await start(context, { shards: 3 })
  const other = await workers.connect(1)
  const transaction = `MULTI; INCR ${a}; INCR ${b}; EXEC; MGET ${a} ${b}`
  for (const watched of [0, 1, 2].map((shard) => workers.keyOf(shard, 'watched'))) {
    await ask(client, `MSET ${a} 0 ${b} 0; WATCH ${watched}`)
    await ask(other, `INCR ${watched}`)
    assert.match(await ask(client, transaction), /QUEUED \*-1 \*2 0 0$/)
    assert.match(await ask(client, `WATCH ${watched}; ${transaction}`), /QUEUED \*2 :1 :1 \*2 1 1$/)
  }
})

test('the settings that have become the rule can only be true', async (context) => {
  const { client } = await start(context)
  for (const name of ['cross-slot', 'scope-by-port', 'keep-blocked']) {
    assert.equal(await ask(client, `CONFIG SET ${name} yes`), '+OK')
    assert.match(await ask(client, `CONFIG SET ${name} no`), /^-ERR .*can only be true/)
  }
})

test('the time limit of a script applies to each of its rounds', async (context) => {
  const { workers, a, b, client } = await start(context, { limits: { scriptMs: 100 } })
  const monotonic = workers.clock.monotonic.bind(workers.clock)
  const { mock } = context.mock.method(Scripts.prototype, 'command')
  // Each command takes a millisecond.
  workers.clock.monotonic = () => monotonic() + mock.callCount()
  const chain = "for i = 1, ARGV[1] do assert(redis.call('INCR', KEYS[2]) == i) end return redis.call('DEL', KEYS[2])"
  assert.equal(await client.call('EVAL', chain, 2, a, b, 50), ':1\r\n')
  assert.match(await client.call('EVAL', chain, 2, a, b, 150), /Script stopped/)
})

for (const keys of ['1 s', '2 s t']) {
  test(`a script that outlasts the cluster timeout is answered, and other slots are served, with keys ${keys}`, async (context) => {
    const cluster = await startCluster(context)
    const [client, waiter, other] = [await cluster.connect('c'), await cluster.connect('c'), await cluster.connect('c')]
    const script = `EVAL "return redis.call('INCR', 's') + redis.call('INCR', 't')" ${keys}`
    before(cluster.nodes.a.host.router, 'prepare', () => cluster.clock.sleep(4900))
    assert.equal(await ask(client, script, 3000), '')
    assert.equal(await ask(waiter, 'GET t'), '')
    assert.equal(await ask(other, 'INCR a; INCR b'), ':1 :1')
    await cluster.pass(2000)
    assert.deepEqual([flat(client.received), flat(waiter.received), client.isClosed], [':2', '1', false])

    before(cluster.nodes.a.host.router, 'reserve', () => cluster.clock.sleep(61_000))
    assert.match(await ask(client, `${script}; GET t`, 62_000), /may take 60000 ms.*nothing was written.* 1$/)
  })
}

test('a script empties a queue of 1,000 jobs on another shard in few rounds', async (context) => {
  const { a, b, client } = await start(context)
  const fill = "for i = 1, 1000 do redis.call('RPUSH', ARGV[1], i) redis.call('SET', 'job:' .. i, i) end"
  const empty =
    "local n = 0 while true do local id = redis.call('LPOP', ARGV[1]) if not id then return n end n = n + redis.call('DEL', 'job:' .. id) end"
  await client.call('EVAL', fill, 1, b, b)
  assert.equal(await client.call('EVAL', empty, 1, a, b), ':1000\r\n')
  assert.equal(await ask(client, 'DBSIZE'), ':0')
})

test('a script that is stopped or exceeds a size limit writes on no shard', async (context) => {
  const { a, b, client } = await start(context, { limits: { scriptInstructionsMax: 100_000 } })
  const both = "redis.call('SET', KEYS[1], 1) redis.call('SET', KEYS[2], 1)"
  assert.match(await client.call('EVAL', `${both} while true do end`, 2, a, b), /Script stopped/)
  for (const key of [a, b])
    assert.match(await client.call('EVAL', `${both} redis.call('SETRANGE', '${key}', 2e6, 'x')`, 2, a, b), /^-ERR/)
  assert.equal(await ask(client, 'DBSIZE'), ':0')
  assert.match(await ask(client, `SET ${a} 1; RENAME ${a} {${b}}${'x'.repeat(20_000)}; GET ${a}`), /^\+OK -ERR .* 1$/)
})

test('a transaction across shards holds a limited amount of replies', async (context) => {
  const { a, b, client } = await start(context, { limits: { outputBytesMax: 2 ** 20 } })
  const reads = `GET ${a}; `.repeat(8)
  assert.match(
    await ask(client, `SETRANGE ${a} 200000 x; MULTI; INCR ${b}; ${reads}EXEC; GET ${b}`),
    /outputBytesMax\) \$-1$/,
  )
})

test("a script across shards has its user's permissions", async (context) => {
  const { workers, a, b, client } = await start(context)
  await ask(client, `ACL SETUSER ann on >secret +@all ~${a} ~{${b}}*`)
  for (const worker of [0, 1]) {
    const ann = await workers.connect(worker)
    await ask(ann, 'AUTH ann secret')
    assert.match(
      await ann.call('EVAL', `redis.call('INCR', '{${b}}n') redis.call('INCR', '${b}')`, 1, a),
      /^-.*can't access/,
    )
  }
  assert.equal(await ask(client, `MGET {${b}}n ${b}`), '*2 2 $-1')
})

test('a part has the effect that its script saw, on a later leader and after its keys have expired', async (context) => {
  const cluster = await startCluster(context)
  const client = await cluster.connect('c')
  await ask(client, 'SET t 5 PX 1000; SET {t}lock me PX 1000; SADD {t}set 1 2 3 4 5 6 7 8')
  before(cluster.nodes.a.host.router, 'commit', () => cluster.clock.sleep(1200))
  const script = `redis.call('PEXPIRE', '{t}lock', 60000) redis.call('SADD', 's', unpack(redis.call('SPOP', '{t}set', 4)))
    redis.call('SET', '{s}id', redis.call('XADD', '{t}log', '*', 'a', 1)) return redis.call('INCR', 't')`
  assert.equal(await client.call('EVAL', script, 2, 's', 't'), '')
  await cluster.handOver(1)
  await cluster.pass(1500)
  assert.equal(client.received, ':6\r\n')
  assert.equal(await ask(client, 'GET t; GET {t}lock; SINTER s {t}set; SCARD {t}set'), '$-1 me *0 :4')
  assert.equal(await ask(client, 'XRANGE {t}log - +'), `*1 *2 ${await ask(client, 'GET {s}id')} *2 a 1`)
})

test('a collection keeps its expiry if a part is applied long after its trial', async (context) => {
  const { workers, a, b, client } = await start(context)
  await ask(client, `HSET ${b} visits 1; PEXPIRE ${b} 61000`)
  const { call } = Router.prototype
  context.mock.method(Router.prototype, 'call', function (this: Router, ...args: Parameters<Router['call']>) {
    if ((args[2] as { kind: string }).kind === 'commit') workers.clock.stepWall(62_000)
    return call.apply(this, args)
  })
  const script = "redis.call('INCR', KEYS[1]) return redis.call('HINCRBY', KEYS[2], 'visits', 1)"
  assert.equal(await client.call('EVAL', script, 2, a, b), ':2\r\n')
  assert.equal(await ask(client, `PTTL ${b}`), ':-2')
})

for (const [commands, copies, left] of [
  ['DEL A B', 0, '$-1 $-1'],
  ['UNLINK A B', 0, '$-1 $-1'],
  ['MSET A 1 B 2', 0, '1 2'],
  ['MULTI; SET A 1 EX 60; SETEX B 60 2; EXEC', 0, '1 2'],
  ['MULTI; SET A 1; SET B 2 EX 60 XX; EXEC', 1, '1 2'],
  ['MULTI; SET A 1; SET B 2 KEEPTTL; EXEC', 1, '1 $-1'],
  ['MULTI; DEL A; INCR B; SET {B}n 1; PERSIST B; EXEC', 1, '$-1 8'],
] as const) {
  test(`an expiring value is copied into a part only if the writes depend on it: ${commands}`, async (context) => {
    const { workers, a, b, client } = await start(context)
    await ask(client, `SET ${a} 7 PX 5000; SET ${b} 7 PX 5000`)
    const { call } = Router.prototype
    context.mock.method(Router.prototype, 'call', function (this: Router, ...args: Parameters<Router['call']>) {
      if ((args[2] as { kind: string }).kind === 'commit') workers.clock.stepWall(6000)
      return call.apply(this, args)
    })
    const pieces = context.mock.method(PartRunner.prototype, 'runPiece').mock
    await ask(client, commands.replaceAll(/\bA\b/g, a).replaceAll(/\bB\b/g, b))
    assert.equal(await ask(client, `MGET ${a} ${b}`), `*2 ${left}`)
    assert.equal(pieces.calls.filter(({ arguments: [{ words }] }) => words[0] === 'dump').length, copies)
  })
}

test('the golden part of cluster version 5 applies', async (context) => {
  const cluster = await TestCluster.start(context)
  const bytes = readFileSync(new URL('../../../../fixtures/transactions-v1/redis-pieces.bin', import.meta.url))
  cluster.store('b', 1).owner.write([putChange(preparedKeyspace, Buffer.from('a.1\0\0\0\0'), bytes)])
  const { host } = cluster.nodes.b
  host.attach(1, cluster.store('b', 1), { role: 'leader', epoch: 1 })
  const committed = host.router.call(1, 'transactions', { kind: 'commit', id: 'a.1', revision: 1 })
  assert.equal(await ask(await cluster.connect('c'), 'GET t; XRANGE {t}log - +'), '6 *1 *2 1000-0 *2 a 1')
  await committed
})

test('a move starts again if a new leader has lost its locks', async (context) => {
  const cluster = await startCluster(context)
  const client = await cluster.connect('c')
  const other = await cluster.connect('c')
  before(cluster.nodes.a.host.router, 'prepare', () => cluster.clock.sleep(1000))
  assert.equal(await ask(client, 'RPUSH s job; RPOPLPUSH s t'), ':1')
  await cluster.handOver(1)
  assert.equal(await ask(other, 'SET t text', 1500), '+OK')
  assert.match(client.received, /WRONGTYPE/)
  assert.equal(await ask(client, 'LLEN s'), ':1')
})

test('a forwarded script that has left its shard runs once and in order through a handover', async (context) => {
  const cluster = await startCluster(context)
  const client = await cluster.connect('c')
  await ask(client, 'GET s')
  before(cluster.nodes.a.host.router, 'prepare', () => cluster.clock.sleep(500))
  before(cluster.nodes.b.host.router, 'prepare', () => cluster.clock.sleep(1000))
  await ask(client, `EVAL "return redis.call('INCR', 's') + redis.call('INCR', 't')" 1 s; INCR s`)
  await cluster.handOver(0)
  await cluster.pass(2000)
  assert.equal(flat(client.received), ':2 :2')
})

test('a session reads what its script wrote on another shard', async (context) => {
  const client = await (await startCluster(context)).connect('b')
  await ask(client, 'ORBIT.CONSISTENCY READ SESSION; GET s')
  assert.equal(await ask(client, `EVAL "return redis.call('INCR', 's')" 1 t; GET s`), ':1 1')
})

test('by default, a transaction that a failover has aborted waits for the new leader', async (context) => {
  const cluster = await TestCluster.start(context)
  const client = await cluster.connect('c')
  cluster.shards[1].hasQuorum = false
  await ask(client, 'MULTI; INCR s; INCR t; EXEC')
  cluster.depose(1)
  await cluster.pass(100)
  cluster.elect(1, 'a')
  await cluster.pass(500)
  assert.match(flat(client.received), /\*2 :1 :1$/)
})

test('a blocked client keeps its deadline through a handover', async (context) => {
  const cluster = await startCluster(context)
  const waiters = [await cluster.connect('a'), await cluster.connect('c')]
  for (const waiter of waiters) waiter.send('BLPOP s 2\r\nPING\r\n')
  await cluster.pass(1000)
  await cluster.handOver(0)
  await cluster.pass(900)
  for (const { received } of waiters) assert.equal(received, '')
  await cluster.pass(300)
  for (const { received } of waiters) assert.equal(flat(received), '*-1 +PONG')
})

test('an unknown outcome closes the connection if the setting asks for it', async (context) => {
  const cluster = await startCluster(context, 'close-on-uncertain')
  const clients = [await cluster.connect('a'), await cluster.connect('c'), await cluster.connect('c')]
  cluster.shards[0].hasQuorum = false
  for (const [i, client] of clients.entries()) await ask(client, i < 2 ? 'INCR s' : 'MSET s 1 t 1')
  cluster.depose(0)
  await cluster.pass(300)
  for (const { received, isClosed } of clients) assert.deepEqual([received, isClosed], ['', true])
})

test('a stopping server closes its blocked clients without a reply', async (context) => {
  const { workers, a, b, client } = await start(context, { limits: {} })
  const waiters = [client, await workers.connect(0), await workers.connect(0)]
  for (const [i, keys] of [a, b, `${a} ${b}`].entries()) await ask(waiters[i], `BLPOP ${keys} 0`)
  void workers.listeningServers[0].close()
  await workers.pass(50)
  for (const { received, isClosed } of waiters) assert.deepEqual([received, isClosed], ['', true])
})

for (const compatible of [false, true]) {
  test(`idle clients add no work, and are served in arrival order, with compatible = ${compatible}`, async (context) => {
    const attemptsWith = async (count: number): Promise<number> => {
      const { workers, a, b, client } = await start(context, { limits: { compatible } })
      const waiters: TestClient[] = []
      while (waiters.length < count) waiters.push(await workers.connect(0))
      for (const waiter of waiters) await ask(waiter, `BRPOP ${a} ${b} 0`, 20)
      const { attempts } = Loads
      for (let job = 0; job < 3; job++) {
        await ask(client, `LPUSH ${b} ${job}`, 4000)
        assert.equal(flat(waiters[job].received), `*2 ${b} ${job}`)
      }
      return Loads.attempts - attempts
    }
    const few = await attemptsWith(4)
    assert.ok((await attemptsWith(60)) < 1.2 * few)
  })
}

test('clients that find nothing to pop lock no other shard', async (context) => {
  const cluster = await startCluster(context)
  const client = await cluster.connect('c')
  before(cluster.nodes.a.host.router, 'reserve', assert.fail)
  assert.equal(await ask(client, 'BRPOP s t 0.05; BRPOPLPUSH s t 0.05'), '*-1 *-1')
})

test('notifications can be on from startup', async (context) => {
  const { workers, a, b, client } = await start(context, { limits: { notifyKeyspaceEvents: 'E$' } })
  await ask(client, 'SUBSCRIBE __keyevent@0__:set')
  await ask(await workers.connect(1), `SET ${a} 1; SET ${b} 1`)
  assert.equal(client.received.match(/message/g)?.length, 2)
  assert.throws(() => redisConfig.parse({ notifyKeyspaceEvents: 'yes' }), /must consist of the letters/)
})

test('a script that would loop on a guessed reply gets the true one after little work', async (context) => {
  const { a, b, client } = await start(context, { limits: { scriptInstructionsMax: 10_000_000 } })
  const ticks = context.mock.method(Scripts.prototype, 'tick')
  const loop = "local step = redis.call('GET', KEYS[2]) or 0 local at = 0 while at < 10 do at = at + step end return at"
  await ask(client, `SET ${b} 3`)
  assert.equal(await client.call('EVAL', loop, 2, a, b), ':12\r\n')
  assert.ok(ticks.mock.callCount() < 5000)
  ticks.mock.restore()
  const long = "local n for i = 1, 3 do n = redis.call('INCR', KEYS[2]) for j = 1, 500000 do end end return n"
  assert.equal(await client.call('EVAL', long, 2, a, b), ':6\r\n')
})

test('a group that waits on several shards learns that its stream or group is gone', async (context) => {
  const { workers, a, b, client } = await start(context)
  const waiters = [await workers.connect(0), await workers.connect(0)]
  // This leaves a poll behind that has last seen the key absent.
  await ask(client, `BLPOP ${a} ${b} 0.05`)
  for (const removal of [`DEL ${b}`, `SET ${b} text`, `PEXPIRE ${b} 1`, `XGROUP DESTROY ${b} g`, 'FLUSHALL']) {
    await ask(client, `FLUSHALL; XGROUP CREATE ${a} g $ MKSTREAM; XGROUP CREATE ${b} g $ MKSTREAM`)
    await ask(waiters[0], `XREADGROUP GROUP g c BLOCK 0 STREAMS ${b} >`)
    await ask(waiters[1], `XREADGROUP GROUP g c BLOCK 0 STREAMS ${a} ${b} > >`)
    await ask(client, removal, removal === 'FLUSHALL' ? 3100 : 300)
    assert.match(waiters[0].received, /no longer exists/, removal)
    assert.equal(waiters[1].received, waiters[0].received, removal)
  }
})

test('scripts and transactions count the subscribers of every server, without leaving their shard', async (context) => {
  const cluster = await startCluster(context)
  const [a, b, c] = [await cluster.connect('a'), await cluster.connect('b'), await cluster.connect('c')]
  const publish = `EVAL "return redis.call('PUBLISH', 'news', 1)" 1 s`
  cluster.acceptMs = 200
  assert.equal(await ask(b, 'SUBSCRIBE news; PSUBSCRIBE n*', 100), '', 'the reply waits for the other servers')
  cluster.acceptMs = 0
  await ask(c, 'SUBSCRIBE news; PSUBSCRIBE n* x*; SSUBSCRIBE news')
  assert.equal(await ask(a, `EVAL "return redis.call('PUBSUB', 'NUMPAT') + redis.call('INCR', 't')" 1 s`), ':3')
  before(cluster.nodes.a.host.router, 'rehearse', assert.fail)
  assert.equal(await ask(a, publish), ':4')
  assert.match(
    await ask(a, 'MULTI; SPUBLISH news 1; PUBSUB NUMSUB news; PUBSUB CHANNELS; PUBSUB SHARDNUMSUB news; EXEC'),
    /\*4 :1 \*2 news :2 \*1 news \*2 news :1$/,
  )
  await cluster.pass(8000)
  await ask(b, 'UNSUBSCRIBE')
  assert.equal(await ask(a, publish), ':3')
  await ask(b, 'QUIT')
  assert.equal(await ask(a, publish), ':2')
  cluster.nodes.c.server.closeLanes()
  await cluster.pass(100)
  assert.equal(await ask(a, publish, 1000), ':0')
})

test('subscribers get concurrent messages in one order, also after the first server has gone', async (context) => {
  const cluster = await startCluster(context, 'ordered-effects')
  const subscribers = [await cluster.connect('b'), await cluster.connect('c')]
  const publishers = [await cluster.connect('b'), await cluster.connect('c')]
  await ask(publishers[0], 'CONFIG SET notify-keyspace-events E$')
  const race = async (): Promise<string[]> => {
    for (const subscriber of subscribers) await ask(subscriber, 'PSUBSCRIBE *', 600)
    for (const [i, publisher] of publishers.entries())
      publisher.send(`MULTI\r\nPUBLISH a ${i}\r\nEXEC\r\nSET {t}${i} 1\r\nPUBLISH b ${i}\r\n`.repeat(3))
    await cluster.pass(8000)
    for (const { received } of publishers) assert.match(received, /^[^-]*:2\r\n$/)
    for (const { received } of subscribers) assert.equal(received.match(/pmessage/g)?.length, 18)
    return subscribers.map(({ received }) => flat(received))
  }
  assert.equal(new Set(await race()).size, 1)
  cluster.nodes.a.server.closeLanes()
  Object.assign(cluster.nodes.a, { peer: { host: 'a', port: 1 } })
  await race()
  assert.equal(new Set(await race()).size, 1)
})

test('a blocking pop does not pass over an earlier key that was filled first', async (context) => {
  const cluster = await startCluster(context)
  const client = await cluster.connect('c')
  const producer = await cluster.connect('a')
  const { router } = cluster.nodes.c.host
  const delay = () => cluster.clock.sleep(1000)
  for (const delayShard of [
    () => before(router, 'rehearse', () => cluster.clock.after(0, () => before(router, 'rehearse', delay))),
    () => before(router, 'await', delay),
  ]) {
    delayShard()
    await ask(client, 'BLPOP s t 0')
    await ask(producer, 'RPUSH s high; RPUSH t low', 1500)
    assert.equal(flat(client.received), '*2 s high')
    assert.equal(await ask(client, 'BLPOP s t 0'), '*2 t low')
  }
  await ask(client, 'BLPOP s t 0')
  await ask(producer, 'SET s text; RPUSH t low')
  assert.equal(flat(client.received), '*2 t low')
})

test('without a plaintext port, a sum over the masters counts each key once', async (context) => {
  const { workers, a, b, client } = await start(context, { isTlsOnly: true })
  assert.equal(await ask(client, `MSET ${a} 1 ${b} 1; DBSIZE`), '+OK :1')
  assert.equal(await ask(await workers.connect(1), 'DBSIZE'), ':1')
  for (const { sharedAddress, tlsAddress } of workers.listeningServers) assert.deepEqual(sharedAddress, tlsAddress)
})
