/** Clusters of real processes, with Debian's etcd as coordinator. For tests and benchmarks of any replicated service. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClusterClient, type ClusterStatus, clusterStatus } from '@orbitkv/cluster'
import { connectEtcd } from '@orbitkv/coordination'
import { realClock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { root } from '../support/files.ts'
import { orbit } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { Daemon, type Finished, nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'

export const missingEtcd: string | false =
  spawnSync('etcd', ['--version']).status !== 0 && 'etcd is not installed (Debian: etcd-server)'

type Env = Readonly<Record<string, string>>

/** Each node has ports for so many. */
const workersMax = 3

export const secret = 'a secret for tests only'

export interface EtcdOptions {
  /** Default: the `etcd` on the PATH. */
  readonly program?: string
  /** A command that runs it. */
  readonly wrapper?: readonly string[]
  readonly members?: number
  readonly host?: string
  readonly scheme?: 'http' | 'https'
  readonly args?: readonly string[]
}

export async function startEtcd(
  directory: string,
  options: EtcdOptions = {},
): Promise<{ members: Daemon[]; urls: string[] }> {
  const { members: length = 1, host = '127.0.0.1', scheme = 'http', wrapper = [], args = [] } = options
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
    return new Daemon([...wrapper, options.program ?? 'etcd', ...flagsOf(flags), ...args], {
      data,
      ready: /ready to serve client requests/,
    })
  })
  await Promise.all(members.map((member) => member.start()))
  return { members, urls }
}

export interface NodeOptions {
  readonly id?: string
  readonly data?: string
  readonly host?: string
  /** The `orbit` of another version. */
  readonly launcher?: string
  /** Replaces the flags that run our source, which an installed package lacks. */
  readonly nodeFlags?: readonly string[]
  /** A command that runs the node, such as `nsenter`. */
  readonly wrapper?: readonly string[]
  /** Default: 1. */
  readonly workers?: number
  readonly args?: readonly string[]
  readonly env?: Env
}

export interface ClusterOptions extends Pick<NodeOptions, 'args' | 'env' | 'workers'> {
  /** Default: 3. */
  readonly size?: number
  readonly etcd?: EtcdOptions
  /** How long `admin` waits for a silent node. Default: 2,000. */
  readonly adminTimeoutMs?: number
}

export type TestNode = Daemon & {
  readonly id: string
  /** `peer` and `redisWorker` are those of worker 0, and the other workers have the next ones. */
  readonly ports: Readonly<Record<'redis' | 'redisWorker' | 'http' | 'peer' | 'metrics', number>>
  /** Of the HTTP API. */
  readonly url: string
  /** Changes take effect at the next start. */
  readonly env: Record<string, string>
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

  /** Starts the coordinator and the nodes, and waits until every shard is fully replicated under its preferred leader. */
  async start(nodeOptions: (index: number) => NodeOptions = () => ({})): Promise<this> {
    await this.startCoordinator()
    const options = Array.from({ length: this.#options.size ?? 3 }, (_, index) => nodeOptions(index))
    for (const each of options) await this.addNode(each)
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
    const ports = {
      redis: await freePort(),
      http: await freePort(),
      peer: await freePort(workersMax),
      redisWorker: await freePort(workersMax),
      metrics: await freePort(),
    }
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
    const main = [
      process.execPath,
      ...(options.nodeFlags ?? nodeFlags),
      options.launcher ?? join(root, 'apps/node/src/main.ts'),
    ]
    const command = [...wrapper, ...main, 'serve', '--json', ...flagsOf(flags), ...(this.#options.args ?? []), ...args]
    const env: Record<string, string> = {
      NODE_COMPILE_CACHE: join(root, 'node_modules/.cache/compiled'),
      ORBIT_SERVER_WORKER_PORT: String(ports.redisWorker),
      ORBIT_SERVER_WORKERS: String(options.workers ?? this.#options.workers ?? 1),
      ...this.#env,
      ...options.env,
    }
    const node = Object.assign(new Daemon(command, { data, env, ready: /"pid":/ }), {
      id,
      ports,
      url: `http://${host}:${ports.http}`,
      env,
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
      electionTimeoutMs: this.#options.adminTimeoutMs ?? 2000,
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

  /** Ends the connections of `admin`, which its next call opens again. */
  async closeAdmin(): Promise<void> {
    await this.#admin?.close()
    this.#admin = undefined
  }

  async close(): Promise<void> {
    await this.closeAdmin()
    await Promise.all([...this.nodes, ...this.etcd.members].map((daemon) => daemon.kill()))
    rmSync(this.directory, { recursive: true, force: true })
  }
}

function flagsOf(flags: Readonly<Record<string, string | number>>): string[] {
  return Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
}
