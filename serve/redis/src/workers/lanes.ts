/**
 * One server's pool of lanes (lane.ts). Connections with the same protocol version, database and acknowledgement level share
 * a lane to each target. Blocking commands need state at the other end, so they use a private lane.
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
  /** Its client id at the other end. */
  remoteId: string
}

const defaultMode: LaneMode = { protocol: 2, database: 0, acknowledgement: 'quorum' }
/** The timeout for opening a lane. Commands on a shared lane then retry on a new one, until their own deadline. */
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
    const lane = new Lane(this.#options.placement.connect(target, openMsMax), this)
    switchMode(lane, defaultMode, mode)
    this.#shared.set(target * laneModeCount + laneModeOf(mode), lane)
    return lane
  }

  /** The client must have no command in flight, because this lane could overtake it. */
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

  /** Ends a wait on another server, with an error or as a timeout. Returns false if the client has none. */
  unblock(client: Client, isError: boolean): boolean {
    const waiting = [...(this.#private.get(client) ?? [])].filter(([, { lane }]) => lane.isBusy)
    if (!client.isBlocked) return false
    for (const [shard, { remoteId }] of waiting) {
      this.shared(shard).sendWords(['CLIENT', 'UNBLOCK', remoteId, isError ? 'ERROR' : 'TIMEOUT'], discardReply)
    }
    return waiting.length > 0
  }

  /** Sends to other servers, by default all, without waiting. A node that does not keep up misses messages. */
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
    // A command that runs in this thread may send further ones.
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

  /** Private lanes hold one command, and lanes to whole nodes are bounded by `broadcast`. */
  #isAnyFull(): boolean {
    for (const [key, lane] of this.#shared) if (key >= 0 && lane.isFull) return true
    return false
  }

  /** Detects a partition between this node and a leader that the coordinator still reaches. */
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
