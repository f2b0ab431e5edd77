/**
 * Runs commands whose keys span shards (EXEC, MSET, MSETNX and blocking pops) from the connection's worker. They are sent to
 * the shards' Redis services through the router. The connection runs nothing else meanwhile.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import type { Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { timeoutAt } from '../commands/types/blocking.ts'
import type { RedisLimits } from '../config.ts'
import type { Client, ClientCall } from '../connection/client.ts'
import { tooManyBlocked } from '../core/blocking.ts'
import type { Command } from '../core/command.ts'
import { nameOf, type Transaction, type Watched } from '../core/transaction.ts'
import { lockedText, unavailableReply, uncertainReply } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { storeErrorText } from '../protocol/store-errors.ts'
import type { Forwarder } from './forwarder.ts'
import { list } from './merge.ts'
import { indexesOfKeys, slotOfText } from './routed-keys.ts'
import {
  argumentsOf,
  type ExecResult,
  type RedisRequest,
  serviceName,
  type Words,
  type Work,
  wordsOf,
} from './shard-messages.ts'
import { runsOtherCommands } from './spread.ts'

export interface CrossShardOptions {
  readonly router: Router
  readonly forwarder: Forwarder
  readonly clock: Clock
  readonly limits: RedisLimits
  /** Called after a reply has been passed to its sink. */
  readonly received: () => void
}

interface Pop {
  /** The reply to send, set when the wait ends by a timeout or an unblock rather than with an element. */
  ending: Uint8Array | undefined
  wake: () => void
}

const timerMsMax = 2 ** 31 - 1
const notRunCodes = ['routing.unavailable', 'routing.overloaded', 'routing.no_such_service']
const unblocked = encodeText('-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n')

export class CrossShardRequests {
  readonly #options: CrossShardOptions
  readonly #pops = new Map<Client, Pop>()

  constructor(options: CrossShardOptions) {
    this.#options = options
  }

  get blockedClients(): number {
    return this.#pops.size
  }

