/**
 * A node's identity and its registration with the coordinator. Spec: docs/formats/cluster-v1.md
 *
 * The lease keeps node ids unique and tells placement which nodes are up. Safety does not depend on it: a node whose
 * lease has expired keeps serving. node.json keeps a copy of the records that `orbit cluster recover` cannot derive
 * from replicas.
 *
 * Invariants:
 * 1. A directory belongs to one cluster for good, and its records in node.json never go back.
 * 2. A node registers only a directory identity that is durable.
 * 3. The node uses a cluster version only once node.json has it, and knows every version that it uses.
 * 4. The node has joined only once the coordinator and node.json have `clusterVersionMin` or a later version.
 * 5. Only worker 0 registers and writes node.json. The others follow the coordinator's records.
 */

import { assert, hasCode, Mutex, OrbitError, second } from '@orbitkv/base'
import {
  type ClusterRecord,
  coordinatorErrors,
  isOlder,
  type NodeEndpoint,
  type NodeRecord,
  type SharedRecord,
  versionOfCluster,
} from '@orbitkv/coordination'
import { readStateFile, restoreStateFile, writeStateFile } from '@orbitkv/replication'
import { clusterVersionMax, SlotMap } from '@orbitkv/routing'
import { every } from '@orbitkv/runtime'
import type { Peer } from '@orbitkv/transport'
import { assertCanHold } from './capacity.ts'
import type { ClusterClient } from './client.ts'
import { clusterErrors } from './errors.ts'
import { nextRun } from './health/crashes.ts'
import { NodeView } from './node-view.ts'
import type { NodeOptions } from './options.ts'
import { migrateVersion, raiseVersion } from './version.ts'
import type { Workers } from './workers.ts'

export interface NodeState {
  readonly node: string
  readonly directory: string
  readonly cluster?: ClusterRecord | undefined
  readonly nodes: readonly NodeRecord[]
  readonly shared: readonly (readonly [name: string, record: SharedRecord])[]
}

const renewalsPerLease = 5
/** These blame another process, which may have ended and left only its lease. */
const leaseCodes = ['cluster.duplicate_node', 'cluster.older_node_running']
/** A watch can stall without breaking, so every so many renewals the node lists the changes and restarts it. */
const renewalsPerWatch = 10
/** A node that is opening its replicas says so this often, or four times in `replaceAfterMs`. */
const openingReportMsMax = 5 * second
/** After this many starts that have not come as far as joining, it no longer does. */
const openingStartsMax = 3

export class Membership {
  state: NodeState
  /** Whether the last renewal succeeded. */
  isConnected = false
  /** Set while the node asks for its replicas to be replaced. The next renewal publishes it. */
  isLost = false
  readonly renewalMs: number
  readonly #options: NodeOptions
  readonly #client: ClusterClient
  readonly #workers: Workers
  readonly #onError: (error: unknown) => void
  readonly #path: string
  readonly #versionMax: number
  /** Since when each node has been down, and its `opening` has not changed. */
  readonly #down = new Map<string, { readonly sinceMs: number; readonly opening: number | undefined }>()
  #endpoints: NodeRecord['endpoints']
  #lease: string | undefined
  #run: NodeRecord['run']
  #renewals = 0
  #openingStarts: number | undefined
  #isLeaving = false
  #isSaveQueued = false
  readonly #saves = new Mutex()
  #lastSave: Promise<void> = Promise.resolve()
  /** The cached records that node.json was last compared with. */
  #saved: { cluster?: unknown; nodes?: unknown; shared?: unknown } = {}

  constructor(options: NodeOptions, client: ClusterClient, workers: Workers, onError: (error: unknown) => void) {
    this.#options = options
    this.#client = client
    this.#workers = workers
    this.#onError = onError
    this.#path = `${options.path}/node.json`
    this.#versionMax = options.clusterVersionMax ?? clusterVersionMax
    this.#endpoints = { peer: options.listen }
    this.renewalMs = options.electionTimeoutMs / 2
    this.state = this.#load()
    options.host.router.clusterVersion = versionOfCluster(this.state.cluster)
  }

