/** Each kind of Redis command finds its data on disk and makes the event loop read none of it. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { Crossing, hostRedis, newRings } from '@orbitkv/redis'
import { Router, SlotMap } from '@orbitkv/routing'
import { realClock as clock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { transactionService } from '@orbitkv/transactions'
import { Redis } from 'ioredis'
import type { Backend } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import {
  assertLoadsOffLoop,
  backends,
  cannotCount,
  closeFilled,
  countReads,
  evictFiles,
  noise,
  openStore,
} from './support.ts'

type Words = (string | number)[]

const numbers = Array.from({ length: 24 }, (_, number) => number)
const keys = numbers.map((number) => `key${number}`)
/** These are on one shard. */
const tagged = numbers.map((number) => `{a}${number}`)
const longCount = 4000

/** One worker with two shards, in this thread. Commands on both shards go over lanes. */
async function startWorker(folder: string, backend: Backend) {
  const shards = [0, 1]
  const stores = await Promise.all(shards.map((id) => openStore(join(folder, `${id}`), backend)))
  const router = new Router({ slots: SlotMap.even(2), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  host.register(transactionService({ randomUint32: realRandomUint32 }))
  for (const id of shards) host.attach(id, stores[id])
  const doorbell = () => assert.fail('there is no other worker')
  const crossing = new Crossing({ worker: 0, shards: [shards], rings: newRings(1), doorbell, later: setImmediate })
  const topology = () => ({ shardCount: 2, workers: [{ shards, address: { host: '', port: 0 }, id: '0' }] })
  const worker = { shard: 0, topology, connect: (shard: number) => crossing.connect(shard) }
  const server = await hostRedis(host, { version: '0', clock, network: realNetwork, port: 0, worker })
  for (const id of shards) crossing.addServer(id, server)
  await server.listen()
  const redis = new Redis({ ...server.address, enableReadyCheck: false })
  /** Sends the commands as one pipeline. Throws the first error reply. */
  async function send(commands: Words[]): Promise<unknown[]> {
    const replies = await Promise.all(commands.map(([name, ...args]) => redis.call(String(name), ...args)))
    for (const reply of replies.flat()) if (reply instanceof Error) throw reply
    return replies
  }
  async function stop(): Promise<void> {
    redis.disconnect()
    await server.close(0)
    server.closeLanes()
    host.stop()
  }
  // The first script loads the Lua machine.
  await send([['EVAL', 'return 1', 0]])
  return { stores, send, stop }
}

type Worker = Awaited<ReturnType<typeof startWorker>>

function fill(): Words[] {
  const text = (): string => noise(8 * KiB)
  const member = (number: number): string => number + noise(2 * KiB)
  return [
    ...[...keys, ...tagged].map((key) => ['SET', key, text()]),
    ...numbers.map((number) => ['HSET', 'hash', number, text()]),
    ...numbers.map((number) => ['HSET', `hash${number}`, 'field', text()]),
    ...numbers.map(() => ['RPUSH', '{a}list', text()]),
    ...numbers.map(() => ['XADD', 'stream', '*', 'field', text()]),
    ['XGROUP', 'CREATE', 'stream', 'group', 0],
    ['SADD', '{a}set', ...[...numbers, ...numbers, ...numbers].map(member)],
    ['ZADD', 'zset', ...[...numbers, ...numbers].flatMap((number) => [number, member(number)])],
    ['RPUSH', 'long', ...Array.from({ length: longCount }, () => noise(200))],
    // The first command of a connection that reaches a collection must not find it in the newest block.
    ...numbers.map((number) => ['SET', `last${number}`, text()]),
  ]
}

const each = (some: readonly string[], name: string, ...args: Words): Words[] => some.map((key) => [name, key, ...args])
const readAll = "for _, key in ipairs(KEYS) do redis.call('APPEND', key, redis.call('GET', key)) end"
const pipelines: Record<string, Words[]> = {
  'pipelined reads': each(keys, 'GET'),
  'pipelined writes': each(keys, 'SET', 'x'),
  'MGET and DEL across shards': [
    ['MGET', ...keys],
    ['DEL', ...tagged, 'key0'],
  ],
  'MSET across shards': [['MSET', ...keys.flatMap((key) => [key, 'x'])]],
  'WATCH and a transaction': [['WATCH', tagged[0]], ['MULTI'], ...each(tagged, 'GETDEL'), ['EXEC']],
  'a transaction across shards': [['MULTI'], ...each(keys, 'APPEND', 'x'), ['EXEC']],
  'a script': [['EVAL', readAll, tagged.length, ...tagged]],
  'fields of many hashes': numbers.map((number) => ['HGET', `hash${number}`, 'field']),
  'a whole hash': [['HGETALL', 'hash']],
  'writes to a hash': [['HDEL', 'hash', ...numbers]],
  'a list': [['LRANGE', '{a}list', 0, -1]],
  'blocking pops': each(Array(12).fill('{a}list'), 'BLPOP', 0),
  'a set': [
    ['SUNIONSTORE', '{a}copy', '{a}set'],
    ['SPOP', '{a}set', 5],
  ],
  'a sorted set': [
    ['ZRANGE', 'zset', 0, -1],
    ['ZPOPMIN', 'zset', 5],
  ],
  'a stream': [['XREADGROUP', 'GROUP', 'group', 'ann', 'STREAMS', 'stream', '>']],
  'a large reply': [['LRANGE', 'long', 0, -1]],
  'SCAN and KEYS': [
    ['SCAN', 0, 'COUNT', 30],
    ['KEYS', '*'],
  ],
  RANDOMKEY: Array(24).fill(['RANDOMKEY']),
}

const collecting = 'collecting the elements of a deleted key'
const counting = 'DBSIZE reads next to nothing, and INFO samples off the loop'
/** The kinds in which a backend's loop still reads part of the data. */
const blocking: Partial<Record<Backend, readonly string[]>> = {
  lsm_tree: ['a large reply', 'SCAN and KEYS', 'RANDOMKEY'],
  rocksdb: [counting],
  btree: ['a set', 'a sorted set', 'a large reply', collecting],
}
const commonKinds = ['pipelined reads', 'pipelined writes', 'a whole hash']

/** Each kind reopens the stores, so only `test:all` runs all of them on every backend. */
function optionsOf(backend: Backend, name: string): { skip: string | false } {
  if (blocking[backend]?.includes(name)) return { skip: 'the loop reads part of this data on this backend' }
  const isSelected = backend === 'mmap' || commonKinds.includes(name) || process.env['TEST_SEEDS'] === 'new'
  return { skip: !isSelected && 'runs with TEST_SEEDS=new' }
}

for (const backend of backends) {
  test(`${backend}: the event loop reads no cold data for Redis`, { skip: cannotCount }, async (t) => {
    const original = temporaryFolder(t).path
    const first = await startWorker(original, backend)
    await first.send(fill())
    await first.stop()
    await Promise.all(first.stores.map(closeFilled))

    /** Each pipeline gets a copy of its own, which no other has loaded or changed. */
    async function startCold(t: TestContext): Promise<Worker> {
      const folder = temporaryFolder(t).path
      cpSync(original, folder, { recursive: true })
      const worker = await startWorker(folder, backend)
      t.after(() => worker.stop().then(() => Promise.all(worker.stores.map((store) => store.close()))))
      await evictFiles(folder)
      return worker
    }

    for (const [name, commands] of Object.entries(pipelines)) {
      await t.test(name, optionsOf(backend, name), async (t) => {
        const { send } = await startCold(t)
        await assertLoadsOffLoop(() => send(commands))
      })
    }

    await t.test(collecting, optionsOf(backend, collecting), async (t) => {
      const { send, stores } = await startCold(t)
      const keyCount = (): number => stores[0].stats().keysLive + stores[1].stats().keysLive
      const before = keyCount()
      await assertLoadsOffLoop(async () => {
        await send([['DEL', 'long']])
        await eventually(() => keyCount() < before - longCount)
      })
    })

    await t.test(counting, optionsOf(backend, counting), async (t) => {
      const { send } = await startCold(t)
      const counted = await countReads(() => send([['DBSIZE'], ['INFO', 'server', 'memory', 'persistence', 'stats']]))
      assert.ok(counted.loopBytes + counted.otherBytes <= 32 * KiB, JSON.stringify(counted))
      const { loopBytes } = await countReads(() => send([['INFO']]))
      assert.ok(loopBytes <= 16 * KiB, `the loop read ${loopBytes} bytes`)
    })
  })
}
