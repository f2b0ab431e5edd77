/**
 * One seed of reports beside writers, through the real client and routes on a simulated cluster.
 *
 * Writers transfer money, append to lists in transactions and with plain puts, and put keys that expire. Readers take
 * snapshots, count an index, and run long transactions that only read. The checker takes each snapshot of the present for a
 * strictly serializable transaction that ends when `snapshot()` returns, and one of the past for a serializable one.
 * The cluster is healthy at first, then its messages are late, and then it meets random faults and splits.
 */

import assert from 'node:assert/strict'
import { hasCode, OrbitError, Random } from '@orbitkv/base'
import { checkLists, type HistoryTransaction, type ListOperation } from '@orbitkv/checker'
import { connectWith } from '@orbitkv/client/connect'
import { kvService } from '@orbitkv/kv'
import { routingErrors } from '@orbitkv/routing'
import { injectFaults, type RunningWorker, type RunResult, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { asDatabase, type Client, jsonOf, type Snapshot, u64, utf8 } from 'orbitkv/client'
import { platformOf } from './simulated-client.ts'

const healthyMs = 300
const lateMs = 800
const faultMs = 1500
const opening = 10_000
const accountNames = Array.from({ length: 12 }, (_, i) => `account-${i}`)
const sharedLists = Array.from({ length: 6 }, (_, i) => `shared-${i}`)
/** One writer puts these, one after another, so only real time orders its writes. */
const ownLists = Array.from({ length: 6 }, (_, i) => `own-${i}`)
const listNames = [...sharedLists, ...ownLists]
const faultCodes =
  /^(routing\.|replication\.|client\.(timeout|connection_lost|outcome_unknown)|engine\.(full|corrupt|compacted|poisoned)|store\.(leadership_lost|transaction_conflict))/

interface Weather {
  phase: 'healthy' | 'late' | 'faulty'
}

export async function snapshotRun(seed: number): Promise<RunResult> {
  const random = new Random(~seed)
  const weather: Weather = { phase: 'healthy' }
  const cluster = new SimulatedCluster({
    seed,
    services: [transactionService({ randomUint32: () => random.uint32() }), kvService()],
    shards: random.pick([2, 3, 4]),
    node: { readLeases: !random.chance(4) },
    missShare: random.pick([0, 0, 0.05]),
    onWorker: async (worker) => disturbMessages(worker, random, weather),
  })
  let workload: ReportWorkload | undefined
  const worsen = async (): Promise<void> => {
    await cluster.clock.sleep(healthyMs)
    weather.phase = 'late'
    await cluster.clock.sleep(lateMs)
    weather.phase = 'faulty'
    await Promise.all([injectFaults(cluster, faultMs), splitAtRandom(cluster)])
  }
  const scenario = async (): Promise<undefined> => {
    await cluster.untilHealthy()
    const options = { transport: 'http', timeout: 60_000, reconnect: 'always' } as const
    const db = asDatabase(await connectWith(platformOf(cluster))('http://127.0.0.1', options))
    workload = new ReportWorkload(cluster, db, weather)
    await workload.open()
    await workload.runDuring(worsen())
    await cluster.verify()
    weather.phase = 'healthy'
    await workload.check()
    await db.close()
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return {
    trace: cluster.trace,
    answered: workload?.reports ?? 0,
    failure: cluster.machines.find(({ failure }) => failure !== undefined)?.failure ?? error,
  }
}

/** Delays the messages between shards, some for longer than a gate stays closed, and loses the replies of a few. */
function disturbMessages({ host: { router }, process }: RunningWorker, random: Random, weather: Weather): void {
  const call = router.call.bind(router)
  router.call = async (shard, service, request, options) => {
    if (service !== 'transactions' || weather.phase === 'healthy') return call(shard, service, request, options)
    const { kind } = request as { kind: string }
    if (kind !== 'snapshot' && random.chance(100)) {
      process.after(random.below(200), () => void call(shard, service, request, options).catch(() => {}))
      throw routingErrors.timeout({ shard, timeoutMs: 0 })
    }
    if (random.chance(kind === 'close' ? 2 : 6)) await process.sleep(random.below(kind === 'open' ? 200 : 50))
    return call(shard, service, request, options)
  }
}

function unlessNotWhole(error: unknown): undefined {
  if (!hasCode(error, 'store.snapshot_not_whole')) throw error
}

function keyspacesOf(db: Client) {
  const indexes = { byBalance: { by: (balance: number) => balance } }
  return {
    accounts: db.keyspace('accounts', { key: utf8, value: u64, indexes }),
    lists: db.keyspace('lists', { key: utf8, value: jsonOf<number[]>() }),
    passes: db.keyspace('passes', { key: utf8, value: u64 }),
  }
}

class ReportWorkload {
  /** The snapshots, counts and read-only transactions that were checked. */
  reports = 0
  readonly #cluster: SimulatedCluster
  readonly #db: Client
  readonly #spaces: ReturnType<typeof keyspacesOf>
  readonly #weather: Weather
  readonly #history: HistoryTransaction<ListOperation>[] = []
  readonly #pastReads: HistoryTransaction<ListOperation>[] = []
  readonly #own = new Map(ownLists.map((key): [string, number[]] => [key, []]))
  #count = 0

  constructor(cluster: SimulatedCluster, db: Client, weather: Weather) {
    this.#cluster = cluster
    this.#db = db
    this.#spaces = keyspacesOf(db)
    this.#weather = weather
  }

  async open(): Promise<void> {
    const { accounts } = this.#spaces
    await accounts.index('byBalance').ready()
    await Promise.all(accountNames.map((name) => accounts.put(name, opening)))
    // No snapshot of the past reaches back to before the accounts.
    await this.#cluster.clock.sleep(300)
  }

  async runDuring(work: Promise<void>): Promise<void> {
    const { clock, random } = this.#cluster
    let isDone = false
    const client = async (pauseMs: number, ...steps: (() => Promise<unknown>)[]): Promise<void> => {
      while (!isDone) {
        await random.pick(steps)().catch(this.#excuse)
        await clock.sleep(random.below(this.#weather.phase === 'faulty' ? pauseMs + 400 : pauseMs))
      }
    }
    await Promise.all([
      work.finally(() => {
        isDone = true
      }),
      client(20, this.#transfer),
      client(20, this.#transfer, this.#append),
      client(50, this.#append, this.#putPass),
      client(2, this.#putOwn),
      client(50, this.#present),
      client(200, this.#present, this.#past, this.#past),
      client(200, this.#report, this.#countAccounts),
    ])
  }

  async check(): Promise<void> {
    await this.#present()
    const [anomaly] = [
      ...checkLists(this.#history, { realTime: true }).anomalies,
      ...checkLists([...this.#history, ...this.#pastReads]).anomalies,
    ]
    assert.ok(anomaly === undefined, anomaly && `the history is not serializable: ${JSON.stringify(anomaly)}`)
  }

  readonly #excuse = (error: unknown): void => {
    if (this.#weather.phase === 'healthy' || !(error instanceof OrbitError && faultCodes.test(error.code))) throw error
  }

  readonly #transfer = (): Promise<void> => {
    const [from, to] = this.#twoOf(accountNames)
    const amount = this.#cluster.random.between(1, 20)
    return this.#db.transact(async (tx) => {
      const accounts = this.#spaces.accounts.in(tx)
      const [debited, credited] = await accounts.getMany([from, to])
      accounts.put(from, debited! - amount)
      accounts.put(to, credited! + amount)
    })
  }

  readonly #append = (): Promise<void> => {
    const keys = this.#twoOf(sharedLists)
    return this.#record((operations) =>
      this.#db.transact(async (tx) => {
        const lists = this.#spaces.lists.in(tx)
        operations.length = 0
        for (const [i, values = []] of (await lists.getMany(keys)).entries()) {
          const value = ++this.#count
          operations.push({ kind: 'read-list', key: keys[i], values }, { kind: 'append', key: keys[i], value })
          lists.put(keys[i], [...values, value])
        }
      }),
    )
  }

  /** After a put whose outcome is unknown, its list is not written again. */
  readonly #putOwn = async (): Promise<void> => {
    const key = this.#cluster.random.pick(ownLists)
    const values = this.#own.get(key)
    if (values === undefined) return
    const value = ++this.#count
    this.#own.delete(key)
    await this.#record((operations) => {
      operations.push({ kind: 'append', key, value })
      return this.#spaces.lists.put(key, [...values, value])
    })
    this.#own.set(key, [...values, value])
  }

  readonly #putPass = (): Promise<unknown> =>
    this.#spaces.passes.put(`pass-${++this.#count}`, 1, { ttl: this.#cluster.random.between(10, 300) })

  readonly #present = async (): Promise<void> => {
    const { clock } = this.#cluster
    const startedAt = clock.monotonic()
    const snapshot = await this.#db.snapshot().catch(unlessNotWhole)
    const endedAt = clock.monotonic()
    if (snapshot === undefined) return assert.equal(this.#weather.phase, 'faulty', 'a snapshot is not whole')
    this.#history.push({ operations: await this.#readAt(snapshot), outcome: 'committed', startedAt, endedAt })
  }

  readonly #past = async (): Promise<void> => {
    const { clock, random } = this.#cluster
    const snapshot = await this.#db.snapshot({ at: new Date(clock.now() - random.below(200)) }).catch(unlessNotWhole)
    if (snapshot === undefined) return assert.notEqual(this.#weather.phase, 'healthy', 'the past is not whole')
    this.#pastReads.push({ operations: await this.#readAt(snapshot), outcome: 'committed', startedAt: 0, endedAt: 0 })
  }

  async #readAt(snapshot: Snapshot): Promise<ListOperation[]> {
    const { accounts, lists, passes } = this.#spaces
    const held = await valuesOf(passes.at(snapshot))
    this.#assertTotal(await valuesOf(accounts.at(snapshot)))
    const operations = readsOf(await lists.at(snapshot).getMany(listNames))
    assert.deepEqual(await valuesOf(passes.at(snapshot)), held, 'a key has expired within a snapshot')
    return operations
  }

  /** It reads slowly, so that its first attempt conflicts. */
  readonly #report = (): Promise<void> =>
    this.#record(async (operations) => {
      const { accounts, lists } = this.#spaces
      let attempts = 0
      const [balances, values] = await this.#db.transact(async (tx) => {
        assert.ok(++attempts <= 2 || this.#weather.phase === 'faulty', 'a report needs a third attempt')
        const values = await lists.in(tx).getMany(listNames)
        await this.#cluster.clock.sleep(100)
        return [await valuesOf(accounts.in(tx)), values] as const
      })
      this.#assertTotal(balances)
      operations.push(...readsOf(values))
    })

  readonly #countAccounts = async (): Promise<void> => {
    assert.equal(await this.#spaces.accounts.index('byBalance').count(), accountNames.length, 'a count is wrong')
    this.reports++
  }

  #assertTotal(balances: readonly number[]): void {
    const total = balances.reduce((sum, balance) => sum + balance, 0)
    assert.equal(total, accountNames.length * opening, 'a report shows half a transfer')
    this.reports++
  }

  async #record(run: (operations: ListOperation[]) => Promise<unknown>): Promise<void> {
    const { clock } = this.#cluster
    const startedAt = clock.monotonic()
    const operations: ListOperation[] = []
    try {
      await run(operations)
      this.#history.push({ operations, outcome: 'committed', startedAt, endedAt: clock.monotonic() })
    } catch (error) {
      this.#history.push({ operations, outcome: 'unknown', startedAt, endedAt: Number.POSITIVE_INFINITY })
      throw error
    }
  }

  #twoOf(keys: readonly string[]): string[] {
    const first = this.#cluster.random.pick(keys)
    return [first, this.#cluster.random.pick(keys.filter((key) => key !== first))]
  }
}

async function valuesOf(reader: { range(): AsyncIterable<{ value: number }> }): Promise<number[]> {
  const values: number[] = []
  for await (const { value } of reader.range()) values.push(value)
  return values
}

function readsOf(lists: readonly (number[] | undefined)[]): ListOperation[] {
  return listNames.map((key, i) => ({ kind: 'read-list', key, values: lists[i] ?? [] }))
}
