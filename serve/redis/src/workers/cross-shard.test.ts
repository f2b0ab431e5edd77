/** MULTI, MSET and blocking pops over several shards, on simulated workers. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random } from '@orbitkv/base'
import { Router } from '@orbitkv/routing'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { TestClient } from '../server/server-suite.ts'
import { startTestWorkers, type TestWorkersOptions } from './workers-suite.ts'

async function start(context: TestContext, options: TestWorkersOptions = {}) {
  const workers = await startTestWorkers({ shards: 4, ...options })
  context.after(async () => {
    await workers.close()
    assert.deepEqual(workers.log, [])
  })
  const keys = [0, 1, 2, 3].map((shard) => workers.keyOf(shard))
  return { workers, keys, client: await workers.connect(0), other: await workers.connect(1) }
}

/** The reply to EXEC, on one line. */
async function exec(client: TestClient, ...commands: string[][]): Promise<string> {
  await client.call('MULTI')
  for (const command of commands) assert.equal(await client.call(...command), '+QUEUED\r\n')
  return flat(await client.call('EXEC'))
}

function flat(reply: string): string {
  return reply
    .replace(/\$\d+\r\n/g, '')
    .trim()
    .replaceAll('\r\n', ' ')
}

test('a transaction divides its commands among shards and keeps the order of replies', async (context) => {
  const { keys, client } = await start(context)
  const [a, b, c, d] = keys
  const reply = await exec(
    client,
    ['MSET', d, '4', a, '1', c, '3'],
    ['INCR', c],
    ['PING'],
    ['LPUSH', a, 'x'],
    ['MGET', c, b, d, a],
    ['DEL', a, b, d],
  )
  assert.match(reply, /^\*6 \+OK :4 \+PONG -WRONGTYPE .* \*4 4 \$-1 4 1 :2$/)
  assert.equal(flat(await client.call('MSETNX', a, '1', c, '1')), ':0')
  assert.equal(flat(await client.call('MSETNX', a, '1', d, '1')), ':1')
  assert.match(await client.call('MSET', a, '1', d), /^-ERR wrong number of arguments/)
  assert.match(await client.call('EVAL', 'return 1', '2', a, d), /^:1/)
})

test('a value that one shard would reject leaves all shards unchanged', async (context) => {
  const { keys, client } = await start(context)
  const large = 'x'.repeat(1024 * 1024)
  assert.match(await client.call('MSET', keys[0], '1', keys[3], `${large}x`), /^-ERR the value has 1048577 bytes/)
  assert.equal(flat(await client.call('EXISTS', ...keys)), ':0')
  // A value that grows too large fails the whole transaction, and its locks are released.
  assert.match(
    await exec(client, ['SET', keys[0], '1'], ['SET', keys[3], large], ['APPEND', keys[3], 'x']),
    /^-EXECABORT .*the value has 1048577 bytes/,
  )
  assert.equal(flat(await client.call('EXISTS', ...keys)), ':0')
})

test('a change to a watched key on any shard aborts the transaction', async (context) => {
  const { keys, client, other } = await start(context)
  for (const changed of [...keys, undefined]) {
    await client.call('WATCH', ...keys)
    if (changed !== undefined) await other.call('SET', changed, 'theirs')
    assert.equal(await exec(client, ['INCR', '{a}n'], ['INCR', '{b}n']), changed ? '*-1' : '*2 :1 :1')
  }
})

/** Lets that much time pass between the vote of the other shard and the decision. */
async function startWithSlowCommits(context: TestContext, delayMs: number) {
  const started = await start(context)
  const { clock } = started.workers
  const { call } = Router.prototype
  context.mock.method(Router.prototype, 'call', async function (this: Router, ...args: Parameters<Router['call']>) {
    const reply = await call.apply(this, args)
    if ((args[2] as { kind: string }).kind === 'prepare') {
      clock.stepWall(delayMs)
      await clock.sleep(1)
    }
    return reply
  })
  return started
}

const manyFields = Array.from({ length: 400 }, (_, i) => `field${i}`)

test('a watched key that expires after the vote is changed as it was, and still expires', async (context) => {
  const { keys, client } = await startWithSlowCommits(context, 6000)
  // The first key is on the coordinator. It is small, and the other is large but about to expire.
  const [a, b] = keys
  await client.call('HSET', b, ...manyFields)
  await client.say(`SET ${a} 5 PX 5000\r\nHSET ${b} n 5\r\nPEXPIRE ${b} 1000\r\nWATCH ${a} ${b}\r\n`)
  assert.equal(await exec(client, ['INCR', a], ['HINCRBY', b, 'n', '1']), '*2 :6 :6')
  assert.equal(flat(await client.call('EXISTS', a, b)), ':0')
})