  /** Runs a transaction whose keys span shards. The shard that owns `slot` coordinates it. */
  exec(client: Client, slot: number, { commands }: Transaction, watched: Watched | undefined): void {
    const needsUser = !client.user.allowsAll && commands.some(({ command }) => runsOtherCommands(command))
    const words = commands.map((queued) => wordsOf(queued.arguments))
    const work = {
      ...workOf(client, words),
      watched: [...(watched ?? [])],
      user: needsUser ? client.user.name : undefined,
    }
    this.#answer(client, async () => {
      const { replies, refusal } = await this.#exec(client, slot, work)
      if (refusal !== undefined) return errorReply(`EXECABORT Transaction discarded because of: ${refusal}`)
      return replies === undefined ? nullArray(client) : list(0x2a, replies)
    })
  }

  /**
   * Runs MSET or MSETNX across shards. MSETNX runs as an MSET that watches its keys and aborts if any of them exists.
   */
  mset(command: Command, { arguments: args, session: client }: ClientCall, slot: number): void {
    const isConditional = command.name === 'msetnx'
    const work = workOf(client, [['MSET', ...wordsOf(args).slice(1)]])
    for (let index = 1; isConditional && index < args.count; index += 2) {
      work.watched.push([nameOf(client.database, args.bytes, args.start(index), args.end(index)), 0])
    }
    this.#answer(client, async () => {
      const { replies, refusal } = await this.#exec(client, slot, work)
      if (refusal !== undefined) return errorReply(refusal)
      return isConditional ? encodeText(replies === undefined ? ':0\r\n' : ':1\r\n') : replies![0]
    })
  }

  /**
   * Runs a blocking pop whose keys span shards. It tries the keys in order, then waits on all their shards and tries
   * again. The wait itself pops nothing, so that no element is popped and then discarded.
   */
  pop(command: Command, call: ClientCall): void {
    const { clock, limits } = this.#options
    const { arguments: args, server } = call
    const client = call.session
    const indexes = indexesOfKeys(command, args)
    const isCounted = command.flags.includes('movablekeys')
    const timeoutMs = timeoutAt(call, isCounted ? 1 : args.count - 1)
    if (server.blockedClients >= limits.blockedClientsMax) throw new CommandError(tooManyBlocked)
    const words = wordsOf(args)
    const keys = indexes.map((index) => words[index])
    const withKeys = (some: Words): Words => [
      ...(isCounted ? [words[0], words[1], String(some.length)] : [words[0]]),
      ...some,
      ...words.slice(indexes[0] + indexes.length),
    ]
    const pop: Pop = { ending: undefined, wake: () => {} }
    const timer = timeoutMs > 0 && clock.after(Math.min(timeoutMs, timerMsMax), () => this.unblock(client, false))
    this.#pops.set(client, pop)
    this.#answer(client, async () => {
      try {
        for (;;) {
          const reply = await this.#tryPop(client, keys, withKeys)
          if (reply !== undefined) return reply
          if (pop.ending === undefined) await this.#awaitKeys(`${server.runId} ${client.id}`, client, keys, pop)
          if (pop.ending !== undefined) return pop.ending
          // Permissions may have changed during the wait.
          const after = { ...call, session: client, arguments: argumentsOf(words) }
          const denial = client.user.isFree ? undefined : server.access.refusalAfterWait(command, after)
          if (denial !== undefined) return errorReply(denial)
        }
      } finally {
        if (timer) timer.cancel()
        this.#pops.delete(client)
      }
    })
  }

  /** Ends the client's blocking pop with an error or as a timeout. Returns false if the client is not in one. */
  unblock(client: Client, isError: boolean): boolean {
    const pop = this.#pops.get(client)
    if (pop === undefined) return false
    pop.ending ??= isError ? unblocked : nullArray(client)
    pop.wake()
    return true
  }

  /**
   * Tries to pop from each key in order, with one call for each group of adjacent keys on the same shard. Each call
   * runs as a transaction, in which a pop does not block. Returns undefined if there is nothing to pop.
   */
  async #tryPop(client: Client, keys: Words, withKeys: (some: Words) => Words): Promise<Uint8Array | undefined> {
    for (let first = 0, end = 1; first < keys.length && !client.isClosed; first = end++) {
      const slot = slotOfText(keys[first])
      const { slots } = this.#options.router
      while (end < keys.length && slots.shardOfSlot(slotOfText(keys[end])) === slots.shardOfSlot(slot)) end++
      const { replies, refusal } = await this.#exec(client, slot, workOf(client, [withKeys(keys.slice(first, end))]))
      if (replies === undefined) return errorReply(refusal as string)
      if (decodeText(replies[0].subarray(0, 5)) !== decodeText(nullArray(client))) return replies[0]
    }
    return undefined
  }

  #awaitKeys(waiter: string, { database }: Client, keys: Words, pop: Pop): Promise<void> {
    const { router } = this.#options
    const shardOf = (key: string): number => router.slots.shardOfSlot(slotOfText(key))
    return new Promise((resolve) => {
      pop.wake = resolve
      for (const shard of new Set(keys.map(shardOf))) {
        const own = keys.filter((key) => shardOf(key) === shard)
        const request: RedisRequest = { kind: 'await', waiter, database, keys: own }
        // However the wait ends, the next attempt finds any element or reports the failure.
        router.call(shard, serviceName, request, { slots: own.map(slotOfText) }).then(
          () => resolve(),
          () => resolve(),
        )
      }
    })
  }

  async #exec(client: Client, slot: number, work: Work): Promise<ExecResult> {
    const { router, limits } = this.#options
    const options = { acknowledgement: client.acknowledgement, timeoutMs: limits.clusterTimeoutMs }
    const request: RedisRequest = { kind: 'exec', work }
    const { value, revision } = await router.callSlot<ExecResult>(slot, serviceName, request, options)
    client.revisions?.set(router.slots.shardOfSlot(slot), revision)
    for (const [shard, its] of value.revisions ?? []) client.revisions?.set(shard, its)
    return value
  }

  #answer(client: Client, run: () => Promise<Uint8Array>): void {
    const { forwarder, received } = this.#options
    const sink = forwarder.reserveAndBlock(client)
    // Start in a microtask. Otherwise a call to a local shard would run in the middle of the client's current command.
    void Promise.resolve()
      .then(run)
      .catch(failureReply)
      .then((reply) => {
        sink.feed(reply, 0, reply.length, true)
        received()
      })
  }
}

function workOf({ database, protocol }: Client, commands: Words[]): Work {
  return { database, protocol, user: undefined, commands, watched: [] }
}

function nullArray({ protocol }: Client): Uint8Array {
  return encodeText(protocol === 3 ? '_\r\n' : '*-1\r\n')
}

function errorReply(text: string): Uint8Array {
  return encodeText(`-${text.replace(/[\r\n]/g, ' ')}\r\n`)
}

/**
 * Converts an error to a reply. Only rejections by a store or by routing are known to have had no effect, so any other
 * error is reported as UNCERTAIN.
 */
function failureReply(error: Error): Uint8Array {
  if (hasCode(error, 'routing.locked')) return errorReply(lockedText)
  if (notRunCodes.some((code) => hasCode(error, code))) return unavailableReply(error)
  const isRefused = error instanceof OrbitError && /_(full|too_large)$|^engine\.full$/.test(error.code)
  return isRefused ? errorReply(storeErrorText(error) as string) : uncertainReply(error)
}
