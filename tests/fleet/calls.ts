/** The time and the CPU time of ordinary calls on a fleet. */

import assert from 'node:assert/strict'
import { messageOf } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { asDatabase, connect, jsonOf, utf8 } from 'orbitkv/client'
import type { Fleet } from './fleet.ts'
import { Meter, rounded } from './usage.ts'

const repeatMs = 2000
const callMsMax = 60_000
/** Enough for 16 callers to have a hundred each. */
const keys = Array.from({ length: 1600 }, (_, index) => `user:${String(index).padStart(5, '0')}`)

function hundredKeys(index: number): string[] {
  const first = (100 * index) % keys.length
  return keys.slice(first, first + 100)
}

/** Prints a line for each kind of call. One that fails sets the exit code, and the run goes on. */
export async function timeCalls(fleet: Fleet, print: (figures: object) => void): Promise<void> {
  const [{ url, ports }] = fleet.running
  const db = await connect(url, { timeout: callMsMax })
  const redis = new Redis(ports.redis, '127.0.0.1')
  const users = asDatabase(db).keyspace('users', {
    key: utf8,
    value: jsonOf<{ email: string }>(),
    indexes: { byEmail: { by: (user) => user.email, unique: true } },
  })
  let userCount = 0
  const signUp = () => users.put(`u${userCount}`, { email: `u${userCount++}@example.org` })
  const get = async (index: number) => assert.ok(await db.get(keys[index % keys.length]))
  const put = (index: number) => db.put(`p${index}`, 'x')
  const putHundred = (index: number) => Promise.all(hundredKeys(index).map((key) => db.put(key, key)))
  const batch = (index: number) =>
    hundredKeys(index)
      .reduce((all, key) => all.put(key, key), db.batch())
      .commit()

  /** `cpuMsEach` is that of all nodes, and includes what they use when idle. */
  async function time(call: string, run: (index: number) => Promise<unknown>, callers = 1): Promise<void> {
    // The first call opens connections and loads code, and is not timed.
    const first = await Promise.allSettled(callers === 1 ? [run(0)] : [])
    const meter = new Meter(fleet)
    const startedMs = performance.now()
    let calls = 0
    const repeat = async (): Promise<void> => {
      while (performance.now() < startedMs + repeatMs) await run(calls++)
    }
    const outcomes = await Promise.allSettled(Array.from({ length: callers }, repeat))
    const msEach = rounded(((performance.now() - startedMs) * callers) / calls)
    const { cpuMs, sockets } = meter.read(fleet)
    const failure = [...first, ...outcomes].find((outcome) => outcome.status === 'rejected')
    if (failure === undefined) return print({ call, calls, msEach, cpuMsEach: rounded(cpuMs / calls), sockets })
    print({ call, failed: messageOf(failure.reason) })
    process.exitCode = 1
  }

  try {
    for (let index = 0; index < keys.length / 100; index++) await putHundred(index)
    await time('get', get)
    await time('put', put)
    await time('100 puts at once', putHundred)
    await time('range of 10 keys', async (index) => {
      let count = 0
      for await (const _ of db.range({ gte: keys[index % 1000], limit: 10 })) count++
      assert.equal(count, 10)
    })
    await time('transaction on 2 keys', (index) =>
      db.transact(async (txn) => {
        await txn.get(`a${index}`)
        txn.put(`a${index}`, '1')
        txn.put(`b${index}`, '1')
      }),
    )
    await time('batch of 100 keys', batch)
    await time('MGET of 100 keys', async (index) => {
      assert.deepEqual(await redis.mget(hundredKeys(index)), hundredKeys(index))
    })
    const meter = new Meter(fleet)
    await users.index('byEmail').ready()
    const { seconds, cpuMs } = meter.read(fleet)
    print({ call: 'create a unique index', calls: 1, msEach: rounded(1000 * seconds), cpuMsEach: cpuMs })
    await time('put with a unique index', signUp)
    await time('put with a unique index, from 16 callers', signUp, 16)
    await time('look-up in a unique index', async () => {
      assert.equal((await users.index('byEmail').get('u0@example.org'))?.key, 'u0')
    })
    let isSigningUp = true
    const signUpMeanwhile = async (): Promise<void> => {
      while (isSigningUp) await signUp()
    }
    const timeBeside = async (): Promise<void> => {
      await time('get, beside unique puts', get)
      await time('put, beside unique puts', put)
      isSigningUp = false
    }
    await Promise.all([signUpMeanwhile(), timeBeside()])
    // It comes last, because it can overload a large fleet for longer than it runs.
    await time('batch of 100 keys, from 16 callers', batch, 16)
  } catch (error) {
    print({ call: 'the remaining calls', failed: messageOf(error) })
    process.exitCode = 1
  } finally {
    redis.disconnect()
    await db.close()
  }
}
