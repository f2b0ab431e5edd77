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
import { callAll, clientCount, randomSession, type Turn } from './random-sessions.ts'
import { missing, startRealRedis } from './servers.ts'

type Client = Redis | Cluster

/** Redis leaves the result of these undefined if the members' scores differ, as they do here. */
const byLex = /^zlexcount|bylex/i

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
  const listeners: Redis[] = []
  try {
    await Promise.all([subscriber, ...clients].map((client) => client.ping()))
    await plain.flushall()
    await clients[0].config('SET', 'notify-keyspace-events', 'KA')
    // As in Redis Cluster, a message reaches every master, and a notification only that of its key.
    const masters = subscriber instanceof Redis ? [subscriber] : subscriber.nodes('master')
    listeners.push(...masters.map(({ options }) => new Redis(options.port!, options.host!)))
    for (const client of [subscriber, ...listeners]) {
      const isListener = client !== subscriber
      client.on('pmessage', (_: string, channel: string, message: string) => {
        if (channel.startsWith('__key') === isListener) heard.push(`${channel} ${message}`)
      })
      await client.psubscribe(isListener ? '__key*' : '*')
    }
    for (const { client, pipeline, blocked } of turns) {
      const waiting = blocked && send(clients[(client + 1) % clientCount], blocked)
      if (waiting) await eventually(async () => (await plain.info('clients')).includes('blocked_clients:1'))
      const replies = await sendAll(clients[client], pipeline)
      if (waiting) replies.push(await waiting)
      const queued = pipeline.filter((_, i) => replies[i] === 'QUEUED')
      lines.push(...replies.map((reply, i) => shown(pipeline[i] ?? blocked!, reply, queued)))
    }
    // Only the messages of one worker keep their order, so each shard and worker marks its end.
    const ends = ['a', 'b', 'c', 'd'].map((tag) => `{${tag}}end`)
    for (const key of ends) await plain.set(key, 'last')
    await Promise.all([plain, ...clients].map((client) => client.publish('end', 'end')))
    await eventually(() => ends.every((key) => heard.includes(`__keyspace@0__:${key} set`)))
    await eventually(() => heard.filter((line) => line === 'end end').length === clientCount + 1)
    return [...lines, ...heard.sort()]
  } finally {
    for (const client of [subscriber, ...listeners, ...clients]) client.disconnect()
  }
}

function shown(command: Command, reply: unknown, queued: readonly Command[]): string {
  return `${command.join(' ')} -> ${JSON.stringify(comparable(command, reply, queued))}`
}

/**
 * Both servers refuse these, in other words. Redis cuts a quoted argument at a zero byte, names a pop's other faults before its
 * negative timeout, and has a second error for a database beyond 32 bits.
 */
const hasFreeWording = /\0|^b[lz]mpop -1 |^blmove .* -1$|^(copy|move) .*\d{10}/

/** Leaves out what Redis does not specify: the order of sets and hashes, and the wording of HELP and of a few errors. */
function comparable(command: Command, reply: unknown, queued: readonly Command[] = []): unknown {
  const [name, first] = command.map((word) => String(word).toLowerCase())
  if (reply instanceof Error)
    return hasFreeWording.test(command.join(' ')) ? reply.message.split(' ')[0] : reply.message
  if (typeof reply !== 'object' || reply === null) return reply
  if (!Array.isArray(reply)) return Object.entries(reply).sort()
  if (name === 'hgetall') return reply.flatMap((field, i) => (i % 2 === 0 ? [[field, reply[i + 1]]] : [])).sort()
  if (/^(hkeys|hvals|smembers|sdiff|sinter|sunion)$/.test(name)) return reply.toSorted()
  if (first === 'help' && String(reply[0]).endsWith('Subcommands are:')) return reply[0]
  const inner =
    name === 'exec' ? queued : command[1] === callAll ? command.slice(4).map((one) => JSON.parse(`${one}`)) : []
  return reply.map((part, i) => comparable(inner[i] ?? [], part))
}

/**
 * Whether PFCOUNT, XGROUP and XSETID change a key for WATCH is among the differences in docs/redis-compatibility.md. After a number
 * that overflows, Redis 7.0 refuses the valid numbers of the next SORT.
 */
function withoutKnownDifferences(turn: Turn): Turn {
  const [[name], [next] = []] = turn.pipeline
  const differs = name === 'WATCH' && /^(pfcount|xgroup|xsetid)$/.test(String(next))
  const kept = differs ? turn.pipeline.toSpliced(1, 1) : turn.pipeline
  return { ...turn, pipeline: kept.map((command) => command.map((word) => String(word).replaceAll('1e400', 'nan'))) }
}

describe('several workers beside Redis', { skip: missing('redis-server') }, () => {
  let real: Awaited<ReturnType<typeof startRealRedis>>
  let ours: Awaited<ReturnType<typeof startServer>>
  before(async () => {
    real = await startRealRedis()
    ours = await startServer(['--data', 'unused', '--backend', 'memory', '--workers', '2', '--shards', '4'])
  })
  after(() => Promise.all([real.close(), ours.stop()]))

  for (const seed of seedsFor('one Redis', { kept: [1, 306], fresh: 2 })) {
    for (const kind of ['plain', 'cluster']) {
      test(`a ${kind} client gets the replies and messages of Redis, ORBIT_SEED=${seed}`, async (t) => {
        const turns = randomSession(seed, byLex).slice(0, -1).map(withoutKnownDifferences)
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
