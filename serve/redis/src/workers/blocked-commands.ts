/**
 * Blocking commands whose keys are not all on a shard of this worker. One whose keys share a shard waits there, on a private
 * lane. Any other waits here (key-waits.ts).
 *
 * Invariant: an element that was popped for a client is sent to it, even if its wait has been ended meanwhile.
 */

import { timeoutAt } from '../commands/types/blocking.ts'
import type { Client, ClientCall } from '../connection/client.ts'
import type { Sink } from '../connection/reply-slot.ts'
import { tooManyBlocked, type Wait } from '../core/blocking.ts'
import type { Call, Command } from '../core/command.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { groupGoneText, leaderChangedText, streamGoneText, unblockedText } from '../protocol/cluster-errors.ts'
import { CommandError } from '../protocol/command-error.ts'
import { elementsOf, isError, isNull, wordOf } from '../protocol/reply-reader.ts'
import { type CrossShardOptions, type CrossShardRequests, errorReply, noReply, nullArray } from './cross-shard.ts'
import { Gather } from './gather.ts'
import { KeyWaits } from './key-waits.ts'
import { NotRun } from './lane.ts'
import { withKeys } from './pieces.ts'
import { indexesOfKeys, slotOfText } from './routed-keys.ts'
import { argumentsOf, type Words, wordsOf } from './shard-messages.ts'
import { popsFromAnyKey } from './spread.ts'

const timerMsMax = 2 ** 31 - 1

export class BlockedCommands {
  readonly #options: CrossShardOptions
  readonly #requests: CrossShardRequests
  readonly #waits: KeyWaits
  /** Ends the wait of each client that waits here, with the given reply. */
  readonly #ends = new Map<Client, (reply: Uint8Array) => void>()

  constructor(options: CrossShardOptions, requests: CrossShardRequests) {
    this.#options = options
    this.#requests = requests
    this.#waits = new KeyWaits(options.placement)
  }

  get count(): number {
    return this.#ends.size
  }

  /** Sends a command to the shard of its keys. If the leader changes, the client runs it again for the time left. */
  forward(command: Command, call: ClientCall, shard: number, slots: readonly number[] | undefined): void {
    const { forwarder, clock } = this.#options
    const client = call.session
    const args = forwarder.retain(call.arguments)
    const sinceMs = clock.monotonic()
    const slot = forwarder.reserveAndBlock(client)
    const repeat = (): Uint8Array => {
      client.deferred = shortened(command, args, clock.monotonic() - sinceMs)
      return noReply
    }
    const replace = ([error]: readonly Uint8Array[]): Uint8Array => {
      if (client.isFinished && wordOf(error) === unblockedText) return noReply
      // A read can also outlive a leader that has died, unless no other was elected in time.
      const isLostRead =
        !command.mayWrite && wordOf(error).startsWith('CLUSTERDOWN') && !wordOf(error).endsWith(new NotRun().message)
      return isLostRead || wordOf(error) === leaderChangedText ? repeat() : error
    }
    let to: Sink | undefined
    const sink: Sink = {
      feed(bytes, start, end, isLast) {
        to ??= bytes[start] === 0x2d ? new Gather(1, slot, replace).part(0) : slot
        to.feed(bytes, start, end, isLast)
      },
      fail: (error) => slot.fail(error),
    }
    forwarder.send(
      client,
      {
        shard,
        slots,
        isWrite: command.mayWrite,
        needsUser: false,
        isBlocking: true,
        write: (lane, its) => lane.send(args, its),
        divide: (its) => its.feed(repeat(), 0, 0, true),
      },
      sink,
    )
  }

