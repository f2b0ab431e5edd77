/**
 * With the default settings, several workers answer generated sessions as a real Redis does: on the shared port through a plain
 * client, and on the workers' ports through a cluster client.
 */

import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { Cluster, Redis } from 'ioredis'
import type { Command } from '../cluster/simulated-redis.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { clientCount, randomSession, type Turn } from './random-sessions.ts'
import { missing, startRealRedis } from './servers.ts'

type Client = Redis | Cluster

/** The bytes of a dump are particular to a server, so the key's contents are read instead. */
const contents = `local kind = redis.call('TYPE', KEYS[1]).ok
  local read = ({string = {'GET'}, list = {'LRANGE', 0, -1}, set = {'SMEMBERS'}, hash = {'HGETALL'},
    zset = {'ZRANGE', 0, -1, 'WITHSCORES'}})[kind]
  local value = read and redis.call(read[1], KEYS[1], unpack(read, 2))
  if kind == 'set' or kind == 'hash' then table.sort(value) end
  return {kind, kind == 'string' and value:sub(1, 4) == 'HYLL' and redis.pcall('PFCOUNT', KEYS[1]) or value}`

async function send(client: Client, [name, ...args]: Command): Promise<unknown> {
  if (name === 'DUMP') return send(client, ['EVAL', contents, 1, ...args])
  return client.call(String(name), ...args.map(String)).catch((error: Error) => error)
}

/** As applications do, it sends a transaction to one node, and adds up what each master counts. */
async function sendAll(client: Client, pipeline: readonly Command[]): Promise<unknown[]> {
  if (client instanceof Redis) return Promise.all(pipeline.map((command) => send(client, command)))
  const masters = client.nodes('master')
  if (pipeline.some(([name]) => name === 'MULTI')) return sendAll(masters[pipeline.length % masters.length], pipeline)
  const replies: unknown[] = []
  for (const command of pipeline) {
    // The client throws if it cannot find the keys of a malformed command.
    if (command[0] !== 'DBSIZE') replies.push(await send(client, command).catch(() => send(masters[0], command)))
    else replies.push((await Promise.all(masters.map((master) => master.dbsize()))).reduce((sum, size) => sum + size))
  }
  return replies
}

/** Returns a line for each reply, and then the sorted messages and notifications, whose order is a setting. */
async function play(turns: readonly Turn[], connect: () => Client, plain: Redis): Promise<string[]> {
  const [subscriber, ...clients] = Array.from({ length: clientCount + 1 }, connect)
  const [lines, heard]: string[][] = [[], []]
  try {
    await Promise.all(clients.map((client) => client.ping()))
    await plain.flushall()
    await clients[0].config('SET', 'notify-keyspace-events', 'KA')
    subscriber.on('pmessage', (_: string, channel: string, message: string) => heard.push(`${channel} ${message}`))
    await subscriber.psubscribe('*')
    for (const { client, pipeline, blocked } of turns) {
      const waiting = blocked && send(clients[(client + 1) % clientCount], blocked)
      if (waiting) await eventually(async () => (await plain.info('clients')).includes('blocked_clients:1'))
      const replies = await sendAll(clients[client], pipeline)
      if (waiting) replies.push(await waiting)
      lines.push(...replies.map((reply, i) => shown(pipeline[i] ?? blocked!, reply)))
    }
    for (const key of ['a', 'b', 'c', 'd']) await plain.set(key, 'last').then(() => plain.del(key))
    await plain.publish('end', 'end')
    await eventually(() => heard.includes('end end'))
    return [...lines, ...heard.sort()]
  } finally {
    for (const client of [subscriber, ...clients]) client.disconnect()
  }
}

function shown(command: Command, reply: unknown): string {
  return `${command.join(' ')} -> ${JSON.stringify(reply, (_, part) => (part instanceof Error ? part.message : part))}`
}

describe('several workers beside Redis', { skip: missing('redis-server') }, () => {
  let real: Awaited<ReturnType<typeof startRealRedis>>
  let ours: Awaited<ReturnType<typeof startServer>>
  before(async () => {
    real = await startRealRedis()
    ours = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--shards', '4'])
  })
  after(() => Promise.all([real.close(), ours.stop()]))

  for (const seed of seedsFor('one Redis', { kept: [1], fresh: 2 })) {
    for (const kind of ['plain', 'cluster']) {
      test(`a ${kind} client gets the replies and messages of Redis, ORBIT_SEED=${seed}`, async (t) => {
        const turns = randomSession(seed).slice(0, -1)
        const [theirs, shared] = [new Redis(real.port, '127.0.0.1'), new Redis(ours.url)]
        t.after(() => [theirs, shared].map((client) => client.disconnect()))
        const expected = await play(turns, () => theirs.duplicate(), theirs)
        const actual = await play(
          turns,
          () => (kind === 'plain' ? shared.duplicate() : new Cluster([ours.url])),
          shared,
        )
        const at = expected.findIndex((line, i) => line !== actual[i])
        const around = (lines: string[]): string[] => lines.slice(Math.max(0, at - 3), at + 2)
        if (at >= 0) assert.deepEqual(around(actual), around(expected))
        assert.equal(actual.length, expected.length)
      })
    }
  }
})
