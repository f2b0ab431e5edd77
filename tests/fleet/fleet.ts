/** The processes of a large cluster on one machine: how they start and stop, their logs, and waits for their state. */

import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { availableParallelism, constants, freemem, setPriority, totalmem } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently, MiB, messageOf } from '@orbitkv/base'
import type { ClusterClient, ClusterStatus } from '@orbitkv/cluster'
import { nodeOf } from '@orbitkv/replication'
import { SlotMap } from '@orbitkv/routing'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { TestCluster, type TestNode } from '../cluster/harness.ts'
import { root } from '../support/files.ts'
import { Run } from '../support/orbit.ts'
import type { Daemon } from '../support/process.ts'
import { Installation } from '../upgrade/installation.ts'

export interface FleetOptions {
  readonly size: number
  /** The checkout that the first nodes run. */
  readonly checkout: string
  readonly staggerMs: number
  readonly electionTimeoutMs: number
  /** The limit of each wait. */
  readonly patienceMs: number
  readonly hasActors: boolean
  readonly env: Readonly<Record<string, string>>
  /** The start of each log file's path. */
  readonly logPrefix: string
  /** Called when a command fails, or a process exits that nobody has stopped. It ends the run. */
  readonly onFault: (error: Error) => void
}

export type FleetNode = TestNode & { readonly zone: string; readonly installation: Installation }

export const zones = ['a', 'b', 'c']

/** The kernel kills such a process when this one ends, even by SIGKILL. */
const wrapper = ['setpriv', '--pdeathsig', 'KILL']
/** With less, the kernel would soon kill a process of its own choice. */
const freeBytesMin = 512 * MiB
/** V8 sizes a young generation for the whole machine. A node with a smaller share than this gets that of a small machine. */
const ampleBytesPerNode = 512 * MiB
const progressMs = 10_000
const problemsShownMax = 5

export function say(text: string): void {
  console.error(`[${(performance.now() / 1000).toFixed(0).padStart(4)} s] ${text}`)
}

/** Bundles a checkout's packages, from which its nodes start several times faster than from source. */
export async function bundle(checkout: string): Promise<void> {
  await (await import(join(checkout, 'tools/test-bundles.mjs'))).writeTestBundles()
}

function bundlesOf(checkout: string): string {
  return join(checkout, '.cache/bundles/index.json')
}

export class Fleet {
  readonly cluster: TestCluster
  readonly options: FleetOptions
  readonly nodes: FleetNode[] = []
  readonly #running = new Set<Daemon>()

  constructor(options: FleetOptions) {
    const { size, env, electionTimeoutMs } = options
    this.options = options
    this.cluster = new TestCluster(
      { after() {} },
      {
        size,
        etcd: { wrapper },
        adminTimeoutMs: electionTimeoutMs,
        env: { ORBIT_CLUSTER_ELECTION_TIMEOUT: `${electionTimeoutMs}ms`, ...env },
      },
    )
  }

