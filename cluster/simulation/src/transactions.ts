/** Bank transfers and list appends across shards, under random faults and splits, and the checks of their history. */

import assert from 'node:assert/strict'
import { OrbitError, Random } from '@orbitkv/base'
import { checkLists, type HistoryTransaction, type ListOperation } from '@orbitkv/checker'
import { cancelSplit, requestSplit } from '@orbitkv/cluster'
import { type Entry, KvSession, kvService, type Write } from '@orbitkv/kv'
import type { ServiceDefinition } from '@orbitkv/shard'
import { readPrepared, transactionService } from '@orbitkv/transactions'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import { injectFaults } from './faults.ts'
import type { RunResult } from './random-run.ts'

const faultMs = 6000
const clientCount = 5
const accounts = ['ash', 'birch', 'cedar', 'elm', 'fir'].map((name) => `account:${name}`)
const lists = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => `list:${name}`)
const unknownOutcomes = [
  'engine.poisoned',
  'routing.timeout',
  'routing.outcome_unknown',
  'replication.not_acknowledged',
  'store.leadership_lost',
]
const refusals = ['routing.unavailable', 'routing.locked', 'engine.full', 'engine.corrupt']

type Outcome = HistoryTransaction<unknown>['outcome']

export async function transactionRun(seed: number, options: Partial<SimulationOptions> = {}): Promise<RunResult> {
  const random = new Random(~seed)
  const unlocked: string[] = []
  const cluster = new SimulatedCluster({
    seed,
    services: [transactionService({ randomUint32: () => random.uint32() }), kvService(), lockCheck(unlocked)],
    nodes: random.pick([3, 3, 4]),
    shards: random.pick([1, 2, 2]),
    missShare: seed % 3 === 0 ? 0 : 0.2,
    ...options,
  })
  const workload = new TransactionWorkload(cluster)
  const scenario = async (): Promise<undefined> => {
    await cluster.untilHealthy()
    await workload.runDuring(Promise.all([injectFaults(cluster, faultMs), splitAtRandom(cluster)]))
    await cluster.verify()
    assert.deepEqual(unlocked, [], 'a new leader served without the locks of a prepared part')
    await workload.check()
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return {
    trace: cluster.trace,
    answered: workload.committed,
    failure: cluster.machines.find(({ failure }) => failure !== undefined)?.failure ?? error,
  }
}

/**
 * Collects the prepared parts whose slots are free when a leader starts. The history seldom shows that: a client would have
 * to reach the new leader before the coordinator's decision does.
 */
function lockCheck(unlocked: string[]): ServiceDefinition {
  return {
    name: 'lock-check',
    start({ store, locks }) {
      for (const { id, slots } of readPrepared(store.owner))
        if ((slots === 'all' ? [0] : slots).some((slot) => locks.isFree([slot]))) unlocked.push(id)
      return {}
    },
  }
}

export async function splitAtRandom({ admin, clock, random }: SimulatedCluster): Promise<void> {
  for (let count = 0; count < 4; count++) {
    const { shard, first, last } = random.pick(admin.config.slots.ranges)
    const split = { parent: shard, first: first + Math.ceil(((last - first) * random.between(30, 70)) / 100) }
    // The coordinator may be down, or the first split still under way.
    await requestSplit(admin, split).catch(() => {})
    await clock.sleep(random.below(700))
    if (random.chance(2)) await cancelSplit(admin).catch(() => {})
    await clock.sleep(random.below(faultMs / 6))
  }
}

/** Optimistic transactions as the client runs them: read, then write if nothing that was read has changed. */
class TransactionWorkload {
  committed = 0
  readonly #cluster: SimulatedCluster
  readonly #history: HistoryTransaction<ListOperation>[] = []
  #count = 0

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
  }

  async runDuring(work: Promise<unknown>): Promise<void> {
    const { clock, random } = this.#cluster
    let isDone = false
    const client = async (): Promise<void> => {
      for (; !isDone; await clock.sleep(random.below(200))) {
        await random.pick([this.#transfer, this.#transfer, this.#audit, this.#append, this.#append, this.#readList])()
      }
    }
    const ended = work.finally(() => {
      isDone = true
    })
    await Promise.all([ended, ...Array.from({ length: clientCount }, client)])
  }

  /** Once the cluster has healed: no lock is left, a scan shows each key once, and the history is strictly serializable. */
  async check(): Promise<void> {
    const { clock } = this.#cluster
    while ((await this.#audit()) !== 'committed') await clock.sleep(100)
    for (const key of lists) while ((await this.#readList(key)) !== 'committed') await clock.sleep(100)
    const scan = { range: { gte: new Uint8Array(0) }, reverse: false, limit: 100, keysOnly: false }
    let entries: readonly Entry[] | undefined
    while (entries === undefined) {
      entries = (await this.#call((session) => session.scan(scan)).catch(() => clock.sleep(100)))?.entries
    }
    assert.equal(new Set(entries.map(({ key }) => textOf(key))).size, entries.length, 'a key is on two shards')
    assert.equal(sumOf(entries.filter(({ key }) => accounts.includes(textOf(key)))), 0, 'a scan shows half a transfer')
    const { anomalies } = checkLists(this.#history, { realTime: true })
    assert.deepEqual(anomalies.slice(0, 1), [])
  }

  readonly #transfer = (): Promise<Outcome> => {
    const amount = this.#cluster.random.between(1, 100)
    const keys = this.#pick(accounts, 2)
    return this.#transact(keys, ([from, to]) => [sumOf([from]) - amount, sumOf([to]) + amount].map(String))
  }

  readonly #audit = async (): Promise<Outcome> => {
    let sum = 0
    const outcome = await this.#transact(accounts, (entries) => {
      sum = sumOf(entries)
      return []
    })
    if (outcome === 'committed') assert.equal(sum, 0, 'the accounts do not add up')
    return outcome
  }

  /** Reads up to three lists and appends to the first one or two. */
  readonly #append = async (): Promise<void> => {
    const { clock, random } = this.#cluster
    const startedAt = clock.monotonic()
    const keys = this.#pick(lists, random.between(2, 3))
    const operations: ListOperation[] = []
    const outcome = await this.#transact(keys, (entries) => {
      for (const [i, key] of keys.entries()) operations.push({ kind: 'read-list', key, values: listOf(entries[i]) })
      return keys.slice(0, random.between(1, 2)).map((key, i) => {
        const value = ++this.#count
        operations.push({ kind: 'append', key, value })
        return [...listOf(entries[i]), value].join(' ')
      })
    })
    this.#history.push({
      operations,
      outcome,
      startedAt,
      endedAt: outcome === 'unknown' ? Number.POSITIVE_INFINITY : clock.monotonic(),
    })
  }

  /** A plain read, which validates nothing and must respect transactions all the same. */
  readonly #readList = async (key = this.#cluster.random.pick(lists)): Promise<Outcome> => {
    const { clock } = this.#cluster
    const startedAt = clock.monotonic()
    const entries = await this.#read([key])
    if (entries === undefined) return 'aborted'
    const operations = [{ kind: 'read-list', key, values: listOf(entries[0]) } as const]
    this.#history.push({ operations, outcome: 'committed', startedAt, endedAt: clock.monotonic() })
    return 'committed'
  }

  /** `change` returns the new values of the first keys. A write whose outcome is unknown is sent once more. */
  async #transact(keys: readonly string[], change: (entries: (Entry | undefined)[]) => string[]): Promise<Outcome> {
    const entries = await this.#read(keys)
    if (entries === undefined) return 'aborted'
    const write: Write = {
      kind: 'write',
      conditions: keys.map((key, i) => ({ key: Buffer.from(key), revisionIn: [entries[i]?.revision ?? 0] })),
      mutations: change(entries).map((value, i) => ({
        op: 'put',
        key: Buffer.from(keys[i]),
        value: Buffer.from(value),
      })),
      idempotency: { key: String(++this.#count), retainMs: 3_600_000 },
    }
    const send = (): Promise<Outcome> =>
      this.#call((session) => session.write(write)).then(
        ({ failedCondition }) => (failedCondition < 0 ? 'committed' : 'aborted'),
        (error: unknown) => Promise.reject(outcomeOf(error)),
      )
    const outcome = await send().catch((first: unknown) => {
      if (first === 'unknown') return send().catch((): Outcome => 'unknown')
      if (first === 'aborted') return first
      throw first
    })
    if (outcome === 'committed') this.committed++
    return outcome
  }

  #read(keys: readonly string[]): Promise<(Entry | undefined)[] | undefined> {
    const reading = this.#call((session) => Promise.all(keys.map((key) => session.get(Buffer.from(key)))))
    return reading.catch((error: unknown) => void outcomeOf(error))
  }

  #call<Result>(run: (session: KvSession) => Promise<Result>): Promise<Result> {
    const { machines, random } = this.#cluster
    return random.pick(machines).request((router) => run(new KvSession(router, { timeoutMs: 1000 })))
  }

  #pick(keys: readonly string[], count: number): string[] {
    const left = [...keys]
    return Array.from({ length: count }, () => left.splice(this.#cluster.random.below(left.length), 1)[0])
  }
}

/** Throws any error that a client must not get. */
function outcomeOf(error: unknown): Outcome {
  if (error instanceof OrbitError && unknownOutcomes.includes(error.code)) return 'unknown'
  if (error instanceof OrbitError && refusals.includes(error.code)) return 'aborted'
  throw error
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

function sumOf(entries: readonly (Entry | undefined)[]): number {
  return entries.reduce((sum, entry) => sum + (entry ? Number(textOf(entry.value)) : 0), 0)
}

function listOf(entry: Entry | undefined): number[] {
  return entry ? textOf(entry.value).split(' ').map(Number) : []
}
