/**
 * One seed of late copies in the simulated cluster. Short jobs make every kind of write through the real client. Some requests stay
 * in a paused node or in the network for minutes, while the client repeats them elsewhere, and later jobs write the same keys.
 *
 * A counter must equal its acknowledged increments, plus at most the unknown ones. Any other key must have the value of its last
 * acknowledged write, or that of an unknown one. A write that has failed in any other way must have no effect.
 */

import assert from 'node:assert/strict'
import { minute, OrbitError, Random, second } from '@orbitkv/base'
import { clientErrors } from '@orbitkv/client'
import { connectWith } from '@orbitkv/client/connect'
import { kvService } from '@orbitkv/kv'
import type { Clock } from '@orbitkv/runtime'
import { injectFaults, type RunResult, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { asDatabase, u64, utf8 } from 'orbitkv/client'
import { platformOf } from './simulated-client.ts'

const jobCount = 6
const faultMs = 1500
const lateMsMax = 3 * minute
const unknownCodes = /^(client\.(timeout|connection_lost)|routing\.(timeout|outcome_unknown)|replication\.|store\.lead)/
/** A full disk would refuse most writes. */
export const refusingFaults = /^full disk/

type Client = ReturnType<typeof asDatabase>
type Platform = ReturnType<typeof platformOf>

function keyspacesOf(db: Client) {
  return {
    numbers: db.keyspace('numbers', { key: utf8, value: u64 }),
    indexed: db.keyspace('indexed', { key: utf8, value: u64, indexes: { byValue: { by: (value) => value } } }),
  }
}

/** Each adds 1 to the key of its name. The keys in braces are on different shards, if there are several. */
const increments: Record<string, (db: Client, key: string) => Promise<unknown>> = {
  increment: (db, key) => keyspacesOf(db).numbers.increment(key),
  merge: (db, key) => keyspacesOf(db).numbers.merge(key, (count = 0) => count + 1),
  'indexed increment': (db, key) => keyspacesOf(db).indexed.increment(key),
  transaction: (db, key) =>
    db.transact(async (tx) => {
      const numbers = keyspacesOf(db).numbers.in(tx)
      numbers.put(key, ((await numbers.get(key)) ?? 0) + 1)
      for (const other of ['{a}', '{b}']) numbers.put(other + key, 0)
    }),
}

/** Each stores a value under the key of its name, or deletes the key for undefined. */
const overwrites: Record<string, (db: Client, key: string, value: number | undefined) => Promise<unknown>> = {
  put: (db, key, value) => write(keyspacesOf(db).numbers, key, value),
  'indexed put': (db, key, value) => write(keyspacesOf(db).indexed, key, value),
  'put with a key': (db, key, value) =>
    value === undefined
      ? keyspacesOf(db).numbers.delete(key)
      : keyspacesOf(db).numbers.put(key, value, { idempotencyKey: `${value}` }),
  batch: (db, key, value) => write(keyspacesOf(db).numbers.batch(), key, value).commit(),
  'batch across shards': (db, key, value) =>
    write(keyspacesOf(db).numbers.batch(), key, value).put('{a}', 0).put('{b}', 0).commit(),
}

function write<Put, Deleted>(
  target: { put(key: string, value: number): Put; delete(key: string): Deleted },
  key: string,
  value: number | undefined,
): Put | Deleted {
  return value === undefined ? target.delete(key) : target.put(key, value)
}

/** Holds back one request in `oneIn` for up to minutes, and tells the client that its connection was lost. */
export function withLateCopies(
  direct: Platform,
  clock: Clock,
  random: Random,
  late: Promise<unknown>[],
  oneIn = 4,
): Platform {
  return {
    ...direct,
    http(options) {
      const http = direct.http(options)
      const open: typeof http.open = async (url, request, limits) => {
        if (request.method === 'GET' || !random.chance(oneIn)) return http.open(url, request, limits)
        const copy = { ...request, body: typeof request.body === 'object' ? request.body.slice() : request.body }
        const delayMs = random.below(random.pick([100, lateMsMax, lateMsMax]))
        late.push(clock.sleep(delayMs).then(() => http.open(url, copy, limits).catch(() => {})))
        throw clientErrors.connection_lost({ url, reason: 'the request is delayed' })
      }
      return { ...http, open }
    },
  }
}

export async function outcomeOf(call: Promise<unknown>): Promise<'acknowledged' | 'unknown' | 'refused'> {
  try {
    await call
    return 'acknowledged'
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return unknownCodes.test(error.code) ? 'unknown' : 'refused'
  }
}

export async function lateCopiesRun(seed: number): Promise<RunResult> {
  const random = new Random(~seed)
  const services = [transactionService({ randomUint32: () => random.uint32() }), kvService()]
  const cluster = new SimulatedCluster({ seed, services, shards: random.pick([1, 2, 2]) })
  const { clock } = cluster
  const late: Promise<unknown>[] = []
  const counts = new Map(Object.keys(increments).map((key) => [key, { acknowledged: 0, unknown: 0 }]))
  const registers = new Map(
    Object.keys(overwrites).map((key) => [key, { last: undefined as unknown, unknown: [] as unknown[] }]),
  )
  let answered = 0

  const direct = platformOf(cluster)
  const delaying = withLateCopies(direct, clock, random, late)
  const connect = async (platform: typeof direct, timeout: number): Promise<Client> =>
    asDatabase(await connectWith(platform)('http://127.0.0.1', { transport: 'http', timeout, reconnect: 'always' }))

  async function runJob(job: number): Promise<void> {
    const db = await connect(delaying, 4 * second)
    const added = [...counts].flatMap(([key, count]) =>
      [1, 2].map(async (turn) => {
        await clock.sleep(turn * random.below(5))
        const outcome = await outcomeOf(increments[key](db, key))
        if (outcome === 'acknowledged') answered++
        if (outcome !== 'refused') count[outcome]++
      }),
    )
    const written = [...registers].map(async ([key, register]) => {
      const value = random.chance(3) ? undefined : job
      const outcome = await outcomeOf(overwrites[key](db, key, value))
      if (outcome === 'acknowledged') register.last = value
      else if (outcome === 'unknown') register.unknown.push(value)
    })
    await Promise.all([...added, ...written])
    await db.close()
  }

  /** The requests that the node has received run when it wakes up, as do its own repetitions of them. */
  async function pauseNode(): Promise<void> {
    await clock.sleep(random.below(faultMs))
    const { process } = random.pick(cluster.machines).running ?? {}
    cluster.note('FAULT a long pause')
    process?.pause()
    await clock.sleep(random.between(minute, lateMsMax))
    process?.resume()
  }

  async function scenario(): Promise<undefined> {
    await cluster.untilHealthy()
    const reader = await connect(direct, 2 * minute)
    const { numbers, indexed } = keyspacesOf(reader)
    await indexed.index('byValue').ready()
    const faults =
      seed % 2 === 0 ? [pauseNode()] : [injectFaults(cluster, faultMs, refusingFaults), splitAtRandom(cluster)]
    for (let job = 1; job <= jobCount; job++) await runJob(job)
    await Promise.all(faults)
    await Promise.all(late)
    await clock.sleep(5 * second)
    const read = (key: string): Promise<number | undefined> => (key.startsWith('indexed') ? indexed : numbers).get(key)
    for (const [key, { acknowledged, unknown }] of counts) {
      const count = (await read(key)) ?? 0
      const problem = `${key}: ${acknowledged} acknowledged and ${unknown} unknown increments counted ${count}`
      assert.ok(count >= acknowledged && count <= acknowledged + unknown, problem)
    }
    for (const [key, { last, unknown }] of registers) {
      const value = await read(key)
      assert.ok(value === last || unknown.includes(value), `${key}: the value is ${value} after a write of ${last}`)
    }
    await reader.close()
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return { trace: cluster.trace, answered, failure: cluster.machines.find(({ failure }) => failure)?.failure ?? error }
}
