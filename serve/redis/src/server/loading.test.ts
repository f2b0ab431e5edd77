/** Commands on data that is not in memory. The store is real; the test decides which reads miss and when they end. */

/// <reference lib="es2024.promise" />

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Engine, Loads } from '@orbitkv/engine'
import type { Connection } from '@orbitkv/runtime'
import type { EngineStore } from '@orbitkv/store'
import { latin1 } from '../protocol/text.ts'
import { TestCluster } from '../workers/cluster-suite.ts'
import { startTestWorkers } from '../workers/workers-suite.ts'
import type { Server } from './server.ts'
import { encode, startTestServer, type TestClient } from './server-suite.ts'

/** Keys that contain `cold` are on a disk whose reads end only at `finish`. */
class SlowDisk {
  /** The reads that would have blocked the thread. */
  blocked = 0
  readonly reads = new Map<string, PromiseWithResolvers<void>>()
  readonly #loaded = new Set<string>()

  constructor(store: EngineStore) {
    const { engine } = store as unknown as { engine: Engine }
    const get = engine.get.bind(engine)
    Object.defineProperty(engine, 'mayMiss', { value: true })
    engine.get = (keyspace, key, start, end, at) => {
      this.#read(latin1(key, start, end))
      return get(keyspace, key, start, end, at)
    }
    engine.readForWrite = ({ key, keyStart, keyEnd }) => this.#read(latin1(key, keyStart, keyEnd))
  }

  finish(): void {
    for (const [key, read] of this.reads) {
      this.#loaded.add(key)
      read.resolve()
    }
    this.reads.clear()
  }

  #read(key: string): void {
    if (!key.includes('cold') || this.#loaded.has(key)) return
    if (!Loads.mayMiss) {
      this.blocked++
      return
    }
    if (!this.reads.has(key)) this.reads.set(key, Promise.withResolvers())
    Loads.throwMiss(this.reads.get(key)!.promise)
  }
}

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)

test('the slow log has the load of a command deep in a pipeline, with its user and key', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  const disk = new SlowDisk(setup.store)
  await client.say('GET hot\r\nGET warm\r\nGET cold\r\n')
  await setup.pass(200)
  disk.finish()
  await setup.pass(100)
  const { slow } = (setup.server as Server).access.registry.requests
  assert.deepEqual(
    slow.map(({ user, operation, keys }) => [user, operation, keys]),
    [['default', 'get', { key: 'cold' }]],
  )
  assert.ok(slow[0].loadingMs >= 200)
  assert.ok(slow[0].durationMs - slow[0].loadingMs < 10)
})

test('a cold key suspends only its connection, whose pipeline stays in order', async () => {
  const setup = await startTestServer()
  const [slow, other] = [await setup.connect(), await setup.connect()]
  const disk = new SlowDisk(setup.store)
  assert.equal(await slow.say('CLIENT REPLY SKIP\r\nINCR cold\r\nINCR hot\r\nMGET hot cold\r\n'), '')
  assert.equal(await other.call('INCR', 'hot'), ':1\r\n')
  disk.finish()
  await setup.pass(100)
  assert.equal(slow.received, ':2\r\n*2\r\n$1\r\n2\r\n$1\r\n1\r\n')
  // A graceful stop still answers a suspended command.
  await slow.call('INCR', 'colder')
  const closing = setup.server.close()
  await setup.pass(100)
  disk.finish()
  await setup.pass(100)
  assert.equal(slow.received, ':1\r\n')
  await closing
  await setup.close()
})

const keys = range(64).map((i) => `cold:${i}`)
const together: Record<string, (string | number)[][]> = {
  'pipelined reads': keys.map((key) => ['GET', key]),
  'pipelined writes': keys.map((key) => ['SET', key, 'x']),
  'pipelined commands on collections': keys.map((key) => ['HGET', key, 'field']),
  'the fields of pipelined commands': keys.map((key) => ['HGET', 'hash', key]),
  'the fields of one command': [['HMGET', 'hash', ...keys]],
  MGET: [['MGET', ...keys]],
  MSET: [['MSET', ...keys.flatMap((key) => [key, 'x'])]],
  'a transaction': [['MULTI'], ...keys.map((key) => ['INCR', key]), ['PUBLISH', 'news', 'x'], ['EXEC']],
  "a script's declared keys": [['EVAL', "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", 64, ...keys]],
}

for (const [name, commands] of Object.entries(together)) {
  test(`${name}: 64 cold keys load at once`, async () => {
    const setup = await startTestServer()
    const client = await setup.connect()
    await client.call('HSET', 'hash', 'field', 'x')
    const disk = new SlowDisk(setup.store)
    await client.say(commands.map(encode).join(''), 1000)
    assert.equal(disk.reads.size, 64)
    disk.finish()
    assert.doesNotMatch(await client.say('PING\r\n', 1000), /^-/m)
    assert.match(client.received, /\r\n\+PONG\r\n$/)
    assert.deepEqual([disk.reads.size, disk.blocked], [0, 0])
    await setup.close()
  })
}

test('the elements of pipelined commands load together after their headers', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  await client.say(keys.map((key) => encode(['HSET', key, 'cold', 'x'])).join(''), 1000)
  const disk = new SlowDisk(setup.store)
  await client.say(keys.map((key) => encode(['HGET', key, 'cold'])).join(''), 1000)
  for (let round = 0; round < 2; round++) {
    assert.equal(disk.reads.size, 64)
    disk.finish()
    await setup.pass(100)
  }
  assert.equal(client.received, '$1\r\nx\r\n'.repeat(64))
  await setup.close()
})