  /**
   * If XREAD would wait for entries after `$`, runs it with the streams' last IDs instead and returns true. It would
   * otherwise miss the entries that arrive between two of its attempts.
   */
  pinsLastIds(command: Command, { arguments: args, session: client }: ClientCall): boolean {
    if (command.name !== 'xread') return false
    const words = wordsOf(args)
    const keys = indexesOfKeys(command, args)
    const open = keys.filter((key) => words[key + keys.length] === '$')
    if (open.length === 0 || timeoutIndexOf(command, words) < 0) return false
    if (this.#options.forwarder.defersUntilIdle(client, args)) return true
    this.#requests.answer(client, async () => {
      for (const key of open) {
        const info = await this.#requests.run(client, slotOfText(words[key]), ['XINFO', 'STREAM', words[key]])
        if (isError(info) && !/^(ERR no such key|WRONGTYPE)/.test(wordOf(info))) return info
        const fields = elementsOf(info).map(wordOf)
        words[key + keys.length] = isError(info) ? '0' : fields[fields.indexOf('last-generated-id') + 1]
      }
      client.deferred = argumentsOf(words)
      return noReply
    })
    return true
  }

  /** Runs a command whose keys may span shards. It tries all of them, and then each one that changes. */
  wait(command: Command, call: ClientCall): void {
    const { clock, limits } = this.#options
    const { arguments: args, server, session: client } = call
    const words = wordsOf(args)
    const keys = indexesOfKeys(command, args)
    const isStream = command.group === 'stream'
    const isGroup = command.name === 'xreadgroup'
    const isMove = !isStream && !popsFromAnyKey.has(command.name)
    const timeoutIndex = timeoutIndexOf(command, words)
    const timeoutMs = isStream ? Number(words[timeoutIndex]) : timeoutAt(call, timeoutIndex)
    if (server.blockedClients >= limits.blockedClientsMax) throw new CommandError(tooManyBlocked)
    const run = async (some: readonly number[], at = some[0]): Promise<Uint8Array | undefined> => {
      if (client.isClosed) return noReply
      const narrowed = isMove || some === keys ? words : withKeys(command, words, keys, some)
      const reply = await this.#requests.run(client, slotOfText(words[at]), narrowed)
      return isNull(reply) ? undefined : reply
    }
    // A pop may take from a key only while the keys before it are empty, which needs a transaction on all of them.
    const hasPriorities = !isStream && !isMove
    const runUpTo = (key: number) => run(keys.slice(0, keys.indexOf(key) + 1), key)
    const tryGroup = async (some: readonly number[]): Promise<Uint8Array | undefined> => {
      if (!hasPriorities || some[0] === keys[0]) return run(some)
      const names = some.map((key) => words[key])
      return (await this.#areAbsent(client, names)) ? undefined : runUpTo(some.at(-1)!)
    }
    const tryChanged = async (key: number): Promise<Uint8Array | undefined> => {
      if (!hasPriorities) return run([key])
      const reply = await runUpTo(key)
      // A client that already waits ignores an earlier key of another type.
      return reply !== undefined && isError(reply) && wordOf(reply).startsWith('WRONGTYPE') ? run([key]) : reply
    }
    const tries = new Tries()
    const watch = (key: number): (() => void) =>
      this.#waits.add(client.database, words[key], isGroup, async (state) => {
        const type = command.group === 'sorted-set' ? 'zset' : command.group
        if (state !== undefined && state.type !== type && !isGroup) return false
        const isDone = await tries.add(async () => {
          const reply = denialOf(command, argumentsOf(words), client, call) ?? (await tryChanged(key))
          const isGone = isGroup && reply !== undefined && isError(reply) && /^(NOGROUP|WRONGTYPE)/.test(wordOf(reply))
          return isGone ? errorReply(state?.type === type ? groupGoneText : streamGoneText) : reply
        })
        return !isDone && !isStream
      })
    this.#ends.set(client, (reply) => void tries.add(() => reply))
    // An idle client asks again after each timeout. It must not hold locks across shards then, which would delay producers.
    if (isMove) void tries.add(async () => ((await this.#hasNothingToMove(client, words)) ? undefined : run(keys)))
    else for (const some of isStream ? [keys] : this.#groupsOf(words, keys)) void tries.add(() => tryGroup(some))
    const timer = timeoutMs > 0 && clock.after(Math.min(timeoutMs, timerMsMax), () => this.unblock(client, false))
    this.#requests.answer(client, async () => {
      const isDone = await tries.add(() => (timeoutIndex < 0 ? nullArray(client) : undefined))
      const watches = isDone ? [] : keys.slice(0, isMove ? 1 : undefined).map(watch)
      const reply = await tries.reply.promise
      for (const end of watches) end()
      if (timer) timer.cancel()
      this.#ends.delete(client)
      return reply
    })
  }

  async #hasNothingToMove(client: Client, [, source, , ...options]: Words): Promise<boolean> {
    const isValid = options.slice(0, -1).every((end) => /^(left|right)$/i.test(end))
    return isValid && this.#areAbsent(client, [source])
  }

  async #areAbsent(client: Client, keys: Words): Promise<boolean> {
    return wordOf(await this.#requests.run(client, slotOfText(keys[0]), ['EXISTS', ...keys])) === '0'
  }

  /** Groups the neighbouring keys that share a shard. */
  #groupsOf(words: Words, keys: readonly number[]): (readonly number[])[] {
    const shards = keys.map((key) => this.#options.placement.slots.shardOfSlot(slotOfText(words[key])))
    const starts = [...shards.keys()].filter((i) => shards[i] !== shards[i - 1])
    return starts.map((start, i) => keys.slice(start, starts[i + 1]))
  }

  /** Ends the client's wait with an error or as a timeout. Returns false if it does not wait here. */
  unblock(client: Client, isError: boolean): boolean {
    this.#ends.get(client)?.(client.isFinished ? noReply : isError ? errorReply(unblockedText) : nullArray(client))
    return this.#ends.has(client)
  }
}

