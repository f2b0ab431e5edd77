/** Calls across shards do not grow with the shards, and wait only for what they conflict with. wide-table.ts has the figures. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Mutation } from '@orbitkv/kv'
import { entriesWith } from '@orbitkv/store'
import { dependenciesOf } from '@orbitkv/transactions'
import { type Cost, index, keysOf, keyspace, page, put, rangeOf, WideCalls } from './wide-calls.ts'

for (const shards of [3, 30]) {
  test(`on ${shards} shards, a call waits for at most three syncs and sends a few messages to each worker`, async () => {
    const wide = new WideCalls(shards)
    const costs: Record<string, Cost> = {}
    await wide.run(async () => {
      for (const name of Object.keys(wide.calls)) costs[name] = await wide.costOf(name)
    })
    const table = JSON.stringify(costs)
    // A Redis transaction is rehearsed, and MGET checks its keys in a second round: see docs/decisions/workers.md.
    for (const [name, { syncs, messages, sockets }] of Object.entries(costs))
      assert.ok(syncs <= 3 && messages <= (/^(MSET|MULTI)/.test(name) ? 72 : 64) && sockets <= 8, table)
    assert.ok(costs['batch of 100'].ms <= 5 * costs.put.ms, table)
    assert.partialDeepStrictEqual(costs, {
      put: { syncs: 1, logged: 1 },
      'unique put': { syncs: 1, logged: 1 },
      'MGET of 100': { syncs: 0, messages: 8 },
      range: { syncs: 0, messages: 4 },
      'index look-up': { syncs: 0, messages: 4 },
    })
  })
}

/** The tags a, b and c are on the shards 2, 0 and 1. */
function user(key: string, email: string): Mutation {
  return {
    ...put(key),
    keyspace,
    indexed: { replaces: 0, updates: [{ ...index, before: [], after: [Buffer.from(email)] }] },
  }
}

for (const compatible of [false, true]) {
  test(`only what conflicts with a prepared part waits for it, with redis.compatible = ${compatible}`, async () => {
    const wide = new WideCalls(3, { compatible })
    const { clock, machines } = wide.cluster
    const redis = async (...commands: string[]) => (await wide.connect()).run(...commands.map((one) => one.split(' ')))
    const get = (key: string) => wide.kv((session) => session.get(Buffer.from(key)))
    const scan = (scan: object) => wide.kv((session) => session.scan({ ...page, range: rangeOf(''), ...scan }))
    const lookUp = (email: string) => scan({ keyspace, index, range: entriesWith(Buffer.from(email)) })
    const unrelated = {
      batch: () => wide.write(['{a}1', '{b}1', '{c}1'].map(put), [{ key: Buffer.from('{a}read'), revisionIn: [0] }]),
      put: () => wide.write([put('{a}2')]),
      'unique put': () => wide.write([user('{a}3', 'other')]),
      get: () => get('{a}1'),
      'get of a key that is only read': () => get('{a}read'),
      range: () => scan({ range: rangeOf('x') }),
      'range in a slot': () => scan({ range: rangeOf('{a}other') }),
      'look-up': () => lookUp('other'),
      MSET: () => redis('MSET {b}4 x {a}4 x {c}4 x'),
      MULTI: () => redis('WATCH {a}read', 'MULTI', 'INCR {a}5', 'HSET {b}5 f x', 'EXEC'),
      'MULTI in a slot': () => redis('MULTI', 'INCR {a}6', 'INCR {a}7', 'EXEC'),
      MGET: () => redis('MGET {a}read {b}1'),
    }
    const related = {
      get: () => get('{a}written:1'),
      range: () => scan({ range: { gte: Buffer.from('{') } }),
      'range in a slot': () => scan({ range: rangeOf('{a}written') }),
      'look-up': () => lookUp('held'),
      snapshot: () => wide.kv((session) => session.snapshot(rangeOf('{a}other'))),
      'put of a key that is read': () => wide.write([put('{a}read')]),
      'unique put': () => assert.rejects(wide.write([user('{c}8', 'held')]), { code: 'store.not_unique' }),
      GET: () => redis('GET {c}written'),
      script: () => redis('EVAL return(1) 1 {c}other'),
      'push that may wake a blocked move': () => redis('RPUSH {c}list x'),
    }
    await wide.run(async () => {
      const commits = Promise.withResolvers<void>()
      let heldCount = 0
      for (const { router } of machines.map(({ running }) => running!.host)) {
        const call = router.call.bind(router)
        router.call = async (shard, service, request, options) => {
          if ((request as { kind: string }).kind === 'commit' && heldCount++ < 2) await commits.promise
          return call(shard, service, request, options)
        }
      }
      const mutations = [put('{b}written'), put('{a}written:1'), put('{c}written'), user('{a}user', 'held')]
      const held = wide.write(mutations, [{ key: Buffer.from('{a}read'), revisionIn: [0] }])
      await clock.sleep(30)
      const ended: string[] = []
      const startAll = (calls: Record<string, () => Promise<unknown>>) =>
        Object.entries(calls).map(([name, call]) => call().then(() => ended.push(name)))
      startAll(unrelated)
      await clock.sleep(150)
      assert.deepEqual(ended.splice(0).sort(), Object.keys(unrelated).sort())
      for (const [name, call] of Object.entries(related)) {
        startAll({ [name]: call })
        await clock.sleep(25)
      }
      assert.deepEqual(ended, [])
      commits.resolve()
      await Promise.all([held, clock.sleep(150)])
      assert.deepEqual(ended.sort(), Object.keys(related).sort())
    })
  })
}