test('a slow commit leaves large watched keys the expiry that its commands would', async (context) => {
  const { keys, client, other: listener } = await startWithSlowCommits(context, 60_000)
  const [text, hash, queue, replaced] = keys
  for (const key of [hash, replaced]) await client.call('HSET', key, ...manyFields)
  await client.call('SET', text, 'x'.repeat(10_000))
  await client.call('RPUSH', queue, ...manyFields)
  for (const key of [text, hash, queue, replaced]) await client.call('EXPIRE', key, '30')
  await client.call('WATCH', text, hash, queue, replaced)
  const script = "redis.call('PUBLISH', 'news', 'once') return redis.call('HINCRBY', KEYS[1], 'n', 1)"
  await listener.call('SUBSCRIBE', 'news')
  const commands = [
    ['APPEND', text, 'y'],
    ['EVAL', script, '1', hash],
    ['LPOP', queue],
    ['RPUSH', queue, 'last'],
  ]
  assert.match(await exec(client, ...commands, ['SET', replaced, 'new']), /^\*5 /)
  assert.equal(flat(await client.call('EXISTS', text, hash, queue)), ':0')
  assert.equal(flat(await client.call('GET', replaced)), 'new')
  assert.equal(listener.received.match(/once/g)?.length, 1)
})

for (const compatible of [false, true]) {
  test(`a user needs only the rights of the commands that it sends, with compatible = ${compatible}`, async (context) => {
    const { workers, keys, client } = await start(context, { limits: { compatible } })
    const [a, b] = keys
    const load = async (source: string) => flat(await client.call('SCRIPT', 'LOAD', source))
    const [add, read] = [
      await load("return redis.call('INCR', KEYS[1])"),
      await load("return redis.call('GET', KEYS[1])"),
    ]
    const rights = 'multi exec evalsha evalsha_ro incr get msetnx blpop'.split(' ').map((name) => `+${name}`)
    await client.call('ACL', 'SETUSER', 'shop', 'on', '>secret', '~*', ...rights)
    for (const worker of [0, 1]) {
      const shop = await workers.connect(worker)
      await shop.call('AUTH', 'shop', 'secret')
      await client.call('FLUSHALL')
      assert.equal(flat(await shop.call('MSETNX', a, '1', b, '1')), ':1')
      const scripts = [a, b, a].map((key) => ['EVALSHA', add, '1', key])
      assert.equal(await exec(shop, ...scripts, ['EVALSHA_RO', read, '1', b]), '*4 :2 :2 :3 2')
      await client.call('RPUSH', keys[3], 'job')
      assert.equal(flat(await shop.call('BLPOP', keys[2], keys[3], '1')), `*2 ${keys[3]} job`)
      assert.equal(await client.call('ACL', 'LOG'), '*0\r\n')
    }
    const shop = await workers.connect()
    await shop.call('AUTH', 'shop', 'secret')
    await client.call('ACL', 'SETUSER', 'shop', '-incr')
    assert.match(await exec(shop, ['EVALSHA', add, '1', a], ['EVALSHA', add, '1', b]), /^\*2 -ERR .* -ERR /)
    await shop.say(`MULTI\r\nEVALSHA ${read} 1 ${a}\r\nEVALSHA ${read} 1 ${b}\r\n`)
    await client.call('ACL', 'SETUSER', 'shop', '-evalsha')
    assert.match(await shop.call('EXEC'), /^-NOPERM/)
  })
}

test('a blocking pop uses the first non-empty key, waits on all keys, and can be unblocked', async (context) => {
  const { workers, keys, client, other } = await start(context)
  await other.call('RPUSH', keys[3], 'late')
  await other.call('RPUSH', keys[1], 'early')
  assert.equal(flat(await client.call('BLPOP', ...keys, '1')), `*2 ${keys[1]} early`)
  assert.equal(flat(await client.call('BLMPOP', '1', '4', ...keys, 'LEFT')), `*2 ${keys[3]} *1 late`)
  assert.equal(await client.call('BRPOP', ...keys, '0.01'), '*-1\r\n')
  assert.match(await client.call('BRPOP', ...keys, '-1'), /^-ERR timeout is negative/)

  await client.call('BZPOPMIN', ...keys, '0')
  await workers.pass(10_000)
  assert.match(await other.call('INFO', 'clients'), /blocked_clients:1/)
  await exec(other, ['ZADD', keys[2], '1', 'm'], ['SET', workers.keyOf(0, 'other'), '1'])
  assert.equal(flat(client.received), `*3 ${keys[2]} m 1`)

  const id = flat(await client.call('CLIENT', 'ID')).slice(1)
  await client.call('BLPOP', ...keys, '0')
  assert.equal(await other.call('CLIENT', 'UNBLOCK', id, 'ERROR'), ':1\r\n')
  assert.match(client.received, /^-UNBLOCKED/)

  await client.call('BLPOP', ...keys, '0')
  client.connection.destroy()
  await workers.pass(10)
  await other.call('RPUSH', keys[0], 'kept')
  await workers.pass(10)
  assert.equal(await other.call('LLEN', keys[0]), ':1\r\n')
})

