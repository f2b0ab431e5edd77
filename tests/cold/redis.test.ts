/** Each kind of Redis command finds its data on disk and makes the event loop read none of it. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { Crossing, hostRedis, newRings } from '@orbitkv/redis'
import { Router, SlotMap } from '@orbitkv/routing'
import { realClock as clock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { transactionService } from '@orbitkv/transactions'
import { Redis } from 'ioredis'
import type { Backend } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import {
  assertCount,
  assertLoadsOffLoop,
  backends,
  cannotCount,
  closeFilled,
  countReads,
  despiteStrayReads,
  evictFiles,
  isMatrix,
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
  const limits = { clusterTimeoutMs: waitMsMax }
  const server = await hostRedis(host, { version: '0', limits, clock, network: realNetwork, port: 0, worker })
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
  // A shard's first new collection reserves generation numbers, and a command that has written waits for the disk.
  await send([['SUNIONSTORE', '{a}none', '{a}none']])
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

/** Each kind reopens the stores, so `test:system` runs only these on the table backends, and `test:backends` runs the rest. */
const tableKinds = ['pipelined reads', 'pipelined writes', 'a set', 'a large reply']

for (const backend of backends) {
  test(`${backend}: the event loop reads no cold data for Redis`, { skip: cannotCount }, async (t) => {
    const original = temporaryFolder(t).path
    const first = await startWorker(original, backend)
    await first.send(fill())
    await first.stop()
    await Promise.all(first.stores.map(closeFilled))

    /** Each try gets a copy of its own, which no other has loaded or changed. */
    async function testCold(name: string, check: (worker: Worker) => Promise<void>): Promise<void> {
      if (backend !== 'mmap' && !isMatrix && !tableKinds.includes(name)) return
      await t.test(name, (t) =>
        despiteStrayReads(async () => {
          const folder = temporaryFolder(t).path
          cpSync(original, folder, { recursive: true })
          const worker = await startWorker(folder, backend)
          t.after(() => worker.stop().then(() => Promise.all(worker.stores.map((store) => store.close()))))
          await evictFiles(folder)
          await check(worker)
        }),
      )
    }

    for (const [name, commands] of Object.entries(pipelines))
      await testCold(name, ({ send }) => assertLoadsOffLoop(name, () => send(commands)))

    await testCold('collecting the elements of a deleted key', async ({ send, stores }) => {
      const keyCount = (): number => stores[0].stats().keysLive + stores[1].stats().keysLive
      const before = keyCount()
      await assertLoadsOffLoop('DEL', async () => {
        await send([['DEL', 'long']])
        await eventually(() => keyCount() < before - longCount)
      })
    })

    await testCold('DBSIZE reads next to nothing, and INFO samples off the loop', async ({ send }) => {
      const counted = await countReads(() => send([['DBSIZE'], ['INFO', 'server', 'memory', 'persistence', 'stats']]))
      assertCount(counted.loopBytes + counted.otherBytes <= 32 * KiB, JSON.stringify(counted))
      const { loopBytes } = await countReads(() => send([['INFO']]))
      assertCount(loopBytes <= 16 * KiB, `the loop read ${loopBytes} bytes`)
    })
  })
}