  get running(): FleetNode[] {
    return this.nodes.filter((node) => this.#running.has(node))
  }

  /** Undefined while it is down. */
  get etcd(): Daemon | undefined {
    return this.cluster.etcd.members.find((member) => this.#running.has(member))
  }

  /** Starts etcd, and adds the first nodes without starting them. */
  async prepare(): Promise<void> {
    await this.cluster.startCoordinator()
    this.#watch('etcd', this.cluster.etcd.members[0])
    while (this.nodes.length < this.options.size) await this.add(this.options.checkout)
  }

  /** The caller starts it. */
  async add(checkout: string, zone = zones[this.nodes.length % zones.length]): Promise<FleetNode> {
    const installation = new Installation(checkout)
    const actors = this.options.hasActors ? { ORBIT_ACTORS_MODULE: join(installation.path, 'actors.mjs') } : {}
    const heap = totalmem() / this.options.size < ampleBytesPerNode ? ['--max-semi-space-size=4'] : []
    const node = await this.cluster.addNode({
      wrapper,
      launcher: installation.launcher,
      nodeFlags: [...sourceFlags, ...heap, `--import=${installation.path}/current/tools/fast-start.mjs`],
      env: { ORBIT_NODE_ZONE: zone, TEST_BUNDLES: bundlesOf(checkout), ...actors },
    })
    this.nodes.push(Object.assign(node, { zone, installation }))
    return this.nodes.at(-1)!
  }

  /** Takes effect at the node's next start. */
  install(node: FleetNode, checkout: string): void {
    node.installation.install(checkout)
    node.env.TEST_BUNDLES = bundlesOf(checkout)
  }

  /** Calls `run` for each node, at least `staggerMs` apart and at most `runningMax` at a time, and waits for the calls. */
  async staggered(
    nodes: readonly FleetNode[],
    verb: string,
    runningMax: number,
    run: (node: FleetNode) => Promise<void>,
  ): Promise<void> {
    let nextMs = performance.now()
    let count = 0
    await forEachConcurrently(nodes, runningMax, async (node) => {
      const waitMs = Math.max(0, nextMs - performance.now())
      nextMs = performance.now() + waitMs + this.options.staggerMs
      await sleep(waitMs)
      assert.ok(freemem() > freeBytesMin, `the machine has no memory left for ${node.id}`)
      await run(node)
      if (++count % 10 === 0) say(`${verb} ${count} of ${nodes.length} nodes`)
    })
  }

  start(nodes: readonly FleetNode[]): Promise<void> {
    // More would start no sooner, and would starve the nodes that run.
    const startingMax = Math.max(2 * availableParallelism(), Math.floor(this.options.size / 8))
    return this.staggered(nodes, 'started', startingMax, async (node) => {
      await this.#start(node.id, node)
      // A node gives its helper threads this priority. Among many event loops with a higher one they would starve, and
      // each garbage collection would wait for them.
      setPriority(node.pid, constants.priority.PRIORITY_BELOW_NORMAL)
    })
  }

  startEtcd(): Promise<void> {
    return this.#start('etcd', this.cluster.etcd.members[0])
  }

  /** Resolves to the exit code. */
  stop(daemon: Daemon, signal: NodeJS.Signals = 'SIGKILL'): Promise<number | null> {
    this.#running.delete(daemon)
    return daemon.kill(signal)
  }

  /** Runs this checkout's `orbit` with a node's settings. The command must succeed. */
  async command(node: FleetNode, ...args: string[]): Promise<void> {
    const env = { ...node.env, TEST_BUNDLES: bundlesOf(root) }
    const { patienceMs, size, staggerMs, logPrefix, onFault } = this.options
    const run = new Run(args, { wrapper, env })
    const timer = setTimeout(() => run.kill(), patienceMs + size * staggerMs)
    const { code } = await run.finished.finally(() => clearTimeout(timer))
    const line = `orbit ${args.join(' ')}`
    appendFileSync(`${logPrefix}commands.log`, `${node.id}$ ${line}\n${run.output}`)
    if (code === 0) return
    const ending = code === null ? 'did not finish' : 'failed'
    const error = new Error(`${line} ${ending} for ${node.id}: ${run.output.slice(-2000)}`)
    // The restores of the other nodes would wait for this one.
    onFault(error)
    throw error
  }

  /** Its records are current. */
  async admin(): Promise<ClusterClient> {
    const admin = await this.cluster.admin()
    await admin.metadata.refresh()
    return admin
  }

  /** Polls until `pending` names nothing. An error counts as pending. */
  async until(goal: string, pending: () => readonly string[] | Promise<readonly string[]>): Promise<void> {
    const { size, patienceMs } = this.options
    const startedMs = performance.now()
    // A poll costs in proportion to the cluster, and takes its CPU from the nodes.
    for (let reports = 1; ; await sleep(100 + 10 * size)) {
      const items = await Promise.resolve()
        .then(pending)
        .catch((error: unknown) => [messageOf(error)])
      if (items.length === 0) return
      const waitedMs = performance.now() - startedMs
      if (waitedMs > patienceMs) throw new Error(`timed out waiting for ${goal}:\n${items.join('\n')}`)
      if (waitedMs < reports * progressMs) continue
      reports = Math.ceil(waitedMs / progressMs)
      say(`waiting for ${goal}, with ${items.length} left: ${items.slice(0, problemsShownMax).join('; ')}`)
    }
  }

  /** Waits until every shard has a leader that runs. */
  untilServed(): Promise<void> {
    return this.until('leaders', async () => {
      const { metadata } = await this.admin()
      const running = new Set(this.running.map(({ id }) => id))
      return [...metadata.all('shards')]
        .filter(([, { leader }]) => leader === undefined || !running.has(nodeOf(leader)))
        .map(([shard, { leader = 'nobody' }]) => `shard ${shard} is led by ${leader}`)
    })
  }

  /** The nodes are asked only once the coordinator's records are as planned, since that is one request instead of hundreds. */
  untilHealthy(): Promise<void> {
    return this.until('a healthy cluster', async () => {
      const admin = await this.admin()
      const absent = this.running.filter(({ id }) => !admin.isLive(id)).map(({ id }) => `${id} has no lease`)
      const unsettled = [...admin.plan].flatMap(([shard, planned]) => {
        const { leader, members = [], learners = [], next } = admin.metadata.get('shards', shard) ?? {}
        const isPlaced = planned.every((node) => members.map(nodeOf).includes(node))
        if (isPlaced && leader !== undefined && next === undefined && learners.length === 0) return []
        const change = next === undefined ? `learners [${learners}]` : `moving to [${next.map(nodeOf)}]`
        const led = leader === undefined ? 'no leader' : `leader ${nodeOf(leader)}`
        return `shard ${shard} is planned on [${planned}] and is on [${members.map(nodeOf)}], ${led}, ${change}`
      })
      return absent.length + unsettled.length > 0 ? [...absent, ...unsettled] : problemsOf(await this.cluster.status())
    })
  }

  /** Names the shard of a key or an actor's id, and the nodes of that shard. */
  async locate(key: string): Promise<string> {
    const admin = await this.admin().catch(() => undefined)
    if (admin === undefined) return 'its shard is unknown while etcd is down'
    const { config, metadata } = admin
    const shard = new SlotMap(config.slots).shardOfKey(Buffer.from(key))
    const { leader, members } = metadata.get('shards', shard) ?? {}
    return `shard ${shard}, led by ${leader}, on ${members}`
  }

  async close(): Promise<void> {
    this.#running.clear()
    await this.cluster.close()
    for (const { installation } of this.nodes) installation.remove()
  }

  #start(name: string, daemon: Daemon): Promise<void> {
    const started = daemon.start()
    this.#watch(name, daemon)
    return started.catch((error: unknown) => assert.fail(`${name} did not start: ${messageOf(error).slice(-2000)}`))
  }

  #watch(name: string, daemon: Daemon): void {
    this.#running.add(daemon)
    void daemon.exited.then((code) => {
      appendFileSync(`${this.options.logPrefix}${name}.log`, daemon.output)
      if (this.#running.delete(daemon))
        this.options.onFault(new Error(`${name} exited with code ${code}:\n${daemon.output.slice(-2000)}`))
    })
  }
}

function problemsOf({ health, nodes, shards }: ClusterStatus): string[] {
  if (health === 'healthy') return []
  return [
    ...nodes.flatMap(({ id, problems }) => problems.map(({ text }) => `${id}: ${text}`)),
    ...shards
      .filter((shard) => shard.health !== 'healthy')
      .map(({ id, health, replicas, problem }) => {
        const states = replicas.map(({ node, role, state }) => `${node} ${role} ${state}`).join(', ')
        return `shard ${id} is ${health} (${states})${problem ? `: ${problem}` : ''}`
      }),
    `the cluster is ${health}`,
  ]
}
