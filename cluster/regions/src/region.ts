/** The region logic of one worker of a cluster node, in any role. Create it before the node joins, and start it once the node serves. */

import { AssertionError, formatDuration, hasCode, messageOf } from '@orbitkv/base'
import type { ClientOptions, ClusterNode, NodeOptions } from '@orbitkv/cluster'
import { clusterVersionMax } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { regionErrors } from './errors.ts'
import { Farewells } from './farewell.ts'
import { PrimaryLink } from './primary-link.ts'
import {
  type RegionRecord,
  type ReplicaReport,
  readRegion,
  regionDocument,
  seedDirectory,
  writeRegion,
} from './protocol.ts'
import { Source } from './source.ts'
import { assertCanFollow, Standby, seedOf } from './standby.ts'

type Setting = 'host' | 'initial' | 'seed' | 'joinTimeoutMs' | 'report' | 'onFatal'

export interface RegionOptions extends Omit<ClientOptions, 'coordinator'>, Pick<NodeOptions, Setting> {
  /** Peer addresses of the primary region. Empty if this cluster is not meant to be a standby. */
  readonly primary: readonly Address[]
}

const roundMs = 50
const describeMs = 500
const warningMs = 30_000
/** The alert OrbitStandbyBehind has the same limit. */
const lagMsMax = 15_000

export class Region {
  readonly #node: ClusterNode
  readonly #options: RegionOptions
  readonly #link: PrimaryLink
  readonly #source: Source
  readonly #standby: Standby
  readonly #farewells: Farewells
  readonly #warnedAtMs = new Map<string, number>()
  #hasDeposed = false
  #isStopped = false

