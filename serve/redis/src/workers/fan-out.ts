/** Commands that go to several shards or servers, and whose replies are merged into one. */

/// <reference lib="es2024.collection" />

import { encodeText } from '@orbitkv/bytes'
import { slotOf } from '@orbitkv/routing'
import { listsKeys } from '../access/key-uses.ts'
import { requestedDenialCount } from '../commands/acl.ts'
import { killClients, noSuchClient } from '../commands/client.ts'
import { hiddenArguments, requestedSlowLogCount } from '../commands/slowlog.ts'
import type { Client, ClientCall } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { Command } from '../core/command.ts'
import { isOnPlainPort, isOnWorkerPort } from '../core/ports.ts'
import type { MergeKind } from '../core/spread.ts'
import { isRefusal, unavailableReply, uncertainReply } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { elementsOf, isError, wordOf } from '../protocol/reply-reader.ts'
import { latin1 } from '../protocol/text.ts'
import type { Forwarder, Request, Sender } from './forwarder.ts'
import { Gather } from './gather.ts'
import { discardReply, type Lane, NotRun } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes } from './lanes.ts'
import { asStandalone, asWorker, inKeyOrder, integer, list, mergeReplies } from './merge.ts'
import type { Placement } from './placement.ts'
import { type Words, wordsOf } from './shard-messages.ts'
import { isOfAllKeys } from './spread.ts'
import type { SubscriberCounts } from './subscriber-counts.ts'

type Merge = (replies: readonly Uint8Array[]) => Uint8Array

const ok = encodeText('+OK\r\n')
const notEveryNode = encodeText('-ERR notify-keyspace-events was not set on a node that is unreachable; try again\r\n')

/** Methods that return a boolean return false if the command must run locally instead. */
export class FanOut {
  readonly #placement: Placement
  readonly #lanes: Lanes
  readonly #forwarder: Forwarder

  constructor(placement: Placement, lanes: Lanes, forwarder: Forwarder) {
    this.#placement = placement
    this.#lanes = lanes
    this.#forwarder = forwarder
  }

