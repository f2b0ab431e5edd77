/**
 * One seed of Redis in the simulated cluster, with several workers, reads that miss, random faults and splits.
 *
 * Clients append to lists and read them: singly, in pipelines, in scripts, and in transactions across shards with and
 * without WATCH. The history must be strictly serializable, and an error that promises no effect must have had none.
 * The scripts reach undeclared keys of any shard, and MGET reads across shards. Even seeds set `redis.compatible`.
 */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { checkLists, type HistoryTransaction, type ListOperation } from '@orbitkv/checker'
import { injectFaults, type RunResult, SimulatedCluster, splitAtRandom } from '@orbitkv/simulation'
import { transactionService } from '@orbitkv/transactions'
import { type Command, ErrorReply, RedisClient, type Reply, serveRedis } from './simulated-redis.ts'

type Outcome = HistoryTransaction<unknown>['outcome']
/** An append, or without a value a read. */
type Step = { readonly key: string; readonly value?: number }

const faultMs = 6000
const clientCount = 5
/** A list of numbers is stored in the Redis type that its key names. */
const keys = ['string:a', 'string:b', 'string:c', 'list:a', 'list:b', 'list:c', 'hash:a', 'hash:c']
const appendToField = `return redis.call('HSET', KEYS[1], 'f', (redis.call('HGET', KEYS[1], 'f') or '') .. ARGV[1])`
const callAll = 'local r = {} for i, c in ipairs(ARGV) do r[i] = redis.pcall(unpack(cjson.decode(c))) end return r'

export async function redisRun(seed: number): Promise<RunResult> {
  const random = new Random(~seed)
  const compatible = seed % 2 === 0
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed,
    services: [transactionService({ randomUint32: () => random.uint32() })],
    shards: 2,
    workers: [1, 2, 2, 3],
    missShare: random.pick([0, 0.1, 0.3]),
    onWorker: (worker) => serveRedis(cluster, worker, { compatible }),
  })
  const history: HistoryTransaction<ListOperation>[] = []
  const values = { last: 0 }
  const clients = Array.from({ length: clientCount }, () => new ListClient(cluster, history, values))
  const scenario = async (): Promise<undefined> => {
    await cluster.untilHealthy()
    const endMs = cluster.clock.monotonic() + faultMs
    await Promise.all([
      injectFaults(cluster, faultMs),
      random.chance(2) && splitAtRandom(cluster),
      ...clients.map((client) => client.runUntil(endMs)),
    ])
    await cluster.verify()
    await clients[0].readAll()
    const [anomaly] = checkLists(history, { realTime: true }).anomalies
    assert.ok(anomaly === undefined, `the history is not serializable: ${anomaly?.name}, ${anomaly?.explanation}`)
  }
  const error = await cluster.run(scenario).catch((thrown: Error) => thrown)
  return {
    trace: cluster.trace,
    answered: history.filter(({ outcome }) => outcome === 'committed').length,
    failure: cluster.machines.find(({ failure }) => failure !== undefined)?.failure ?? error,
  }
}

class ListClient {
  readonly #cluster: SimulatedCluster
  readonly #history: HistoryTransaction<ListOperation>[]
  readonly #values: { last: number }
  #client: RedisClient | undefined

  constructor(cluster: SimulatedCluster, history: HistoryTransaction<ListOperation>[], values: { last: number }) {
    this.#cluster = cluster
    this.#history = history
    this.#values = values
  }

