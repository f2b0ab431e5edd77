/** Commands that go to several shards or servers, and whose replies are merged into one. */

/// <reference lib="es2024.collection" />

import { encodeText } from '@orbitkv/bytes'
import { slotOf } from '@orbitkv/routing'
import { requestedDenialCount } from '../commands/acl.ts'
import { killClients, noSuchClient } from '../commands/client.ts'
import { hiddenArguments, requestedSlowLogCount } from '../commands/slowlog.ts'
import type { ClientCall } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { Command } from '../core/command.ts'
import type { MergeKind } from '../core/spread.ts'
import { isRefusal, uncertainReply } from '../protocol/cluster-errors.ts'
import type { Forwarder, Request } from './forwarder.ts'
import { Gather } from './gather.ts'
import { discardReply, type Lane } from './lane.ts'
import type { Lanes } from './lanes.ts'
import { elementsOf, inKeyOrder, isError, list, mergeReplies } from './merge.ts'
import type { Placement } from './placement.ts'

type Merge = (replies: readonly Uint8Array[]) => Uint8Array

const ok = encodeText('+OK\r\n')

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

  /** Splits a command whose arguments are all keys, and sends each shard its own keys. */
  split({ isWrite }: Command, call: ClientCall, kind: 'agg_sum' | 'in_key_order', whole: Sink): void {
    const client = call.session
    const args = this.#forwarder.retain(call.arguments)
    const sum = mergerOf('agg_sum', call)
    const send = (keyIndexes: readonly number[], sink: Sink): void => {
      const slots = keyIndexes.map((index) => slotOf(args.bytes, args.start(index), args.end(index)))
      const groups = [...Map.groupBy(keyIndexes.keys(), (i) => this.#placement.slots.shardOfSlot(slots[i]))]
      const order = (): number[][] => groups.map(([, indexes]) => indexes.map((i) => i + 1))
      const merge: Merge = kind === 'in_key_order' ? (replies) => inKeyOrder(replies, order()) : sum
      const gather = gatherShards(groups.length, isWrite, sink, merge)
      for (const [part, [shard, indexes]] of groups.entries()) {
        const own = indexes.map((i) => keyIndexes[i])
        const request: Request = {
          shard,
          slots: indexes.map((i) => slots[i]),
          isWrite,
          needsUser: false,
          write: (lane, to) => lane.send(args, to, own),
          divide: (to) => send(own, to),
        }
        this.#forwarder.send(client, request, gather.part(part))
      }
    }
    send(
      Array.from({ length: args.count - 1 }, (_, i) => i + 1),
      whole,
    )
  }

  toAllShards({ isWrite }: Command, call: ClientCall, kind: MergeKind): void {
    const client = call.session
    const args = this.#forwarder.retain(call.arguments)
    const { shards } = this.#placement.slots
    const gather = gatherShards(shards.length, isWrite, this.#forwarder.reserve(client), mergerOf(kind, call))
    const write = (lane: Lane, sink: Sink): void => lane.send(args, sink)
    for (const [i, shard] of shards.entries()) {
      this.#forwarder.send(client, { shard, isWrite, needsUser: false, write }, gather.part(i))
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
    const targets = [this.#placement.self, ...this.#placement.peers()]
    const gather = new Gather(targets.length, this.#forwarder.reserveAndBlock(client), ([own]) => own!)
    for (const [i, target] of targets.entries()) {
      const part = gather.part(i)
      const sink = i === 0 ? part : { ...part, fail: () => part.feed(ok, 0, ok.length, true) }
      this.#lanes.shared(target, client).send(call.arguments, sink)
    }
    return true
  }

  /**
   * Sends PUBLISH to every server. As in Redis Cluster, the reply counts only this node's subscribers and does not wait
   * for other nodes.
   */
  publish(call: ClientCall): boolean {
    const { isCluster, workers } = this.#placement
    if (isCluster) {
      const elsewhere = this.#placement.peers().filter((peer) => !workers.includes(peer))
      this.#lanes.broadcast((lane) => lane.send(call.arguments, discardReply), elsewhere)
      if (workers.length === 1) return false
    }
    this.#toServers(call, workers, this.#forwarder.reserve(call.session), mergerOf('agg_sum', call))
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