  /** Sends each shard its own keys of a WATCH. `whole` gets their revisions, in the order of the keys. */
  watch(call: ClientCall, whole: Sink): void {
    const client = call.session
    const args = this.#forwarder.retain(call.arguments)
    const send = (keyIndexes: readonly number[], sink: Sink, sender?: Sender): void => {
      const slots = keyIndexes.map((index) => slotOf(args.bytes, args.start(index), args.end(index)))
      const groups = [...Map.groupBy(keyIndexes.keys(), (i) => this.#placement.slots.shardOfSlot(slots[i]))]
      const order = groups.map(([, indexes]) => indexes.map((i) => i + 1))
      const gather = new Gather(groups.length, sink, (replies) => inKeyOrder(replies, order))
      for (const [part, [shard, indexes]] of groups.entries()) {
        const own = indexes.map((i) => keyIndexes[i])
        const request: Request = {
          shard,
          slots: indexes.map((i) => slots[i]),
          isWrite: false,
          needsUser: false,
          write: (lane, to) => lane.send(args, to, own),
          divide: (to, its) => send(own, to, its),
        }
        this.#forwarder.send(client, request, gather.part(part), sender)
      }
    }
    send(
      Array.from({ length: args.count - 1 }, (_, i) => i + 1),
      whole,
    )
  }

  toAllShards(command: Command, call: ClientCall, kind: MergeKind): void {
    const { isWrite } = command
    const client = call.session
    const args = this.#forwarder.retain(call.arguments)
    const merge = mergerOf(kind, call)
    const write = (lane: Lane, sink: Sink): void => lane.send(args, sink)
    const send = (shards: readonly number[], sink: Sink, sender?: Sender): void => {
      const before = this.#placement.slots
      const gather = gatherShards(shards.length, isWrite, sink, merge)
      for (const [i, shard] of shards.entries()) {
        const heirs = (): number[] =>
          this.#placement.slots.ranges.flatMap((range) =>
            before.shardOfSlot(range.first) === shard ? range.shard : [],
          )
        const divide = (to: Sink, its: Sender): void => send(heirs(), to, its)
        this.#forwarder.send(
          client,
          { shard, isWrite, needsUser: listsKeys(command), write, divide },
          gather.part(i),
          sender,
        )
      }
    }
    const shards = isOnWorkerPort(call) && isOfAllKeys(command) ? this.ownShards() : this.#placement.slots.shards
    if (shards.length > 0) send(shards, this.#forwarder.reserve(client))
    else if (kind === 'any') call.reply.null()
    else if (kind === 'agg_sum') call.reply.integer(0)
    else if (kind === 'concatenate') call.reply.array(0)
    else call.reply.ok()
  }

  /** The shards whose master this worker is to cluster clients. Throws if a sum over all masters would miss one. */
  ownShards(): number[] {
    const { self, shards } = this.#placement.map()
    if (shards.some(({ leader }) => leader === undefined))
      throw new CommandError(wordOf(unavailableReply(new NotRun())))
    return shards.flatMap(({ id, leader }) => (leader === self ? id : [])).sort((a, b) => a - b)
  }

  /** Runs a command for all workers whose scope depends on the port. Returns false for any other. */
  byPort({ group, name, fullName }: Command, call: ClientCall, kind: MergeKind): boolean {
    const { arguments: args, session: client } = call
    const { self, workers } = this.#placement
    const words = wordsOf(args)
    const events = words.findIndex((word, i) => i % 2 === 0 && word.toLowerCase() === 'notify-keyspace-events')
    const setsEvents = fullName === 'config|set' && events > 0
    const isOfWorker = name === 'info' || fullName === 'client|list'
    if (group !== 'pubsub' && !setsEvents && !(isOfWorker && isOnWorkerPort(call))) return false
    if (this.#forwarder.defersUntilIdle(client, args)) return true
    const sink = this.#forwarder.reserveAndBlock(client)
    const merge = mergerOf(kind, call)
    if (setsEvents) {
      // The other nodes get only this setting, and only if this node has accepted the whole command.
      const feed: Sink['feed'] = (reply, start, end) => {
        if (isError(reply)) sink.feed(reply, start, end, true)
        else
          this.#toEveryServer(client, ['CONFIG', 'SET', ...words.slice(events, events + 2)], sink, (replies, missed) =>
            missed === 0 ? merge(replies) : notEveryNode,
          )
      }
      this.#toServers(call, workers, { feed, fail: (error) => sink.fail(error) }, merge)
    } else if (isOnWorkerPort(call)) this.#toServers(call, [self], sink, merge)
    else if (name === 'numpat') {
      this.#toEveryServer(client, [laneCommand, 'PATTERNS'], sink, (replies) =>
        integer(new Set(replies.flatMap(elementsOf).map(wordOf)).size),
      )
    } else this.#toEveryServer(client, words, sink, merge)
    return true
  }

