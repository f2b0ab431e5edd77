/**
 * Opens lanes (connections for forwarded commands) between the nodes of a cluster, or between their workers. Protocol:
 * docs/formats/redis-lane-v1.md
 *
 * Invariant: no command is sent before the other node has confirmed that it leads the shard with the slots that the opener
 * expects, so a lane that fails to open has run nothing. A split closes the shard's lanes.
 *
 * All lanes that a worker opens to another share one connection.
 */

import { encodeText } from '@orbitkv/bytes'
import { type Router, type SlotMap, shardCountMax, workerOfShard } from '@orbitkv/routing'
import { loopback, Multiplexer } from '@orbitkv/routing/streams'
import type { Clock, Connection } from '@orbitkv/runtime'
import type { Client } from '../connection/client.ts'
import type { ClientCount } from '../connection/client-count.ts'
import { type ClusterMap, leaderOf } from '../core/cluster-map.ts'
import { endsAt, isAdmitted, type LocalShard } from '../core/shard.ts'
import { latin1 } from '../protocol/text.ts'
import { type LaneConnection, NotRun } from './lane.ts'
import { relayLane } from './lane-relay.ts'
import { PendingConnection } from './pending-connection.ts'
import type { Placement } from './placement.ts'

/** Describes the workers of this node, for a server that is one of several. */
interface NodeWorkers {
  readonly index: number
  /** Each worker's ID in the cluster map. */
  readonly ids: readonly string[]
  readonly clientCount: ClientCount
  /** Whether one of the workers has a replica of the shard that can serve reads. */
  hasReplica(shard: number): boolean
}

/** What the Redis server needs from the cluster membership layer. */
export interface RedisCluster {
  readonly slots: SlotMap
  readonly workers?: NodeWorkers
  map(): ClusterMap
  /** Opens an authenticated stream to a node. Commands sent on the stream run without further access checks. */
  openStream(node: string): Promise<Connection>
  onStream(accept: (connection: Connection) => void): void
  /** Whether this node is partitioned: it can reach only a minority of the nodes, and no shard. */
  isCutOff?(): boolean
  onCutOff?(listener: () => void): void
}

interface LaneServer {
  readonly sessions: ReadonlyMap<number, Client>
  localShard(id: number): LocalShard | undefined
  acceptLane(connection: Connection, shard: number): void
}

/**
 * A target is a number that says where a lane leads: a shard ID, or a negative number for a server. This target stands
 * for this server, and other servers have lower numbers.
 */
const wholeServer = -1
/**
 * A shard ID plus this offset is the target for this node's own replica of the shard, whether it is the leader or a
 * follower.
 */
const replicaTargetMin = shardCountMax
/** The prefixes of a lane's handshake line. */
const openings = { node: 'lane 1', worker: 'worker 1', replica: 'read 1', shared: 'shared 1' }
const retryMs = 25
const handshakeMsMax = 2000
/** How long a lane to a server waits while its first attempt has not failed. Nothing repeats the commands of such a lane. */
const firstDialMsMax = 5000
const lineCharsMax = 64
/**
 * The interval between checks of a lane's remote node. The lane is closed when two consecutive checks find that the
 * node is dead or no longer the leader. The delay lets in-flight replies arrive.
 */
const checkMs = 250

export class ClusterPlacement implements Placement {
  readonly isCluster = true
  readonly self = wholeServer
  readonly workers: readonly number[]
  readonly numbering: Placement['numbering']
  readonly clientCount: ClientCount | undefined
  readonly router: Router
  readonly #cluster: RedisCluster
  readonly #clock: Clock
  readonly #server: () => LaneServer
  /** The other workers of this node. */
  readonly #siblings: readonly string[]
  readonly #nodeIds: string[] = []
  readonly #targets = new Map<string, number>()
  /** By server: the connection for new lanes, or undefined if it could not be opened. */
  readonly #multiplexers = new Map<string, Promise<Multiplexer | undefined>>()

