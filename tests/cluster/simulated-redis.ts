/** The Redis servers of a simulated cluster, wired as `orbit serve` wires them, and a client on the simulated network. */

import assert from 'node:assert/strict'
import { ClientCount, hostRedis, type RedisLimits, redisCluster } from '@orbitkv/redis'
import { endpointName, Router, SlotMap } from '@orbitkv/routing'
import type { Clock, Connection } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import type { Machine, RunningWorker, SimulatedCluster } from '@orbitkv/simulation'
import { ErrorReply, encode, plain, type PlainReply as Reply, ReplyDecoder } from '../redis/resp.ts'

export type Command = readonly (string | number)[]
export { ErrorReply, type Reply }

const firstPort = 7500
const clusterTimeoutMs = 1000
const replyMsMax = 2000

await compileLua()

/** The first server of a process compiles Lua, which takes real time and would make a seed unrepeatable. */
async function compileLua(): Promise<void> {
  const clock = new SimulatedClock()
  const router = new Router({ slots: SlotMap.even(1), locate: () => undefined }, clock)
  const network = new SimulatedNetwork({ clock, seed: 1 })
  await hostRedis(new ShardHost({ clock, router, onError: assert.ifError }), { version: '0', clock, network, port: 0 })
}

/** Call it from the cluster's `onWorker`. A logged error that has no code is a bug, and fails the run. */
export async function serveRedis(
  cluster: SimulatedCluster,
  { process, host, node }: RunningWorker,
  limits: Partial<RedisLimits> = {},
): Promise<void> {
  const { index, count } = node.workers
  const machine = cluster.machines.find(({ name }) => name === node.nodeId)!
  const addressOf = (worker: number) => ({ host: machine.name, port: firstPort + worker })
  const server = await hostRedis(host, {
    ...addressOf(index),
    version: '0',
    clock: process,
    network: process.network,
    limits: { protectedMode: false, clusterTimeoutMs, ...limits },
    log(level, message, error) {
      if (level !== 'error' || !process.isAlive) return
      const { code = 'internal' } = (error ?? {}) as { code?: string }
      cluster.onEvent(machine, `${message}: ${error}`, { code })
    },
    endOfTurn: (run) => void process.after(0.01, run),
    cluster: redisCluster(node, new ClientCount()),
  })
  await server.listen()
  const workers = Array.from({ length: count }, (_, worker) => [endpointName('redisWorker', worker), addressOf(worker)])
  if (index === 0) await node.advertise({ redis: addressOf(0), ...Object.fromEntries(workers) })
}

export class RedisClient {
  isClosed = false
  replyMsMax: number = replyMsMax
  /** The channel and text of each message that matched a subscribed pattern. */
  readonly messages: string[] = []
  readonly #connection: Connection
  readonly #clock: Clock
  readonly #waiting: PromiseWithResolvers<Reply>[] = []
  readonly #decoder = new ReplyDecoder()

  /** Connects to any worker of the machine. */
  static async connect({ clock, network, random }: SimulatedCluster, machine: Machine): Promise<RedisClient> {
    const port = firstPort + random.below(Math.max(1, machine.workers.length))
    const connecting = network.host('client').connect({ host: machine.name, port })
    const connection = await Promise.race([connecting, clock.sleep(replyMsMax)])
    if (connection === undefined) throw new Error(`${machine.name} does not answer`)
    return new RedisClient(connection, clock)
  }

  constructor(connection: Connection, clock: Clock) {
    this.#connection = connection
    this.#clock = clock
    connection.onData = (bytes, start, end) => this.#receive(Buffer.from(bytes.subarray(start, end)))
    connection.onClose = () => this.close()
  }

  /** Sends a pipeline. It rejects only if the connection ends, which it does when the replies are late. */
  async send(...commands: Command[]): Promise<Reply[]> {
    if (this.isClosed) throw new Error('the connection has ended')
    const replies = commands.map(() => Promise.withResolvers<Reply>())
    this.#waiting.push(...replies)
    const bytes = Buffer.concat(commands.map(encode))
    this.#connection.send(bytes, 0, bytes.length)
    const timer = this.#clock.after(this.replyMsMax, () => this.close())
    return Promise.all(replies.map(({ promise }) => promise)).finally(() => timer.cancel())
  }

  /** Like `send`, but it also rejects with the first error reply. */
  async run(...commands: Command[]): Promise<Reply[]> {
    const replies = await this.send(...commands)
    for (const reply of replies.flat()) if (reply instanceof ErrorReply) throw reply
    return replies
  }

  close(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.#connection.destroy()
    for (const { reject } of this.#waiting.splice(0)) reject(new Error('the connection has ended'))
  }

  #receive(bytes: Buffer): void {
    for (const reply of this.#decoder.feed(bytes).map(plain)) {
      if (Array.isArray(reply) && reply[0] === 'pmessage') {
        this.messages.push(reply.slice(2).join(' '))
        continue
      }
      const waiting = this.#waiting.shift()
      assert.ok(waiting, `a reply has no command: ${reply}`)
      waiting.resolve(reply)
    }
  }
}