for (const durability of ['always', 'none'] as const) {
  test(`transfers preserve their total for readers and across a power cut, with durability ${durability}`, async () => {
    for (let seed = 1; seed <= 3; seed++) {
      const random = new Random(seed)
      const disks = [0, 1, 2, 3].map((i) => new SimulatedDisk({ seed: 4 * seed + i }))
      const before = await startTestWorkers({ seed, shards: 4, disks, durability })
      const keys = [0, 1, 2, 3].map((shard) => before.keyOf(shard))
      const sumOf = async (client: TestClient, ms: number): Promise<number> => {
        const reply = await client.say(`MULTI\r\nMGET ${keys.join(' ')}\r\nEXEC\r\n`, ms)
        assert.match(flat(reply), /^\+OK \+QUEUED \*1 \*4 /)
        return flat(reply)
          .split(' ')
          .slice(4)
          .reduce((sum, one) => sum + (Number(one) || 0), 0)
      }
      const [reader, ...writers] = await Promise.all([0, 1, 0, 1, 0].map((worker) => before.connect(worker)))
      const transfer = (): string =>
        `MULTI\r\nDECRBY ${random.pick(keys)} 7\r\nINCRBY ${random.pick(keys)} 7\r\nEXEC\r\n`
      for (const writer of writers) writer.send(Array.from({ length: 300 }, transfer).join(''))
      await before.pass(2)
      assert.equal(await sumOf(reader, random.between(500, 800) / 100), 0)
      assert.ok(writers.every(({ received }) => received.includes('*2') && !/\n-/.test(received)))
      for (const disk of disks) disk.crash({ mode: 'random' })
      const after = await startTestWorkers({ seed: seed + 100, shards: 4, disks, durability })
      assert.equal(await sumOf(await after.connect(1), 2000), 0, `seed ${seed}`)
      await after.close()
    }
  })
}

// The crowd's transactions have three places each in the admission, which the intake fills before it holds any back.
for (const [crowdSize, line, compatible] of [
  [342, 'the admission', false],
  [342, 'the admission with compatible = true', true],
  [700, 'the intake', false],
] as const) {
  test(`a write that waits in ${line} runs after a reset, unless it is an MSET that would replace a newer value`, async (context) => {
    const { workers, keys, client } = await start(context, { limits: { compatible } })
    const { network, listeningServers, pass } = workers
    const connect = async (host: string) =>
      new TestClient(await network.host(host).connect(listeningServers[0].address), pass)
    const pairOf = (name: string): string[] => [workers.keyOf(0, name), workers.keyOf(1, name)]
    const setBoth = (name: string): string => `MSET ${pairOf(name).join(' old ')} old\r\n`
    const [counter, own] = pairOf('counted')
    const [shared] = pairOf('shared')
    const writes = {
      exited: setBoth('exited'),
      contended: `MSET ${keys[0]} 2 ${keys[1]} 2 ${pairOf('contended')[0]} old\r\n`,
      counted: `MULTI\r\nINCR ${counter}\r\nSET ${own} old\r\nSET ${shared} old\r\nEXEC\r\n`,
      overtaken: setBoth('overtaken'),
    }
    const connecting = Promise.all([...Object.keys(writes), ...Array(crowdSize).fill('crowd')].map(connect))
    await client.call('MSET', pairOf('exited')[0], 'earlier')
    await pass(100)
    const leaving = await connecting
    const crowd = leaving.splice(Object.keys(writes).length)
    const release = workers.stores[1].owner.holdLaterReplies!()!
    for (const one of crowd) one.send(`MSET ${keys[0]} 1 ${keys[1]} 1\r\n`)
    await pass(30)
    for (const [i, text] of Object.values(writes).entries()) leaving[i].send(text)
    await pass(30)
    for (const host of Object.keys(writes)) network.cut(host)
    await pass(30)
    assert.equal(await client.say(`SET ${pairOf('overtaken')[0]} new\r\nINCR ${counter}\r\n`, 30), '+OK\r\n:1\r\n')
    assert.equal(await client.say(`SET ${shared} new\r\n`, 30), '+OK\r\n')
    release()
    await pass(10_000)
    const stored = await client.call('MGET', ...pairOf('exited'), pairOf('contended')[0], counter, own)
    assert.equal(flat(stored), '*5 old old old 2 old')
    assert.equal(flat(await client.call('MGET', ...pairOf('overtaken'))), '*2 new $-1')
  })
}