  constructor(cluster: RedisCluster, router: Router, clock: Clock, server: () => LaneServer) {
    this.router = router
    this.#cluster = cluster
    this.#clock = clock
    this.#server = server
    const { index = 0, ids = [], clientCount } = cluster.workers ?? {}
    this.#siblings = ids.filter((_, worker) => worker !== index)
    this.workers = [wholeServer, ...this.#siblings.map((id) => this.targetOf(id))]
    this.numbering = { index, count: this.workers.length }
    this.clientCount = clientCount
    cluster.onStream((connection) => this.#accept(connection))
    cluster.onCutOff?.(() => {
      // This node is partitioned. Close its clients, or an idle or subscribed one would never reconnect elsewhere.
      // Those that read at session or eventual consistency can still be served locally.
      for (const client of [...server().sessions.values()])
        if (client.consistency === 'strong') client.closeGracefully()
    })
  }

  isCutOff(): boolean {
    return this.#cluster.isCutOff?.() === true
  }

  get slots(): SlotMap {
    return this.#cluster.slots
  }

  map(): ClusterMap {
    return this.#cluster.map()
  }

  peers(): number[] {
    const { nodes, self } = this.map()
    const live = nodes.filter(({ id, isLive }) => isLive && id !== self && !this.#siblings.includes(id))
    return [...this.workers.slice(1), ...live.map(({ id }) => this.targetOf(id))]
  }

  servers(): number[] {
    const { self } = this.map()
    return [this.self, ...this.peers()].sort((a, b) =>
      (this.#serverOf(a) ?? self) < (this.#serverOf(b) ?? self) ? -1 : 1,
    )
  }

  targetOf(id: string): number {
    if (!this.#targets.has(id)) this.#targets.set(id, wholeServer - this.#nodeIds.push(id))
    return this.#targets.get(id)!
  }

  nearbyReplica(shard: number): number | undefined {
    const isNearby = this.#siblingsFor(shard).length > 0 && this.#cluster.workers!.hasReplica(shard)
    return isNearby ? replicaTargetMin + shard : undefined
  }

  connect(target: number, waitMs: number): LaneConnection {
    const pending = new PendingConnection(this.#clock)
    this.#giveUp(pending, waitMs)
    const lastSlot = this.slots.lastSlotOf(shardOf(target))
    // Open the lane in a microtask, because the caller is in the middle of a command.
    void Promise.resolve().then(() => this.#open(pending, target, lastSlot, waitMs))
    return pending
  }

  /** Stops waiting for a lane after `leftMs`, or as soon as this node is partitioned from the majority. */
  #giveUp(pending: PendingConnection, leftMs: number): void {
    pending.setTimer(Math.min(leftMs, checkMs), () => {
      if (leftMs <= checkMs || this.isCutOff()) pending.close(new NotRun())
      else this.#giveUp(pending, leftMs - checkMs)
    })
  }

  async #open(pending: PendingConnection, target: number, lastSlot: number, waitMs: number): Promise<void> {
    const endMs = this.#clock.monotonic() + waitMs
    let isPatient = target < wholeServer && waitMs < firstDialMsMax
    if (isPatient) this.#giveUp(pending, firstDialMsMax)
    while (pending.isPending) {
      // The slot map has changed since the waiting commands were routed, so they must be routed again.
      if (lastSlot !== this.slots.lastSlotOf(shardOf(target))) return pending.close(new NotRun())
      if (this.#serves(target, lastSlot)) {
        const [ours, theirs] = loopback()
        this.#server().acceptLane(theirs, target)
        pending.establish(ours)
        return
      }
      const node = this.#serverOf(target)
      if (node !== undefined) await this.#dial(pending, node, Math.max(target, wholeServer), lastSlot)
      if (!pending.isPending) return
      if (isPatient) this.#giveUp(pending, Math.max(0, endMs - this.#clock.monotonic()))
      isPatient = false
      await this.#clock.sleep(retryMs)
    }
  }

  /** Returns the ID of the server for a target, or undefined if it is unknown or is this server. */
  #serverOf(target: number): string | undefined {
    if (target < 0) return this.#nodeIds[wholeServer - 1 - target]
    if (target >= replicaTargetMin) return this.#siblingsFor(shardOf(target))[0]
    const { self, shards } = this.map()
    const leader = shards.find(({ id }) => id === target)?.leader
    return leader === self ? undefined : leader
  }

  async #dial(pending: PendingConnection, node: string, target: number, lastSlot: number): Promise<void> {
    await this.#handshake(node, target, lastSlot, (stream, epoch) => {
      if (!pending.isPending) return stream.destroy()
      pending.isRemote = true
      pending.establish(stream)
      const needsNoLeader = target !== shardOf(target) || target === wholeServer
      if (needsNoLeader && this.#siblings.includes(node)) return
      this.#closeWhenStale(pending, () => this.#isStale(node, target, epoch))
    })
  }

  /**
   * Opens a stream to another server and asks it to accept a lane. Calls `onOpen` as soon as it has. The promise
   * resolves after that call, or when the attempt has failed.
   */
  async #handshake(
    node: string,
    target: number,
    lastSlot: number,
    onOpen: (stream: Connection, epoch: number) => void,
  ): Promise<void> {
    const isWorker = this.#siblings.includes(node) || this.map().nodes.some((one) => one.id === node && one.isWorker)
    const opening = target >= replicaTargetMin ? openings.replica : isWorker ? openings.worker : openings.node
    const stream = await this.#openStream(node).catch(() => undefined)
    if (stream === undefined) return
    await new Promise<void>((resolve) => {
      this.#readLine(stream, (epoch) => {
        if (/^\d+$/.test(epoch)) onOpen(stream, Number(epoch))
        else stream.destroy()
        resolve()
      })
      sendLine(stream, `${opening} ${shardOf(target)} ${lastSlot}`)
    })
  }

  async #openStream(node: string): Promise<Connection | undefined> {
    if (!this.#multiplexers.has(node)) {
      const retire = (): undefined => {
        if (this.#multiplexers.get(node) === opening) this.#multiplexers.delete(node)
      }
      const opening = this.#openMultiplexer(node, retire).catch(retire)
      this.#multiplexers.set(node, opening)
    }
    return (await this.#multiplexers.get(node))?.open()
  }

  async #openMultiplexer(node: string, onRetire: () => void): Promise<Multiplexer> {
    const connection = await this.#cluster.openStream(node)
    return new Promise((resolve, reject) => {
      this.#readLine(connection, (line) => {
        if (line === openings.shared) return resolve(Object.assign(new Multiplexer(connection), { onRetire }))
        connection.destroy()
        reject(new NotRun())
      })
      sendLine(connection, openings.shared)
    })
  }

  #serves(target: number, lastSlot: number, needsLeader = true): boolean {
    const shard = this.#server().localShard(target)
    if (shard === undefined) return target === wholeServer
    return isAdmitted(shard, needsLeader) && endsAt(shard, lastSlot)
  }

  #isStale(node: string, shard: number, epoch: number): boolean {
    if (this.isCutOff()) return true
    const map = this.map()
    if (shard === wholeServer) return !map.nodes.some(({ id, isLive }) => id === node && isLive)
    // If the same node leads in a later epoch, keep the lane: that node is reachable and closes its outdated lanes
    // itself.
    const leader = leaderOf(map, shard)?.id
    return leader !== node && map.shards.some((its) => its.id === shard && its.epoch > epoch)
  }

  #closeWhenStale(pending: PendingConnection, isStale: () => boolean, wasStale = false): void {
    pending.setTimer(checkMs, () => {
      if (wasStale && isStale()) pending.close(new Error('the leader was replaced'))
      else this.#closeWhenStale(pending, isStale, isStale())
    })
  }

  #accept(stream: Connection): void {
    this.#readLine(stream, (line) => {
      if (line === openings.shared) {
        new Multiplexer(stream).onStream = (lane) => this.#accept(lane)
        return sendLine(stream, line)
      }
      const [, opening, ...numbers] = /^(lane 1|worker 1|read 1) (-1|\d+) (-1|\d+)$/.exec(line) ?? []
      const [target, lastSlot] = numbers.map(Number)
      const others = opening === openings.node ? this.#siblingsFor(target) : []
      if (others.length > 0) void this.#relay(stream, others, target, lastSlot)
      else if (this.#serves(target, lastSlot, opening !== openings.replica)) {
        const epoch = this.#server().localShard(target)?.epoch ?? 0
        this.#server().acceptLane(stream, target)
        sendLine(stream, String(epoch))
      } else stream.destroy()
    })
  }

  /**
   * Returns the other workers of this node that are involved in serving a target: the shard's worker, or all of them if
   * the target is the whole server.
   */
  #siblingsFor(target: number): readonly string[] {
    const ids = this.#cluster.workers?.ids
    if (ids === undefined || target === wholeServer) return this.#siblings
    return this.#siblings.filter((id) => id === ids[workerOfShard(target, ids.length)])
  }

  /**
   * Relays an incoming lane to the worker that has its shard. A lane addressed to the whole node is served by this
   * worker, and its commands are also copied to the other workers.
   */
  async #relay(opener: Connection, workers: readonly string[], target: number, lastSlot: number): Promise<void> {
    const streams: Connection[] = []
    let epoch = 0
    let isBroken = false
    const watch = (stream: Connection): void => {
      stream.onClose = () => {
        isBroken = true
      }
    }
    watch(opener)
    const onOpen = (stream: Connection, itsEpoch: number): void => {
      streams.push(stream)
      epoch = itsEpoch
      watch(stream)
      // A leader that steps down sends a notice immediately. Pause the stream until the relay is set up, so that the
      // notice is not lost.
      stream.pause()
    }
    await Promise.all(workers.map((worker) => this.#handshake(worker, target, lastSlot, onOpen)))
    if (isBroken || streams.length < workers.length) {
      for (const stream of [opener, ...streams]) stream.destroy()
      return
    }
    sendLine(opener, String(epoch))
    if (target === wholeServer) {
      const [ours, theirs] = loopback()
      this.#server().acceptLane(theirs, wholeServer)
      relayLane(opener, ours, streams)
    } else relayLane(opener, streams[0])
    for (const stream of streams) stream.resume()
  }

  /**
   * Reads one handshake line and calls `done` with it, exactly once. The line is empty if the stream closes, times out
   * or sends too much.
   */
  #readLine(stream: Connection, done: (line: string) => void): void {
    let text = ''
    const finish = (line: string): void => {
      timer.cancel()
      stream.onData = () => {}
      stream.onClose = () => {}
      done(line)
    }
    const timer = this.#clock.after(handshakeMsMax, () => finish(''))
    stream.onDrain = () => {}
    stream.onClose = () => finish('')
    stream.onData = (bytes, start, end) => {
      text += latin1(bytes, start, Math.min(end, start + lineCharsMax))
      if (text.length >= lineCharsMax) finish('')
      else if (text.endsWith('\n')) finish(text.slice(0, -1))
    }
  }
}

function shardOf(target: number): number {
  return target >= replicaTargetMin ? target - replicaTargetMin : target
}

function sendLine(stream: Connection, line: string): void {
  const bytes = encodeText(`${line}\n`)
  stream.send(bytes, 0, bytes.length)
}
