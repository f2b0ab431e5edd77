/**
 * Paced puts, batches and actor calls, and the check that the cluster has every one that it has acknowledged.
 *
 * A call that fails, or that a restore may have missed, is uncertain: it may have taken effect, but only whole and once.
 */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '@orbitkv/base'
import { type Client, connect } from 'orbitkv/client'
import { type Fleet, say } from './fleet.ts'

const pausesMs = { put: 200, batch: 1000, actor: 500 }
/** A larger fleet leaves less CPU time for calls, so its pauses are longer in proportion. */
const fullPaceNodesMax = 24
/** The client's limit. */
const timeoutMsMax = 300_000
const batchKeys = 10
const counterCount = 12
const prefix = 'checked:'

type Kind = keyof typeof pausesMs

/** Each of its keys has itself as its value. An actor call has none. */
interface Call {
  readonly kind: Kind
  readonly keys: readonly string[]
  readonly counter?: string
  /** On the clock of `performance`. Infinite while the call is uncertain. */
  acknowledgedAt: number
}

export interface WriterFigures {
  readonly acknowledged: Record<Kind, number>
  readonly failedCalls: number
  readonly slowestCallMs: number
}

export class Writer {
  readonly #calls: Call[] = []
  readonly #onFault: (error: unknown) => void
  #fleet!: Fleet
  #db: Client | undefined
  #lanes: Promise<unknown> | undefined
  #isRunning = false
  #failedCalls = 0
  #slowestMs = 0

  /** `onFault` is called when an answer is wrong. */
  constructor(onFault: (error: unknown) => void) {
    this.#onFault = onFault
  }

  /** Does nothing if it is running. */
  async start(fleet: Fleet): Promise<void> {
    if (this.#isRunning) return
    this.#fleet = fleet
    this.#db = await connect(
      fleet.running.map(({ url }) => url),
      { timeout: Math.min(fleet.options.patienceMs, timeoutMsMax) },
    )
    this.#isRunning = true
    const slowdown = Math.max(1, fleet.options.size / fullPaceNodesMax)
    const lanes = Object.entries(pausesMs).map(async ([kind, pauseMs]) => {
      for (; this.#isRunning; await sleep(slowdown * pauseMs)) await this.#write(kind as Kind)
    })
    this.#lanes = Promise.all(lanes).catch(this.#onFault)
    await this.progress()
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#lanes
    await this.#db?.close()
    this.#db = undefined
  }

  /** Resolves once a further call of each kind is acknowledged. */
  progress(): Promise<void> {
    const first = this.#calls.length
    return this.#fleet.until('the writer', () => {
      const kinds = new Set(this.#calls.slice(first).flatMap((call) => (isAcknowledged(call) ? call.kind : [])))
      return Object.keys(pausesMs).flatMap((kind) => (kinds.has(kind as Kind) ? [] : `no ${kind} is acknowledged`))
    })
  }

  /** Makes the calls uncertain that were acknowledged after this time. */
  doubtSince(timeMs: number): void {
    for (const call of this.#calls) if (call.acknowledgedAt > timeMs) call.acknowledgedAt = Number.POSITIVE_INFINITY
  }

  /** Reads everything back. The failures and the slowest call are those since the last check. */
  async check(): Promise<WriterFigures> {
    const db = this.#db!
    const acknowledged = new Set(this.#calls.filter(isAcknowledged))
    const stored = new Set<string>()
    for await (const { key, value } of db.range({ prefix })) {
      const name = Buffer.from(key).toString()
      if (!Buffer.from(value).equals(key)) await this.#fail(name, 'has a wrong value')
      stored.add(name)
    }
    for (const call of [...this.#calls]) {
      const missing = call.keys.filter((key) => !stored.has(key))
      if (missing.length === 0) continue
      if (acknowledged.has(call)) await this.#fail(missing[0], `is lost, although its ${call.kind} was acknowledged`)
      if (missing.length === call.keys.length) continue
      // The batch may have committed while the range was being read.
      const values = await db.transact((txn) => Promise.all(call.keys.map((key) => txn.get(key))))
      const absent = call.keys.find((_, index) => values[index] === undefined)
      if (absent !== undefined) await this.#fail(absent, 'is missing from a batch whose other keys exist')
    }
    await Promise.all(Array.from({ length: counterCount }, (_, index) => this.#askCounter(`c${index}`, 'count')))
    const countOf = (kind: Kind): number => [...acknowledged].filter((call) => call.kind === kind).length
    const figures = {
      acknowledged: { put: countOf('put'), batch: countOf('batch'), actor: countOf('actor') },
      failedCalls: this.#failedCalls,
      slowestCallMs: Math.round(this.#slowestMs),
    }
    this.#failedCalls = this.#slowestMs = 0
    return figures
  }

  async #write(kind: Kind): Promise<void> {
    const db = this.#db!
    const number = this.#calls.length
    const length = { put: 1, batch: batchKeys, actor: 0 }[kind]
    const keys = Array.from({ length }, (_, index) => `${prefix}${number}:${index}`)
    const counter = `c${this.#calls.filter((call) => call.kind === 'actor').length % counterCount}`
    const call: Call = { kind, keys, ...(kind === 'actor' && { counter }), acknowledgedAt: Number.POSITIVE_INFINITY }
    const startedMs = performance.now()
    this.#calls.push(call)
    try {
      if (kind === 'put') await db.put(keys[0], keys[0])
      else if (kind === 'batch') await keys.reduce((batch, key) => batch.put(key, key), db.batch()).commit()
      else await this.#askCounter(counter, 'increment')
      call.acknowledgedAt = performance.now()
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error
      const name = keys[0] ?? counter
      this.#failedCalls++
      say(`the ${kind} of ${name} (${await this.#fleet.locate(name)}) failed: ${messageOf(error)}`)
    }
    this.#slowestMs = Math.max(this.#slowestMs, performance.now() - startedMs)
  }

  /** The count includes every increment that was acknowledged before this call, and none twice. */
  async #askCounter(id: string, method: 'increment' | 'count'): Promise<void> {
    const increments = (): Call[] => this.#calls.filter(({ counter }) => counter === id)
    const min = increments().filter(isAcknowledged).length + Number(method === 'increment')
    const path = `/v1/actors/counter/${id}/${method}`
    const { result } = await this.#db!.api.write<{ result: number }>({ method: 'POST', path, body: { args: [] } })
    const max = increments().length
    if (result < min || result > max) await this.#fail(id, `has counted ${result} calls instead of ${min} to ${max}`)
  }

  async #fail(name: string, fault: string): Promise<never> {
    return assert.fail(`${name} (${await this.#fleet.locate(name)}) ${fault}`)
  }
}

function isAcknowledged({ acknowledgedAt }: Call): boolean {
  return Number.isFinite(acknowledgedAt)
}
