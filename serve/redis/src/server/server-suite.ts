/**
 * Test harness: the Redis server and the real store on a simulated clock, network and disk.
 *
 * Time advances only through `pass`, and the disk syncs only when the test allows it, so the order of events is
 * deterministic.
 */

import assert from 'node:assert/strict'
import type { AccessSettings } from '@orbitkv/access'
import { injectMisses } from '@orbitkv/engine/suite'
import { openLogEngine } from '@orbitkv/engine-log'
import type { Connection, LogLevel } from '@orbitkv/runtime'
import { SimulatedClock, type SimulatedDisk, SimulatedNetwork, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { type Durability, EngineStore, storeConfig } from '@orbitkv/store'
import type { RedisLimits } from '../config.ts'
import type { RedisServer } from './options.ts'
import { hostRedis } from './start.ts'

export interface TestOptions {
  readonly seed?: number
  readonly limits?: Partial<RedisLimits>
  readonly access?: AccessSettings
  readonly host?: string
  readonly durability?: Durability
  /** The bytes buffered in one direction of a connection before `send` applies backpressure. */
  readonly windowBytes?: number
  readonly valueBytesMax?: number
  /** The history retention. Default: the store's. */
  readonly historyMs?: number
  /** Disk space that is released when the disk fills up, so that deletes still work. Default: none. */
  readonly reserveBytes?: number
  /** The share of reads that miss, as if their data were on a slow disk. Default: `ORBIT_MISSES`, or none. */
  readonly missShare?: number
  /** The disk capacity. */
  readonly capacityBytes?: number
  /** An existing disk that already holds a store, for example after a crash. */
  readonly disk?: SimulatedDisk
}

export interface LogLine {
  readonly level: LogLevel
  readonly message: string
  readonly error: unknown
}

/** The duration of a simulated event-loop turn. It is nonzero so that a test can stop between two turns. */
const turnMs = 0.01

/** A client that sees raw bytes. */
export class TestClient {
  readonly connection: Connection
  received = ''
  isClosed = false
  readonly #pass: (ms: number) => Promise<void>

  constructor(connection: Connection, pass: (ms: number) => Promise<void>) {
    this.connection = connection
    this.#pass = pass
    connection.onData = (bytes, start, end) => {
      this.received += Buffer.from(bytes.slice(start, end)).toString('latin1')
    }
    connection.onClose = () => {
      this.isClosed = true
    }
  }

  /** Sends raw text, encoded as latin1. */
  send(text: string): void {
    const bytes = new Uint8Array(Buffer.from(text, 'latin1'))
    this.connection.send(bytes, 0, bytes.length)
  }

  /** Sends a command, advances time, and returns the raw reply. */
  async call(...command: (string | number)[]): Promise<string> {
    return this.say(encode(command))
  }

  /** Like `call`, for input that is already encoded. */
  async say(text: string, ms = 100): Promise<string> {
    this.received = ''
    this.send(text)
    await this.#pass(ms)
    return this.received
  }
}

export interface TestServer {
  readonly clock: SimulatedClock
  readonly disk: SimulatedDisk
  readonly network: SimulatedNetwork
  readonly store: EngineStore
  readonly server: RedisServer
  readonly log: LogLine[]
  connect(host?: string): Promise<TestClient>
  /** Advances simulated time, running everything that becomes due. */
  pass(ms: number): Promise<void>
  close(): Promise<void>
}

export async function startTestServer(options: TestOptions = {}): Promise<TestServer> {
  const {
    seed = 1,
    limits = {},
    durability = 'always',
    windowBytes = 64 * 1024,
    valueBytesMax,
    capacityBytes,
  } = options
  const history = options.historyMs === undefined ? {} : { historyMs: options.historyMs }
  const clock = new SimulatedClock()
  const disk = options.disk ?? simulatedServerDisk({ seed, ...(capacityBytes === undefined ? {} : { capacityBytes }) })
  const network = new SimulatedNetwork({ clock, seed, windowBytes })
  const config = {
    segmentBytes: 4 * 1024 * 1024,
    zeroAheadBytes: 64 * 1024,
    reserveBytes: options.reserveBytes ?? 0,
    ...(valueBytesMax === undefined ? {} : { valueBytesMax }),
  }
  const engine = await openLogEngine('/data', { disk, clock, config })
  const store = new EngineStore(engine, { path: '/data', clock, config: storeConfig.parse({ durability, ...history }) })
  makeCold(store, clock, seed, options.missShare)
  const log: LogLine[] = []
  const shards = hostStore(store, clock, (error) => log.push({ level: 'error', message: 'shard host', error }))
  const server = await hostRedis(shards, {
    version: '0.0.0',
    network: network.host('server'),
    clock,
    host: options.host ?? '127.0.0.1',
    port: 0,
    limits,
    access: options.access ?? {},
    log: (level, message, error) => log.push({ level, message, error }),
    endOfTurn: (run) => void clock.after(turnMs, run),
    runId: '0'.repeat(40),
  })
  await server.listen()
  const pass = (ms: number): Promise<void> => clock.advanceAwaiting(ms)
  return {
    clock,
    disk,
    network,
    store,
    server,
    log,
    pass,
    async connect(host = 'client') {
      const connecting = network.host(host).connect(server.address)
      const client = connecting.then((connection) => new TestClient(connection, pass))
      await pass(100)
      return client
    },
    async close() {
      const closing = server.close(1000)
      await pass(2000)
      await closing
      shards.stop()
      await store.close()
      assert.equal(server.connections, 0)
    },
  }
}

/** Makes a share of the store's reads miss, each for up to 50 microseconds. */
export function makeCold(
  store: EngineStore,
  clock: SimulatedClock,
  seed: number,
  share = Number(process.env.ORBIT_MISSES ?? 0),
): void {
  if (share > 0) injectMisses(store, { seed, share, clock, delayMsMax: 0.05 })
}

/** Encodes a command as a RESP array in a latin1 string. */
export function encode(command: readonly (string | number)[]): string {
  const parts = command.map((part) => `$${String(part).length}\r\n${part}\r\n`)
  return `*${parts.length}\r\n${parts.join('')}`
}
