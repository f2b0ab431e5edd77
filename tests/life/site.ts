/** One simulated cluster, wired as `orbit serve` wires it: with its region, its backups and the workloads' services. */

import { hasCode, KiB, second } from '@orbitkv/base'
import { ClusterClient, type ClusterNode, type NodeOptions } from '@orbitkv/cluster'
import { clusterPath } from '@orbitkv/cluster/directory'
import { Region } from '@orbitkv/regions'
import {
  assertClusterNotBehind,
  BackupService,
  BackupTarget,
  backupServiceName,
  type ClusterRestoreOptions,
  oldCopyService,
  shardBackups,
  TargetClaim,
  unarchivedLogService,
} from '@orbitkv/restore'
import { routingErrors, SlotMap, shardName } from '@orbitkv/routing'
import type { Address, Clock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { ServiceDefinition, Shard } from '@orbitkv/shard'
import {
  clientSettings,
  type Extension,
  type Machine,
  openLogStore,
  peerPort,
  type RunningWorker,
  removeDirectory,
  SimulatedCluster,
} from '@orbitkv/simulation'
import { open, repairStore } from 'orbitkv'
import { serveRedis } from '../cluster/simulated-redis.ts'
import type { Bucket } from './bucket.ts'

export const dataPath = '/data'
export const machinesMax = 5
/** The schedule is shortened so that a life sees every kind of backup, and outlives the retention period. */
export const backupSettings = {
  archiveEvery: 4 * second,
  incrementalEvery: 10 * second,
  fullEvery: 15 * second,
  keep: 15 * second,
  archiveLag: 10 * second,
  bytesPerSecond: 0,
}

/** Some nodes also accept this secret, as they would during its rotation. */
export const otherSecret = 'the next secret'

type OpenStore = typeof openLogStore

const openLsmStore: OpenStore = (path, options) =>
  open(path, {
    ...options,
    backend: 'lsm_tree',
    lsmMemtableBytes: 64 * KiB,
    lsmCacheBytes: 64 * KiB,
    segmentBytes: 32 * KiB,
    zeroAheadBytes: 8 * KiB,
    reserveBytes: 0,
    scrubBytesPerSecond: 0,
    // Only the backups then keep the log from being reclaimed.
    historyMs: 2 * second,
  })

export interface SiteOptions {
  readonly backend: 'mmap' | 'lsm_tree'
  readonly name: string
  /** The cluster that holds the clock and the network. */
  readonly world: SimulatedCluster
  readonly bucket: Bucket
  readonly services: readonly ServiceDefinition[]
  readonly nodes: number
  readonly shards: number
  readonly replicas: number
  readonly missShare: number
  /** Each start of a node draws its number of workers from these. */
  readonly workers: readonly number[]
  readonly servesRedis: boolean
  /** The site of which this one is a standby. */
  readonly primary?: Site
  /** Whether the machines wait for a restore. */
  readonly isHeld?: boolean
}

export class Site {
  readonly name: string
  readonly cluster: SimulatedCluster
  readonly serviceShards: readonly number[]
  /** The peer addresses of all machines that it may ever have. */
  readonly addresses: readonly Address[]
  /** When the first backup that the operator asked for ended, and when the last one began. */
  backups: { readonly firstAt: number; readonly lastAt: number } | undefined
  /** The coordinator's revision when the cluster first served. No backup of the coordinator is older. */
  servingRevision: number | undefined
  /** When a forced recovery last announced a loss. */
  recoveredAt = 0
  emptiedAt = 0
  /** It is not 0 while copies of its disks run in place of the machines. */
  copyNumber = 0
  /** The earliest time from which its restore has announced that it leaves writes out. */
  droppedFrom: number = Number.POSITIVE_INFINITY
  /** The time before which the schedule must have archived every write (oracle.ts). */
  dueAt = 0
  /** The start and end of each period in which the backups had no excuse. */
  readonly calmPeriods = new Map<number, number>()
  /** The shards that were recovered to a state before all their backups, with `dueAt` as it was then. */
  readonly beforeBackups = new Map<
    number,
    { readonly recoveredAt: number; readonly dueAt: number; lackedBaseAt: number }
  >()
  /** The shards whose next leaders take longer than a life for a full backup, as they would for a large shard. */
  slowShards: readonly number[] = []
  /** The machine whose node starts without a backup target. */
  withoutTarget: Machine | undefined
  /** The machine whose node starts with a key that the target does not have. */
  withWrongKey: Machine | undefined
  readonly openStore: OpenStore
  /** The id of the cluster, once a node has joined it. */
  id = ''
  /** The newest slot map that a node has known. */
  slots: SlotMap = SlotMap.even(1)
  readonly #started = new WeakSet<ClusterNode>()
  readonly #options: SiteOptions
  readonly #node: Partial<NodeOptions>
  #isStartingWithoutTarget = false

  constructor(options: SiteOptions) {
    const { name, world } = options
    this.name = name
    this.#options = options
    this.openStore = options.backend === 'mmap' ? openLogStore : openLsmStore
    this.serviceShards = options.services.flatMap(({ shard }) => shard ?? [])
    this.addresses = Array.from({ length: machinesMax }, (_, index) => ({
      host: `${name}${index + 1}`,
      port: peerPort,
    }))
    this.#node = { path: clusterPath(dataPath), peers: this.addresses }
    this.cluster = new SimulatedCluster({
      ...options,
      seed: 0,
      openStore: this.openStore,
      repairStore: options.backend === 'mmap' ? undefined : repairStore,
      beside: world,
      node: this.#node,
      optionsOf: (process) => ({
        previousSecret: world.random.chance(2) ? otherSecret : undefined,
        backups: this.#isStartingWithoutTarget
          ? undefined
          : shardBackups(async () => this.backupTarget(process), this.restoreMachine(process)),
      }),
      onWorker: options.servesRedis ? (worker) => serveRedis(this.cluster, worker) : undefined,
      extend: (worker, node) => this.#extend(worker, node),
    })
    // They hold only while no command gives up committed entries.
    this.cluster.checksInvariants = false
  }

  /** The machines that have not been switched off for good. */
  get machines(): Machine[] {
    return this.cluster.machines.filter(({ isHeld }) => !isHeld)
  }

  get shards(): number[] {
    return [...this.slots.shards, ...this.serviceShards]
  }

  /** The machines whose nodes have joined, and so listen for clients. */
  get listening(): Machine[] {
    return this.machines.filter(({ running }) => running !== undefined && this.#started.has(running.node))
  }

  anyNode(): Machine {
    const { listening } = this
    if (listening.length === 0) throw routingErrors.disconnected({ reason: 'no node listens' })
    return this.cluster.random.pick(listening)
  }

  /** The client of one command. */
  connect(secret: string = clientSettings.secret): ClusterClient {
    const { clock, network, coordinator, streams } = this.cluster
    const randomUint32 = (): number => streams.ids.uint32()
    return new ClusterClient({
      ...clientSettings,
      secret,
      clock,
      network,
      coordinator: coordinator.connect(clock),
      randomUint32,
    })
  }

  backupTarget(clock: Clock, key?: Uint8Array): BackupTarget {
    const { bucket, world } = this.#options
    const randomUint32 = (): number => world.streams.ids.uint32()
    return new BackupTarget('s3://backups', bucket.connect(clock), {
      disk: new SimulatedDisk(),
      clock,
      randomUint32,
      ...(key && { key }),
    })
  }

  restoreMachine(
    process: RunningWorker['process'],
  ): Pick<ClusterRestoreOptions, 'disk' | 'clock' | 'randomUint32' | 'remove'> {
    const { disk } = process
    const randomUint32 = (): number => this.#options.world.streams.ids.uint32()
    return { disk, clock: process, randomUint32, remove: async (path) => removeDirectory(disk, path, randomUint32) }
  }

  openRestored(path: string, { disk, clock, randomUint32 }: ReturnType<Site['restoreMachine']>): ReturnType<OpenStore> {
    return this.openStore(path, { disk, clock, randomUint32, createIfMissing: false, replica: false })
  }

  /** Starts a node on an empty disk, under a new name or that of a former node. */
  addMachine(): Machine | undefined {
    const { machines, random } = this.cluster
    const former = machines.filter(({ isHeld }) => isHeld)
    if (machines.length < machinesMax && (former.length === 0 || random.chance(2))) {
      return this.cluster.addMachine(this.#node)
    }
    if (former.length === 0) return undefined
    const machine = random.pick(former)
    machine.wipe()
    this.switchOn(machine)
    return machine
  }

  switchOff(machine: Machine): void {
    machine.isHeld = true
    machine.crash()
  }

  switchOn(machine: Machine): void {
    machine.isHeld = false
    this.#isStartingWithoutTarget = machine === this.withoutTarget
    machine.start()
    this.#isStartingWithoutTarget = false
  }

  /** Throws the error of a node that has ended by itself, unless the operator has removed or deposed it. */
  assertNoNodeFailed(): void {
    for (const machine of this.cluster.machines) {
      const { failure } = machine
      if (failure === undefined) continue
      if (!hasCode(failure, 'cluster.node_removed') && !hasCode(failure, 'region.deposed')) throw failure
      machine.isHeld = true
    }
  }

  #extend({ process, host, node }: RunningWorker, options: NodeOptions): Extension {
    const key = options.nodeId === this.withWrongKey?.name ? new Uint8Array(32) : undefined
    const target = this.backupTarget(process, key)
    const { keep, fullEvery } = backupSettings
    const { random } = this.#options.world
    const archiveEvery = backupSettings.archiveEvery * random.pick([0.6, 1])
    const bytesPerSecond = random.pick([0, 0, 32 * KiB])
    const { hasOwner } = this.#options.bucket
    const directoryOf = (shard: number): string => (this.serviceShards.includes(shard) ? 'etcd' : shardName(shard))
    const writer = { disk: process.disk, directory: options.path, intervalMs: archiveEvery }
    // The directory has its id once the node has joined.
    const joined = Promise.withResolvers<TargetClaim>()
    const claim = async () => (await joined.promise).claim()
    const start = (shard: Shard): BackupService => {
      const directory = directoryOf(shard.id)
      const tell = (level: string, text: string, fields: unknown): void => {
        if (level === 'warn') options.report('warn', text, { reason: String(fields) })
      }
      return new BackupService(shard, {
        target,
        top: target.top,
        vault: target.at(directory),
        directory,
        config: {
          ...backupSettings,
          archiveEvery,
          bytesPerSecond: this.slowShards.includes(shard.id) ? 1 : bytesPerSecond,
        },
        disk: process.disk,
        logger: { log: tell, tell },
        ...(hasOwner && { claim }),
        member: async (storeId) => ({
          set: node.id,
          shard: shard.id,
          directory,
          storeId,
          slots: host.router.slots.toJSON(),
        }),
      })
    }
    for (const id of options.backups === undefined ? [] : [0, ...this.serviceShards]) {
      const place = id === 0 ? {} : { shard: id }
      host.register({ name: backupServiceName(id), ...place, start })
      host.register(unarchivedLogService(id, () => backupSettings, target))
      if (hasOwner)
        host.register(oldCopyService(id, target, (shard) => ({ set: node.id, shard, directory: directoryOf(shard) })))
    }
    const region = new Region(node, { ...options, primary: this.#options.primary?.addresses ?? [] })
    return {
      join: () => region.join(),
      start: () => {
        region.start()
        if (hasOwner && options.backups !== undefined) {
          const { directory } = node.client.metadata.get('nodes', options.nodeId)!
          const own = new TargetClaim({
            target,
            clock: process,
            writer: { ...writer, node: directory, place: `${this.name} ${options.nodeId} ${this.copyNumber}` },
            owner: async () => node.id,
            policy: { keep, fullEvery },
            assertCurrent: () => assertClusterNotBehind(host.router, this.serviceShards),
          })
          own.keepAlive(() => host.shards)
          joined.resolve(own)
        }
        if (this.id === '') this.slots = node.slots
        this.id = node.id
        this.#started.add(node)
        node.onChange(() => {
          if (node.slots.version > this.slots.version) this.slots = node.slots
        })
      },
    }
  }
}
