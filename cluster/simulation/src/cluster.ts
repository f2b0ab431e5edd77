/** A whole cluster in one process. The seed decides everything, and time passes only inside `run`. */

import assert from 'node:assert/strict'
import { hasCode, type Random } from '@orbitkv/base'
import { ClusterClient, type ClusterStatus, clusterStatus, type NodeOptions, verifyShard } from '@orbitkv/cluster'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import type { ServiceDefinition } from '@orbitkv/shard'
import { BitFlips } from './bit-flips.ts'
import { SimulatedCoordinator } from './coordinator.ts'
import { Invariants } from './invariants.ts'
import {
  clientSettings,
  Machine,
  type OpenStore,
  openLogStore,
  type RepairStore,
  type World,
  withMisses,
} from './machine.ts'
import { type RandomStreams, randomStreams } from './random-streams.ts'

export interface SimulationOptions {
  readonly seed: number
  readonly services: readonly ServiceDefinition[]
  /** Defaults: 3 nodes, 1 shard, 3 replicas. */
  readonly nodes?: number
  readonly shards?: number
  readonly replicas?: number
  readonly split?: NodeOptions['split']
  /** Each start of a node draws its number of workers from these. Default: one. */
  readonly workers?: readonly number[]
  /** Overrides the options of the initial nodes each time they start. */
  readonly node?: Partial<NodeOptions>
  /** Default: the log engine, with small files. */
  readonly openStore?: OpenStore
  /** Salvages what `openStore` has written. The default knows only `mmap`. */
  readonly repairStore?: RepairStore | undefined
  /** The share of reads that miss as if their data were on a slow disk. Default: none. */
  readonly missShare?: number
  /** Starts a protocol's server on a worker that has joined, before the worker opens its shards. */
  readonly onWorker?: World['onWorker']
  /** The options of a worker that depend on its clock or disk. */
  readonly optionsOf?: World['optionsOf']
  /** Called for each worker before it joins. */
  readonly extend?: World['extend']
  /** Another cluster whose clock, network, randomness and trace this one shares. Its `run` checks both. */
  readonly beside?: SimulatedCluster | undefined
  /** How long every packet takes. Default: from 0.1 to 2 ms at random. */
  readonly linkMs?: number
  /** The start of the machines' names. Default: `n`. */
  readonly name?: string
  /** Whether the initial machines are held, so that they do not start. Default: false. */
  readonly isHeld?: boolean
}

const stepMs = 100
const runMsMax = 600_000
const healingMsMax = 90_000

export class SimulatedCluster implements World {
  readonly name: string
  readonly clock: SimulatedClock
  readonly streams: RandomStreams
  /** The workload's stream. */
  readonly random: Random
  readonly network: SimulatedNetwork
  readonly coordinator: SimulatedCoordinator
  readonly services: readonly ServiceDefinition[]
  readonly initial: NodeOptions['initial']
  readonly split: NodeOptions['split']
  readonly openStore: OpenStore
  readonly repairStore?: RepairStore | undefined
  readonly onWorker: World['onWorker']
  readonly optionsOf: World['optionsOf']
  readonly extend: World['extend']
  readonly machines: Machine[] = []
  /** An administrator's client, which no partition affects. */
  readonly admin: ClusterClient
  /** The log of all nodes and faults. */
  readonly trace: string[]
  readonly flips: BitFlips
  /** Turn off to accept a loss of data. */
  checksInvariants = true
  workers: readonly number[]
  readonly #invariants = new Map<number, Invariants>()
  /** The clusters that share the clock. */
  readonly #all: SimulatedCluster[]
  #violation: unknown

