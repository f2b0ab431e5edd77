/**
 * One server's pool of lanes, the internal connections that forward commands (lane.ts). Clients with the same protocol
 * version, database and acknowledgement level share one lane to each target. A blocking command would hold up a shared
 * lane, so it uses a private one.
 */

import type { Clock, Timer } from '@orbitkv/runtime'
import type { RedisLimits } from '../config.ts'
import type { Client } from '../connection/client.ts'
import { type LaneMode, laneModeCount, laneModeOf } from '../connection/reply-slot.ts'
import { Gather } from './gather.ts'
import { discardReply, Lane, type LaneHost } from './lane.ts'
import { integerOf } from './merge.ts'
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

interface PrivateLane {
  readonly lane: Lane
  /** The lane's client ID on the remote server, which CLIENT UNBLOCK needs. */
  remoteId: string
}

const defaultMode: LaneMode = { protocol: 2, database: 0, acknowledgement: 'quorum' }
/** The timeout for opening a shared lane to a shard or another node. Commands for a shard then retry on a new one. */
const openMsMax = 1000
const stallCheckMs = 1000

export class Lanes implements LaneHost {
  /** Whether clients must stop submitting commands. */
  isFull = false
  readonly #options: LanesOptions
  readonly #shared = new Map<number, Lane>()
  readonly #private = new Map<Client, Map<number, PrivateLane>>()
  readonly #withCommands = new Set<Lane>()
  #stallCheck: Timer | undefined
  #isClosed = false

  constructor(options: LanesOptions) {
    this.#options = options
    if (options.placement.isCluster) this.#closeStalled()
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  find(target: number, mode: LaneMode): Lane | undefined {
    return this.#shared.get(target * laneModeCount + laneModeOf(mode))
  }

  shared(target: number, mode: LaneMode = defaultMode): Lane {
    const known = this.find(target, mode)
    if (known !== undefined && !known.isClosed) return known
    const { placement, limits } = this.#options
    // Commands for all workers of this node are not retried, and their failure closes the client's connection.
    const waitMs = placement.workers.includes(target) ? limits.clusterTimeoutMs : openMsMax
    const lane = new Lane(placement.connect(target, waitMs), this)
    switchMode(lane, defaultMode, mode)
    this.#shared.set(target * laneModeCount + laneModeOf(mode), lane)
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
   * Calls `send` with the lane to each of `peers`, without waiting for replies. In a cluster, a peer whose backlog is
   * over the limit is skipped and misses the message.
   */
  broadcast(send: (lane: Lane) => void, peers: readonly number[] = this.#options.placement.peers()): void {
    const { placement } = this.#options
    if (this.#isClosed) return
    for (const peer of peers) {
      const lane = this.shared(peer)
      if (!placement.isCluster || lane.unsentBytes < this.#options.limits.messageBytesMax) send(lane)
    }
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
    for (const lane of this.#shared.values()) lane.close()
  }

  hasCommands(lane: Lane): void {
    this.#withCommands.add(lane)
    this.#options.openTurn()
  }

  received(): void {
    this.#options.received()
  }

  drained(): void {
    this.isFull = this.#isAnyFull()
    if (!this.isFull) this.#options.drained()
  }

  /**
   * Whether any shared lane to a shard is full. Other lanes need no check: a private lane holds one command, and
   * `broadcast` limits the lanes to whole servers, which have negative keys.
   */
  #isAnyFull(): boolean {
    for (const [key, lane] of this.#shared) if (key >= 0 && lane.isFull) return true
    return false
  }

  /**
   * Periodically closes the shared lanes that have waited too long for a reply. This detects a partition between this
   * node and a leader that the coordinator can still reach, and therefore does not replace.
   */
  #closeStalled(): void {
    const { clock, limits } = this.#options
    this.#stallCheck = clock.after(stallCheckMs, () => this.#closeStalled())
    for (const lane of [...this.#shared.values()]) {
      lane.silentMs = lane.isBusy ? lane.silentMs + stallCheckMs : 0
      if (lane.silentMs > limits.clusterTimeoutMs + stallCheckMs)
        lane.close(new Error('the leader did not reply in time'))
    }
  }
}

function switchMode(lane: Lane, from: Partial<LaneMode>, { protocol, database, acknowledgement }: LaneMode): void {
  if (protocol !== from.protocol) lane.sendWords(['HELLO', String(protocol)], discardReply)
  if (database !== from.database) lane.sendWords(['SELECT', String(database)], discardReply)
  if (acknowledgement !== from.acknowledgement)
    lane.sendWords(['ORBIT.CONSISTENCY', 'WRITE', acknowledgement], discardReply)
}
