/** A simulated machine that runs the production cluster node, shard host, router, store and engine. */

import { assert, hasCode, KiB, MiB } from '@orbitkv/base'
import { ClusterNode, GuardedClock, type NodeOptions, WorkerState } from '@orbitkv/cluster'
import type { Coordinator } from '@orbitkv/coordination'
import { injectMisses } from '@orbitkv/engine/suite'
import { openLogEngine, repairStore as repairLogStore } from '@orbitkv/engine-log'
import { installSnapshot } from '@orbitkv/log'
import { type CallOptions, type Reply, Router, routingErrors, SlotMap } from '@orbitkv/routing'
import { type Clock, type Disk, DiskMonitor } from '@orbitkv/runtime'
import {
  type CrashMode,
  type SimulatedDisk,
  type SimulatedNetwork,
  simulatedServerDisk,
} from '@orbitkv/runtime/simulated'
import { type ServiceDefinition, ShardHost } from '@orbitkv/shard'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import type { SimulatedCoordinator } from './coordinator.ts'
import { SimulatedProcess } from './process.ts'
import type { RandomStreams } from './random-streams.ts'

export const peerPort = 7390
export const clientSettings = { secret: 'simulation', electionTimeoutMs: 2000 }

/** Background work may meet a slow quorum, a full disk or damage, which a server only logs. */
const loggedCodes = ['replication.not_acknowledged', 'engine.full', 'engine.corrupt']
const diskFaultCodes = ['disk.failed', 'engine.poisoned']
const diskBytes = 2 ** 40

/** Small files, so that a short run compacts its log and needs snapshots. */
const engineSettings = {
  segmentBytes: 32 * KiB,
  zeroAheadBytes: 8 * KiB,
  reserveBytes: 0,
  scrubBytesPerSecond: 0,
  hugePages: false,
}

/** Opens a replica's store on a machine's disk. */
export type OpenStore = (
  path: string,
  options: { disk: Disk; clock: Clock; randomUint32: () => number; createIfMissing: boolean; replica: boolean },
) => Promise<Store>

export type RepairStore = typeof repairLogStore

export const openLogStore: OpenStore = (path, options) =>
  openLogStoreWith(options.randomUint32() % 4 === 0 ? 'off' : 'on', path, options)

export async function openLogStoreWith(
  directCommits: 'on' | 'off',
  ...[path, options]: Parameters<OpenStore>
): Promise<Store> {
  const { clock, randomUint32 } = options
  const engine = await openLogEngine(path, { ...options, config: { ...engineSettings, directCommits } })
  return new EngineStore(engine, { path, clock, randomUint32, config: storeConfig.parse({}) })
}

/** A load takes about as long as a commit, so that faults and other requests fall into it. */
export function withMisses(openStore: OpenStore, share: number): OpenStore {
  return async (path, options) => {
    const store = await openStore(path, options)
    injectMisses(store, { seed: options.randomUint32(), share, clock: options.clock, delayMsMax: 10 })
    return store
  }
}

export interface World {
  readonly clock: Clock
  readonly streams: RandomStreams
  readonly network: SimulatedNetwork
  readonly coordinator: SimulatedCoordinator
  readonly services: readonly ServiceDefinition[]
  readonly initial: NodeOptions['initial']
  readonly split: NodeOptions['split']
  readonly openStore: OpenStore
  readonly repairStore?: RepairStore | undefined
  readonly onWorker: ((worker: RunningWorker) => Promise<void>) | undefined
  readonly optionsOf: ((process: SimulatedProcess) => Partial<NodeOptions>) | undefined
  readonly extend: ((worker: RunningWorker, options: NodeOptions) => Extension) | undefined
  /** The number of workers for a process that starts now. */
  workerCount(): number
  packetBytesMaxOf(host: string): number
  onEvent(machine: Machine, event: string, fields?: Readonly<Record<string, string | number>>): void
}

/** Each worker has its own event loop, which can pause while the others run. */
export interface RunningWorker {
  readonly process: SimulatedProcess
  readonly host: ShardHost
  readonly node: ClusterNode
}

/** What a server wraps around a worker's node, such as its region. Its `join` must join the node. */
export interface Extension {
  join(): Promise<void>
  /** Called once the node serves. */
  start(): void
}

/** A process, and at the same time its worker 0. */
export interface Running extends RunningWorker {
  readonly workers: readonly RunningWorker[]
}