  constructor({
    seed,
    services,
    nodes = 3,
    shards = 1,
    replicas = 3,
    split,
    workers = [1],
    node,
    openStore = openLogStore,
    repairStore,
    missShare = 0,
    onWorker,
    optionsOf,
    extend,
    beside,
    linkMs,
    name = 'n',
    isHeld = false,
  }: SimulationOptions) {
    const clock = beside?.clock ?? new SimulatedClock()
    this.name = name
    this.clock = clock
    this.trace = beside?.trace ?? []
    this.#all = beside === undefined ? [] : beside.#all
    this.#all.push(this)
    this.streams = beside?.streams ?? randomStreams(seed)
    this.random = this.streams.workload
    this.flips = new BitFlips(this.streams.faults)
    const delays = linkMs === undefined ? {} : { delayMsMin: linkMs, delayMsMax: linkMs }
    this.network =
      beside?.network ?? new SimulatedNetwork({ clock, seed, pieceBytesMax: 2048, cutsOneIn: 16, ...delays })
    this.coordinator = new SimulatedCoordinator(clock, this.streams.coordinator)
    this.services = services
    this.split = split
    this.workers = workers
    this.openStore = missShare === 0 ? openStore : withMisses(openStore, missShare)
    this.repairStore = repairStore
    this.onWorker = onWorker
    this.optionsOf = optionsOf
    this.extend = extend
    this.initial = { size: nodes, shards, replicas }
    const coordinator = this.coordinator.connect(clock)
    this.admin = new ClusterClient({
      ...clientSettings,
      clock,
      network: this.network,
      coordinator,
      randomUint32: () => this.streams.ids.uint32(),
    })
    for (let index = 0; index < nodes; index++) this.addMachine(node, { isHeld })
  }

