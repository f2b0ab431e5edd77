/**
 * Sends a client's commands to other shards over internal connections (`Lane`), and reserves slots for their replies.
 * In a cluster it retries after a leader change.
 *
 * Invariant: a write is sent again only if it is known not to have run. A failed lane reports its commands in order, so
 * retries keep their order.
 */

import { encodeText } from '@orbitkv/bytes'
import type { SlotMap } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { unknownRevision } from '@orbitkv/shard'
import type { RedisLimits } from '../config.ts'
import type { Client } from '../connection/client.ts'
import type { Inbox } from '../connection/inbox.ts'
import { ReplyOrder, type ReplySlot, type Sink } from '../connection/reply-slot.ts'
import { keepArguments } from '../core/transaction.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { unavailableReply, uncertainReply } from '../protocol/cluster-errors.ts'
import { integerOf, isError } from '../protocol/reply-reader.ts'
import { Gather } from './gather.ts'
import { discardReply, type Lane, NotRun } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes } from './lanes.ts'
import type { Placement } from './placement.ts'
import { commonShard } from './routed-keys.ts'

export interface ForwarderOptions {
  readonly placement: Placement
  readonly clock: Clock
  readonly limits: RedisLimits
  readonly inbox: Inbox
  /** While deletes are audited, the shard that runs a script must know every user, not only a restricted one. */
  readonly requests: { readonly auditsDeletes: boolean }
  /** Inserts a reply slot into the output of the running command's client. */
  readonly attach: (slot: ReplySlot) => void
  /** Lets a blocked client continue. */
  readonly release: (client: Client) => void
}

/** A connection's settings, as they were when it sent a command. */
export type Sender = Pick<
  Client,
  'database' | 'protocol' | 'acknowledgement' | 'user' | 'revisions' | 'isClosed' | 'shard'
> &
  Partial<Pick<Client, 'onReset'>>

export interface Request {
  readonly shard: number
  /**
   * The hash slots of the request's keys, used to reroute it after a split. Undefined if it applies to the whole shard.
   */
  readonly slots?: readonly number[] | undefined
  /** Resends the request in parts after a split has separated its keys. Without this, the request fails in that case. */
  readonly divide?: ((sink: Sink, sender: Sender) => void) | undefined
  readonly isWrite: boolean
  /**
   * Whether the request runs nested commands, as a script does. The remote shard then needs the user to check their
   * permissions.
   */
  readonly needsUser: boolean
  /** Whether this is an eventually consistent read, which a replica in another worker may answer. */
  readonly isReplicaRead?: boolean
  /** Whether it may block, and so needs a private lane. It is then retried only if it has not run. */
  readonly isBlocking?: boolean
  /** Writes the request. `sink` receives the reply that the client gets. */
  readonly write: (lane: Lane, sink: Sink) => void
}

export class Forwarder {
  readonly #options: ForwarderOptions
  readonly #lanes: Lanes
  readonly #lastRetries = new WeakMap<Client, Promise<void>>()
  /** While set, new requests are parts of the retry whose turn it is. */
  #isRetrying = false

  constructor(options: ForwarderOptions, lanes: Lanes) {
    this.#options = options
    this.#lanes = lanes
  }

