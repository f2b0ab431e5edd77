/**
 * One server's pool of lanes, the internal connections that forward commands (lane.ts). Clients with the same protocol
 * version, database and acknowledgement level share one lane to each target. A blocking command would hold up a shared
 * lane, so it uses a private one.
 *
 * A command that waits for the disk holds up its lane too. While a target reports such waits, each client that has commands
 * in flight to it gets a lane to itself, up to a limit.
 *
 * Invariant: the unanswered commands of a client for one target and mode are all on one lane, which keeps them in order.
 */

import { type Clock, every, type Timer } from '@orbitkv/runtime'
import { type RedisLimits, scriptMsDefault } from '../config.ts'
import type { Client } from '../connection/client.ts'
import { type LaneMode, laneModeCount, laneModeOf } from '../connection/reply-slot.ts'
import { integerOf } from '../protocol/reply-reader.ts'
import { Gather } from './gather.ts'
import { discardReply, Lane, type LaneHost } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import { MessageBacklog } from './message-backlog.ts'
import type { Placement } from './placement.ts'

export interface LanesOptions {
  readonly placement: Placement
  readonly clock: Clock
  readonly limits: RedisLimits
  /** Called after replies have been passed to their sinks. */
  readonly received: () => void
  /** Called when there are commands to send at the end of the event-loop turn. */
  readonly openTurn: () => void
  /** Called when every lane has room again. */
  readonly drained: () => void
}

/** The shared lanes to one target in one mode. */
interface Pool {
  lanes: Lane[]
  /** While set, clients do not share a lane if they can avoid it. */
  separateUntilMs: number | undefined
}

interface PrivateLane {
  readonly lane: Lane
  /** The lane's client ID on the remote server, which CLIENT UNBLOCK needs. */
  remoteId: string
}

const defaultMode: LaneMode = { protocol: 2, database: 0, acknowledgement: 'quorum' }
/** The timeout for opening a shared lane to a shard or another node. Commands for a shard then retry on a new one. */
const openMsMax = 1000
const stallCheckMs = 1000
/** How long clients stay on separate lanes after a target has last waited for its disk. */
const separateMs = 60_000
/** A target gets an equal share of `total` lanes, but at least `min` and at most `max`. */
const separateLanes = { total: 512, min: 8, max: 128 }

export class Lanes implements LaneHost {
  /** Whether clients must stop submitting commands. */
  isFull = false
  readonly backlog = new MessageBacklog()
  readonly #options: LanesOptions
  readonly #shared = new Map<number, Pool>()
  readonly #pools = new WeakMap<Lane, Pool>()
  readonly #private = new Map<Client, Map<number, PrivateLane>>()
  #dedicated: Lane[] = []
  readonly #withCommands = new Set<Lane>()
  readonly #stallCheck: Timer | undefined
  #isClosed = false

  constructor(options: LanesOptions) {
    this.#options = options
    if (options.placement.isCluster) this.#stallCheck = every(options.clock, stallCheckMs, () => this.#closeStalled())
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Whether a command run directly on the shard could overtake one that the client has forwarded to it. */
  mayOvertake(shard: number, client: Client): boolean {
    const lanes = this.#shared.get(shard * laneModeCount + laneModeOf(client))?.lanes
    return lanes?.some((lane) => lane.mayBeOvertaken && lane.hasCommandOf(client)) === true
  }

  /** Returns the lane for the next commands of `sender`, and opens it if necessary. */
  shared(target: number, mode: LaneMode = defaultMode, sender: object = mode): Lane {
    const key = target * laneModeCount + laneModeOf(mode)
    let pool = this.#shared.get(key)
    if (pool === undefined) {
      pool = { lanes: [], separateUntilMs: undefined }
      this.#shared.set(key, pool)
    }
    const isPlain = pool.separateUntilMs === undefined && pool.lanes.length === 1 && !pool.lanes[0].isClosed
    const lane = isPlain ? pool.lanes[0] : (this.#choose(pool, sender) ?? this.#open(pool, target, mode))
    lane.sender = sender
    return lane
  }

  /** Returns undefined if the sender should get a new lane. */
  #choose(pool: Pool, sender: object): Lane | undefined {
    const { clock, placement } = this.#options
    if (pool.separateUntilMs !== undefined && clock.monotonic() > pool.separateUntilMs) pool.separateUntilMs = undefined
    const isSeparate = pool.separateUntilMs !== undefined
    if (!isSeparate) for (const lane of pool.lanes.slice(1)) if (!lane.isBusy) lane.close()
    if (pool.lanes.some(({ isClosed }) => isClosed)) pool.lanes = pool.lanes.filter(({ isClosed }) => !isClosed)
    const { lanes } = pool
    const lane = lanes.find((one) => one.hasCommandOf(sender)) ?? lanes.find(({ isBusy }) => !isBusy || !isSeparate)
    const { total, min, max } = separateLanes
    if (lane !== undefined || lanes.length < Math.min(Math.max(total / placement.slots.shards.length, min), max))
      return lane
    return lanes.reduce((best, one) => (one.unansweredCount < best.unansweredCount ? one : best))
  }

  #open(pool: Pool, target: number, mode: LaneMode): Lane {
    const { placement, limits } = this.#options
    // Commands for all workers of this node are not retried, and their failure closes the client's connection.
    const waitMs = placement.workers.includes(target) ? limits.clusterTimeoutMs : openMsMax
    const lane = new Lane(placement.connect(target, waitMs), this)
    switchMode(lane, defaultMode, mode)
    if (target >= 0) lane.sendWords([laneCommand, 'LOADS'], discardReply)
    pool.lanes.push(lane)
    this.#pools.set(lane, pool)
    return lane
  }