export class Machine {
  readonly name: string
  /** Hosts whose bytes do not arrive here; `coordinator` counts as one. */
  readonly blocked = new Set<string>()
  /** Hosts to which connections cannot be opened from here, as behind a firewall. */
  readonly firewalled = new Set<string>()
  /** Larger packets to or from other machines are lost. */
  packetBytesMax: number = Number.POSITIVE_INFINITY
  disk: SimulatedDisk
  /** The longest that an asynchronous disk operation takes. */
  diskDelayMsMax = 3
  /** What each sync takes on top of that. While it is infinite, syncs hang. */
  syncDelayMs = 0
  /** How far its wall clock is ahead. It outlasts a restart. */
  wallOffsetMs = 0
  /** How fast the clock of its next process runs. Default: from 0.8 to 1.25 at random. */
  clockRate: number | undefined
  running: Running | undefined
  /** While it is set, `start` does nothing. */
  isHeld = false
  /** Why the last process ended by itself. */
  failure: Error | undefined
  readonly #world: World
  readonly #overrides: Partial<NodeOptions>
  /** One function for each client call in flight, which fails that call. */
  readonly #calls = new Set<(error: Error) => void>()
  /** The syncs that hang. */
  readonly #hung: (() => void)[] = []
  /** The process of `runProgram`. */
  #program: SimulatedProcess | undefined
  #hasHadDiskFault = false
  #rotation = 0

  constructor(world: World, name: string, overrides: Partial<NodeOptions>) {
    this.name = name
    this.#world = world
    this.#overrides = overrides
    this.disk = this.#newDisk()
  }

