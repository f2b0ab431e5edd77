/**
 * The interface between a server and its components, each of which implements one feature. components/index.ts lists
 * them.
 *
 * Every worker runs every enabled component. Each phase ends on all workers before the next begins: start, listen,
 * joined, (serve), drain, stop.
 */

import type { Transferable } from 'node:worker_threads'
import type { Family, MachineResources } from '@orbitkv/metrics'
import type { Router } from '@orbitkv/routing'
import type { Address, Clock, Disk, DiskMonitor, Network } from '@orbitkv/runtime'
import type { ShardHost } from '@orbitkv/shard'
import type { OpenOptions } from 'orbitkv'
import type { Configuration, Env } from '../config/load.ts'
import type { Logger } from './log.ts'
import type { Warning } from './monitoring/warnings.ts'

export interface NodeOptions {
  readonly config: Configuration
  readonly network: Network
  readonly clock: Clock
  readonly logger: Logger
  readonly env: Env
  /** What was found before the start. It has been logged, and stays in the status until the server stops. */
  readonly startWarnings?: readonly Warning[] | undefined
  /** Whether the operator has asked for a new store with `--new`. */
  readonly isNew?: boolean | undefined
  /**
   * Aborts a startup that is waiting, for example for the coordinator. A worker's signal also aborts if another worker
   * fails to start.
   */
  readonly signal?: AbortSignal
  /** Called while the log of an existing store is read. */
  readonly recovering: (bytesDone: number, bytesTotal: number) => void
  /** Called every few seconds while stores are being opened, as long as that makes progress. */
  readonly stillOpening?: () => void
}

/** How the data directory is divided. */
export interface Layout {
  /** `single`: the directory is one store. `cluster`: the coordinator assigns the shards. */
  readonly kind: 'single' | 'sharded' | 'cluster'
  readonly shardsByWorker: readonly (readonly number[])[]
  /** The id of a sharded directory, as 32 hexadecimal digits. Empty for the other layouts. */
  readonly nodeId: string
}

/** A shard that holds the data of one service, such as etcd, and owns no hash slots. */
export interface ServiceShard {
  readonly id: number
  /** The shard's subdirectory in the data directory. */
  readonly directory: string
  /** Overrides the configured store options, on every replica. */
  readonly options: OpenOptions
}

export interface WorkerContext extends NodeOptions {
  readonly index: number
  readonly workerCount: number
  readonly layout: Layout
  readonly serviceShards: readonly ServiceShard[]
  readonly host: ShardHost
  readonly router: Router
  /** The disk for everything in the data directory. `diskMonitor` measures it, together with the other workers' disks. */
  readonly disk: Disk
  readonly diskMonitor: DiskMonitor
  /** The memory in which the workers count their connections. */
  readonly clientCounters: SharedArrayBuffer
  /**
   * Returns this worker's singleton for `create`, creating it on first use. Components share users, TLS and routes this
   * way.
   */
  shared<Value>(create: (worker: WorkerContext) => Value): Value
  /**
   * Registers a function to run when the worker stops or fails to start. They run in reverse order of registration, except
   * that one with `last` runs after the shards have stopped, and so can release what their services use.
   */
  onStop(release: () => unknown, order?: 'last'): void
  /** The metrics of all components of this worker. */
  metrics(machine: MachineResources): Promise<Family[]>
  /** The metrics of all workers, merged. */
  nodeMetrics(): Promise<Family[]>
  /** Stops the server with this error. */
  fail(error: Error): void
}

export interface Listener extends Address {
  /** Listeners with a URL are announced at startup. */
  readonly url?: string
  /** The URLs that a cluster node advertises to the other nodes for this listener. */
  readonly urls?: readonly string[]
}

/** A worker's listeners by name, such as `redis`, `http` or `etcd`. */
export type Listeners = Readonly<Record<string, Listener>>

export interface Component {
  /**
   * Opens the component's listeners. Worker 0 listens first, and the other workers get its listeners in `first`, so
   * that they can share a port that was chosen at random.
   */
  listen?(first: Listeners | undefined): Promise<Listeners>
  /** Called once all workers are listening. */
  joined?(listenersByWorker: readonly Listeners[]): void | Promise<void>
  /** Runs before any component drains, while all of them still serve. */
  leave?(deadlineMs: number): Promise<void>
  /** Stops accepting requests and completes those in progress. */
  drain?(deadlineMs: number): Promise<void>
  metrics?(machine: MachineResources): readonly Family[]
  connections?(): number
}

/** The shared memory and message ports that the main thread passes to a component in one worker. */
export interface WorkerShare<Data = unknown> {
  readonly data: Data
  readonly transfer?: readonly Transferable[]
}

/** The exports of a file in components/. */
export interface ComponentModule {
  serviceShards?(config: Configuration): readonly ServiceShard[]
  /**
   * Creates the resources that the workers share. It runs once, in the main thread, and returns one entry per worker.
   */
  share?(workerCount: number): readonly WorkerShare[]
  start(worker: WorkerContext, data: unknown): Component | Promise<Component>
}