  /** `merge` gets the replies of this node's workers, then those of other live nodes, and how many servers gave none. */
  #toEveryServer(
    client: Client,
    words: Words,
    sink: Sink,
    merge: (replies: Uint8Array[], missed: number) => Uint8Array,
  ): void {
    const { self, workers } = this.#placement
    const targets = [self, ...this.#placement.peers()]
    const gather = new Gather(targets.length, sink, (all) => {
      const replies = all.filter(({ length }) => length > 0)
      return merge(replies, all.length - replies.length)
    })
    for (const [i, target] of targets.entries()) {
      const part = gather.part(i)
      const fail = workers.includes(target) ? part.fail : () => gather.part(i).feed(ok, 0, 0, true)
      this.#lanes.shared(target, client).sendWords(words, { ...part, fail })
    }
  }

  /**
   * Sends a command to all servers of this process. The client's later commands may depend on it, so they wait for its
   * reply.
   */
  toWorkers(call: ClientCall, kind: MergeKind): boolean {
    const client = call.session
    const { workers, isCluster } = this.#placement
    if (kind === 'kills') return workers.length > 1 && this.#kill(call)
    if (this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    if (isCluster && workers.length === 1) return false
    const merge = mergerOf(kind, call)
    this.#toServers(call, workers, this.#forwarder.reserveAndBlock(client), merge)
    return true
  }

  /** Sends a command to the servers of all live nodes. Unreachable servers are skipped. */
  toNodes(call: ClientCall, kind: MergeKind): boolean {
    const client = call.session
    if (!this.#placement.isCluster) return this.toWorkers(call, kind)
    if (this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    this.#toEveryServer(client, wordsOf(call.arguments), this.#forwarder.reserveAndBlock(client), ([own]) => own)
    return true
  }

  /**
   * Sends PUBLISH to every server. The reply does not wait for other nodes, since one may be silent. It counts the subscribers that
   * they have announced, except on a worker's port, where it counts only this node's as Redis Cluster does.
   */
  publish({ name }: Command, call: ClientCall, subscribers: SubscriberCounts): boolean {
    const { isCluster, workers } = this.#placement
    if (isCluster) {
      const elsewhere = this.#placement.peers().filter((peer) => !workers.includes(peer))
      this.#lanes.broadcast((lane) => lane.send(call.arguments, discardReply), elsewhere)
      if (workers.length === 1) return false
    }
    const sum = mergerOf('agg_sum', call)
    const { arguments: args } = call
    const countsAll = isCluster && !isOnWorkerPort(call)
    const count = countsAll ? subscribers.countOnOtherNodes(name, latin1(args.bytes, args.start(1), args.end(1))) : 0
    const merge: Merge = count === 0 ? sum : (replies) => sum([...replies, integer(count)])
    this.#toServers(call, workers, this.#forwarder.reserve(call.session), merge)
    return true
  }

  #toServers(call: ClientCall, targets: readonly number[], sink: Sink, merge: Merge): void {
    const gather = new Gather(targets.length, sink, merge)
    for (const [i, target] of targets.entries())
      this.#lanes.shared(target, call.session).send(call.arguments, gather.part(i))
  }

  /**
   * Runs CLIENT KILL on all workers. This worker's part runs directly, because only here is it known which connection
   * sent the command.
   */
  #kill(call: ClientCall): boolean {
    const killed = killClients(call)
    const isOldForm = call.arguments.count === 3
    const own = encodeText(`${isOldForm ? (killed > 0 ? '+OK' : `-${noSuchClient}`) : `:${killed}`}\r\n`)
    const merge = mergerOf('kills', call)
    const sink = this.#forwarder.reserve(call.session)
    const others = this.#placement.workers.filter((worker) => worker !== this.#placement.self)
    this.#toServers(call, others, sink, (replies) => merge([own, ...replies]))
    return true
  }
}

function mergerOf(kind: MergeKind, call: ClientCall): Merge {
  const { random } = call
  const entriesMax =
    kind === 'newest' ? requestedSlowLogCount(call) : kind === 'youngest' ? requestedDenialCount(call) : undefined
  const merge: Merge = (replies) => mergeReplies(kind, replies, (below) => random.below(below), entriesMax)
  const { workerRunId, address } = call.server
  if (kind === 'info' && isOnWorkerPort(call)) return (replies) => asWorker(merge(replies), workerRunId, address.port)
  if (kind === 'info' && isOnPlainPort(call)) return (replies) => asStandalone(merge(replies))
  // The other workers answer without knowing who asks.
  const hidesArguments = kind === 'newest' && !call.server.access.mayReadAll(call.session.user)
  return hidesArguments ? (replies) => withoutArguments(merge(replies)) : merge
}

function withoutArguments(slowLog: Uint8Array): Uint8Array {
  if (isError(slowLog)) return slowLog
  const hidden = encodeText(`$${hiddenArguments.length}\r\n${hiddenArguments}\r\n`)
  const entries = elementsOf(slowLog).map((entry) => {
    const fields = elementsOf(entry)
    const [name, ...rest] = elementsOf(fields[3])
    return list(entry[0], fields.with(3, list(entry[0], rest.length === 0 ? [name] : [name, hidden])))
  })
  return list(slowLog[0], entries)
}

function gatherShards(count: number, isWrite: boolean, sink: Sink, merge: Merge): Gather {
  return new Gather(count, sink, (replies) => {
    const merged = merge(replies)
    return isWrite && isRefusal(merged) ? uncertainReply(new Error('not every shard was reached')) : merged
  })
}
