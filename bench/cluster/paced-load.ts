/**
 * An open-loop load: 70% GET and 30% SET of 1 KiB at a fixed rate, on skewed keys, each sent to its shard's leader.
 *
 * Latency counts from when a request was due. The generator's own timer step is not charged, but its stalls are.
 */

import { connect, type Socket } from 'node:net'
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { SlotMap } from '@orbitkv/routing'
import { replyBytes, value } from './load.ts'

const keys = Array.from({ length: 100_000 }, (_, index) => `p:${100_000 + index}`)
const valueText = value.toString()
const writeShare = 0.3
/** Connections per port and kind of request. */
const connectionCount = 4
const fillInFlight = 768
const stallMsMin = 3

/** In microseconds. */
export interface Latencies {
  readonly get: RecordableHistogram
  readonly set: RecordableHistogram
}

type Kind = keyof Latencies

export class PacedLoad {
  readonly #pipelines: Record<Kind, Pipeline[]>
  readonly #shardOf: number[]
  #latencies: Latencies = newLatencies()

  /** `ports` has the Redis port for each shard. */
  constructor(ports: readonly number[]) {
    const slots = SlotMap.even(ports.length)
    const open = (kind: Kind): Pipeline[] =>
      ports.flatMap((port) =>
        Array.from(
          { length: connectionCount },
          () => new Pipeline(port, kind, (us) => this.#latencies[kind].record(us)),
        ),
      )
    this.#pipelines = { get: open('get'), set: open('set') }
    this.#shardOf = keys.map((key) => slots.shardOfKey(Buffer.from(key)))
  }

  /** Sets every key, which reads need. */
  async fill(): Promise<void> {
    for (let index = 0; index < keys.length; index++) {
      this.#add('set', index, 0, performance.now())
      if (index % fillInFlight === 0) await this.#drain()
    }
    await this.#drain()
  }

  async run(perSecond: number, durationMs: number): Promise<Latencies> {
    this.#latencies = newLatencies()
    const startedMs = performance.now()
    for (let step = 0, sent = 0, lastMs = startedMs; lastMs - startedMs < durationMs; step++) {
      await sleep(1)
      const nowMs = performance.now()
      const dueMs = nowMs - lastMs < stallMsMin ? nowMs : lastMs + 1
      for (; sent < ((nowMs - startedMs) * perSecond) / 1000; sent++) {
        const index = Math.floor(keys.length * Math.random() ** 3)
        this.#add(Math.random() < writeShare ? 'set' : 'get', index, step, dueMs)
      }
      this.#flush()
      lastMs = nowMs
    }
    await this.#drain()
    return this.#latencies
  }

  close(): void {
    for (const pipeline of this.#all) pipeline.socket.destroy()
  }

  get #all(): Pipeline[] {
    return [...this.#pipelines.get, ...this.#pipelines.set]
  }

  #add(kind: Kind, index: number, step: number, dueMs: number): void {
    this.#pipelines[kind][this.#shardOf[index] * connectionCount + (step % connectionCount)].add(keys[index], dueMs)
  }

  #flush(): void {
    for (const pipeline of this.#all) pipeline.flush()
  }

  async #drain(): Promise<void> {
    do {
      this.#flush()
      await sleep(1)
    } while (this.#all.some(({ dueMs }) => dueMs.length > 0))
  }
}

export function percentileMs(histogram: RecordableHistogram, percent: number): number {
  return histogram.percentile(percent) / 1000
}

export function newLatencies(): Latencies {
  return { get: createHistogram(), set: createHistogram() }
}

/** A connection with requests of one kind, so that its replies all have one size. */
class Pipeline {
  readonly socket: Socket
  /** When each unanswered request was due. */
  readonly dueMs: number[] = []
  readonly #kind: Kind
  #output = ''

  constructor(port: number, kind: Kind, record: (latencyUs: number) => void) {
    let receivedBytes = 0
    this.#kind = kind
    this.socket = connect({ host: '127.0.0.1', port, noDelay: true })
    this.socket.on('error', () => {})
    this.socket.on('data', (chunk: Buffer) => {
      const errorAt = chunk.indexOf('-')
      if (errorAt >= 0) this.socket.destroy(new Error(`unexpected reply: ${chunk.subarray(errorAt, errorAt + 100)}`))
      const nowMs = performance.now()
      receivedBytes += chunk.length
      for (const dueMs of this.dueMs.splice(0, Math.floor(receivedBytes / replyBytes[kind])))
        record(Math.ceil(1000 * (nowMs - dueMs)))
      receivedBytes %= replyBytes[kind]
    })
  }

  add(key: string, dueMs: number): void {
    this.dueMs.push(dueMs)
    this.#output +=
      this.#kind === 'get'
        ? `*2\r\n$3\r\nGET\r\n$8\r\n${key}\r\n`
        : `*3\r\n$3\r\nSET\r\n$8\r\n${key}\r\n$1024\r\n${valueText}\r\n`
  }

  flush(): void {
    if (this.socket.destroyed) throw this.socket.errored ?? new Error('the server closed a connection')
    if (this.#output !== '') this.socket.write(this.#output, 'latin1')
    this.#output = ''
  }
}
