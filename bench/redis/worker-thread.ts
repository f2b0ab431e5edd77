/**
 * One worker thread of `workers.ts`: an in-memory store and a server, as in `orbit serve --workers` but without sockets. Its
 * connections send prepared pipelines of 16 commands and count the replies. Half are GET and half SET, with 100-byte values
 * and 100,000 keys per worker.
 */

import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { assert, Random } from '@orbitkv/base'
import {
  Crossing,
  type Doorbell,
  dealShards,
  type Rings,
  shardOfSlot,
  slotOf,
  startRedis,
  type Topology,
} from '@orbitkv/redis'
import { type Address, type Connection, type Network, realClock } from '@orbitkv/runtime'
import { open } from 'orbitkv'

/** How requests are distributed among workers. See `workers.ts`. */
export type Routing = 'one' | 'apart' | 'direct' | 'any'

export interface Setup {
  readonly worker: number
  readonly workers: number
  readonly routing: Routing
  readonly rings: Rings
  readonly doorbell: MessagePort | undefined
}

/** Until about this time, V8's background threads are busy. They would have a spare core with one worker but not with two. */
const warmUpMs = 3000
const measuredMs = 1500
const keysOfWorker = 100_000
const connections = 50
const pipelined = 16
const pipelines = 4000
const valueBytes = 100
const getReplyBytes = `$${valueBytes}\r\n`.length + valueBytes + 2
const setReplyBytes = '+OK\r\n'.length
const value = 'v'.repeat(valueBytes)

function keyOf(i: number): string {
  return `key:${String(i).padStart(9, '0')}`
}

/** An in-process client that sends prepared requests and counts reply bytes. */
class Generator implements Connection {
  onData: (bytes: Uint8Array, start: number, end: number) => void = () => {}
  onClose: (error?: Error) => void = () => {}
  onDrain: () => void = () => {}
  readonly remote: Address = { host: '127.0.0.1', port: 1 }
  readonly local: Address = { host: '127.0.0.1', port: 2 }
  readonly pendingBytes = 0
  expectedBytes = 0
  commandsDone = 0

  request(bytes: Uint8Array, expectedBytes: number): void {
    this.expectedBytes += expectedBytes
    this.onData(bytes, 0, bytes.length)
  }

  send(_bytes: Uint8Array, start: number, end: number): boolean {
    this.expectedBytes -= end - start
    return true
  }

  pause(): void {}
  resume(): void {}
  end(): void {}
  destroy(): void {}
}

interface Pipeline {
  readonly bytes: Uint8Array
  readonly expectedBytes: number
}

function frame(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

function pipelineOf(keys: readonly string[], random: Random): Pipeline {
  let text = ''
  let expectedBytes = 0
  for (let i = 0; i < pipelined; i++) {
    const key = random.pick(keys)
    const isGet = random.chance(2)
    text += frame(isGet ? ['GET', key] : ['SET', key, value])
    expectedBytes += isGet ? getReplyBytes : setReplyBytes
  }
  return { bytes: new Uint8Array(Buffer.from(text)), expectedBytes }
}

async function work(port: MessagePort, { worker, workers, routing, rings, doorbell }: Setup): Promise<void> {
  const store = await open('in memory', { backend: 'memory', durability: 'none' })
  let accept: (connection: Connection) => void = () => {}
  const network: Network = {
    listen: async (address, onConnection) => {
      accept = onConnection
      return { address, close: async () => {} }
    },
    connect: () => Promise.reject(new Error('the benchmark makes no outgoing connections')),
  }
  const assignment = dealShards(workers, workers)
  const nowhere: Address = { host: '127.0.0.1', port: 0 }
  const topology: Topology = {
    shardCount: workers,
    workers: assignment.map((shards) => ({ shards, address: nowhere, id: '' })),
  }
  const bell: Doorbell = { ring: () => doorbell?.postMessage(0), onRing: () => {} }
  doorbell?.on('message', () => bell.onRing())
  const crossing = new Crossing({ worker, shards: assignment, rings, doorbell: () => bell, later: setImmediate })
  const server = await startRedis({
    owner: store.owner,
    network,
    clock: realClock,
    port: 0,
    info: () => ({ version: '', store: store.stats() }),
    ...(routing === 'one' || routing === 'apart'
      ? {}
      : { worker: { shard: worker, topology: () => topology, connect: (to: number) => crossing.connect(to) } }),
  })
  crossing.addServer(worker, server)
  if (routing === 'direct' || routing === 'any') await server.listen()

  const own: string[] = []
  const all: string[] = []
  for (let i = 0; own.length < keysOfWorker; i++) {
    const key = keyOf(i)
    const bytes = Buffer.from(key)
    all.push(key)
    if (shardOfSlot(slotOf(bytes, 0, bytes.length), workers) === worker) own.push(key)
  }
  const random = new Random(worker + 1)
  const clients = Array.from({ length: connections }, () => {
    const client = new Generator()
    accept(client)
    return client
  })
  const [first] = clients
  assert(first !== undefined, 'there are connections')
  // Write every key before any read, so that replies have the expected length.
  for (let at = 0; at < own.length; at += 500) {
    const keys = own.slice(at, at + 500)
    first.request(
      new Uint8Array(Buffer.from(keys.map((key) => frame(['SET', key, value])).join(''))),
      keys.length * setReplyBytes,
    )
    while (first.expectedBytes > 0) await new Promise((resolve) => setImmediate(resolve))
  }
  const ready = Array.from({ length: pipelines }, () => pipelineOf(routing === 'any' ? all : own, random))
  port.postMessage('ready')
  await new Promise((resolve) => port.once('message', resolve))

  let commands = 0
  let next = 0
  let isMeasured = false
  let isOver = false
  const turn = (): void => {
    for (const client of clients) {
      if (client.expectedBytes > 0) continue
      if (isMeasured) commands += pipelined
      const pipeline = ready[next]
      next = (next + 1) % ready.length
      client.request(pipeline.bytes, pipeline.expectedBytes)
    }
    if (!isOver) setImmediate(turn)
  }
  turn()
  await new Promise((resolve) => setTimeout(resolve, warmUpMs))
  isMeasured = true
  const startedMs = performance.now()
  await new Promise((resolve) => setTimeout(resolve, measuredMs))
  const perSecond = (commands * 1000) / (performance.now() - startedMs)
  isMeasured = false
  port.postMessage(perSecond)
  await new Promise((resolve) => port.once('message', resolve))
  isOver = true
  process.exit(0)
}

assert(parentPort !== null, 'this module runs in a worker thread')
await work(parentPort, workerData as Setup)
