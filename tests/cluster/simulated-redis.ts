/** The Redis servers of a simulated cluster, wired as `orbit serve` wires them, and a client on the simulated network. */

import assert from 'node:assert/strict'
import { ClientCount, hostRedis, type RedisLimits, redisCluster } from '@orbitkv/redis'
import { endpointName, Router, SlotMap } from '@orbitkv/routing'
import type { Clock, Connection } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import type { Machine, RunningWorker, SimulatedCluster } from '@orbitkv/simulation'

export type Command = readonly (string | number)[]
export type Reply = string | number | null | ErrorReply | Reply[]
export class ErrorReply extends Error {}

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
  #received = ''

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
    connection.onData = (bytes, start, end) => this.#receive(Buffer.from(bytes.subarray(start, end)).toString('latin1'))
    connection.onClose = () => this.close()
  }

  /** Sends a pipeline. It rejects only if the connection ends, which it does when the replies are late. */
  async send(...commands: Command[]): Promise<Reply[]> {
    if (this.isClosed) throw new Error('the connection has ended')
    const replies = commands.map(() => Promise.withResolvers<Reply>())
    this.#waiting.push(...replies)
    const bytes = Buffer.from(commands.map(encode).join(''), 'latin1')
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

  #receive(text: string): void {
    this.#received += text
    for (let next = parse(this.#received, 0); next !== undefined; next = parse(this.#received, 0)) {
      this.#received = this.#received.slice(next.end)
      if (Array.isArray(next.reply) && next.reply[0] === 'pmessage') {
        this.messages.push(next.reply.slice(2).join(' '))
        continue
      }
      const waiting = this.#waiting.shift()
      assert.ok(waiting, `a reply has no command: ${next.reply}`)
      waiting.resolve(next.reply)
    }
  }
}

function encode(command: Command): string {
  return `*${command.length}\r\n${command.map((word) => `$${String(word).length}\r\n${word}\r\n`).join('')}`
}

/** Returns undefined if the reply at `start` is incomplete. */
function parse(text: string, start: number): { reply: Reply; end: number } | undefined {
  const lineEnd = text.indexOf('\r\n', start)
  if (lineEnd < 0) return undefined
  const type = text[start]
  const line = text.slice(start + 1, lineEnd)
  const number = Number(line)
  let end = lineEnd + 2
  if (type === '+') return { reply: line, end }
  if (type === '-') return { reply: new ErrorReply(line), end }
  if (type === ':') return { reply: number, end }
  if (number < 0) return { reply: null, end }
  if (type === '$') {
    return text.length < end + number + 2 ? undefined : { reply: text.slice(end, end + number), end: end + number + 2 }
  }
  assert.equal(type, '*')
  const items: Reply[] = []
  while (items.length < number) {
    const item = parse(text, end)
    if (item === undefined) return undefined
    items.push(item.reply)
    end = item.end
  }
  return { reply: items, end }
}
