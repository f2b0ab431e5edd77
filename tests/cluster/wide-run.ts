/**
 * One seed of wide transactions in the simulated cluster, with late, lost and repeated messages, random faults and splits.
 *
 * Clients append to up to six lists at once, race for the only key of a range, and race for unique values, which they also
 * move, keep and let expire. The appends must be strictly serializable, and every race must have at most one winner.
 * They also rewrite records that are about to expire or lose their lease (lifetimes.ts).
 */

import assert from 'node:assert/strict'
import { OrbitError, Random } from '@orbitkv/base'
import { checkLists, type HistoryTransaction, type ListOperation } from '@orbitkv/checker'
import { type Condition, type Entry, KvSession, kvService, type Mutation, parsePosition } from '@orbitkv/kv'
import { routingErrors } from '@orbitkv/routing'
import type { ServiceDefinition, Shard } from '@orbitkv/shard'
import { injectFaults, type RunningWorker, type RunResult, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { readPrepared, transactionService } from '@orbitkv/transactions'
import { Lifetimes } from './lifetimes.ts'

type Outcome = HistoryTransaction<unknown>['outcome']

const quietMs = 500
const faultMs = 1500
const clientCount = 6
/** Pairs of them share a slot. */
const lists = Array.from({ length: 16 }, (_, i) => `{${i >> 1}}list:${i}`)
const keyspace = { name: 'users', keyCodec: 'utf8' }
const index = { name: 'byEmail', version: 1, unique: true }
const ttlMs = 150
const page = { reverse: false, limit: 10_000, keysOnly: false }
const unknownCodes =
  /^(engine\.poisoned|routing\.(timeout|outcome_unknown)|replication\.not_ack|store\.leadership_lost)/
const refusalCodes =
  /^(routing\.(unavailable|locked)|engine\.(full|corrupt|compacted)|kv\.(stale_entries|cross_shard)|store\.(not_unique|no_such_lease|lease_exists))/

export async function wideRun(seed: number, { shards }: { shards?: number } = {}): Promise<RunResult> {
  const random = new Random(~seed)
  const mischief = { isOn: false }
  const repeated: string[] = []
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed,
    services: [watchPrepares(transactionService({ randomUint32: () => random.uint32() }), repeated), kvService()],
    shards: shards ?? random.pick([3, 4, 5]),
    missShare: random.pick([0, 0, 0.1]),
    onWorker: async (worker) => {
      disturbMessages(worker, random, mischief)
    },
  })
  const workload = new WideWorkload(cluster)
  const scenario = async (): Promise<undefined> => {
    await cluster.untilHealthy()
    await workload.createIndex()
    mischief.isOn = true
    const faults = async () => {
      await cluster.clock.sleep(quietMs)
      await Promise.all([injectFaults(cluster, faultMs), shards !== 1 && splitAtRandom(cluster)])
    }
    await workload.runDuring(faults())
    mischief.isOn = false
    await cluster.verify()
    await workload.check()
    assert.deepEqual(repeated, [], 'a prepare that has voted never arrives again')
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return {
    trace: cluster.trace,
    answered: workload.committed,
    failure: cluster.machines.find(({ failure }) => failure !== undefined)?.failure ?? error,
  }
}

/** Adds to `repeated` each `prepare` that arrives after it has voted to commit, on any leader of its shard. */
function watchPrepares(definition: ServiceDefinition, repeated: string[]): ServiceDefinition {
  const voted = new Set<string>()
  const start = (shard: Shard) => {
    const service = definition.start(shard)
    const call = service.call!.bind(service)
    service.call = (request, ...rest) => {
      const { kind, id, round = 0 } = request as { kind: string; id: string; round?: number }
      const reply = call(request, ...rest)
      if (kind !== 'prepare') return reply
      const name = `${id} on shard ${shard.id} in round ${round}`
      if (voted.has(name)) repeated.push(name)
      const vote = reply as Promise<{ value: { canCommit: boolean } } | undefined>
      vote.then((step) => step?.value.canCommit && voted.add(name)).catch(() => {})
      return reply
    }
    return service
  }
  return { ...definition, start }
}