  /**
   * Returns the client's private lane to a shard, and opens it if necessary. The client must have no command in flight,
   * because commands on this lane could overtake it.
   */
  private(client: Client, shard: number): Lane {
    const lanes = this.#private.get(client) ?? new Map<number, PrivateLane>()
    this.#private.set(client, lanes)
    const known = lanes.get(shard)?.lane
    if (known !== undefined && !known.isClosed) {
      switchMode(known, {}, client)
      return known
    }
    const { placement, limits } = this.#options
    const own = { lane: new Lane(placement.connect(shard, limits.clusterTimeoutMs), this), remoteId: '0' }
    lanes.set(shard, own)
    switchMode(own.lane, defaultMode, client)
    const id = new Gather(1, discardReply, ([reply]) => {
      own.remoteId = String(integerOf(reply!))
      return reply!
    })
    own.lane.sendWords(['CLIENT', 'ID'], id.part(0))
    return own.lane
  }

  /**
   * Ends the client's blocking command on another server, with an error or as a timeout. Returns false if there is
   * none.
   */
  unblock(client: Client, isError: boolean): boolean {
    const waiting = [...(this.#private.get(client) ?? [])].filter(([, { lane }]) => lane.isBusy)
    if (!client.isBlocked) return false
    for (const [shard, { remoteId }] of waiting) {
      this.shared(shard).sendWords(['CLIENT', 'UNBLOCK', remoteId, isError ? 'ERROR' : 'TIMEOUT'], discardReply)
    }
    return waiting.length > 0
  }

  /**
   * Calls `send` with the lane to each of `peers`, without waiting for replies. In a cluster, a peer that `backlog`
   * does not admit misses the message.
   */
  broadcast(send: (lane: Lane) => void, peers: readonly number[] = this.#options.placement.peers()): void {
    const { placement } = this.#options
    if (this.#isClosed) return
    for (const peer of peers) {
      const lane = this.shared(peer)
      if (!placement.isCluster || this.backlog.admits(lane, this.#options.limits.messageBytesMax)) send(lane)
    }
  }

  /** Opens a lane to a server that only the caller uses. */
  dedicated(server: number): Lane {
    const lane = new Lane(this.#options.placement.connect(server, openMsMax), this)
    this.#dedicated = [...this.#dedicated.filter(({ isClosed }) => !isClosed), lane]
    return lane
  }

  /** Sends the commands of this turn. */
  flush(): void {
    if (this.#withCommands.size === 0) return
    // Repeat, because a command forwarded within this thread runs during the flush and may forward further commands.
    while (this.#withCommands.size > 0) {
      const lanes = [...this.#withCommands]
      this.#withCommands.clear()
      for (const lane of lanes) lane.flush()
    }
    this.isFull = this.#isAnyFull()
  }

  forget(client: Client): void {
    for (const { lane } of this.#private.get(client)?.values() ?? []) lane.close()
    this.#private.delete(client)
  }

  close(): void {
    this.#isClosed = true
    this.#stallCheck?.cancel()
    for (const lane of this.#allShared()) lane.close()
  }

  hasCommands(lane: Lane): void {
    this.#withCommands.add(lane)
    this.#options.openTurn()
  }

  received(): void {
    this.backlog.update()
    this.#options.received()
  }

  loading(lane: Lane): void {
    const pool = this.#pools.get(lane)
    if (pool !== undefined) pool.separateUntilMs = this.#options.clock.monotonic() + separateMs
  }

  #allShared(): Lane[] {
    return [...this.#shared.values()].flatMap(({ lanes }) => lanes).concat(this.#dedicated)
  }

  drained(): void {
    this.isFull = this.#isAnyFull()
    if (!this.isFull) this.#options.drained()
  }

  /**
   * Whether any shared lane to a shard is full. Other lanes need no check: a private lane holds one command, and
   * `backlog` limits the lanes to whole servers, which have negative keys.
   */
  #isAnyFull(): boolean {
    for (const [key, { lanes }] of this.#shared) if (key >= 0 && lanes.some(({ isFull }) => isFull)) return true
    return false
  }

  /**
   * Periodically closes the shared lanes that have waited too long for a reply. This detects a partition between this
   * node and a leader that the coordinator can still reach, and therefore does not replace.
   */
  #closeStalled(): void {
    const { limits } = this.#options
    // A script blocks its worker. The cluster timeout allows for one of the default length.
    const longerScriptMs = Math.max(0, limits.scriptMs - scriptMsDefault)
    for (const lane of this.#allShared()) {
      lane.silentMs = lane.isBusy ? lane.silentMs + stallCheckMs : 0
      if (lane.silentMs > limits.clusterTimeoutMs + longerScriptMs + stallCheckMs)
        lane.close(new Error('the leader did not reply in time'))
    }
    this.backlog.update()
  }
}

function switchMode(lane: Lane, from: Partial<LaneMode>, { protocol, database, acknowledgement }: LaneMode): void {
  if (protocol !== from.protocol) lane.sendWords(['HELLO', String(protocol)], discardReply)
  if (database !== from.database) lane.sendWords(['SELECT', String(database)], discardReply)
  if (acknowledgement !== from.acknowledgement)
    lane.sendWords(['ORBIT.CONSISTENCY', 'WRITE', acknowledgement], discardReply)
}
