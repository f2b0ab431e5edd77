/**
 * One worker of a cluster node: wires membership and a supervisor for each of its shards to the peer transport, and
 * locates shards for the router.
 */

import { AssertionError, assert, hasCode } from '@orbitkv/base'
import type { NodeEndpoint } from '@orbitkv/coordination'
import {
  dormantTicks,
  electionTicks,
  type HeartbeatRequest,
  Heartbeats,
  heartbeatMethod,
  nodeOf,
  type Replica,
  type ReplicaContext,
  replicaMethods,
  replicationErrors,
} from '@orbitkv/replication'
import { type Call, type Endpoint, type Locator, routingErrors, SlotMap } from '@orbitkv/routing'
import { type Connection, every, type Timer } from '@orbitkv/runtime'
import { loadAndRun, readOwnership } from '@orbitkv/shard'
import { serveCopies } from './admin/copies.ts'
import { serveTimeReset } from './admin/reset-time.ts'
import { serveVerification } from './admin/verify.ts'
import { BusySignal } from './busy-signal.ts'
import { quotaSharesOf } from './capacity.ts'
import { ClusterClient, isNamedIn, shardOfKey, voterNodes } from './client.ts'
import { conditionMethod, mergeConditions, type NodeCondition, replicaConditions } from './condition.ts'
import { mergeDescriptions, type NodeDescription } from './description.ts'
import { DirectoryCounter } from './directory-counter.ts'
import { waitFor } from './election.ts'
import { GuardedClock } from './guarded-clock.ts'
import { NodeHealth } from './health/node-health.ts'
import { PeerWatch } from './health/peer-watch.ts'
import type { NodeProblem } from './health/problems.ts'
import { LeaderBalancer } from './leader-balance.ts'
import { Membership } from './membership.ts'
import { NodeView, type NodeViewOptions, serveNodeView } from './node-view.ts'
import type { NodeOptions } from './options.ts'
import { Reach } from './reach.ts'
import { RelayedCoordinator } from './relay.ts'
import { SharedDocuments } from './shared.ts'
import { type CopyHeadRequest, copyHeadMethod } from './split/copy.ts'
import { measure } from './split/plan.ts'
import { type SourceRequest, sourceMethod } from './split/source.ts'
import { Splitter } from './split/splitter.ts'
import { StepLimit } from './step-limit.ts'
import { Supervisor } from './supervisor.ts'
import { type Topology, topologyOf } from './topology.ts'
import { Warnings } from './warnings.ts'
import type { ReplicaState } from './worker-state.ts'
import { NodeThrottle, Workers } from './workers.ts'

const fatalCodes = ['cluster.node_removed', 'cluster.duplicate_node', 'cluster.node_too_old']

export class ClusterNode implements Locator {
  readonly nodeId: string
  readonly advertisedHost: string
  readonly client: ClusterClient
  readonly shared: SharedDocuments
  readonly reach: Reach
  readonly health: NodeHealth
  readonly workers: Workers
  /** Like `describe` and `condition`, but for the whole node. Both fail if a worker does not answer. */
  readonly describeNode: () => Promise<NodeDescription>
  readonly nodeCondition: () => Promise<NodeCondition>
  /** The cluster's time. */
  readonly storeClock: GuardedClock
  /** Runs when the node stops, as the last step in which it can answer calls. It must not reject. */
  beforeDisconnect?: () => Promise<void>
  readonly #options: NodeOptions
  readonly #coordinator: RelayedCoordinator
  readonly #busy: BusySignal
  readonly #heartbeats: Heartbeats
  readonly #watch: PeerWatch
  readonly #membership: Membership
  readonly #counter: DirectoryCounter
  readonly #balancer: LeaderBalancer
  readonly #throttle: NodeThrottle
  readonly #tickMs: number
  readonly #supervisors = new Map<number, Supervisor>()
  readonly #stepLimit = new StepLimit()
  readonly #warnings: Warnings
  /** The shards whose records have changed since the last tick. */
  readonly #changedShards = new Set<number>()
  /** The plan as of the last tick. Undefined if any record may have changed since. */
  #supervisedPlan: ClusterClient['plan'] | undefined
  #quotaShares = new Map<number, number>()
  #slots: SlotMap | undefined
  #ticks = 0
  #rotation = 0
  #timer: Timer | undefined
  /** Cached until the next tick or change of records, because lanes ask for it often and it lists every shard. */
  #topology: Topology | undefined
  #restoring: Promise<void> | undefined
  #isRenewing = false
  #isStopped = false