  /** Reads node.json, and from then on refuses records that contradict it. */
  #load(): NodeState {
    const { nodeId: node, path, storage } = this.#options
    const state = readStateFile<NodeState>(storage.disk, this.#path, this.#versionMax) ?? {
      node,
      directory: this.#client.newId(),
      nodes: [],
      shared: [],
    }
    if (state.node !== node) throw clusterErrors.wrong_node({ path, node, found: state.node })
    const { cluster, nodes, shared } = state
    this.#bindTo(cluster?.id)
    this.#client.metadata.neverGoBack([
      ...(cluster ? [['cluster/config', cluster] as const] : []),
      ...nodes.map((record) => [`nodes/${record.id}`, record] as const),
      ...shared.map(([name, record]) => [`shared/${name}`, record] as const),
    ])
    return state
  }

  /** The newest records that this node has seen, whether or not it could save them. */
  get known(): NodeState {
    return this.state.cluster === undefined ? this.state : this.#withRecords()
  }

  get lease(): string | undefined {
    return this.#lease
  }

  /** How many processes in a row crashed before this one. Only worker 0 knows. */
  get crashes(): number {
    return this.#run?.crashes ?? 0
  }

  /** The other nodes, live ones first. Within each group, ids start after this node's and wrap around. */
  neighbours(): Peer[] {
    const { node: self, cluster, nodes } = this.known
    const rank = ({ id }: NodeRecord): number => 2 * Number(!this.#client.isLive(id)) + Number(id < self)
    return nodes
      .filter(({ id, state, lost }) => id !== self && state !== 'removed' && !lost)
      .sort((a, b) => rank(a) - rank(b))
      .map(({ id, endpoints: { peer } }) => ({ cluster: cluster?.id, node: id, host: peer.host, port: peer.port }))
  }

  #withRecords(): NodeState {
    const { metadata } = this.#client
    const { cluster } = metadata
    if (cluster === undefined) return this.state
    return { ...this.state, cluster, nodes: [...metadata.all('nodes').values()], shared: [...metadata.all('shared')] }
  }

  /** This node's record as it should be, given the stored one. */
  record(stored: NodeRecord | undefined): NodeRecord {
    const { nodeId: id, zone, serviceShards } = this.#options
    const { directory } = this.state
    const own = { id, directory, zone, lost: this.isLost, run: this.#run, endpoints: this.#endpoints, serviceShards }
    const { opening: _, ...kept } = stored ?? { state: 'active' as const }
    if (stored?.directory === directory) return { ...kept, ...own }
    return { ...kept, ...own, state: 'active', sequence: (stored?.sequence ?? 0) + 1 }
  }

  /**
   * Runs `open`, and meanwhile publishes the progress of all workers, so that the other nodes do not replace this one. A
   * node that hangs, or that keeps crashing before it joins, is still replaced.
   */
  async whileOpening<Result>(open: () => Promise<Result>): Promise<Result> {
    if (!this.#isRegistrar || this.state.cluster === undefined) return open()
    const { clock, replaceAfterMs } = this.#options
    let publishing: Promise<void> | undefined
    const timer = every(clock, Math.min(openingReportMsMax, Math.ceil(replaceAfterMs / 4)), () => {
      publishing ??= this.#publishOpening()
        .catch(this.#onError)
        .finally(() => {
          publishing = undefined
        })
    })
    try {
      return await open()
    } finally {
      timer.cancel()
      await publishing
    }
  }

  async #publishOpening(): Promise<void> {
    const { metadata } = this.#client
    const { node, directory } = this.state
    const progress = this.#workers.state.addOpeningProgress(0)
    if (progress === 0) return
    await metadata.refresh()
    const stored = metadata.get('nodes', node)
    if (stored?.directory !== directory || stored.lost || stored.opening?.progress === progress) return
    this.#openingStarts ??= (stored.opening?.starts ?? 0) + 1
    const starts = this.#openingStarts
    if (starts <= openingStartsMax)
      await metadata.swap('nodes', node, stored, { ...stored, opening: { starts, progress } })
  }

  /**
   * Creates or joins the cluster. Retries while the coordinator is down or a stopped node's lease has yet to expire. Worker 0
   * runs `checkDirectory` before it lets the others join.
   */
  async join(
    endpoints: NodeRecord['endpoints'],
    signal: AbortSignal | undefined,
    checkDirectory: () => Promise<void>,
  ): Promise<void> {
    const { clock, joinTimeoutMs } = this.#options
    if (!this.#isRegistrar) await this.#workers.untilJoined(signal)
    const startedMs = clock.monotonic()
    let refusals = 0
    this.#endpoints = endpoints
    for (;;) {
      try {
        return await (this.#isRegistrar ? this.#tryJoin(checkDirectory) : this.#tryFollow())
      } catch (error) {
        if (leaseCodes.some((code) => hasCode(error, code)) && ++refusals > renewalsPerLease + 3) throw error
        const isTransient = error instanceof OrbitError && error.retry === 'later'
        if (!isTransient || signal?.aborted || clock.monotonic() - startedMs > joinTimeoutMs) throw error
        this.#onError(error)
        await clock.sleep(this.renewalMs)
      }
    }
  }

  /** The next renewal publishes the endpoints if this attempt fails. */
  advertise(endpoints: Readonly<Record<string, NodeEndpoint>>): Promise<void> {
    assert(this.#isRegistrar, 'only worker 0 registers')
    this.#endpoints = { ...this.#endpoints, ...endpoints }
    return this.#register()
  }

  /** Call this every `renewalMs`, and never while an earlier call is running. */
  async renew(): Promise<void> {
    const { metadata, peers } = this.#client
    const { coordinator } = this.#options
    for (const { lease } of peers.busyPeers) if (lease) coordinator.renew(lease).catch(this.#onError)
    try {
      if (this.#lease !== undefined && !(await coordinator.renew(this.#lease))) this.#lease = undefined
      const isShared = coordinator instanceof NodeView && coordinator.isShared
      const isWatchDue = ++this.#renewals % renewalsPerWatch === 0 && !isShared
      const hasLostLease = this.#isRegistrar && this.#lease === undefined
      if (!metadata.isWatching || isWatchDue || hasLostLease) await metadata.watch()
      if (this.#isLeaving) return
      if (this.#isRegistrar) await this.#renewRegistration()
      this.isConnected = true
    } catch (error) {
      this.isConnected = false
      this.#down.clear()
      throw error
    }
  }

  async #renewRegistration(): Promise<void> {
    if (this.#lease === undefined || !this.#client.isLive(this.state.node)) await this.#claimId()
    await this.#register()
    await this.#markLostNodes()
    if (this.#isWriter) this.#reportVersion(await raiseVersion(this.#client.metadata))
    if (this.#client.metadata.all('nodes') !== this.#saved.nodes) this.#saveInBackground()
  }

  /** Call at every tick. */
  followVersion(): void {
    if (!this.#isRegistrar) this.#options.host.router.clusterVersion = this.#workers.state.clusterVersion
  }

  /**
   * Call this when records change. Node records are saved at the next renewal instead, because saving after each of
   * them would cost time quadratic in the number of nodes.
   */
  noteChange(): void {
    const { metadata } = this.#client
    if (metadata.cluster !== this.#saved.cluster || metadata.all('shared') !== this.#saved.shared)
      this.#saveInBackground()
  }

  #saveInBackground(): void {
    if (this.#isRegistrar && !this.#isSaveQueued) this.#save().catch(this.#onError)
  }

  /** Brings node.json up to date with the coordinator's records. */
  #save(): Promise<void> {
    const { metadata } = this.#client
    const { router } = this.#options.host
    const write = async (): Promise<void> => {
      this.#isSaveQueued = false
      const records = { cluster: metadata.cluster, nodes: metadata.all('nodes'), shared: metadata.all('shared') }
      const state = this.#withRecords()
      assertSuccessor(state, this.state)
      if (this.#isLeaving) return
      // The file takes the cluster's version, so that a release which cannot read the stores refuses to start.
      const version = versionOfCluster(state.cluster)
      if (JSON.stringify(state) !== JSON.stringify(this.state))
        await writeStateFile(this.#options.storage.disk, this.#path, state, version)
      this.state = state
      this.#saved = records
      router.clusterVersion = Math.min(this.#versionMax, version)
      if (this.#workers.state.clusterVersion > 0) this.#workers.state.clusterVersion = router.clusterVersion
    }
    this.#isSaveQueued = true
    this.#lastSave = this.#saves.run(write)
    return this.#lastSave
  }

  /** Puts node.json back, without which the node would start as a new one. */
  restoreState(): Promise<void> {
    return restoreStateFile(this.#options, this.#path, this.#saves, () =>
      this.#isRegistrar && this.state.cluster ? [this.state, versionOfCluster(this.state.cluster)] : undefined,
    ).catch(this.#onError)
  }

  /** A stop that is not clean counts as a crash. */
  async leave({ isClean }: { readonly isClean: boolean }): Promise<void> {
    const lease = this.#lease
    this.#isLeaving = true
    this.#lease = undefined
    if (isClean) this.#run = undefined
    if (lease === undefined) return
    // The lease is revoked even if this write fails, since a coordinator that refuses writes still revokes leases.
    if (isClean) await this.#register().catch(this.#onError)
    await this.#options.coordinator.revoke(lease)
  }

  /** Resolves once node.json is no longer being written. */
  async close(): Promise<void> {
    await this.#lastSave
  }

  async #tryJoin(checkDirectory: () => Promise<void>): Promise<void> {
    const { seed, path } = this.#options
    const { metadata } = this.#client
    await metadata.watch()
    this.#checkResources()
    if (metadata.cluster === undefined) await this.#createCluster()
    const { config } = this.#client
    if (seed !== undefined && config.seed?.directory !== this.state.directory) throw clusterErrors.cannot_seed({ path })
    this.#bindTo(config.id)
    this.#options.checkJoin?.()
    await this.#claimId()
    this.#reportVersion(await migrateVersion(metadata))
    await this.#save()
    await checkDirectory()
    this.#run ??= nextRun(metadata.get('nodes', this.state.node)?.run, this.#options.clock.now())
    await this.#register()
    // If this is the last node to be upgraded, it raises the version without waiting for a renewal.
    this.#reportVersion(await raiseVersion(metadata))
    await this.#save()
    this.#workers.state.clusterVersion = this.#options.host.router.clusterVersion
    this.isConnected = true
  }

  /** Only the first nodes of a cluster are checked. A later one may be one of many, and one with data must always start. */
  #checkResources(): void {
    const { resources, initial } = this.#options
    const { metadata } = this.#client
    const { cluster } = metadata
    const shape = cluster === undefined ? initial : { ...cluster, shards: cluster.slots.ranges.length }
    const isFounder = this.state.cluster === undefined && metadata.all('nodes').size < shape.size
    if (resources !== undefined && isFounder) assertCanHold(resources, shape)
  }

  async #tryFollow(): Promise<void> {
    this.state = this.#load()
    await this.#client.metadata.watch()
    this.followVersion()
    this.isConnected = true
  }

  async #createCluster(): Promise<void> {
    const { peers, initial, seed, storage } = this.#options
    const asked = peers.map((peer) => this.#client.peers.call<NodeState>(peer, 'describe').catch(() => undefined))
    const existing = (await Promise.all(asked)).find((state) => state?.cluster !== undefined)?.cluster
    if (existing !== undefined) {
      // A peer may have created the cluster since this node read the coordinator.
      await this.#client.metadata.refresh()
      if (this.#client.metadata.cluster !== undefined) return
      throw coordinatorErrors.state_lost({ cluster: existing.id })
    }
    try {
      await this.#options.checkCreation?.()
    } catch (error) {
      // What the check has found may be the work of a cluster that another node has created meanwhile.
      await this.#client.metadata.refresh()
      if (this.#client.metadata.cluster === undefined) throw error
      return
    }
    // The cluster record may name this directory as its seed, so its identity must be durable first.
    await writeStateFile(storage.disk, this.#path, this.state)
    await this.#client.metadata.swap('cluster', 'config', undefined, {
      id: this.#client.newId(),
      size: initial.size,
      replicas: Math.min(initial.replicas, initial.size),
      slots: (seed?.slots ?? SlotMap.even(initial.shards)).toJSON(),
      clusterVersion: this.#versionMax,
      seed: seed && { directory: this.state.directory, shards: seed.shards },
      readLeases: true,
    })
  }

  #bindTo(cluster: string | undefined): void {
    this.#client.metadata.clusterId = cluster
    this.#client.peers.name = { cluster, node: this.#options.nodeId }
  }

  async #claimId(): Promise<void> {
    const { node, directory } = this.state
    const { metadata } = this.#client
    const version = versionOfCluster(metadata.cluster)
    if (version > this.#versionMax) throw clusterErrors.node_too_old({ version, known: this.#versionMax })
    const address = `${this.#endpoints.peer.host}:${this.#endpoints.peer.port}`
    const holder = metadata.get('live', node)
    // If the holder has this process's address, it can only be an earlier process of this node.
    if (holder !== undefined && holder.address !== address) {
      throw clusterErrors.duplicate_node({ node, address: holder.address })
    }
    const lease = await this.#options.coordinator.grant(renewalsPerLease * this.renewalMs)
    const live = { directory, address, clusterVersionMax: this.#versionMax }
    if ((await metadata.swap('live', node, holder, live, lease)) === undefined) {
      throw coordinatorErrors.contended({ key: `live/${node}`, attempts: 1 })
    }
    this.#lease = lease
  }

  async #register(): Promise<void> {
    const { metadata } = this.#client
    const { node, directory } = this.state
    const holder = metadata.get('live', node)
    if (holder !== undefined && holder.directory !== directory) {
      throw clusterErrors.duplicate_node({ node, address: holder.address })
    }
    assert(this.state.cluster !== undefined, 'node.json is saved before the node registers')
    const stored = metadata.get('nodes', node)
    const record = this.record(stored)
    if (record.state === 'removed') throw clusterErrors.node_removed({ node })
    if (JSON.stringify(record) !== JSON.stringify(stored))
      await metadata.update('nodes', node, (now) => this.record(now))
  }

  get #isRegistrar(): boolean {
    return this.#workers.index === 0
  }

  /**
   * Whether this node makes the cluster-wide changes. Any node could, but each losing swap would cost the coordinator a
   * listing, so only the live node with the lowest id tries.
   */
  get #isWriter(): boolean {
    const [first] = this.#client.metadata.all('live').keys()
    return first === this.state.node
  }

  #reportVersion(version: number | undefined): void {
    if (version !== undefined) this.#options.report('info', "raised the cluster's version", { version })
  }

  async #markLostNodes(): Promise<void> {
    const { clock, replaceAfterMs, report } = this.#options
    const { metadata } = this.#client
    const live = metadata.all('live')
    const overdue: NodeRecord[] = []
    for (const [id, node] of metadata.all('nodes')) {
      const down = this.#down.get(id)
      const sinceMs = down !== undefined && down.opening === node.opening?.progress ? down.sinceMs : clock.monotonic()
      if (node.lost || node.state === 'removed' || live.has(id)) this.#down.delete(id)
      else if (clock.monotonic() - sinceMs < replaceAfterMs)
        this.#down.set(id, { sinceMs, opening: node.opening?.progress })
      else if (this.#isWriter) overdue.push(node)
    }
    // The nodes are marked together, so that replicas do not start to move under each intermediate plan.
    await Promise.all(
      overdue.map(async (node) => {
        if (await metadata.swap('nodes', node.id, node, { ...node, lost: true }))
          report('warn', 'node is lost; its replicas will be replaced', { node: node.id })
      }),
    )
  }
}

function assertSuccessor(next: NodeState, saved: NodeState): void {
  assert(saved.cluster === undefined || next.cluster?.id === saved.cluster.id, 'a directory stays in its cluster')
  assert(!isOlder('cluster', next.cluster, saved.cluster), 'the cluster record never goes back')
  const nodes = new Map(next.nodes.map((record) => [record.id, record]))
  for (const record of saved.nodes)
    assert(!isOlder('nodes', nodes.get(record.id), record), 'a node record never goes back')
  const shared = new Map(next.shared)
  for (const [name, record] of saved.shared)
    assert(!isOlder('shared', shared.get(name), record), 'a document never goes back')
}