  constructor(node: ClusterNode, options: RegionOptions) {
    this.#node = node
    this.#options = options
    this.#link = new PrimaryLink(options, options.primary)
    this.#source = new Source(node, this.#warn)
    this.#standby = new Standby(node, options, this.#link, this.#warn)
    this.#source.serve()
    this.#standby.serve()
    this.#farewells = new Farewells(node)
    node.handle('region.probe', async () =>
      options.primary.length > 0
        ? { signOfLife: await this.#link.probe(), farewells: this.#link.farewells.heard }
        : undefined,
    )
  }

  get record(): RegionRecord {
    return readRegion(this.#node.client)
  }

  /** This worker's replicas while this region is a standby. */
  reports(): ReplicaReport[] {
    return this.#standby.reports()
  }

  /** Why this worker's replica of a shard is not following the primary. */
  standbyProblem(shard: number): string | undefined {
    const report = this.record.role === 'standby' ? this.#standby.reportOf(shard) : undefined
    if (report === undefined || (report.lagMs ?? Number.POSITIVE_INFINITY) <= lagMsMax) return undefined
    const state = report.lagMs === undefined ? 'has not caught up with' : `is ${formatDuration(report.lagMs)} behind`
    return `it ${state} the primary; check that the primary runs, and can be reached at region.primary`
  }

  /** Joins the cluster, which is first created with the primary's shards if it is a new standby. */
  async join(signal?: AbortSignal): Promise<void> {
    const mayCreate = this.#options.primary.length > 0 && this.#node.workers.index === 0
    const isSettled = !mayCreate || (await this.#retry(() => this.#tryCreateStandby(), signal))
    await this.#node.join(signal)
    if (!isSettled) await this.#retry(() => this.#createStandby(), signal)
    if (this.#node.workers.index === 0) await this.#retry(() => this.#farewells.retract(), signal)
    const { role, peer } = this.record
    if (role === 'deposed') throw regionErrors.deposed({ successor: peer })
  }

  /** Call this after `node.serve`. */
  start(): void {
    const { role } = this.record
    if (role === 'standby' || role === 'promoting') this.#options.host.router.locator = this.#standby
    // The record may have changed since `join` checked it.
    this.#stopIfDeposed()
    this.#node.onChange(() => {
      this.#stopIfDeposed()
      if (this.#options.host.router.locator === this.#standby) this.#reconcile()
    })
    if (this.record.peer === undefined) return
    const listens = (): boolean => !this.#isStopped && this.#node.workers.index === 0 && this.record.cut === undefined
    const listener = `${this.#node.id}/${this.#node.nodeId}`
    for (const address of this.#options.primary) void this.#link.farewells.listen(address, listener, listens)
    void this.#repeat(roundMs, async () => {
      if (this.#options.host.router.locator === this.#standby) this.#reconcile()
      if (this.record.role === 'standby' && this.#isFirstNode) await this.#standby.runRound()
    })
    void this.#repeat(describeMs, async () => {
      if (!this.#isFirstNode) return
      if (this.record.role === 'standby') await this.#standby.followPrimary()
      else if (this.record.role === 'primary') await this.#depose()
    })
  }

  /** Call this before `node.stop`. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#link.close()
    await Promise.all([this.#standby.stop(), this.#source.stop()])
  }

  get #isFirstNode(): boolean {
    const { client, nodeId, workers } = this.#node
    return workers.index === 0 && client.metadata.all('live').keys().next().value === nodeId
  }

  #reconcile(): void {
    if (this.#isStopped) return
    try {
      this.#standby.reconcile()
      if (this.record.role === 'primary') this.#options.host.router.locator = this.#node
    } catch (error) {
      // The node prepares a new shard at its next tick.
      if (!hasCode(error, 'replication.not_ready')) throw error
    }
  }

  /** Returns false if the coordinator has lost records. The node then waits in its join, where a recovery can reach it. */
  async #tryCreateStandby(): Promise<boolean> {
    try {
      await this.#createStandby()
      return true
    } catch (error) {
      if (error !== this.#node.client.metadata.refusal) throw error
      return false
    }
  }

  async #createStandby(): Promise<void> {
    const { client } = this.#node
    const { metadata } = client
    const { initial, seed } = this.#options
    await metadata.refresh()
    if (metadata.get('shared', regionDocument) !== undefined && metadata.cluster !== undefined) return
    if (seed !== undefined || (metadata.cluster !== undefined && metadata.cluster.seed?.directory !== seedDirectory)) {
      throw regionErrors.not_empty({ cluster: metadata.cluster?.id ?? this.#node.nodeId })
    }
    const primary = await this.#link.describe()
    assertCanFollow(primary, primary.origin)
    if (metadata.get('shared', regionDocument) === undefined) {
      await writeRegion(client, { role: 'standby', origin: primary.origin, peer: primary.cluster })
    }
    await metadata.swap('cluster', 'config', undefined, {
      id: client.newId(),
      size: initial.size,
      replicas: Math.min(initial.replicas, initial.size),
      slots: primary.slots,
      clusterVersion: clusterVersionMax,
      seed: seedOf(primary),
      // A promotion must not change what strong reads cost or assume.
      readLeases: primary.readLeases,
    })
  }

  /** Stops the former primary as soon as it can be reached again. */
  async #depose(): Promise<void> {
    if (this.#hasDeposed || this.#options.primary.length === 0) return
    const request = { cluster: this.record.peer!, successor: this.#node.id }
    this.#hasDeposed = await this.#link.call('region.depose', request).then(
      () => true,
      () => false,
    )
  }

  #stopIfDeposed(): void {
    const { role, peer } = this.record
    if (role === 'deposed') this.#options.onFatal(regionErrors.deposed({ successor: peer }))
  }

  async #retry<Result>(step: () => Promise<Result>, signal: AbortSignal | undefined): Promise<Result> {
    const { clock, joinTimeoutMs } = this.#options
    for (const startedMs = clock.monotonic(); ; await clock.sleep(describeMs)) {
      try {
        return await step()
      } catch (error) {
        const isTransient = (error as { retry?: string }).retry === 'later'
        if (!isTransient || signal?.aborted || clock.monotonic() - startedMs > joinTimeoutMs) throw error
        this.#warn(error)
      }
    }
  }

  async #repeat(intervalMs: number, step: () => Promise<void>): Promise<void> {
    while (!this.#isStopped) {
      await step().catch(this.#warn)
      await this.#options.clock.sleep(intervalMs)
    }
  }

  readonly #warn = (error: unknown): void => {
    const { clock, report, onFatal } = this.#options
    if (error instanceof AssertionError) onFatal(error)
    const { code = 'internal' } = error as { code?: string }
    const isRecent = clock.monotonic() - (this.#warnedAtMs.get(code) ?? Number.NEGATIVE_INFINITY) < warningMs
    if (this.#isStopped || isRecent) return
    this.#warnedAtMs.set(code, clock.monotonic())
    report('warn', `region replication is delayed: ${messageOf(error)}`, { code })
  }
}
