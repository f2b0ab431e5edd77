/**
 * Runs MGET, EXISTS and TOUCH across shards atomically, and without locks.
 *
 * Each shard gives the versions of its keys, and then its part of the reply. Once all have answered, each gives the versions again.
 * If none has changed, all parts were true together between the two rounds. No transaction was half applied then, because a shard
 * answers only when the keys are not locked. If a version has changed, the command runs as a transaction instead.
 *
 * One shard can be read just once, between the rounds. That saves a round trip if it is the only one on another worker.
 *
 * Invariant: a client's commands take effect in their order. Its pipelined reads share their rounds, and those behind one that
 * has failed its check are repeated too. Its other commands wait.
 */

import { encodeText } from '@orbitkv/bytes'
import type { Client, ClientCall, ReadAcross } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import type { Command } from '../core/command.ts'
import type { LocalShard } from '../core/shard.ts'
import { keepArguments } from '../core/transaction.ts'
import { isError } from '../protocol/reply-reader.ts'
import { type CrossShardOptions, type CrossShardRequests, noReply } from './cross-shard.ts'
import { Gather } from './gather.ts'
import { versionsName } from './key-versions.ts'
import type { Lane } from './lane.ts'
import { inKeyOrder, mergeReplies } from './merge.ts'
import { wordsOf } from './shard-messages.ts'

interface ReadsOptions extends CrossShardOptions {
  readonly shards: { get(id: number): LocalShard | undefined }
}

/** The keys of a read that are on one shard, and that shard's answers. An answer is empty if a split has divided the keys. */
interface Part extends Partial<Record<Question, Uint8Array>> {
  readonly read: ReadAcross
  readonly shard: number
  /** The keys' argument indexes. */
  readonly indexes: readonly number[]
}

type Question = 'before' | 'reply' | 'after'

const versions = encodeText(versionsName)

export class CrossShardReads {
  readonly #options: ReadsOptions
  readonly #requests: CrossShardRequests

  constructor(options: ReadsOptions, requests: CrossShardRequests) {
    this.#options = options
    this.#requests = requests
  }

  takes({ spread, mayWrite }: Command): boolean {
    return spread?.kind === 'split' && !mayWrite
  }

  add(command: Command, { arguments: args, session: client }: ClientCall, slots: readonly number[]): void {
    if (client.readsAcross === undefined) {
      client.readsAcross = []
      // The rest of the pipeline joins first.
      queueMicrotask(() => void this.#serve(client, client.readsAcross!))
    }
    client.readsAcross.push({
      command,
      args: keepArguments(args),
      slots,
      sink: this.#options.forwarder.reserve(client),
    })
  }

  async #serve(client: Client, waiting: ReadAcross[]): Promise<void> {
    while (waiting.length > 0 && !client.isClosed) {
      const reads = waiting.splice(0)
      const replies = await this.#collect(client, reads).catch((error: Error) => reads[0].sink.fail(error))
      let isInOrder = true
      for (const [i, read] of reads.entries()) {
        if (replies === undefined || client.isClosed) return
        isInOrder &&= replies[i] !== undefined
        const reply = isInOrder ? replies[i]! : await this.#requests.run(client, read.slots[0], wordsOf(read.args))
        // The last reply lets the client go on at once.
        if (i === reads.length - 1 && waiting.length === 0) client.readsAcross = undefined
        read.sink.feed(reply, 0, reply.length, true)
        if (!isInOrder || i === reads.length - 1) this.#options.received()
      }
    }
  }

  /** Returns the reply of each read, or undefined for one that has failed its check. */
  async #collect(client: Client, reads: readonly ReadAcross[]): Promise<(Uint8Array | undefined)[]> {
    const { placement, shards } = this.#options
    const map = placement.slots
    const partsByRead = reads.map((read) => {
      const keys = read.slots.map((_, i) => i + 1)
      const groups = Map.groupBy(keys, (_, i) => map.shardOfSlot(read.slots[i]))
      return Array.from(groups, ([shard, indexes]): Part => ({ read, shard, indexes }))
    })
    const parts = partsByRead.flat()
    const remote = parts.filter(({ shard }) => shards.get(shard)?.isLeader !== true)
    const once = remote.every(({ shard }) => shard === remote[0].shard) ? remote : []
    const twice = parts.filter(({ shard }) => shard !== once[0]?.shard)
    await this.#ask(client, twice, ['before', 'reply'])
    await this.#ask(client, once, ['reply'])
    await this.#ask(client, twice, ['after'])
    return partsByRead.map((own) => (placement.slots.version === map.version ? replyOf(own) : undefined))
  }

  #ask(client: Client, parts: readonly Part[], questions: readonly Question[]): Promise<void> | undefined {
    if (parts.length === 0) return undefined
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const asked = parts.flatMap((part) => questions.map((question) => ({ part, question })))
    const gather = new Gather(asked.length, { feed: () => resolve(), fail: reject }, (answers) => {
      for (const [i, { part, question }] of asked.entries()) part[question] = answers[i]
      return noReply
    })
    for (const [i, { part, question }] of asked.entries()) {
      const { read, shard, indexes } = part
      const name = question === 'reply' ? undefined : versions
      const request = {
        shard,
        slots: indexes.map((index) => read.slots[index - 1]),
        isWrite: false,
        needsUser: false,
        write: (lane: Lane, sink: Sink) => lane.send(read.args, sink, indexes, name),
        divide: (sink: Sink) => sink.feed(noReply, 0, 0, true),
      }
      this.#options.forwarder.send(client, request, gather.part(i))
    }
    return promise
  }
}

function replyOf(parts: readonly Part[]): Uint8Array | undefined {
  const failure = parts.flatMap(({ before, reply, after }) => [before, reply, after]).find((one) => one && isError(one))
  if (failure !== undefined) return failure
  if (parts.some(({ before, after }) => before !== undefined && Buffer.compare(before, after!) !== 0)) return undefined
  const replies = parts.map(({ reply }) => reply!)
  if (parts[0].read.command.name !== 'mget') return mergeReplies('agg_sum', replies, () => 0)
  return inKeyOrder(
    replies,
    parts.map(({ indexes }) => indexes),
  )
}
