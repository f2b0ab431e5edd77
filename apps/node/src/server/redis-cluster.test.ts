/**
 * Redis servers in the simulated cluster, under random faults and with reads that miss. Commands reach any worker of any
 * node, are forwarded to the leader and held by its commit and lease rule, and their history must be linearizable.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { injectMisses } from '@orbitkv/engine/suite'
import { ClientCount, hostRedis, type RedisServer } from '@orbitkv/redis'
import { Router, SlotMap } from '@orbitkv/routing'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { type ServiceDefinition, ShardHost } from '@orbitkv/shard'
import { assertLinearizable, injectFaults, type RegisterOperation, SimulatedCluster } from '@orbitkv/simulation'
import { redisCluster } from './redis-cluster.ts'

const keys = ['string:0', 'string:1', 'string:2', 'hash:0', 'hash:1']
const clientCount = 6
const faultMs = 10_000
const swapField = `local old = redis.call('HGET', KEYS[1], 'f') redis.call('HSET', KEYS[1], 'f', ARGV[1]) return old`

/** Each command returns the previous value. */
function commandOf({ key, value }: RegisterOperation['call']): string[] {
  if (key.startsWith('hash')) return value === undefined ? ['HGET', key, 'f'] : ['EVAL', swapField, '1', key, value]
  return value === undefined ? ['GET', key] : ['SET', key, value, 'GET']
}

/** The first server of a process compiles Lua, which takes real time and would make a seed unrepeatable. */
async function compileLua(): Promise<void> {
  const clock = new SimulatedClock()
  const router = new Router({ slots: SlotMap.even(1), locate: () => undefined }, clock)
  const network = new SimulatedNetwork({ clock, seed: 1 })
  await hostRedis(new ShardHost({ clock, router, onError: assert.ifError }), { version: '0', clock, network, port: 0 })
}

for (const seed of seedsFor('redis simulation', { kept: [], fresh: 1 })) {
  test(`Redis commands are linearizable under faults and misses, ORBIT_SEED=${seed}`, async () => {
    await compileLua()
    const servers = new WeakMap<Router, RedisServer>()
    const internalErrors: unknown[] = []
    const misses = new Map<object, { count: number }>()
    const missing: ServiceDefinition = {
      name: 'misses',
      onFollowers: true,
      start({ store, clock }) {
        if (!misses.has(store)) misses.set(store, injectMisses(store, { seed: seed + misses.size, clock }))
        return {}
      },
    }
    const cluster: SimulatedCluster = new SimulatedCluster({
      seed,
      services: [missing],
      shards: 2,
      workers: [1, 2],
      async onWorker({ process, host, node }) {
        const server = await hostRedis(host, {
          version: '0',
          clock: process,
          network: process.network,
          port: 0,
          limits: { clusterTimeoutMs: 1000 },
          log: (level, _message, error) => level === 'error' && process.isAlive && internalErrors.push(error),
          endOfTurn: (run) => void process.after(0.01, run),
          cluster: redisCluster(node, new ClientCount()),
        })
        servers.set(host.router, server)
      },
    })
    const { clock, random, machines } = cluster
    const history: RegisterOperation[] = []
    let values = 0

    async function send(call: RegisterOperation['call']): Promise<boolean> {
      const startedAt = clock.monotonic()
      const index = history.push({ call, startedAt, endedAt: Number.POSITIVE_INFINITY }) - 1
      try {
        const reply = await random.pick(machines).request(async (router) => servers.get(router)!.call(commandOf(call)))
        const result = reply === null ? '' : Buffer.from(reply as Uint8Array).toString()
        history[index] = { call: { ...call, result }, startedAt, endedAt: clock.monotonic() }
        return true
      } catch (error) {
        // This error promises that the command has not run, so nobody may see its value.
        if (/^CLUSTERDOWN/.test((error as Error).message))
          history[index] = { ...history[index], call: { key: call.key } }
        return false
      }
    }
    const sendOrGiveUp = (call: RegisterOperation['call']) => Promise.race([send(call), clock.sleep(1500)])

    await cluster.run(async () => {
      await cluster.untilHealthy()
      const endMs = clock.monotonic() + faultMs
      const client = async (): Promise<void> => {
        while (clock.monotonic() < endMs) {
          await sendOrGiveUp({ key: random.pick(keys), ...(random.chance(2) && { value: String(++values) }) })
          await clock.sleep(random.below(100))
        }
      }
      await Promise.all([injectFaults(cluster, faultMs), ...Array.from({ length: clientCount }, client)])
      await cluster.verify()
      for (const key of keys) while (!(await sendOrGiveUp({ key }))) await clock.sleep(100)
    })
    assertLinearizable(history)
    assert.ok(history.filter(({ call }) => call.result !== undefined).length > 20)
    assert.deepEqual(internalErrors, [])
    assert.ok([...misses.values()].some(({ count }) => count > 0))
  })
}
