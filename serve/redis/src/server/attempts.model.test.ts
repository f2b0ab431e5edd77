/**
 * Misses leave no trace. The same random commands run on a store that is in memory and on one whose reads often miss, and
 * must give the same replies, notifications, statistics and data.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import type { Command } from '../core/command.ts'
import { startTestWorkers } from '../workers/workers-suite.ts'
import { RandomCommands } from './random-commands-suite.ts'
import { encode, startTestServer } from './server-suite.ts'

const rounds = 120
/** Their replies are random, or show revisions, cursors or the order of events on several connections. */
const unpredictable = /rand|spop|scan|^orbit\.|^xread|^object|^memory|^flushall/

function isIncluded({ fullName, flags, keys }: Command): boolean {
  if (unpredictable.test(fullName) || flags.includes('blocking')) return false
  return /^(select|swapdb|publish|keys|dbsize)$/.test(fullName) || (keys !== undefined && !flags.includes('pubsub'))
}

/** Commands that make the keys worth reading, since random ones mostly fail on an empty store. */
const fills = [
  ['SET', 'a', 1],
  ['HSET', 'b', 'x', 1, 'y', 2],
  ['RPUSH', 'c', 'x', 'y', 'z'],
  ['ZADD', 'd', 1, 'x', 2, 'y'],
  ['SADD', '{a}e', 'x', 'y'],
  ['XADD', 'b', '*', 'x', 1],
  ['XGROUP', 'CREATE', 'b', 'g', 0],
  ['XREADGROUP', 'GROUP', 'g', 'x', 'STREAMS', 'b', '>'],
]

async function traceOf(seed: number, shards: number, missShare: number): Promise<string[]> {
  const options = { seed, durability: 'none', missShare } as const
  const workers =
    shards === 1 ? await startTestServer(options) : await startTestWorkers({ ...options, workers: shards })
  const nowMs = workers.clock.now()
  workers.clock.now = () => nowMs
  const [client, listener] = [await workers.connect(), await workers.connect()]
  await listener.say('CONFIG SET notify-keyspace-events KEAmn\r\nPSUBSCRIBE *\r\n')
  const random = new Random(seed)
  const commands = new RandomCommands(random, isIncluded)
  const trace: string[] = []
  for (let round = 0; round < rounds; round++) {
    const some = Array.from({ length: 10 }, () => (random.chance(4) ? random.pick(fills) : commands.next()))
    const sent = random.chance(3) ? [['MULTI'], ...some.slice(0, 4), ['EXEC']] : some
    listener.received = ''
    const replies = await client.say(sent.map(encode).join(''), 200)
    // Events of different shards arrive in any order.
    const events = shards === 1 ? listener.received : listener.received.split('*4\r\n').sort().join('')
    trace.push(JSON.stringify({ sent, replies, events }))
  }
  // A forwarded command counts on both workers, and timing decides whether it is forwarded.
  const counts = shards === 1 ? await client.call('INFO', 'stats', 'commandstats', 'errorstats') : ''
  trace.push(...(counts.match(/^(keyspace_|total_(comm|error)|errorstat_).*|^cmdstat_.*?,|\w+_calls=\d+/gm) ?? []))
  await workers.close()
  return trace
}

for (const shards of [1, 3]) {
  for (const seed of seedsFor(`redis misses, ${shards} shards`, { kept: [], fresh: 1 })) {
    test(`with ${shards} shards, misses change nothing that a client sees, ORBIT_SEED=${seed}`, async () => {
      const [warm, cold] = [await traceOf(seed, shards, 0), await traceOf(seed, shards, 0.4)]
      for (const [index, line] of warm.entries()) assert.equal(cold[index], line)
    })
  }
}