  /** Starts the process unless it runs. It joins as simulated time passes. */
  start(): void {
    if (this.running !== undefined || this.#program !== undefined || this.isHeld) return
    const state = new WorkerState(this.#world.workerCount())
    const clockRate = this.clockRate ?? this.#world.streams.processes.between(80, 125) / 100
    const { memory } = new DiskMonitor({ clock: this.#world.clock, workerCount: state.workerCount })
    const workers = Array.from({ length: state.workerCount }, (_, index) =>
      this.#startWorker({ index, state }, clockRate, memory),
    )
    this.running = { ...workers[0], workers }
    this.failure = undefined
  }

  /** The node's directory. */
  get path(): string {
    return this.#overrides.path ?? '/data'
  }

  /** Runs a program in place of the node, as `orbit restore` runs before the server. A crash fails it. */
  runProgram<Result>(run: (process: SimulatedProcess, coordinator: Coordinator) => Promise<Result>): Promise<Result> {
    assert(this.running === undefined && this.#program === undefined, 'one process uses the disk')
    const process = this.#newProcess(1)
    this.#program = process
    return new Promise<Result>((resolve, reject) => {
      this.#calls.add(reject)
      run(process, this.#connectCoordinator(process)).then(resolve, reject)
    }).finally(() => {
      if (this.#program === process) this.crash('keep-all')
    })
  }

  /** Empty unless the process runs. */
  get workers(): readonly RunningWorker[] {
    return this.running?.workers ?? []
  }

  workerFor(shard: number): RunningWorker | undefined {
    return this.workers.find(({ node }) => node.workers.owns(shard))
  }

  #startWorker(
    worker: NonNullable<NodeOptions['worker']>,
    clockRate: number,
    memory: SharedArrayBuffer,
  ): RunningWorker {
    const process = this.#newProcess(clockRate)
    const fail = (error: unknown): void => {
      if (!process.isAlive) return
      this.failure = error as Error
      this.crash('keep-all')
    }
    const router = new Router({ slots: SlotMap.even(1), locate: () => undefined }, process)
    const onError = (error: unknown): void => {
      if (!loggedCodes.some((code) => hasCode(error, code)) && !this.#isDiskFault(error)) fail(error)
    }
    const host = new ShardHost({ clock: process, router, onError })
    for (const service of this.#world.services) host.register(service)
    const listen = { host: this.name, port: peerPort + worker.index }
    const diskMonitor = new DiskMonitor({ clock: process, worker: worker.index, memory })
    const defaults = { ...this.#nodeOptions(process, diskMonitor), ...this.#world.optionsOf?.(process) }
    const options = { ...defaults, worker, listen, host, onFatal: fail, ...this.#overrides }
    const node = new ClusterNode(options)
    const extension = this.#world.extend?.({ process, host, node }, options)
    // A node cannot join unless it can write node.json. It is started again later, as a service manager would.
    const onJoinError = (error: unknown): void =>
      (hasCode(error, 'disk.full') || this.#isDiskFault(error)) && process.isAlive
        ? this.crash('keep-all')
        : fail(error)
    const serve = async (): Promise<void> => {
      await this.#world.onWorker?.({ process, host, node })
      process.after(0, () => {
        node.serve()
        extension?.start()
      })
    }
    const joining = (extension ?? node).join()
    joining.then(serve, onJoinError).catch(fail)
    return { process, host, node }
  }

  /** `keep-all` is `kill -9`, which resets connections. The other modes cut the power and lose unsynced writes. */
  crash(mode: CrashMode = 'random'): void {
    if (this.running === undefined && this.#program === undefined) return
    this.#world.onEvent(this, 'process ends', { mode })
    if (this.#program !== undefined) this.#program.isAlive = false
    this.#program = undefined
    for (const { process } of this.workers) process.isAlive = false
    this.running = undefined
    if (mode === 'keep-all') this.#world.network.cut(this.name)
    this.#world.network.vanish(this.name)
    this.disk.crash({ mode })
    for (const fail of this.#calls) fail(routingErrors.outcome_unknown({ reason: `${this.name} ended` }))
    this.#calls.clear()
  }

  /** A graceful shutdown. It never resolves if the process crashes meanwhile. */
  async stop(): Promise<void> {
    const { running, workers } = this
    await Promise.all(workers.map(({ node }) => node.leave(10_000)))
    await Promise.all(workers.map(({ node }) => node.stop())).catch((error: unknown) => {
      // A fault may kill the process, or fail its disk, while it stops.
      if (running === this.running && !this.#isDiskFault(error)) throw error
    })
    if (running === this.running) this.crash('keep-all')
  }

  /** Blocks an event loop as a script does. A script that would exceed its limit stays stuck. */
  async runScript(durationMs: number, limitMs = 5000): Promise<void> {
    if (this.running === undefined) return
    const { process, host } = this.#nextWorker()!
    const startedMs = process.sinceBoot()
    process.pause()
    for (let ms = 0; ms < Math.min(durationMs, limitMs) && process.isAlive; ms = process.sinceBoot() - startedMs) {
      host.onBusy(limitMs - ms)
      await this.#world.clock.sleep(20)
    }
    if (durationMs <= limitMs) process.resume()
  }

  /** Holds an event loop as a large command does, which makes progress all the time. */
  async runCommand(durationMs: number, limitMs = 30_000): Promise<void> {
    const { process, node } = this.#nextWorker()!
    const startedMs = process.sinceBoot()
    process.pause()
    while (process.sinceBoot() - startedMs < durationMs && process.isAlive) {
      node.reportProgress(limitMs)
      await this.#world.clock.sleep(20)
    }
    process.resume()
  }

  /** Leaves `bytes` of the disk free. Without an argument, it restores the disk's full size. */
  setFreeBytes(bytes?: number): void {
    this.disk.capacityBytes = diskBytes
    if (bytes !== undefined) this.disk.capacityBytes -= this.disk.freeBytes('/') - bytes
  }

  /** Every sync fails until `repairDisk`. */
  failSyncs(): void {
    this.#hasHadDiskFault = true
    this.disk.fail({ operation: 'sync', error: 'failed', lasting: true })
  }

  /** Makes the block at `offset` unreadable. `repairDisk` does not undo that. */
  spoil(path: string, offset: number): void {
    this.#hasHadDiskFault = true
    this.disk.spoil(path, offset)
  }

  /** From now on an overwrite needs free space, as on btrfs, so a full disk can fail a write to reserved space. */
  copyOnWrite(): void {
    this.#hasHadDiskFault = true
    this.disk.copiesOnWrite = true
  }

  /** Ends every fault of the disk. */
  repairDisk(): void {
    this.setFreeBytes()
    this.diskDelayMsMax = 3
    this.syncDelayMs = 0
    if (this.#hasHadDiskFault) this.disk.clearFaults()
    for (const resume of this.#hung.splice(0)) resume()
  }

  wipe(): void {
    this.crash()
    this.disk = this.#newDisk()
  }

  /** A client's request to this machine's router. */
  call<Value>(shard: number, service: string, request: unknown, options?: CallOptions): Promise<Reply<Value>> {
    return this.request((router) => router.call<Value>(shard, service, request, options))
  }

  /** A client's request that makes any calls. */
  request<Result>(run: (router: Router) => Promise<Result>): Promise<Result> {
    const running = this.#nextWorker()
    return new Promise((resolve, reject) => {
      if (running === undefined) throw routingErrors.unavailable({ shard: 0 })
      this.#calls.add(reject)
      running.process.after(0.1, () => {
        void run(running.host.router)
          .then(resolve, reject)
          .finally(() => this.#calls.delete(reject))
      })
    })
  }

  #newProcess(clockRate: number): SimulatedProcess {
    const { clock, network } = this.#world
    return new SimulatedProcess({
      clock,
      disk: this.disk,
      network: network.host(this.name),
      hears: (host) => host === this.name || !this.blocked.has(host),
      reaches: (host) => host === this.name || !this.firewalled.has(host),
      packetBytesMax: (host) =>
        host === this.name ? Infinity : Math.min(this.packetBytesMax, this.#world.packetBytesMaxOf(host)),
      wallOffsetMs: () => this.wallOffsetMs,
      clockRate,
    })
  }

  #connectCoordinator(process: SimulatedProcess): Coordinator {
    return this.#world.coordinator.connect(process, () => process.isAlive && !this.blocked.has('coordinator'))
  }

  #isDiskFault(error: unknown): boolean {
    return this.#hasHadDiskFault && diskFaultCodes.some((code) => hasCode(error, code))
  }

  /** Clients reach the workers in turn. */
  #nextWorker(): RunningWorker | undefined {
    return this.workers[this.#rotation++ % this.workers.length]
  }

  #nodeOptions(process: SimulatedProcess, diskMonitor: DiskMonitor): Omit<NodeOptions, 'listen' | 'host' | 'onFatal'> {
    const { streams, services, initial, split } = this.#world
    const random = streams.ids
    const { name } = this
    const storeClock = new GuardedClock(process)
    return {
      ...clientSettings,
      clock: process,
      network: process.network,
      coordinator: this.#connectCoordinator(process),
      randomUint32: () => random.uint32(),
      nodeId: name,
      zone: '',
      advertisedHost: name,
      peers: [],
      initial,
      split,
      serviceShards: services.flatMap(({ shard }) => shard ?? []),
      path: '/data',
      storage: simulatedStorage(
        diskMonitor.watch(process.disk, '/data'),
        storeClock,
        () => random.uint32(),
        this.#world,
      ),
      diskMonitor,
      storeClock,
      joinTimeoutMs: 300_000,
      replaceAfterMs: 3000,
      moveBytesPerSecond: 1 * MiB,
      report: (_level, event, fields) => void (process.isAlive && this.#world.onEvent(this, event, fields)),
    }
  }

  #newDisk(): SimulatedDisk {
    const { clock, streams } = this.#world
    const random = streams.disks
    const schedule = (run: () => void, operation: string): void => {
      const process = this.running?.process ?? this.#program
      if (process === undefined) return
      const extraMs = operation.startsWith('sync') ? this.syncDelayMs : 0
      if (extraMs === Number.POSITIVE_INFINITY) return void this.#hung.push(() => schedule(run, operation))
      // A write only reaches the page cache.
      const delayMs = extraMs + (random.between(1, 100) * this.diskDelayMsMax) / (operation === 'write' ? 400 : 100)
      // One paused worker must not stall the disk for the others.
      if (this.workers.length > 1) clock.after(delayMs, () => void (process.isAlive && run()))
      else process.after(delayMs, run)
    }
    return simulatedServerDisk({ seed: random.uint32(), capacityBytes: diskBytes, schedule })
  }
}

function simulatedStorage(
  disk: Disk,
  clock: Clock,
  randomUint32: () => number,
  { openStore, repairStore = repairLogStore }: World,
): NodeOptions['storage'] {
  return {
    disk,
    open: (_shard, path, createIfMissing) =>
      openStore(path, { disk, clock, randomUint32, createIfMissing, replica: true }),
    install: (path, chunks) => installSnapshot(disk, path, chunks, randomUint32),
    salvage: (path, options) => repairStore(path, { ...options, disk, clock, config: engineSettings }),
    remove: async (path) => removeDirectory(disk, path, randomUint32),
  }
}

/** The simulated disk cannot remove a directory, so this renames it. */
export function removeDirectory(disk: Disk, path: string, randomUint32: () => number): void {
  if (disk.exists(path)) disk.rename(path, `${path.slice(0, path.lastIndexOf('/'))}/removed-${randomUint32()}`)
}