  reserve(client: Client, onFilled?: () => void): Sink {
    client.order ??= new ReplyOrder(client, this.#options.inbox)
    const slot = client.order.newSlot(onFilled)
    this.#options.attach(slot)
    return slot
  }

  /** Like `reserve`, and the client runs nothing else until the reply has arrived. */
  reserveAndBlock(client: Client): Sink {
    client.block()
    return this.reserve(client, () => this.#options.release(client))
  }

  /** If the client has commands in flight, defers the current one until they are answered and returns true. */
  defersUntilIdle(client: Client, args: Arguments): boolean {
    if (client.order === undefined || client.order.open === 0) return false
    client.defer(args)
    client.order.onIdle = () => this.#options.release(client)
    return true
  }

  /** Returns arguments that stay valid for as long as a request may be retried. */
  retain(args: Arguments): Arguments {
    return this.#options.placement.isCluster ? keepArguments(args) : args
  }

  send(client: Client, request: Request, sink: Sink, sender: Sender = client): void {
    const { placement, clock, limits, requests } = this.#options
    const { protocol, database, acknowledgement, user, revisions } = sender
    const { writesSent } = client
    const mode = { protocol, database, acknowledgement }
    const deadlineMs = clock.monotonic() + limits.clusterTimeoutMs
    const map = placement.slots
    const isChecked =
      revisions !== undefined && !request.isWrite && client.lastCommand?.flags.includes('readonly') === true
    const attempt = (to: Sink, shard: number): void => {
      const target = (request.isReplicaRead ? placement.nearbyReplica(shard) : undefined) ?? shard
      const lane = request.isBlocking ? this.#lanes.private(client, shard) : this.#lanes.shared(target, mode, client)
      const namesUser = request.needsUser && (!user.allowsAll || requests.auditsDeletes)
      if (namesUser) lane.sendWords([laneCommand, 'USER', user.name], discardReply)
      if (revisions === undefined) request.write(lane, to)
      else writeWithRevision(lane, { ...request, shard }, to, revisions, isChecked)
      if (namesUser) lane.sendWords([laneCommand, 'USER'], discardReply)
    }
    let hasReplyBegun = false
    let hasTurn = this.#isRetrying
    const retrying: Sink = {
      feed: (bytes, start, end, isLast) => {
        hasReplyBegun = true
        sink.feed(bytes, start, end, isLast)
      },
      fail: (error) => {
        if (!hasTurn && map.version !== placement.slots.version) {
          hasTurn = true
          sink = this.#retryInTurn(client, sink, () => retrying.fail(error))
          return
        }
        const wasNotRun = error instanceof NotRun
        // A retried read must not see a write that the client sent after it.
        const isRepeatable = wasNotRun || (!request.isWrite && !request.isBlocking && client.writesSent === writesSent)
        const isCutOff = placement.isCutOff()
        const mayRetry = isRepeatable && !isCutOff && clock.monotonic() < deadlineMs
        const shard = shardAfterSplits(request, map, placement.slots)
        if (hasReplyBegun || client.isClosed || this.#lanes.isClosed) sink.fail(error)
        else if (mayRetry && shard !== undefined) attempt(retrying, shard)
        else if (mayRetry && request.divide !== undefined)
          request.divide(sink, { ...mode, user, revisions, isClosed: false, shard: undefined })
        else {
          const reply = request.isWrite && !wasNotRun ? uncertainReply(error) : unavailableReply(error)
          if (isCutOff && client.consistency === 'strong') client.closeGracefully()
          sink.feed(reply, 0, reply.length, true)
        }
      },
    }
    attempt(placement.isCluster ? retrying : sink, request.shard)
  }

  /** A split may send a client's commands to different shards, so each is retried once the one before has its reply. */
  #retryInTurn(client: Client, sink: Sink, retry: () => void): Sink {
    const { promise, resolve } = Promise.withResolvers<void>()
    void Promise.resolve(this.#lastRetries.get(client)).then(() => {
      this.#isRetrying = true
      retry()
      this.#isRetrying = false
      this.#options.inbox.flush()
    })
    this.#lastRetries.set(client, promise)
    return new Gather(1, sink, ([reply]) => {
      resolve()
      return reply
    }).part(0)
  }
}

function shardAfterSplits({ shard, slots }: Request, before: SlotMap, now: SlotMap): number | undefined {
  if (before.lastSlotOf(shard) === now.lastSlotOf(shard)) return shard
  return slots && commonShard(now, slots)
}

/**
 * Sends the request followed by a query for the shard's revision. Records that revision, for session consistency,
 * before the client gets its reply. If the request `isChecked`, it fails if the shard has lost what the session has seen.
 */
function writeWithRevision(
  lane: Lane,
  { shard, write }: Request,
  sink: Sink,
  revisions: Map<number, number>,
  isChecked: boolean,
): void {
  const seen = isChecked && revisions.has(shard) ? [String(revisions.get(shard))] : []
  const both = new Gather(2, sink, ([reply, revision]) => {
    if (isError(revision)) {
      revisions.delete(shard)
      return revision
    }
    revisions.set(shard, integerOf(revision!))
    return reply!
  })
  write(lane, both.part(0))
  const second = both.part(1)
  // If only the revision query fails, the client still gets the reply to its request.
  const fail = (): void => both.part(1).feed(unknownReply, 0, unknownReply.length, true)
  lane.sendWords([laneCommand, 'REVISION', ...seen], { ...second, fail })
}

/**
 * Recorded when the revision query fails. No replica can have reached this revision, so the session's next read goes to
 * the leader, which supplies the real one.
 */
const unknownReply = encodeText(`:${unknownRevision}\r\n`)