  async runUntil(endMs: number): Promise<void> {
    const { clock, random } = this.#cluster
    for (; clock.monotonic() < endMs; await clock.sleep(random.below(100))) {
      if (!(await this.#connect())) continue
      const steps = Array.from({ length: random.between(1, 3) }, () => ({
        key: random.pick(keys),
        ...(random.chance(2) && { value: ++this.#values.last }),
      }))
      const watched = Array.from({ length: random.below(3) }, () => random.pick(keys))
      if (random.chance(5)) await this.#readStrings()
      else if (random.chance(3)) await this.#script(watched, steps)
      else await (random.chance(2) ? this.#pipeline(steps) : this.#transact(watched, steps))
    }
  }

  /** Reads every key in one transaction, so that a lost write or a forgotten lock shows. */
  async readAll(): Promise<void> {
    const reads = keys.map((key) => ({ key }))
    while (!(await this.#connect()) || (await this.#transact([], reads)) !== 'committed') {
      await this.#cluster.clock.sleep(100)
    }
  }

  async #connect(): Promise<boolean> {
    const { random, machines } = this.#cluster
    if (this.#client === undefined || this.#client.isClosed || random.chance(10)) {
      this.#client?.close()
      this.#client = await RedisClient.connect(this.#cluster, random.pick(machines)).catch(() => undefined)
    }
    return this.#client !== undefined
  }

  async #pipeline(steps: readonly Step[]): Promise<void> {
    const startedAt = this.#cluster.clock.monotonic()
    const replies = await this.#send(steps.map(commandOf))
    for (const [i, step] of steps.entries()) this.#record([step], [replies[i]], outcomeOf(replies[i]), startedAt)
  }

  async #readStrings(): Promise<void> {
    const startedAt = this.#cluster.clock.monotonic()
    const strings = keys.filter((key) => key.startsWith('string'))
    const [result] = await this.#send([['MGET', ...strings]])
    const steps = strings.map((key) => ({ key }))
    this.#record(steps, Array.isArray(result) ? result : [], outcomeOf(result), startedAt)
  }

  async #script(declared: readonly string[], all: readonly Step[]): Promise<void> {
    const startedAt = this.#cluster.clock.monotonic()
    const steps = all.filter((step) => commandOf(step)[0] !== 'EVAL')
    const commands = steps.map((step) => JSON.stringify(commandOf(step)))
    const [result] = await this.#send([['EVAL', callAll, declared.length, ...declared, ...commands]])
    this.#record(steps, Array.isArray(result) ? result : [], outcomeOf(result), startedAt)
  }

  /** A watched key is read before MULTI, and counts as a read of the transaction. */
  async #transact(watched: readonly string[], steps: readonly Step[]): Promise<Outcome> {
    const startedAt = this.#cluster.clock.monotonic()
    const seen: Reply[] = []
    for (const key of watched) {
      const [watching, value] = await this.#send([['WATCH', key], commandOf({ key })])
      if (outcomeOf(watching) !== 'committed' || outcomeOf(value) !== 'committed') {
        this.#client!.close()
        return 'aborted'
      }
      seen.push(value)
    }
    const result = (await this.#send([['MULTI'], ...steps.map(commandOf), ['EXEC']])).at(-1)
    const outcome = result === null ? 'aborted' : outcomeOf(result)
    const replies = Array.isArray(result) ? result : []
    this.#record([...watched.map((key) => ({ key })), ...steps], [...seen, ...replies], outcome, startedAt)
    return outcome
  }

  #send(commands: Command[]): Promise<Reply[]> {
    return this.#client!.send(...commands).catch(() => [])
  }

  #record(steps: readonly Step[], replies: readonly Reply[], outcome: Outcome, startedAt: number): void {
    const operations = steps.flatMap(({ key, value }, i): ListOperation[] => {
      // As in Redis, a command that fails inside a transaction does not undo the others.
      if (outcome === 'committed' && outcomeOf(replies[i]) !== 'committed') return []
      if (value !== undefined) return [{ kind: 'append', key, value }]
      return outcome === 'committed' ? [{ kind: 'read-list', key, values: numbersOf(replies[i]) }] : []
    })
    const endedAt = outcome === 'unknown' ? Number.POSITIVE_INFINITY : this.#cluster.clock.monotonic()
    this.#cluster.note(`T${this.#history.length} ${outcome}: ${JSON.stringify(steps)} ${replies.join(' | ')}`)
    this.#history.push({ operations, outcome, startedAt, endedAt })
  }
}

function commandOf({ key, value }: Step): Command {
  if (key.startsWith('list')) return value === undefined ? ['LRANGE', key, 0, -1] : ['RPUSH', key, value]
  if (key.startsWith('string')) return value === undefined ? ['GET', key] : ['APPEND', key, ` ${value}`]
  return value === undefined ? ['HGET', key, 'f'] : ['EVAL', appendToField, 1, key, ` ${value}`]
}

function numbersOf(reply: Reply): number[] {
  return (String(reply).match(/\d+/g) ?? []).map(Number)
}

/** Throws any error that a client must not get. */
function outcomeOf(reply: Reply | undefined): Outcome {
  if (reply === undefined) return 'unknown'
  if (!(reply instanceof ErrorReply)) return 'committed'
  if (/^(CLUSTERDOWN|TRYAGAIN|EXECABORT)|^ERR .*damaged/.test(reply.message)) return 'aborted'
  if (/^(UNCERTAIN|MISCONF)/.test(reply.message)) return 'unknown'
  throw reply
}
