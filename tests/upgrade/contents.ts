/** What the fixtures `redis-v1`, `shards-v1` and `keyspaces-v1` hold, and how it is read back. */

import assert from 'node:assert/strict'
import type * as orbitkv from 'orbitkv'
import { type Command, textOf, textsOf } from '../cli/redis-contents.ts'
import type { RawClient, Reply } from '../redis/resp.ts'

const year2200 = 7_258_118_400_000
/** The longest field or member that encoding 1 could store. */
export const longestMember = 'm'.repeat(8175)

function everyType(prefix: string): Command[] {
  const commands: Command[] = [
    ['SET', 'string', '\0\xff', 'PXAT', year2200],
    ['PFADD', 'visitors', 'a', 'b', 'c'],
    ['HSET', 'hash', 'name', 'Ada', '', 'empty', '\xff', '\0', 'removed', 1],
    ['HDEL', 'hash', 'removed'],
    ['PEXPIREAT', 'hash', year2200],
    ['RPUSH', 'queue', 'b', 'c'],
    ['LPUSH', 'queue', 'a'],
    ['RPUSH', 'list', 'a', 'b', 'c', 'd'],
    ['LINSERT', 'list', 'AFTER', 'a', 'inserted'],
    ['LREM', 'list', 1, 'c'],
    ['SADD', 'integers', 1, 20, 3],
    ['SADD', 'set', 'a', '', '\xff'],
    ['ZADD', 'zset', '-inf', 'low', -1.5, 'a', 0, 'b', 0, 'c', 'inf', 'high'],
    ['GEOADD', 'geo', 13.4, 52.5, 'Berlin'],
    ...[1, 2, 3, 4, 5].map((id) => ['XADD', 'stream', `${id}-0`, 'field', id]),
    ['XTRIM', 'stream', 'MAXLEN', 4],
    ['XDEL', 'stream', '4-0'],
    ['XGROUP', 'CREATE', 'stream', 'group', 0],
    ['XREADGROUP', 'GROUP', 'group', 'consumer', 'COUNT', 2, 'STREAMS', 'stream', '>'],
    ['SADD', 'deleted', 'a', 'b'],
    ['DEL', 'deleted'],
  ]
  return commands.map((command) => {
    const keyIndex = command.includes('stream') ? command.indexOf('stream') : 1
    return command.with(keyIndex, `${prefix}:${command[keyIndex]}`)
  })
}

export async function fillRedis(client: RawClient): Promise<void> {
  const commands: Command[] = [
    ...everyType('first'),
    ['ZADD', 'longest', 1, longestMember],
    ['SELECT', 1],
    ...everyType('swapped'),
    ['SELECT', 15],
    ...everyType('last'),
  ]
  for (const command of commands) await call(client, command)
}

const readCommands: Record<string, (key: string) => Command> = {
  string: (key) => ['GET', key],
  hash: (key) => ['HGETALL', key],
  list: (key) => ['LRANGE', key, 0, -1],
  set: (key) => ['SMEMBERS', key],
  zset: (key) => ['ZRANGE', key, 0, -1, 'WITHSCORES'],
  stream: (key) => ['XINFO', 'STREAM', key, 'FULL'],
}

/** One line for each key of each database. */
export async function readRedis(client: RawClient): Promise<string[]> {
  const lines: string[] = []
  for (let database = 15; database >= 0; database--) {
    await call(client, ['SELECT', database])
    for (const key of textsOf(await call(client, ['KEYS', '*'])).sort()) {
      const type = textOf(await call(client, ['TYPE', key]))
      const expiry = textOf(await call(client, ['PEXPIRETIME', key]))
      lines.push(JSON.stringify([database, key, type, expiry, plain(await call(client, readCommands[type]!(key)))]))
    }
  }
  return lines
}

function plain(reply: Reply): unknown {
  return 'array' in reply ? reply.array.map(plain) : textOf(reply)
}

async function call(client: RawClient, command: Command): Promise<Reply> {
  const reply = await client.call(...command)
  assert.ok(!('error' in reply), `${command[0]}: ${JSON.stringify(reply)}`)
  return reply
}

/** Takes the library as an argument because the fixture is written by an older copy of it. */
export function declareKeyspaces({ jsonOf, tuple, u64, utf8 }: typeof orbitkv, store: orbitkv.Store) {
  return {
    users: store.keyspace('users', {
      key: utf8,
      value: jsonOf<{ email: string; city: [string, string] }>(),
      indexes: { byEmail: { by: (user) => user.email, unique: true }, byCity: { by: (user) => user.city } },
    }),
    scores: store.keyspace('scores', { key: tuple<[string, number]>(), value: u64 }),
  }
}