  constructor(given: NodeOptions) {
    const patienceMs = given.electionTimeoutMs / 2
    this.#coordinator = new RelayedCoordinator({
      direct: given.coordinator,
      clock: given.clock,
      peers: () => this.client.peers,
      candidates: () => this.#membership.neighbours().filter(({ node }) => this.#watch.answers(node!)),
      patienceMs,
      report: given.report,
    })
    const view: NodeViewOptions = {
      direct: this.#coordinator,
      clock: given.clock,
      callFirstWorker: (method, body) => this.client.peers.call(this.workers.peer(0), method, body),
      patienceMs,
    }
    const options = { ...given, coordinator: given.worker?.index ? new NodeView(view) : this.#coordinator }
    this.nodeId = options.nodeId
    this.advertisedHost = options.advertisedHost
    this.client = new ClusterClient(options)
    this.shared = new SharedDocuments(this.client.metadata)
    this.#options = options
    this.#warnings = new Warnings(options.report)
    this.workers = new Workers(options, this.client.peers)
    this.#membership = new Membership(options, this.client, this.workers, (error) => this.#warn(error))
    this.#counter = new DirectoryCounter(options, {
      coordinator: given.coordinator,
      metadata: this.client.metadata,
      workers: this.workers,
      replicas: this.#supervisors,
      open: (shard) => this.#supervisor(shard).open(),
      directory: () => this.#membership.state.directory,
      onError: (error) => this.#warn(error),
    })
    this.#balancer = new LeaderBalancer(this.client, options, this.workers)
    this.#throttle = new NodeThrottle(options.clock, options.moveBytesPerSecond, this.workers.state)
    this.#tickMs = options.electionTimeoutMs / electionTicks
    this.storeClock = options.storeClock ?? new GuardedClock(options.clock)
    this.#busy = new BusySignal({
      clock: options.clock,
      tickMs: this.#tickMs,
      peers: this.client.peers,
      lease: () => this.#membership.lease,
    })
    options.host.onBusy = (remainingMs) => this.#busy.report(remainingMs)
    this.#heartbeats = new Heartbeats({
      workerOf: (node, shard) => this.client.workerOf(node, shard),
      call: (node, shard, request) => this.client.callShard(node, shard, heartbeatMethod, request),
      replica: (shard) => this.replica(shard),
      newId: () => this.client.newId().slice(0, 16),
    })
    this.#watch = new PeerWatch({
      peers: this.client.peers,
      clock: options.clock,
      storeClock: this.storeClock,
      tickMs: this.#tickMs,
      candidates: () => this.#membership.neighbours(),
      partners: () => this.health.partners(),
      unreachable: () => (this.#ticks === 0 ? undefined : this.reach.lastUnreachable),
      vitals: () => this.health.vitals,
    })
    this.reach = new Reach({
      node: this.nodeId,
      client: this.client,
      watch: this.#watch,
      leaderOf: (shard) => this.#leaderOf(shard),
      hasLeader: (shard) => this.replicaState(shard).hasLeader,
      isHosted: (shard) => this.replicaState(shard).isHosted,
    })
    this.health = new NodeHealth(options, {
      client: this.client,
      workers: this.workers,
      watch: this.#watch,
      storeClock: this.storeClock,
      replicas: this.#supervisors,
      reach: this.reach,
      outdated: () =>
        this.client.metadata.refusal ??
        Array.from(this.#supervisors.values(), ({ lostElection }) => lostElection).find(Boolean),
      crashes: () => this.#membership.crashes,
    })
    const descriptions = this.workers.gather<void, NodeDescription>('describe', () => this.describe())
    const conditions = this.workers.gather<void, NodeCondition>(conditionMethod, () =>
      this.#conditionWith(this.health.findings().map(({ kind, text }) => ({ kind, text }))),
    )
    this.describeNode = () => descriptions().then(mergeDescriptions)
    this.nodeCondition = () => conditions().then(mergeConditions)
    serveNodeView(this.client.metadata, this.client.peers, view)
    this.#serveMethods()
  }

  #serveMethods(): void {
    const { host } = this.#options
    const { workers } = this
    const shardOf = ([shard]: readonly [number, ...unknown[]]): number => shard
    this.#coordinator.serve()
    this.handle('describe', this.describeNode)
    this.handle(conditionMethod, this.nodeCondition)
    this.handle(heartbeatMethod, (request: HeartbeatRequest) => this.#heartbeats.receive(request))
    for (const method of replicaMethods.filter((name) => name !== 'lead' && name !== 'salvage')) {
      workers.handleShard(method, shardOf, ([shard, ...parameters]) => {
        const replica = this.replica(shard)
        return Reflect.apply(replica[method], replica, parameters)
      })
    }
    workers.handleShard<[number, string]>('lead', shardOf, async ([shard, election]) => {
      await this.#checkClock(shard)
      return this.replica(shard).lead(election)
    })
    serveCopies({
      ...this.#options,
      client: this.client,
      workers,
      supervisors: this.#supervisors,
      supervise: (shard) => this.#supervisor(shard),
    })
    workers.handleShard<Call>(
      'call',
      ({ shard }) => shard,
      (call) => {
        if (this.#ticks === 0) throw routingErrors.not_leader({ shard: call.shard })
        return host.call(call)
      },
    )
    workers.handleShard('load', Number, (id: number) => {
      const shard = host.shard(id)
      if (shard?.role !== 'leader') throw routingErrors.not_leader({ shard: id })
      return loadAndRun(shard, () => measure(shard))
    })
    workers.handleShard<CopyHeadRequest>(
      copyHeadMethod,
      ({ child }) => child,
      (request) => this.#supervisors.get(request.child)?.copy.head(request),
    )
    workers.handleShard<SourceRequest>(
      sourceMethod,
      ([shard]) => shard,
      ([shard, method, copy]) => {
        const supervisor = this.#supervisors.get(shard)
        if (supervisor === undefined) throw replicationErrors.not_ready({ shard })
        return supervisor.source[method](copy!)
      },
    )
    serveTimeReset(workers, this.#options, this.storeClock)
    serveVerification(workers, this.client, (shard) => this.replica(shard))
  }

  get id(): string {
    return this.client.config.id
  }

  get slots(): SlotMap {
    const { slots } = this.client.config
    if (this.#slots?.version !== slots.version) this.#slots = new SlotMap(slots)
    return this.#slots
  }

  /** This worker's replicas that are open and healthy, by shard. */
  get replicas(): Map<number, Replica> {
    const open = [...this.#supervisors.values()].filter(({ replica }) => replica.isHealthy)
    return new Map(open.map(({ shard, replica }) => [shard, replica]))
  }

  /** Opens the local replicas and registers with the coordinator. Call `stop` even if it fails. */
  async join(signal?: AbortSignal): Promise<void> {
    const { storage, path, host } = this.#options
    // Stores read the clock as they open.
    await this.#watch.probe()
    const names = storage.disk.exists(`${path}/replicas`) ? storage.disk.list(`${path}/replicas`) : []
    const shards = names.filter((name) => /^\d+$/.test(name)).map(Number)
    const endpoints = await this.#membership.whileOpening(async () => {
      for (const shard of shards) if (this.workers.owns(shard)) await this.#supervisor(shard).open()
      return this.workers.listen(signal)
    })
    await this.#membership.join(endpoints, signal, () => this.#counter.start())
    this.client.metadata.onChange((keys) => {
      this.#membership.noteChange()
      this.#topology = undefined
      if (keys === undefined) this.#supervisedPlan = undefined
      for (const shard of keys?.map(shardOfKey) ?? []) if (shard !== undefined) this.#changedShards.add(shard)
    })
    host.router.locator = this
  }

  /** Starts to replicate and to answer calls. Every service must be registered with the host by now. */
  serve(): void {
    this.#timer = every(this.#options.clock, this.#tickMs, () => this.#tick())
    this.#tick()
  }

  /** Called from work that blocks the event loop. The worker keeps its shards meanwhile, for at most `limitMs`. */
  reportProgress(limitMs: number): void {
    if (this.#ticks === 0) this.workers.state.addOpeningProgress(1)
    this.#busy.reportProgress(limitMs)
  }

  /** Hands leadership to other nodes. The node goes on following and forwarding until `stop`. */
  async leave(deadlineMs: number): Promise<void> {
    const { clock } = this.#options
    const steps = [
      this.#membership.leave({ isClean: true }),
      this.#counter.raise(),
      ...Array.from(this.#supervisors.values(), (one) => one.handOver()),
    ]
    await waitFor(clock, steps, deadlineMs)
    // The other nodes need time to learn of the new leaders, so that no call is in flight when connections close.
    await clock.sleep(2 * this.#tickMs)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    // If the lease cannot be revoked, it expires by itself.
    await this.#membership.leave({ isClean: false }).catch(() => {})
    await this.beforeDisconnect?.()
    await this.client.close()
    await this.health.close()
    await (this.#restoring ?? this.#restoreStateFiles())
    await this.#counter.close()
    await this.#membership.close().catch(() => {})
    await Promise.all(Array.from(this.#supervisors.values(), (supervisor) => supervisor.close()))
  }

  locate(shard: number, replica: 'leader' | 'any'): Endpoint | undefined {
    const { host } = this.#options
    const local = host.shard(shard)
    if (local !== undefined && (local.role === 'leader' || replica === 'any')) return host
    const node = replica === 'leader' ? this.#leaderOf(shard) : this.#anyReplicaOf(shard)
    return node === undefined ? undefined : this.client.endpoint(node, shard)
  }

  topology(): Topology {
    this.#topology ??= topologyOf(this.client, this.nodeId, (shard) => this.#leaderOf(shard))
    return this.#topology
  }

  /** Shards that have no known leader, or whose leader this node does not hear. */
  leaderlessShards(): number[] {
    return this.reach.unreachableShards()
  }

  /** The state of this node's replica of a shard, whichever worker runs it. */
  replicaState(shard: number): ReplicaState {
    if (!this.workers.owns(shard)) return this.workers.state.replica(shard)
    const replica = this.#supervisors.get(shard)?.replica
    const isHealthy = replica?.isHealthy === true
    return {
      isHealthy,
      isHosted: this.#options.host.shard(shard) !== undefined,
      hasLeader: isHealthy && replica.epoch > 0 ? replica.activeLeader !== undefined : undefined,
    }
  }

  /** The problems of the node, and the replicas of this worker. */
  condition(): NodeCondition {
    return this.#conditionWith(this.health.verdict.problems)
  }

  /** Why the node should get no traffic. Undefined while it is ready. */
  notReady(): string | undefined {
    return this.health.notReady()
  }

  /** Describes this worker only; `describeNode` covers all workers. */
  describe(): NodeDescription {
    const { known: state, isConnected } = this.#membership
    const supervisors = [...this.#supervisors.values()]
    const open = supervisors.filter(({ replica }) => replica.isOpen)
    const owned = Array.from(this.replicas, ([shard, { store }]) => [shard, readOwnership(store.owner)] as const)
    return {
      ...state,
      record: this.#membership.record(state.nodes.find(({ id }) => id === this.nodeId)),
      replicas: new Map(open.map(({ shard, replica }) => [shard, replica.status()])),
      ownership: new Map(owned.flatMap(([shard, ownership]) => (ownership ? [[shard, ownership]] : []))),
      elections: supervisors.reduce((sum, { elections }) => sum + elections, 0),
      hasCoordinator: isConnected && !this.#coordinator.isRelayed,
    }
  }

  /** Throws `replication.not_ready`. */
  replica(shard: number): Replica {
    const supervisor = this.#supervisors.get(shard)
    if (supervisor === undefined || this.#ticks === 0) throw replicationErrors.not_ready({ shard })
    return supervisor.replica
  }

  /** This worker's replica of a shard, if it is healthy and an established leader. */
  leadingReplica(shard: number): Replica | undefined {
    const replica = this.#supervisors.get(shard)?.replica
    return replica?.leader?.isEstablished && replica.isHealthy ? replica : undefined
  }

  /** Publishes the ports of this node's listeners, by name, under its advertised host. For worker 0. */
  async advertise(listeners: Readonly<Record<string, NodeEndpoint>>): Promise<void> {
    const endpoints = Object.entries(listeners).map(([name, { port, urls }]) => [
      name,
      { host: this.advertisedHost, port, ...(urls && { urls }) },
    ])
    await this.#membership.advertise(Object.fromEntries(endpoints)).catch((error: unknown) => this.#warn(error))
  }

  /** Runs when the coordinator's records may have changed. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    return this.client.metadata.onChange(listener)
  }

  handle<Body>(method: string, handler: (body: Body) => unknown): void {
    this.client.peers.handle(method, handler)
  }

  callNode<Result>(node: string, method: string, body?: unknown): Promise<Result> {
    return this.client.call(node, method, body)
  }

  onStream(name: string, handler: (connection: Connection) => void): void {
    this.client.peers.onStream(name, handler)
  }

  async openStream(node: string, name: string, worker = 0): Promise<Connection> {
    const peer = node === this.nodeId ? this.workers.peer(worker) : this.client.peer(node, worker)
    return this.client.peers.openStream(peer, name)
  }

  /** A quota is left out: all replicas reach it together, and it must not hold up a transfer, a split or an upgrade. */
  #conditionWith(found: readonly NodeProblem[]): NodeCondition {
    const problems = found.filter(({ kind }) => kind !== 'quota')
    const replicas = replicaConditions(this.#supervisors.values(), this.#options, this.storeClock)
    const quota = found.filter(({ kind }) => kind === 'quota').map(({ text }) => text)
    return {
      problems,
      // The node's own warnings are renewed only at intervals, and a status must not show the loss late.
      warnings: [...quota, this.#options.warnings?.() ?? []].flat(),
      replicas,
      hasBackups: this.#options.backups !== undefined,
      lacksUsers: this.#options.lacksUsers?.(),
      replicasWanted: this.#options.replicasWanted,
    }
  }

  /** A local replica knows its leader even when the coordinator is out of reach. */
  #leaderOf(shard: number): string | undefined {
    const record = this.client.metadata.get('shards', shard)
    const replica = this.#supervisors.get(shard)?.replica
    if (record === undefined || record.forming) return undefined
    const isRecordNewer = record.leader !== undefined && record.epoch > (replica?.epoch ?? 0)
    const leader = isRecordNewer ? record.leader : (replica?.activeLeader ?? record.leader)
    return leader && nodeOf(leader)
  }

  #anyReplicaOf(shard: number): string | undefined {
    if (this.replicaState(shard).isHosted) return this.nodeId
    const nodes = this.client.metadata.get('shards', shard)?.members.map(nodeOf) ?? []
    const live = nodes.filter((node) => this.client.isLive(node))
    return live[this.#rotation++ % live.length]
  }

  #tick(): void {
    const wasBusy = this.#busy.hasAnnounced
    this.#busy.tick()
    this.#warnings.tick()
    if (++this.#ticks % (electionTicks / 2) === 0) void this.#renew()
    if (this.#ticks % (2 * electionTicks) === 0) this.#restoring ??= this.#restoreStateFiles()
    this.#balancer.tick().catch((error: unknown) => this.#warn(error))
    this.#topology = undefined
    if (this.client.plan !== this.#supervisedPlan)
      this.#quotaShares = quotaSharesOf(this.client.plan, this.#options.initial)
    const awake = this.#awakeSupervisors()
    this.#membership.followVersion()
    this.#throttle.charge(0)
    this.health.tick(wasBusy, awake.length === 0)
    this.#membership.isLost = this.health.isLost
    this.#stepLimit.tick()
    for (const supervisor of awake) {
      const { shard } = supervisor
      supervisor.tick()
      supervisor.shareQuota(this.#quotaShares.get(shard) ?? 1)
      this.workers.state.setReplica(shard, this.replicaState(shard))
    }
    this.#heartbeats.tick()
    this.#watch.tick()
    this.reach.tick()
  }

  /** The supervisors that need this tick. Those of dormant shards all tick together, so that they share heartbeats. */
  #awakeSupervisors(): Supervisor[] {
    const { plan, config } = this.client
    const isSettled = plan === this.#supervisedPlan && this.#changedShards.size === 0 && config.split === undefined
    const maySkip = isSettled && this.#ticks % dormantTicks !== 0 && this.health.verdict.standing === 'sound'
    this.#addSupervisors()
    return [...this.#supervisors.values()].filter((supervisor) => !(maySkip && supervisor.skipTick()))
  }

  /**
   * Refuses to lead until a peer has checked the clock, since a leader sets the shard's time. A sole voter is exempt.
   * Any other shard needs a peer to answer anyway.
   */
  async #checkClock(shard: number): Promise<void> {
    if (this.storeClock.state !== 'checked') await this.#watch.probe()
    const isOnlyVoter = voterNodes(this.replica(shard).status().fence).length === 1
    if (this.storeClock.state === 'unchecked' && !isOnlyVoter) throw replicationErrors.not_ready({ shard })
  }

  /** Creates supervisors only for this node's shards, so that a tick does not cost more in a larger cluster. */
  #addSupervisors(): void {
    const { plan, config, metadata } = this.client
    const { seed } = this.#options
    // Until enough nodes have joined, the plan puts every shard on the first few, so it is not acted on.
    const isComplete = config.seed !== undefined || metadata.all('nodes').size >= config.size
    for (const shard of plan === this.#supervisedPlan ? this.#changedShards : plan.keys()) {
      if (!this.workers.owns(shard)) continue
      const record = metadata.get('shards', shard)
      const isNamed = record === undefined ? seed !== undefined : isNamedIn(record, this.nodeId)
      if (isNamed || (isComplete && plan.get(shard)?.includes(this.nodeId))) this.#supervisor(shard)
    }
    this.#changedShards.clear()
    this.#supervisedPlan = isComplete ? plan : undefined
    if (config.split !== undefined && this.workers.owns(config.split.child)) this.#supervisor(config.split.child)
  }

  async #restoreStateFiles(): Promise<void> {
    await this.#membership.restoreState()
    await this.#counter.restoreState()
    for (const { replica } of this.#supervisors.values()) await replica.restoreState()
    this.#restoring = undefined
  }

  async #renew(): Promise<void> {
    this.#counter.tick(this.#membership.isConnected)
    if (this.#isRenewing) return
    this.#isRenewing = true
    try {
      await this.#membership.renew()
      if (this.workers.index === 0) void this.health.coordinatorTest.run()
    } catch (error) {
      if (this.workers.index === 0) this.health.coordinatorTest.noteFailedRenewal(error)
      if (fatalCodes.some((code) => hasCode(error, code))) this.#options.onFatal(error as Error)
      else this.#warn(error)
    } finally {
      this.#isRenewing = false
    }
  }

  #supervisor(shard: number): Supervisor {
    const existing = this.#supervisors.get(shard)
    if (existing !== undefined) return existing
    assert(this.workers.owns(shard), 'a replica is open in one worker only')
    const { path, storage, host, clock, report, seed } = this.#options
    const context: ReplicaContext = {
      shard,
      node: this.nodeId,
      path: `${path}/replicas/${shard}`,
      storage,
      host,
      clock,
      tickMs: this.#tickMs,
      throttle: this.#throttle,
      call: this.client.replicasOf(shard),
      append: (node, body, caller) => this.client.append(node, body, caller),
      heartbeats: this.#heartbeats,
      beforeSend: (run) => this.client.peers.beforeSend(run),
      newId: () => this.client.newId().slice(0, 16),
      report: (level, event, fields) => report(level, event, { shard, ...fields }),
      onError: (error) => this.#warn(error),
      nodeObstacle: (fence) => this.health.obstacle(shard, fence),
      wantsLease: () => this.#options.readLeases ?? this.client.metadata.cluster?.readLeases === true,
      isBusy: (node) => this.client.isBusy(node, shard),
    }
    const supervisor = new Supervisor(this.client, context, {
      seed,
      limit: this.#stepLimit,
      health: this.health,
      splitter: new Splitter(this.client, host, context, this.#options.split ?? { operationsPerSecond: 0, bytes: 0 }),
      hasReplica: (other) => this.replicaState(other).isHealthy,
    })
    this.#supervisors.set(shard, supervisor)
    return supervisor
  }

  #warn(error: unknown): void {
    if (error instanceof AssertionError) this.#options.onFatal(error)
    if (!this.#isStopped) this.#warnings.log(error)
  }
}
