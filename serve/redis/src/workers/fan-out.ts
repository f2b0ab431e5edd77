/** Commands that go to several shards or servers, and whose replies are merged into one. */

import { encodeText } from '@orbitkv/bytes'
import { denialsWanted } from '../commands/acl.ts'
import { killClients, noSuchClient } from '../commands/client.ts'
import { slowCommandsWanted } from '../commands/slowlog.ts'
import type { Client } from '../connection/client.ts'
import type { Sink } from '../connection/hole.ts'
import type { Call, Command } from '../core/command.ts'
import type { MergeKind } from '../core/spread.ts'
import { isUnavailable, uncertainReply } from '../protocol/cluster-errors.ts'
import type { Forwarder } from './forwarder.ts'
import { Gather } from './gather.ts'
import { type Lane, nobodyWaits } from './lane.ts'
import type { Lanes } from './lanes.ts'
import { elementsOf, isError, list, mergeReplies } from './merge.ts'
import type { Placement } from './placement.ts'

type Merge = (replies: readonly Uint8Array[]) => Uint8Array

const ok = encodeText('+OK\r\n')

/** Methods that return a boolean return false if the command is to run here after all. */
export class FanOut {
  readonly #placement: Placement
  readonly #lanes: Lanes
  readonly #forwarder: Forwarder

  constructor(placement: Placement, lanes: Lanes, forwarder: Forwarder) {
    this.#placement = placement
    this.#lanes = lanes
    this.#forwarder = forwarder
  }

  /** Sends each shard its own keys, given as argument indexes. */
  split(command: Command, call: Call, keysByShard: ReadonlyMap<number, number[]>, kind: 'agg_sum' | 'by_place'): void {
    const keys = [...keysByShard.values()]
    const merge: Merge = kind === 'by_place' ? (replies) => inKeyOrder(replies, keys) : mergerOf(kind, call)
    this.#toShards(command, call, [...keysByShard.keys()], keys, merge)
  }

  toAllShards(command: Command, call: Call, kind: MergeKind): void {
    this.#toShards(command, call, this.#placement.slots.shards, [], mergerOf(kind, call))
  }

  /** To the servers of this process. Later commands may depend on it, so it runs alone. */
  toWorkers(call: Call, kind: MergeKind): boolean {
    const client = call.session as Client
    const { workers, isCluster } = this.#placement
    if (kind === 'kills') return workers.length > 1 && this.#kill(call)
    if (this.#forwarder.defersUntilIdle(client, call.arguments)) return true
    if (isCluster) return false
    const merge = mergerOf(kind, call)
    this.#toServers(call, workers, this.#forwarder.reserveAndBlock(client), merge)
    return true
  }

  /** To the servers of all live nodes. One that cannot be reached is skipped. */
  toNodes(call: Call, kind: MergeKind): boolean {
    const client = call.session as Client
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

  /** As in Redis Cluster, the reply counts the subscribers of this node and does not wait for other nodes. */
  publish(call: Call): boolean {
    const { isCluster, workers } = this.#placement
    if (isCluster) this.#lanes.broadcast((lane) => lane.send(call.arguments, nobodyWaits))
    else this.#toServers(call, workers, this.#forwarder.reserve(call.session as Client), mergerOf('agg_sum', call))
    return !isCluster
  }

  #toShards(
    { isWrite }: Command,
    call: Call,
    shards: readonly number[],
    keys: readonly number[][],
    merge: Merge,
  ): void {
    const client = call.session as Client
    const found = this.#forwarder.retain(call.arguments)
    const gather = new Gather(shards.length, this.#forwarder.reserve(client), (replies) => {
      const merged = merge(replies)
      return isWrite && isUnavailable(merged) ? uncertainReply(new Error('not every shard was reached')) : merged
    })
    for (const [i, shard] of shards.entries()) {
      const write = (lane: Lane, sink: Sink): void => lane.send(found, sink, keys[i])
      this.#forwarder.send(client, { shard, isWrite, needsUser: false, write }, gather.part(i))
    }
  }

  #toServers(call: Call, targets: readonly number[], sink: Sink, merge: Merge): void {
    const gather = new Gather(targets.length, sink, merge)
    for (const [i, target] of targets.entries())
      this.#lanes.shared(target, call.session).send(call.arguments, gather.part(i))
  }

  /** Only this worker knows which of its connections sent CLIENT KILL, so its part runs here. */
  #kill(call: Call): boolean {
    const killed = killClients(call)
    const isOldForm = call.arguments.count === 3
    const own = encodeText(`${isOldForm ? (killed > 0 ? '+OK' : `-${noSuchClient}`) : `:${killed}`}\r\n`)
    const merge = mergerOf('kills', call)
    const sink = this.#forwarder.reserve(call.session as Client)
    this.#toServers(call, this.#placement.peers(), sink, (replies) => merge([own, ...replies]))
    return true
  }
}

function mergerOf(kind: MergeKind, call: Call): Merge {
  const { random } = call
  const entriesMax =
    kind === 'newest' ? slowCommandsWanted(call) : kind === 'youngest' ? denialsWanted(call) : undefined
  return (replies) => mergeReplies(kind, replies, (below) => random.below(below), entriesMax)
}

function inKeyOrder(replies: readonly Uint8Array[], keys: readonly (readonly number[])[]): Uint8Array {
  const failed = replies.find(isError)
  if (failed !== undefined) return failed
  const elements: Uint8Array[] = []
  for (const [i, reply] of replies.entries()) {
    for (const [j, element] of elementsOf(reply).entries()) elements[keys[i]![j]! - 1] = element
  }
  return list(0x2a, elements)
}