  /** Lets time pass until `scenario` ends. Throws its error, or the first violated invariant. */
  async run<Result>(scenario: () => Promise<Result>): Promise<Result> {
    let isDone = false
    const result = scenario().finally(() => {
      isDone = true
    })
    result.catch(() => {})
    for (let elapsedMs = 0; !isDone; elapsedMs += stepMs) {
      assert.ok(elapsedMs < runMsMax, 'the scenario does not end')
      await this.clock.advanceSettling(stepMs)
      for (const cluster of this.#all) cluster.#check()
    }
    return result
  }

  #check(): void {
    if (this.#violation !== undefined) throw this.#violation
    if (this.checksInvariants)
      for (const [shard, { newestEpoch }] of this.#invariants) this.#assertNoOlderLease(shard, newestEpoch)
  }

  workerCount(): number {
    return this.workers.length === 1 ? this.workers[0] : this.streams.processes.pick(this.workers)
  }

  packetBytesMaxOf(host: string): number {
    return this.machines.find(({ name }) => name === host)?.packetBytesMax ?? Number.POSITIVE_INFINITY
  }

  addMachine(overrides: Partial<NodeOptions> = {}, { isHeld = false } = {}): Machine {
    const machine = new Machine(this, `${this.name}${this.machines.length + 1}`, overrides)
    this.machines.push(machine)
    machine.isHeld = isHeld
    machine.start()
    return machine
  }

  /** The machine that serves a shard in the highest epoch. */
  leaderOf(shard: number): Machine | undefined {
    const epochOn = (machine: Machine): number => {
      const hosted = machine.workerFor(shard)?.host.shard(shard)
      return hosted?.role === 'leader' ? hosted.epoch : 0
    }
    return this.machines.filter(epochOn).sort((a, b) => epochOn(b) - epochOn(a))[0]
  }

  /** Holds back bytes in one direction. */
  block(from: Machine, to: Machine): void {
    to.blocked.add(from.name)
    for (const { process } of to.workers) process.updateConnections()
  }

  /** Keeps one machine from opening connections to another, and stalls those it has. The other way still works. */
  firewall(from: Machine, to: Machine): void {
    from.firewalled.add(to.name)
    for (const { process } of from.workers) process.updateConnections()
  }

  /** Cuts a machine off from the others, but not from the coordinator. */
  isolate(machine: Machine): void {
    for (const other of this.machines) {
      this.block(machine, other)
      this.block(other, machine)
    }
  }

  /** Ends `isolate`. */
  reconnect(machine: Machine): void {
    machine.blocked.clear()
    for (const other of this.machines) other.blocked.delete(machine.name)
    for (const { process } of this.machines.flatMap(({ workers }) => workers)) process.updateConnections()
  }

  /** Ends every fault and starts the machines that were stopped. */
  heal(): void {
    this.coordinator.isDown = this.coordinator.isFull = false
    for (const machine of this.machines) {
      machine.blocked.clear()
      machine.firewalled.clear()
      machine.repairDisk()
      machine.packetBytesMax = Number.POSITIVE_INFINITY
      machine.wallOffsetMs = 0
      for (const { process } of machine.workers) process.resume()
      if (machine.failure === undefined) machine.start()
    }
  }

  /** A node may still be on probation for the faults that have ended. */
  async untilHealthy(): Promise<ClusterStatus> {
    const deadlineMs = this.clock.monotonic() + healingMsMax
    for (;;) {
      await this.clock.sleep(300)
      const status = await clusterStatus(this.admin).catch(() => undefined)
      if (status !== undefined && isHealed(status)) return status
      if (this.clock.monotonic() > deadlineMs) assert.fail(`the cluster does not heal: ${JSON.stringify(status)}`)
    }
  }

  /** Waits for full replication, then checks that every replica is intact and has the same contents. */
  async verify(): Promise<void> {
    for (const { id } of (await this.untilHealthy()).shards) {
      let check = await verifyShard(this.admin, id)
      // A replica may move while it is being checked, and the check finds the flipped bits that nothing has read.
      const mayPass = (): boolean =>
        check.result === 'incomplete' || (check.result === 'damaged' && this.flips.count > 0)
      for (let retries = 0; retries < 3 + this.flips.count && mayPass(); retries++) {
        await this.untilHealthy()
        check = await verifyShard(this.admin, id)
      }
      assert.equal(check.result, 'ok', `replicas differ: ${JSON.stringify(check)}`)
    }
  }

  note(text: string): void {
    this.trace.push(`${this.clock.monotonic().toFixed(1)} ${text}`)
  }

  onEvent(machine: Machine, event: string, fields: Readonly<Record<string, string | number>> = {}): void {
    this.note(`${machine.name}: ${event} ${JSON.stringify(fields)}`)
    try {
      assert.notEqual(fields.code, 'internal', event)
      if (!this.checksInvariants) return
      assert.doesNotMatch(
        String(fields.reason),
        /^it has (committed|lost) entries/,
        `a replica diverged: ${fields.reason}`,
      )
      if (event === 'leading' || event === 'process ends') this.#observeLogs()
      if (event !== 'leading') return
      const shard = Number(fields.shard)
      this.#assertNoOlderLease(shard, Number(fields.epoch))
      this.#invariantsOf(shard).elected(machine.workerFor(shard)!.node.replica(shard).store.log, Number(fields.epoch))
    } catch (error) {
      this.#violation ??= error
    }
  }

  /** Checked when a replica starts to lead, and again at each step, since a late reply could renew a lease. */
  #assertNoOlderLease(shard: number, epoch: number): void {
    for (const machine of this.machines) {
      const leader = machine.workerFor(shard)?.node.replicas.get(shard)?.leader
      if (leader !== undefined && leader.fence.epoch < epoch && leader.isLeaseHeld)
        assert.fail(
          `${machine.name} holds a lease for epoch ${leader.fence.epoch} although epoch ${epoch} has a leader`,
        )
    }
  }

  #observeLogs(): void {
    for (const { node } of this.machines.flatMap(({ workers }) => workers)) {
      for (const [shard, replica] of node.replicas) {
        try {
          if (replica.epoch > 0) this.#invariantsOf(shard).observe(replica.store.log, replica.epoch)
        } catch (error) {
          // This read may be the first to meet a flipped bit in the epoch history.
          if (!hasCode(error, 'engine.corrupt') || this.flips.count === 0) throw error
        }
      }
    }
  }

  #invariantsOf(shard: number): Invariants {
    if (!this.#invariants.has(shard)) this.#invariants.set(shard, new Invariants())
    return this.#invariants.get(shard)!
  }
}

function isHealed({ health, nodes, shards, splitting }: ClusterStatus): boolean {
  if (health !== 'degraded') return health === 'healthy'
  const kinds = nodes.flatMap(({ problems }) => problems.map(({ kind }) => kind))
  const isServed = splitting === undefined && shards.every((shard) => shard.health === 'healthy')
  return isServed && kinds.every((kind) => kind === 'unstable' || kind === 'crash-loop')
}