/** The transport delivers `prepare` at most once, but it may arrive after its sender has given up. */
function disturbMessages({ host: { router }, process }: RunningWorker, random: Random, mischief: { isOn: boolean }) {
  const call = router.call.bind(router)
  router.call = async (shard, service, request, options) => {
    if (service !== 'transactions' || !mischief.isOn) return call(shard, service, request, options)
    const { kind } = request as { kind: string }
    const sendLater = () =>
      process.after(random.below(random.pick([30, 100, 1000])), () => {
        call(shard, service, request, options).catch(() => {})
      })
    if (random.chance(kind === 'release' ? 8 : 100)) {
      sendLater()
      throw routingErrors.timeout({ shard, timeoutMs: 0 })
    }
    if (kind === 'release') for (let copies = 0; copies < 6; copies++) sendLater()
    else if (kind !== 'prepare' && random.chance(10)) sendLater()
    if (random.chance(6)) await process.sleep(random.below(30))
    return call(shard, service, request, options)
  }
}

class WideWorkload {
  committed = 0
  readonly #cluster: SimulatedCluster
  readonly #history: HistoryTransaction<ListOperation>[] = []
  readonly #lifetimes: Lifetimes
  #count = 0

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
    this.#lifetimes = new Lifetimes(cluster, (run) => this.#call(run), outcomeOf)
  }

  async createIndex(): Promise<void> {
    const request = { kind: 'keyspace', keyspace } as const
    await this.#call((session) =>
      session.keyspace({ ...request, action: 'declare', indexes: [{ ...index, source: 1 }] }),
    )
    await this.#call((session) => session.keyspace({ ...request, action: 'finish', index }))
  }

  async runDuring(work: Promise<unknown>): Promise<void> {
    const { clock, random } = this.#cluster
    let isDone = false
    const client = async (): Promise<void> => {
      for (; !isDone; await clock.sleep(random.below(60))) {
        const step = random.pick([this.#append, this.#append, this.#append, this.#readList, this.#race, this.#race])
        await step().catch(outcomeOf)
      }
    }
    const ended = work.finally(() => {
      isDone = true
    })
    const rewriter = async (): Promise<void> => {
      for (; !isDone; await clock.sleep(random.below(60))) await this.#lifetimes.rewrite().catch(outcomeOf)
    }
    await Promise.all([ended, rewriter(), rewriter(), ...Array.from({ length: clientCount }, client)])
  }

  async check(): Promise<void> {
    const { clock, machines } = this.#cluster
    const shards = () => machines.flatMap(({ running }) => running?.host.shards ?? [])
    for (let waits = 0; shards().some(({ store, locks }) => !locks.isEmpty || readPrepared(store.owner)[0]); waits++) {
      assert.ok(waits < 300, 'a part or a lock is left')
      await clock.sleep(100)
    }
    const patiently = async <Result>(run: () => Promise<Result>): Promise<Result> =>
      run().catch((error) => clock.sleep(outcomeOf(error) && 100).then(() => patiently(run)))
    for (const key of lists) await patiently(() => this.#readList(key))
    const { anomalies } = checkLists(this.#history, { realTime: true })
    assert.ok(
      anomalies.length === 0,
      `the history is not serializable: ${anomalies[0]?.name}, ${anomalies[0]?.explanation}`,
    )
    await patiently(() => this.#lifetimes.check())
    for (const [scan, problem] of [
      [{ range: rangeOf('seat') }, 'two transactions found one range empty'],
      [{ range: rangeOf('user'), keyspace }, 'two records have one unique value'],
    ] as const) {
      const { entries } = await patiently(() => this.#call((session) => session.scan({ ...page, ...scan })))
      assert.equal(new Set(entries.map(({ value }) => textOf(value))).size, entries.length, problem)
    }
  }

  /** Reads some lists, and appends to some of those if none has changed. */
  readonly #append = async (): Promise<void> => {
    const { clock, random } = this.#cluster
    const startedAt = clock.monotonic()
    const keys = [...new Set(Array.from({ length: random.between(2, 6) }, () => random.pick(lists)))]
    const entries = await this.#call((session) => Promise.all(keys.map((key) => session.get(Buffer.from(key)))))
    const operations = keys.map((key, i): ListOperation => ({ kind: 'read-list', key, values: listOf(entries[i]) }))
    const mutations = keys.slice(0, random.between(0, keys.length)).map((key, i) => {
      const value = ++this.#count
      operations.push({ kind: 'append', key, value })
      return put(key, [...listOf(entries[i]), value].join(' '))
    })
    // Transactions that meet on a hot key give up parts and wait, and can still commit afterwards.
    if (random.chance(2)) mutations.push(put('{b}hot', ''))
    const conditions = keys.map((key, i) => ({ key: Buffer.from(key), revisionIn: [entries[i]?.revision ?? 0] }))
    const outcome = await this.#write(mutations, conditions)
    const endedAt = outcome === 'unknown' ? Number.POSITIVE_INFINITY : clock.monotonic()
    this.#history.push({ operations, outcome, startedAt, endedAt })
  }

  /** A get or a range of one slot, which validates nothing and must respect transactions all the same. */
  readonly #readList = async (key = this.#cluster.random.pick(lists)): Promise<void> => {
    const { clock, random } = this.#cluster
    const startedAt = clock.monotonic()
    const range = { gte: Buffer.from(key), lt: Buffer.from(`${key}!`) }
    const entry = await this.#call(async (session) =>
      random.chance(2) ? session.get(range.gte) : (await session.scan({ ...page, range })).entries[0],
    )
    const operations = [{ kind: 'read-list', key, values: listOf(entry) } as const]
    this.#history.push({ operations, outcome: 'committed', startedAt, endedAt: clock.monotonic() })
  }

  readonly #race = async (): Promise<void> => {
    const { clock, random } = this.#cluster
    const prize = String(++this.#count)
    const [run, count] = random.chance(4) ? [this.#takeSeat, 2] : [this.#signUp, random.between(2, 4)]
    const racer = () => clock.sleep(random.below(random.pick([3, 20]))).then(() => run(prize))
    await Promise.all(Array.from({ length: count }, () => racer().catch(outcomeOf)))
  }

  readonly #takeSeat = async (row: string): Promise<void> => {
    const range = rangeOf(`seat:${row}`)
    const snapshot = parsePosition(await this.#call((session) => session.snapshot(range)), 'snapshot')
    await this.#write([put(`seat:${row}:${++this.#count}`, row)], [{ range, count: 0, snapshot }])
  }

  /** Claims a value, sometimes beside another key. A winner may keep it about when it expires, or move it to a new record. */
  readonly #signUp = async (email: string): Promise<void> => {
    const { clock, random } = this.#cluster
    const values = [Buffer.from(email)]
    const other = () => put(`other:${++this.#count}`, '')
    const user = (key: string, replaces: number, after = values) => {
      const updates = [{ ...index, before: replaces === 0 ? [] : values, after }]
      return { ...put(key, email), keyspace, indexed: { replaces, updates } }
    }
    const key = `user:${++this.#count}`
    const ttl = random.chance(4) ? ttlMs : undefined
    const claim = { ...user(key, 0), ttl }
    const outcome = await this.#write(random.chance(3) ? [other(), claim] : [claim])
    if (outcome !== 'committed' || (ttl === undefined && !random.chance(3))) return
    const get = { kind: 'get', key: claim.key, keyspace } as const
    const [found] = await this.#call((session) => session.batch([get]))
    if (!('value' in found) || found.value === undefined) return
    const { revision } = found.value
    await clock.sleep(random.below(ttl ?? 10))
    const change: Mutation[] = random.chance(2)
      ? [other(), user(key, revision)]
      : [{ ...user(key, revision, []), op: 'delete' }, user(`user:${++this.#count}`, 0)]
    const rival = clock.sleep(random.below(30)).then(() => this.#write([user(`user:${++this.#count}`, 0)]))
    await Promise.all([this.#write(change), rival])
  }

  async #write(mutations: Mutation[], conditions: Condition[] = []): Promise<Outcome> {
    const outcome = await this.#call((session) => session.write({ kind: 'write', conditions, mutations })).then(
      ({ failedCondition }): Outcome => (failedCondition < 0 ? 'committed' : 'aborted'),
      outcomeOf,
    )
    if (outcome === 'committed') this.committed++
    return outcome
  }

  #call<Result>(run: (session: KvSession) => Promise<Result>): Promise<Result> {
    const { machines, random } = this.#cluster
    return random.pick(machines).request((router) => run(new KvSession(router, { timeoutMs: 1000 })))
  }
}

/** Throws any error that a client must not get. */
function outcomeOf(error: unknown): Outcome {
  if (error instanceof OrbitError && unknownCodes.test(error.code)) return 'unknown'
  if (error instanceof OrbitError && refusalCodes.test(error.code)) return 'aborted'
  throw error
}

function put(key: string, value: string) {
  return { op: 'put', key: Buffer.from(key), value: Buffer.from(value) } as const
}

function rangeOf(prefix: string) {
  return { gte: Buffer.from(`${prefix}:`), lt: Buffer.from(`${prefix};`) }
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

function listOf(entry: Entry | undefined): number[] {
  return entry ? textOf(entry.value).split(' ').map(Number) : []
}
