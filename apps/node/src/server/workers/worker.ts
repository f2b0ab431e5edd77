/**
 * One event loop of a server: a shard host, a router and the enabled components. It runs in the main thread or in its
 * own.
 *
 * Invariant: resources are released in reverse order, so stores close last, and a failed start leaves nothing open.
 */

import type { MachineResources } from '@orbitkv/metrics'
import { type Family, mergeFamilies } from '@orbitkv/metrics'
import { Router, SlotMap } from '@orbitkv/routing'
import { DiskMonitor, realDisk } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import { countUserKeys } from '@orbitkv/store'
import type { Component, ComponentModule, Layout, Listeners, NodeOptions, WorkerContext } from '../component.ts'
import { logOpening } from '../long-start.ts'
import { readiness } from '../readiness.ts'

export interface WorkerSetup {
  readonly index: number
  readonly layout: Layout
  /** For each component, the data that its `share` function created for this worker. */
  readonly shares: readonly unknown[]
  /** The memory of the node's `DiskMonitor`. */
  readonly diskMemory: SharedArrayBuffer
  readonly clientCounters: SharedArrayBuffer
}

export interface WorkerReport {
  readonly keysLive: number
  readonly connections: number
}

/** The server's interface to a worker; component.ts describes the phases. */
export interface WorkerControl {
  start(): Promise<void>
  listen(first: Listeners | undefined): Promise<Listeners>
  joined(listenersByWorker: readonly Listeners[]): Promise<void>
  report(): Promise<WorkerReport>
  /** Why the worker should receive no traffic; undefined if it is ready. */
  notReady(): Promise<string | undefined>
  metrics(machine: MachineResources): Promise<Family[]>
  drain(deadlineMs: number): Promise<void>
  stop(): Promise<void>
}

export type WorkerOptions = NodeOptions & Pick<WorkerContext, 'fail' | 'nodeMetrics'>

export class LocalWorker implements WorkerControl {
  readonly context: WorkerContext
  readonly #modules: readonly ComponentModule[]
  readonly #shares: readonly unknown[]
  readonly #components: Component[] = []
  readonly #releases: (() => unknown)[] = []
  readonly #shared = new Map<unknown, unknown>()

  constructor(options: WorkerOptions, setup: WorkerSetup, modules: readonly ComponentModule[]) {
    const { index, layout, shares, diskMemory, clientCounters } = setup
    const { clock, config, logger } = options
    this.#modules = modules
    this.#shares = shares
    // This locator is a placeholder. The first component replaces it when it opens the shards.
    const router = new Router({ slots: SlotMap.even(1), locate: () => undefined }, clock)
    const onError = (error: unknown, shard: number): void =>
      logger.log('error', `background work failed on shard ${shard}`, error)
    const host = new ShardHost({ clock, router, onError })
    this.#releases.push(() => host.stop())
    const diskMonitor = new DiskMonitor({ clock, worker: index, memory: diskMemory })
    const queuesWrites = config.get('server.write_thread')
    this.context = {
      ...options,
      index,
      workerCount: layout.shardsByWorker.length,
      layout,
      serviceShards: modules.flatMap((module) => module.serviceShards?.(config) ?? []),
      host,
      router,
      disk: diskMonitor.watch(realDisk({ queuesWrites }), config.get('persistence.mmap.data_dir')),
      diskMonitor,
      clientCounters,
      shared: <Value>(create: (worker: WorkerContext) => Value): Value => {
        if (!this.#shared.has(create)) this.#shared.set(create, create(this.context))
        return this.#shared.get(create) as Value
      },
      metrics: (machine) => this.metrics(machine),
      onStop: (release, order) => {
        if (order === 'last') this.#releases.unshift(release)
        else this.#releases.push(release)
      },
    }
  }

  async start(): Promise<void> {
    const endLog = logOpening(this.context)
    try {
      for (const [index, module] of this.#modules.entries()) {
        this.#components.push(await module.start(this.context, this.#shares[index]))
      }
    } finally {
      endLog()
    }
  }

  async listen(first: Listeners | undefined): Promise<Listeners> {
    const listeners: Listeners = {}
    for (const component of this.#components) Object.assign(listeners, await component.listen?.(first))
    return listeners
  }

  async joined(listenersByWorker: readonly Listeners[]): Promise<void> {
    for (const component of this.#components) await component.joined?.(listenersByWorker)
    this.context.shared(readiness).transition = undefined
  }

  async notReady(): Promise<string | undefined> {
    return this.context.shared(readiness).notReady()
  }

  async report(): Promise<WorkerReport> {
    return {
      keysLive: this.context.host.shards.reduce((sum, { store }) => sum + countUserKeys(store), 0),
      connections: this.#components.reduce((sum, component) => sum + (component.connections?.() ?? 0), 0),
    }
  }

  async metrics(machine: MachineResources): Promise<Family[]> {
    return mergeFamilies(this.#components.map((component) => component.metrics?.(machine) ?? []))
  }

  async drain(deadlineMs: number): Promise<void> {
    this.context.shared(readiness).transition = 'it is shutting down'
    await Promise.all(this.#components.map((component) => component.leave?.(deadlineMs)))
    await Promise.all(this.#components.map((component) => component.drain?.(deadlineMs)))
  }

  async stop(): Promise<void> {
    const failures: unknown[] = []
    for (const release of this.#releases.splice(0).reverse()) {
      try {
        await release()
      } catch (error) {
        failures.push(error)
      }
    }
    if (failures.length > 0) throw failures[0]
  }
}
