/**
 * Several workers and a cluster answer as one worker does, on cold keys too. With `redis.ordered_effects`, even their messages
 * have its order. One worker is the oracle, and one-redis.test.ts compares the default settings with Redis.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { ErrorReply, type RedisClient } from '../cluster/simulated-redis.ts'
import { clientCount, randomSession, type Turn } from './random-sessions.ts'
import { onCluster, onOneWorker, onWorkers, type Scenario } from './simulated-servers.ts'

/** Returns a line for each reply, and then the messages and notifications of two subscribers in their order. */
function play(turns: readonly Turn[]): Scenario<string[]> {
  return async (clients, clock) => {
    const lines: string[] = []
    const subscribers = clients.slice(-2)
    await clients[0].run(['CONFIG', 'SET', 'notify-keyspace-events', 'KAn'])
    for (const subscriber of subscribers) await subscriber.run(['PSUBSCRIBE', '*'], ['SUBSCRIBE', 'quiet'])
    for (const { client, pipeline, blocked } of turns) {
      const waiting = blocked && clients[(client + 1) % clientCount].send(blocked)
      if (waiting) await clock.sleep(1500)
      const replies = await clients[client].send(...pipeline)
      lines.push(...replies.map((reply, i) => shown([pipeline[i].join(' '), reply])))
      if (waiting) lines.push(shown([blocked, await waiting]))
    }
    await clock.sleep(100)
    return [...lines, ...subscribers.flatMap(({ messages }) => messages), 'end']
  }
}

function shown(value: unknown): string {
  return JSON.stringify(value, (_, part) => (part instanceof ErrorReply ? { error: part.message } : part))
}

function assertSame(actual: readonly string[], expected: readonly string[]): void {
  const at = expected.findIndex((line, i) => line !== actual[i])
  const around = (lines: readonly string[]): string[] => lines.slice(Math.max(0, at - 6), at + 3)
  if (at >= 0) assert.deepEqual(around(actual), around(expected))
}

/** Producers and consumers race on one queue, with the scripts and moves that queue libraries use. */
const raceOnQueue: Scenario<void> = async (clients, clock) => {
  const jobsEach = 12
  const add = `local id = redis.call('INCR', KEYS[1]) redis.call('SET', 'job:' .. id, id) redis.call('LPUSH', KEYS[2], id)`
  const finish = `redis.call('LREM', KEYS[1], 1, ARGV[1]) return redis.call('GETDEL', 'job:' .. ARGV[1])`
  const done: number[] = []
  const produce = async (client: RedisClient): Promise<void> => {
    await client.run(['EVAL', add, 2, 'id', 'waiting'])
    const replies = await client.run(['MULTI'], ['LLEN', 'waiting'], ['LLEN', 'active'], ['KEYS', 'job:*'], ['EXEC'])
    const [waiting, active, jobs] = replies.at(-1) as [number, number, string[]]
    assert.equal(waiting + active, jobs.length)
    await clock.sleep(200)
  }
  const consume = async (client: RedisClient): Promise<void> => {
    const [id] = await client.run(['BRPOPLPUSH', 'waiting', 'active', 0])
    done.push(Number(await client.run(['EVAL', finish, 1, 'active', String(id)])))
  }
  await Promise.all(
    clients.map(async (client, i) => {
      for (let job = 0; job < jobsEach; job++) await (i < clients.length / 2 ? produce : consume)(client)
    }),
  )
  assert.deepEqual(
    done.toSorted((a, b) => a - b),
    done.map((_, i) => i + 1),
  )
}

for (const [name, runOn, fresh] of [
  ['several workers', onWorkers, 2],
  ['a changing cluster', onCluster, 0],
] as const) {
  for (const seed of seedsFor(name, { kept: [2_901_790_107], fresh })) {
    test(`sessions on ${name} equal those on one worker, ORBIT_SEED=${seed}`, async () => {
      const session = play(randomSession(seed))
      assertSame(await runOn(seed, session), await onOneWorker(seed, session))
    })

    test(`a queue on ${name} gives each job to one consumer, ORBIT_SEED=${seed}`, () => runOn(seed, raceOnQueue))
  }
}

test('blocked clients are served before the next command, on cold keys too', async () => {
  const chain: Scenario<void> = async ([first, second, producer], clock) => {
    await producer.run(['RPUSH', 'done', 'old'])
    for (let round = 0; round < 20; round++) {
      const waits = [first.run(['BRPOPLPUSH', 'jobs', 'active', 1]), second.run(['BRPOPLPUSH', 'active', 'done', 1])]
      await clock.sleep(50)
      const probe = round % 2 === 0 ? ['LLEN', 'done'] : ['LPOP', 'jobs']
      assert.deepEqual(await producer.run(['RPUSH', 'jobs', 'job'], probe), [1, round % 2 === 0 ? round + 2 : null])
      assert.deepEqual(await Promise.all(waits), [['job'], ['job']])
    }
  }
  await onOneWorker(1, chain, 0.5)
})
