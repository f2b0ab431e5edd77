/** A service of registers, concurrent clients for it, and the check that their history is linearizable. */

import assert from 'node:assert/strict'
import { hasCode } from '@orbitkv/base'
import { isLinearizable, type ObjectOperation } from '@orbitkv/checker'
import { putChange } from '@orbitkv/engine'
import type { CallOptions } from '@orbitkv/routing'
import type { ServiceDefinition } from '@orbitkv/shard'
import type { SimulatedCluster } from './cluster.ts'

/** A read, a write, or with `expected` a compare-and-set. Each returns the previous value; an absent key is empty. */
export interface RegisterRequest {
  readonly key: string
  readonly value?: string
  readonly expected?: string
}

/** `result` is absent if the outcome is unknown. */
export type RegisterOperation = ObjectOperation<RegisterRequest & { readonly result?: string }>

export const registerService: ServiceDefinition = {
  name: 'registers',
  onFollowers: true,
  start: ({ store }) => ({
    isRestartable: () => true,
    isRead: ({ value }: RegisterRequest) => value === undefined,
    call({ key, value, expected }: RegisterRequest, { consistency }): string {
      if (consistency !== 'strong') return Buffer.from(store.get(key) ?? []).toString()
      const name = Buffer.from(key)
      const record = store.owner.get(0, name, 0, name.length)
      const previous = Buffer.from(
        record?.bytes.subarray(record.valueStart, record.valueStart + record.valueBytes) ?? [],
      ).toString()
      if (value !== undefined && (expected ?? previous) === previous)
        store.owner.write([putChange(0, name, Buffer.from(value))])
      return previous
    },
  }),
}

/** Written values must be unique. */
export function assertLinearizable(history: readonly RegisterOperation[]): void {
  const seen = new Set(history.map(({ call }) => call.result))
  // An unanswered operation that nobody observed can be taken as never run, which keeps the search small.
  const relevant = history.filter(
    ({ call }) => call.result !== undefined || (call.value !== undefined && seen.has(call.value)),
  )
  const step = (state: string, { value = state, expected = state, result = state }: RegisterOperation['call']) =>
    result === state ? { state: expected === state ? value : state } : undefined
  const isRead = ({ value, expected, result }: RegisterOperation['call']): boolean =>
    value === undefined || (expected !== undefined && result !== undefined && result !== expected)
  for (const key of new Set(relevant.map(({ call }) => call.key))) {
    const operations = relevant.filter(({ call }) => call.key === key)
    assert.ok(isLinearizable(operations, { initial: '', step, isRead }), `the history of ${key} is not linearizable`)
  }
}

const keysPerShard = 3
const inFlightMax = 24
const unknownOutcomes = [
  'engine.poisoned',
  'routing.timeout',
  'routing.outcome_unknown',
  'replication.not_acknowledged',
]
const refusals = ['routing.unavailable', 'engine.full', 'engine.corrupt']

/** Sends requests to random machines. */
export class RegisterWorkload {
  readonly history: RegisterOperation[] = []
  readonly #cluster: SimulatedCluster
  readonly #pauseMsMax: number
  readonly #lastSeen = new Map<string, string>()
  readonly #revisions = new Map<number, number>()
  #values = 0

  /** Requests come in bursts, with pauses of up to `pauseMsMax`. */
  constructor(cluster: SimulatedCluster, pauseMsMax = 100) {
    this.#pauseMsMax = pauseMsMax
    this.#cluster = cluster
  }

  async runDuring(work: Promise<unknown>): Promise<void> {
    const { clock, random } = this.#cluster
    const requests: Promise<unknown>[] = []
    let inFlight = 0
    let isDone = false
    const ended = work.finally(() => {
      isDone = true
    })
    for (ended.catch(() => {}); !isDone; await clock.sleep(random.below(random.pick([3, this.#pauseMsMax])))) {
      if (inFlight >= inFlightMax) continue
      inFlight++
      const request = this.#randomRequest()
      requests.push(request)
      // A client gives up on a paused machine, although its request is still there.
      void Promise.race([request.catch(() => {}), clock.sleep(1000)]).then(() => inFlight--)
    }
    await Promise.all([ended, ...requests])
  }

  /** Reads every key once more, so that a lost write shows, and checks the history. */
  async check(): Promise<void> {
    const { initial, clock } = this.#cluster
    for (let shard = 0; shard < initial.shards; shard++) {
      for (let index = 0; index < keysPerShard; index++) {
        while (!(await this.#send(shard, { key: `${shard}/${index}` }, {}))) await clock.sleep(100)
      }
    }
    assertLinearizable(this.history)
  }

  #randomRequest(): Promise<boolean> {
    const { random, initial } = this.#cluster
    const shard = random.below(initial.shards)
    const key = `${shard}/${random.below(keysPerShard)}`
    if (random.chance(10))
      return this.#send(shard, { key }, { consistency: 'session', minRevision: this.#revisions.get(shard) })
    if (random.chance(2)) return this.#send(shard, { key }, {})
    const value = String(++this.#values).padEnd(random.below(500))
    if (random.chance(3)) return this.#send(shard, { key, value, expected: this.#lastSeen.get(key) ?? '' }, {})
    return this.#send(
      shard,
      { key, value },
      { acknowledgement: random.chance(5) ? random.pick(['one', 'all']) : 'quorum' },
    )
  }

  /** False if the request failed. */
  async #send(shard: number, request: RegisterRequest, options: CallOptions): Promise<boolean> {
    const { clock, random, machines } = this.#cluster
    const startedAt = clock.monotonic()
    const unanswered = { call: request, startedAt, endedAt: Number.POSITIVE_INFINITY }
    try {
      const { value, revision } = await random
        .pick(machines)
        .call<string>(shard, registerService.name, request, { ...options, timeoutMs: 500 })
      assert.ok(revision >= (options.minRevision ?? 0), 'a session read went back in time')
      // A write at level `one` may still be lost.
      if (options.acknowledgement === 'one') this.history.push(unanswered)
      else if (options.consistency === undefined) {
        this.history.push({ call: { ...request, result: value }, startedAt, endedAt: clock.monotonic() })
        this.#lastSeen.set(request.key, value)
        this.#revisions.set(shard, revision)
      }
      return true
    } catch (error) {
      if (unknownOutcomes.some((code) => hasCode(error, code))) this.history.push(unanswered)
      else if (!refusals.some((code) => hasCode(error, code))) throw error
      return false
    }
  }
}