test('a unique put depends on the shards that it checked, so a restore cannot bring back the former holder', async () => {
  const wide = new WideCalls(3)
  const storeOf = (shard: number) => wide.cluster.leaderOf(shard)!.running!.host.shard(shard)!.store
  await wide.run(async () => {
    const former = user('{b}former', 'v')
    await wide.write([former])
    const updates = [{ ...index, before: [Buffer.from('v')], after: [] }]
    const { revision: replaces } = storeOf(0).owner
    await wide.write([{ op: 'delete', key: former.key, keyspace, indexed: { replaces, updates } }])
    const { revision } = storeOf(0).owner
    await wide.write([user('{a}next', 'v')])
    assert.ok(dependenciesOf(storeOf(2)).get(0)! >= revision)
  })
})

test('the expired holder of a unique value does not return under a leader with a slower clock', async () => {
  const wide = new WideCalls(3)
  const { cluster } = wide
  await wide.run(async () => {
    await wide.write([{ ...user('{b}former', 'v'), ttl: 300 } as Mutation])
    const leader = cluster.leaderOf(0)!
    leader.wallOffsetMs = 300
    await wide.write([user('{a}next', 'v')])
    await leader.stop()
    const range = entriesWith(Buffer.from('v'))
    const { entries } = await wide.kv((session) => session.scan({ ...page, keyspace, index, range }))
    assert.deepEqual(
      entries.map(({ key }) => Buffer.from(key).toString()),
      ['v\0{a}next'],
    )
  })
})

test('conflicting transactions all finish, at least about as fast as when they wait at each shard in turn', async () => {
  const wide = new WideCalls(6)
  await wide.run(async () => {
    // The rates are those that 0.10.0 reaches in this simulation at cluster version 5, where transactions do wait in turn.
    for (const [rateInTurn, keys] of [
      [175, (caller: number) => [...keysOf(`own${caller}`, 2), 'hot']],
      [47, (caller: number) => [`own${caller}`, ...keysOf('hot', 8)]],
    ] as const) {
      const counts = [0, 0, 0, 0]
      const rate = await wide.rateOf(4, (caller) => wide.write(keys(caller).map(put)).then(() => counts[caller]++))
      assert.ok(Math.max(...counts) <= 2 * Math.min(...counts), `some callers starve: ${counts}`)
      assert.ok(rate >= 0.9 * rateInTurn, `${rate}`)
    }
  })
})