/** Runs the tries of one command one after another, until one of them has a reply. */
class Tries {
  readonly reply = Promise.withResolvers<Uint8Array>()
  #isDone = Promise.resolve(false)

  /** Resolves to whether the command has its reply. */
  add(run: () => Uint8Array | undefined | Promise<Uint8Array | undefined>): Promise<boolean> {
    this.#isDone = this.#isDone.then(async (isDone) => {
      const reply = isDone ? undefined : await run()
      if (reply !== undefined) this.reply.resolve(reply)
      return isDone || reply !== undefined
    })
    return this.#isDone
  }
}

/** Makes a client whose shard has left this worker run its command again. Returns false if it gets an error instead. */
export function repeatsWait({ command, arguments: args, session }: Wait, call: Call, waitedMs: number): boolean {
  if (!call.server.isCluster || session.isLane || command.keys === undefined) return false
  const denial = denialOf(command, args, session as Client, call)
  if (denial === undefined) session.deferred = shortened(command, args, waitedMs)
  else call.reply.raw(denial)
  return true
}

/** Permissions may have changed during a wait. */
function denialOf(command: Command, args: Arguments, session: Client, call: Call): Uint8Array | undefined {
  const denial = session.user.isFree
    ? undefined
    : call.server.access.refusalAfterWait(command, { ...call, session, arguments: args })
  return denial === undefined ? undefined : errorReply(denial)
}

function shortened(command: Command, args: Arguments, waitedMs: number): Arguments {
  const words = wordsOf(args)
  const index = timeoutIndexOf(command, words)
  const unitMs = command.group === 'stream' ? 1 : 1000
  const timeoutMs = Math.min(Number(words[index]) * unitMs, timerMsMax)
  if (timeoutMs > 0) words[index] = String(Math.max(1, Math.ceil(timeoutMs - waitedMs)) / unitMs)
  return argumentsOf(words)
}

/** Returns -1 for a read of streams that does not block. */
function timeoutIndexOf({ group, flags }: Command, words: Words): number {
  if (group !== 'stream') return flags.includes('movablekeys') ? 1 : words.length - 1
  for (let index = 1; index < words.length; index++) {
    const word = words[index].toUpperCase()
    if (word === 'STREAMS') break
    if (word === 'BLOCK') return index + 1
    if (word === 'GROUP') index += 2
  }
  return -1
}
