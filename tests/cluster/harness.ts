/** Clusters of real processes, with Debian's etcd as coordinator. For tests and benchmarks of any replicated service. */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterClient, type ClusterStatus, clusterStatus } from '@orbitkv/cluster'
import { connectEtcd } from '@orbitkv/coordination'
import { realClock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { cleanEnvironment, type Finished, orbit, root } from '../cli/orbit.ts'

export const missingEtcd: string | false =
  spawnSync('etcd', ['--version']).status !== 0 && 'etcd is not installed (Debian: etcd-server)'

type Env = Readonly<Record<string, string>>

export const secret = 'a secret for tests only'
const waitMsMax = 120_000
const outputCharsMax = 100_000
const children = new Set<ChildProcess>()
const portsTaken = new Set<number>()
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
})

/** Polls until `probe` returns something truthy. Errors count as "not yet". */
export async function eventually<Value>(probe: () => Value | Promise<Value>): Promise<NonNullable<Value>> {
  let cause: unknown
  for (const deadlineMs = performance.now() + waitMsMax; performance.now() < deadlineMs; await sleep(100)) {
    try {
      const value = await probe()
      if (value) return value
    } catch (error) {
      cause = error
    }
  }
  throw new Error(`timed out waiting for ${probe}`, { cause })
}

/** Below the ephemeral range, so that no outgoing connection takes it while its process restarts. */
export function freePort(): Promise<number> {
  return eventually(async () => {
    const port = randomInt(12_000, 32_000)
    const server = createServer().listen(port, '127.0.0.1')
    await once(server, 'listening')
    await once(server.close(), 'close')
    return !portsTaken.has(port) && portsTaken.add(port) ? port : 0
  })
}

/** A server process that can be started again with the same arguments. */
export class Daemon {
  readonly data: string
  /** The end of what it printed since its last start. */
  output = ''
  exited: Promise<number | null> = Promise.resolve(null)
  readonly #command: readonly string[]
  readonly #env: Env
  readonly #ready: RegExp
  #child: ChildProcess | undefined

  constructor(command: readonly string[], options: { data: string; ready: RegExp; env?: Env }) {
    this.#command = command
    this.data = options.data
    this.#ready = options.ready
    this.#env = options.env ?? {}
  }

  get pid(): number {
    return this.#child!.pid!
  }

