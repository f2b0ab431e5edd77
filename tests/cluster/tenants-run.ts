/**
 * One seed of an application in the simulated cluster. In each turn, two real clients start many writes within and across
 * partitions, so that these share frames and commits. Nodes fail, shards split, and copies of requests arrive late.
 *
 * Each write leaves a mark on two shards, which a batch then overwrites. So a write that was refused, half applied or applied again
 * shows. Balances must follow from the marks of transfers, no unique value may have two holders, and the two transactions that each
 * take one of a pair off duty must never both commit.
 */

import assert from 'node:assert/strict'
import { minute, Random, second } from '@orbitkv/base'
import { connectWith } from '@orbitkv/client/connect'
import { collect } from '@orbitkv/http/suite'
import { kvService } from '@orbitkv/kv'
import { injectFaults, type RunResult, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { type Client, tuple } from 'orbitkv/client'
import { outcomeOf, refusingFaults, withLateCopies } from './late-copies-run.ts'
import { platformOf } from './simulated-client.ts'

type Key = [tenant: string, id: number]
type Outcome = Awaited<ReturnType<typeof outcomeOf>>

const tenants = ['a', 'b', 'c', 'd']
const turns = 3
const callsPerTurn = 12
const faultMs = 1200

function keyspacesOf(db: Client, partitioned: boolean) {
  const definition = { key: tuple<Key>(), partitioned }
  const named = (indexes: object) =>
    db.keyspace<{ name: string }, Key>(Object.keys(indexes)[0], { ...definition, indexes: indexes as never })
  return {
    balances: db.keyspace<number, Key>('balances', definition),
    marks: db.keyspace<number, Key>('marks', definition),
    unique: {
      local: named({ local: { fields: ['name'], unique: true } }),
      global: named({ global: { fields: ['name'], unique: true, global: true } }),
      computed: named({ computed: { by: (one: { name: string }) => one.name, unique: true, global: true } }),
    },
  }
}

export async function tenantsRun(seed: number): Promise<RunResult> {
  const random = new Random(~seed)
  const partitioned = seed % 3 > 0
  const services = [transactionService({ randomUint32: () => random.uint32() }), kvService()]
  const cluster = new SimulatedCluster({ seed, services, shards: random.pick([2, 2, 3]), missShare: 0.02 })
  const late: Promise<unknown>[] = []
  const direct = platformOf(cluster, { seemsStandalone: seed % 5 > 2 })
  const connect = (platform: typeof direct, timeout: number): Promise<Client> =>
    connectWith(platform)('http://127.0.0.1', { transport: 'http', timeout, reconnect: 'always' })
  const marked = new Map<number, { keys: Key[]; outcome: Outcome; moved?: [Key, Key] }>()
  const inserted: { index: 'local' | 'global' | 'computed'; key: Key; outcome: Outcome }[] = []
  /** The marks whose deletion has been acknowledged. */
  const erased = new Set<number>()
  const anyKey = (ids: number): Key => [random.pick(tenants), random.below(ids)]
  let nextId = 0

  async function call(db: Client, turn: number): Promise<void> {
    const { balances, marks, unique } = keyspacesOf(db, partitioned)
    const id = ++nextId
    const keys = [random.pick(tenants), random.pick(tenants)].map((tenant, at): Key => [tenant, 2 * id + at])
    const kind = random.below(5)
    if (kind === 0) {
      const outcome = await outcomeOf(marks.batch().put(keys[0], id).put(keys[1], id).commit())
      marked.set(id, { keys, outcome })
      if (outcome !== 'acknowledged') return
      const erasing = await outcomeOf(marks.batch().put(keys[0], 0).put(keys[1], 0).commit())
      if (erasing === 'acknowledged') erased.add(id)
      else if (erasing === 'unknown') marked.set(id, { keys, outcome: erasing })
    } else if (kind === 1) {
      const moved: [Key, Key] = [anyKey(3), anyKey(3)]
      const transfer = db.transact(async (tx) => {
        for (const [at, key] of moved.entries()) await balances.in(tx).increment(key, at === 0 ? -1 : 1)
        for (const key of keys) marks.in(tx).put(key, id)
      })
      marked.set(id, { keys, moved, outcome: await outcomeOf(transfer) })
    } else if (kind === 2) {
      const [first, other] = keys.map(([tenant], at): Key => [tenant, -1 - 2 * id - at])
      const leave = (own: Key, partner: Key) =>
        db.transact(async (tx) => {
          // Both write the same third shard first, so that they share a frame.
          marks.in(tx).put([tenants[turn], own[1]], 0)
          if (!(await balances.in(tx).has(partner))) balances.in(tx).put(own, 0)
        })
      await Promise.all([leave(first, other), leave(other, first)].map(outcomeOf))
    } else {
      const index = random.pick(['local', 'global', 'computed'] as const)
      const outcome = await outcomeOf(unique[index].put(keys[0], { name: `${turn} ${random.below(3)}` }))
      inserted.push({ index, key: keys[0], outcome })
    }
  }

  async function check(db: Client): Promise<void> {
    const { balances, marks, unique } = keyspacesOf(db, partitioned)
    const expected = new Map<string, number>()
    for (const [id, { keys, outcome, moved = [] }] of marked) {
      const [one, other] = await marks.getMany(keys)
      assert.equal(one, other, `write ${id} is whole`)
      if (outcome !== 'unknown')
        assert.equal(one, outcome === 'refused' ? undefined : erased.has(id) ? 0 : id, `write ${id} was ${outcome}`)
      if (one === id)
        for (const [at, key] of moved.entries()) expected.set(`${key}`, (expected.get(`${key}`) ?? 0) + 2 * at - 1)
    }
    const stored = await collect(balances.range())
    const accounts = stored.filter(({ key }) => key[1] >= 0)
    assert.deepEqual(new Map(accounts.map(({ key, value }) => [`${key}`, value])), expected)
    const left = stored.filter(({ key }) => key[1] < 0).map(({ key }) => (-1 - key[1]) >> 1)
    assert.equal(new Set(left).size, left.length, 'one of each pair stays on duty')
    for (const { index, key, outcome } of inserted)
      if (outcome !== 'unknown')
        assert.equal(await unique[index].has(key), outcome === 'acknowledged', `${index} ${key}`)
    for (const [index, keyspace] of Object.entries(unique)) {
      const records = await collect(keyspace.range())
      const values = records.map(({ key, value }) => (partitioned && index === 'local' ? key[0] : '') + value.name)
      assert.equal(new Set(values).size, records.length, `the values of ${index} are unique`)
      assert.equal((await keyspace.index(index).page()).entries.length, records.length)
      assert.equal(await keyspace.count(), records.length)
    }
  }

  async function scenario(): Promise<undefined> {
    await cluster.untilHealthy()
    const reader = await connect(direct, 2 * minute)
    for (const [index, keyspace] of Object.entries(keyspacesOf(reader, partitioned).unique))
      await keyspace.index(index).ready()
    const delaying = withLateCopies(direct, cluster.clock, random, late, 8)
    const clients = await Promise.all([delaying, direct].map((platform) => connect(platform, 4 * second)))
    const faults = seed % 4 === 0 ? [] : [injectFaults(cluster, faultMs, refusingFaults), splitAtRandom(cluster)]
    for (let turn = 0; turn < turns; turn++)
      await Promise.all(clients.flatMap((db) => Array.from({ length: callsPerTurn }, () => call(db, turn))))
    await Promise.all([...faults, ...clients.map((db) => db.close())])
    await Promise.all(late)
    await cluster.clock.sleep(5 * second)
    await check(reader)
    await reader.close()
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  const answered = [...marked.values(), ...inserted].filter(({ outcome }) => outcome === 'acknowledged').length
  return { trace: cluster.trace, answered, failure: cluster.machines.find(({ failure }) => failure)?.failure ?? error }
}