test('a long pipeline loads a bounded number of commands ahead', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  const disk = new SlowDisk(setup.store)
  await client.say(
    range(500)
      .map((i) => encode(['GET', `cold:${i}`]))
      .join(''),
    1000,
  )
  for (const reads of [129, 129, 129, 113]) {
    assert.equal(disk.reads.size, reads)
    disk.finish()
    await setup.pass(100)
  }
  assert.equal(client.received, '$-1\r\n'.repeat(500))
  await setup.close()
})

test('a write that was loading when CLIENT PAUSE began waits for its end', async () => {
  const setup = await startTestServer()
  const [writer, operator] = [await setup.connect(), await setup.connect()]
  const disk = new SlowDisk(setup.store)
  await writer.call('INCR', 'cold')
  await operator.call('CLIENT', 'PAUSE', 60_000, 'WRITE')
  disk.finish()
  assert.equal(await operator.call('GET', 'cold'), '$-1\r\n')
  await operator.call('CLIENT', 'UNPAUSE')
  assert.equal(writer.received, ':1\r\n')
  await setup.close()
})

test('a half-closed client gets all its replies if its blocking command only waits for the disk', async () => {
  const setup = await startTestServer()
  const [client, other] = [await setup.connect(), await setup.connect()]
  await other.call('RPUSH', 'cold', 'a')
  const disk = new SlowDisk(setup.store)
  await client.say('BLPOP cold 0\r\nINCR hot\r\nBLPOP colder 0\r\n')
  // The simulated network has no half-close, so signal the end of input to the server directly.
  ;(client.connection as unknown as { peer: Connection }).peer.onEnd?.()
  for (let round = 0; round < 4; round++) {
    disk.finish()
    await setup.pass(100)
  }
  assert.equal(client.received, '*2\r\n$4\r\ncold\r\n$1\r\na\r\n:1\r\n')
  assert.ok(client.isClosed)
  await other.call('RPUSH', 'colder', 'b')
  assert.equal(await other.call('LLEN', 'colder'), ':1\r\n', 'the element was not consumed')
  await setup.close()
})

test('random elements are as varied when they have to be loaded', async () => {
  const setup = await startTestServer({ missShare: 0.9 })
  const client = await setup.connect()
  await client.call('SADD', 'set', ...range(100))
  await client.call('MSET', ...range(100).flatMap((i) => [i, 'x']))
  for (const command of ['SRANDMEMBER set\r\n', 'RANDOMKEY\r\n']) {
    const replies = await client.say(command.repeat(50), 1000)
    assert.ok(new Set(replies.split('\r\n')).size > 30, command)
  }
  await setup.close()
})

test('a command does not overtake an earlier one that is waiting for the disk on a lane', async () => {
  const workers = await startTestWorkers()
  const [cold, hot, remote] = [workers.keyOf(0, 'cold'), workers.keyOf(0, 'hot'), workers.keyOf(1)]
  const client = await workers.connect(0)
  const disk = new SlowDisk(workers.stores[0])
  await client.call('DEL', cold, hot, remote)
  await client.call('INCR', hot)
  disk.finish()
  await workers.pass(100)
  assert.equal(client.received, ':0\r\n:1\r\n')
  await workers.close()
})

/** `tag` names a slot of the shard on `store`, to which the clients' commands are forwarded. */
async function assertSeparated(
  { connect, pass }: { connect(): Promise<TestClient>; pass(ms: number): Promise<void> },
  store: EngineStore,
  tag: string,
): Promise<void> {
  const disk = new SlowDisk(store)
  const hot = await connect()
  const readers = await Promise.all(range(16).map(connect))
  // The first miss tells the forwarding worker that the shard reads from its disk.
  await readers[0].call('GET', `{${tag}}cold`)
  for (const [i, reader] of readers.entries()) {
    reader.send(encode(['SET', `{${tag}}cold${i}`, i]) + encode(['INCR', `{${tag}}count`]))
  }
  assert.equal(await hot.call('INCR', `{${tag}}count`), ':1\r\n')
  assert.equal(await hot.call('GET', `{${tag}}count`), '$1\r\n1\r\n')
  for (let round = 0; round < 2; round++) {
    assert.equal(disk.reads.size, round === 0 ? 16 : 1)
    disk.finish()
    await pass(100)
  }
  for (const { received } of readers) assert.match(received, /\+OK\r\n:\d+\r\n$/)
  // Once the disk has been quiet for long, the clients share a lane again.
  await pass(61_000)
  assert.equal(await hot.call('GET', `{${tag}}count`), '$2\r\n17\r\n')
  assert.equal(disk.blocked, 0)
}

test("a cached key on another worker does not wait for other clients' reads", async () => {
  const workers = await startTestWorkers()
  await assertSeparated({ ...workers, connect: () => workers.connect(0) }, workers.stores[1], workers.keyOf(1))
  await workers.close()
})

test("a cached key on another node does not wait for other clients' reads", async (context) => {
  const cluster = await TestCluster.start(context)
  await assertSeparated({ connect: () => cluster.connect('c'), pass: cluster.pass }, cluster.store('a', 0), 's')
})

test('a command that was loading when its leader handed over runs once, on the next leader', async (context) => {
  const cluster = await TestCluster.start(context)
  const clients = [await cluster.connect('a'), await cluster.connect('c')]
  const disk = new SlowDisk(cluster.store('a', 0))
  for (const client of clients) await client.call('INCR', '{s}cold')
  await cluster.handOver(0)
  disk.finish()
  await cluster.pass(1000)
  assert.deepEqual(clients.map(({ received }) => received).sort(), [':1\r\n', ':2\r\n'])
})