  /** Rejects with its output if it ends before it is ready. */
  start(): Promise<void> {
    const [program, ...args] = this.#command
    const child = spawn(program, args, { cwd: tmpdir(), env: { ...cleanEnvironment(), ...this.#env } })
    this.#child = child
    this.output = ''
    children.add(child)
    this.exited = once(child, 'close').then(([code]) => {
      children.delete(child)
      return code
    })
    return new Promise((resolve, reject) => {
      const onData = (bytes: Buffer): void => {
        this.output = (this.output + bytes).slice(-outputCharsMax)
        if (this.#ready.test(this.output)) resolve()
      }
      child.stdout.on('data', onData)
      child.stderr.on('data', onData)
      this.exited.then(() => reject(new Error(this.output)), reject)
    })
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal)
  }

  /** Resolves to the exit code. */
  kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<number | null> {
    this.signal(signal)
    return this.exited
  }

  async wipe(): Promise<void> {
    await this.kill()
    rmSync(this.data, { recursive: true, force: true })
  }
}

export interface EtcdOptions {
  readonly members?: number
  readonly host?: string
  readonly scheme?: 'http' | 'https'
  readonly args?: readonly string[]
}

export async function startEtcd(
  directory: string,
  options: EtcdOptions = {},
): Promise<{ members: Daemon[]; urls: string[] }> {
  const { members: length = 1, host = '127.0.0.1', scheme = 'http', args = [] } = options
  const urlsAt = (base: string): Promise<string[]> =>
    Promise.all(Array.from({ length }, async () => `${base}:${await freePort()}`))
  const [urls, peerUrls] = [await urlsAt(`${scheme}://${host}`), await urlsAt('http://127.0.0.1')]
  const members = urls.map((url, index) => {
    const data = join(directory, `etcd-${index}`)
    const flags = {
      name: `e${index}`,
      'data-dir': data,
      'listen-client-urls': url,
      'advertise-client-urls': url,
      'listen-peer-urls': peerUrls[index],
      'initial-advertise-peer-urls': peerUrls[index],
      'initial-cluster': peerUrls.map((peer, other) => `e${other}=${peer}`).join(','),
    }
    return new Daemon(['etcd', ...flagsOf(flags), ...args], { data, ready: /ready to serve client requests/ })
  })
  await Promise.all(members.map((member) => member.start()))
  return { members, urls }
}

export interface NodeOptions {
  readonly id?: string
  readonly data?: string
  readonly host?: string
  /** A command that runs the node, such as `nsenter`. */
  readonly wrapper?: readonly string[]
  readonly args?: readonly string[]
  readonly env?: Env
}

export interface ClusterOptions extends Pick<NodeOptions, 'args' | 'env'> {
  /** Default: 3. */
  readonly size?: number
  readonly etcd?: EtcdOptions
}

export type TestNode = Daemon & {
  readonly id: string
  readonly ports: Readonly<Record<'redis' | 'http' | 'peer' | 'metrics', number>>
  /** Of the HTTP API. */
  readonly url: string
}

export class TestCluster {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'orbit-cluster-'))
  readonly nodes: TestNode[] = []
  etcd: Awaited<ReturnType<typeof startEtcd>> = { members: [], urls: [] }
  readonly #options: ClusterOptions
  #admin: ClusterClient | undefined

  /** `scope` is a test context, or anything else that runs a cleanup at its end. */
  constructor(scope: { after(cleanup: () => Promise<void>): void }, options: ClusterOptions = {}) {
    this.#options = options
    scope.after(() => this.close())
  }

  get #env(): Env {
    return { ORBIT_CLUSTER_COORDINATOR: this.etcd.urls.join(','), ORBIT_CLUSTER_SECRET: secret, ...this.#options.env }
  }

  /** Starts the coordinator and the nodes, and waits until every shard is fully replicated. */
  async start(nodeOptions: (index: number) => NodeOptions = () => ({})): Promise<this> {
    await this.startCoordinator()
    for (let index = 0; index < (this.#options.size ?? 3); index++) await this.addNode(nodeOptions(index))
    await Promise.all(this.nodes.map((node) => node.start()))
    await this.untilHealthy()
    return this
  }

  async startCoordinator(): Promise<void> {
    this.etcd = await startEtcd(this.directory, this.#options.etcd)
  }

  /** The caller starts it. */
  async addNode(options: NodeOptions = {}): Promise<TestNode> {
    const name = `n${this.nodes.length + 1}`
    const { id = name, data = join(this.directory, name), host = '127.0.0.1', wrapper = [], args = [] } = options
    const ports = { redis: await freePort(), http: await freePort(), peer: await freePort(), metrics: await freePort() }
    const flags = {
      data,
      'node-id': id,
      'cluster-size': this.#options.size ?? 3,
      'cluster-host': host,
      'cluster-port': ports.peer,
      'redis-host': host,
      'redis-port': ports.redis,
      'http-port': ports.http,
      'metrics-port': ports.metrics,
    }
    const main = [process.execPath, '--conditions=orbit-source', join(root, 'apps/node/src/main.ts')]
    const command = [...wrapper, ...main, 'serve', '--json', ...flagsOf(flags), ...(this.#options.args ?? []), ...args]
    const env = { NODE_COMPILE_CACHE: join(root, 'node_modules/.cache/compiled'), ...this.#env, ...options.env }
    const node = Object.assign(new Daemon(command, { data, env, ready: /"pid":/ }), {
      id,
      ports,
      url: `http://${host}:${ports.http}`,
    })
    this.nodes.push(node)
    return node
  }

  /** Runs `orbit cluster ...` against this cluster. */
  command(...args: string[]): Promise<Finished> {
    return orbit(['cluster', ...args], { env: this.#env })
  }

  async admin(): Promise<ClusterClient> {
    const coordinator = await connectEtcd({ endpoints: this.etcd.urls, name: 'default', clock: realClock })
    this.#admin ??= new ClusterClient({
      coordinator,
      secret,
      clock: realClock,
      network: realNetwork,
      randomUint32: realRandomUint32,
      electionTimeoutMs: 2000,
    })
    return this.#admin
  }

  async status(): Promise<ClusterStatus> {
    return clusterStatus(await this.admin())
  }

  untilHealthy(): Promise<ClusterStatus> {
    return eventually(async () => {
      const status = await this.status()
      const logs = this.nodes.map(({ id, output }) => `${id}:\n${output.slice(-2000)}`)
      assert.equal(status.health, 'healthy', [JSON.stringify(status.shards), ...logs].join('\n'))
      return status
    })
  }

  leaderOf(shard: number): Promise<TestNode> {
    return eventually(async () => {
      const leader = (await this.status()).shards.find(({ id }) => id === shard)?.leader
      return this.nodes.find(({ id }) => id === leader)
    })
  }

  async close(): Promise<void> {
    await this.#admin?.close()
    await Promise.all([...this.nodes, ...this.etcd.members].map((daemon) => daemon.kill()))
    rmSync(this.directory, { recursive: true, force: true })
  }
}

function flagsOf(flags: Readonly<Record<string, string | number>>): string[] {
  return Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
}
