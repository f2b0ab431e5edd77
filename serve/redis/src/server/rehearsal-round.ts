/**
 * One dry run of a rehearsed transaction (rehearsal.ts) on its coordinator. It divides the commands into pieces. Those of this
 * shard run at once. The others get their replies from the last trials, or else a guess, so that one round finds many pieces.
 */

import { encodeText } from '@orbitkv/bytes'
import { Loads } from '@orbitkv/engine'
import type { SlotMap } from '@orbitkv/routing'
import { databaseCount } from '../collections/keyspaces.ts'
import { PendingChanges } from '../collections/pending.ts'
import type { Call, Command } from '../core/command.ts'
import { runAtomically } from '../core/transaction.ts'
import type { Notification } from '../notifications/notifications.ts'
import { CommandError } from '../protocol/command-error.ts'
import { isError, wordOf } from '../protocol/reply-reader.ts'
import { integer, mergeReplies } from '../workers/merge.ts'
import { runInPieces } from '../workers/pieces.ts'
import { cursorShard } from '../workers/placement.ts'
import { commonShard, crossSlot, indexesOfKeys, slotOfText, slotsOfKeys } from '../workers/routed-keys.ts'
import { argumentsOf, type Piece, type Words, type Work } from '../workers/shard-messages.ts'
import { allShardsError, isOfAllKeys, oneShardRemedy } from '../workers/spread.ts'
import { restoreOf, type Trials, type TriedPiece } from './trials.ts'

/** What a transaction does on one shard, and the results that the round went by. */
export interface Share {
  readonly pieces: Piece[]
  readonly tried: TriedPiece[]
}

const firstGuess: TriedPiece = { reply: encodeText('$-1\r\n'), events: [] }
/** A round may guess this often, and as often again as it knows replies. A wrong guess could make a script loop for ever. */
const guessesMin = 64
/** A loop that guesses for ever mostly repeats its pieces, so the first guess for a piece counts for less. */
const newPieceWeight = 1 / 16
/** Most of a command's time here goes to the rehearsal, so it is not charged to the script. The limit protects the worker. */
const unchargedShare = 3 / 4
const unchargedMsMax = 4000

export class RehearsalRound {
  readonly shares = new Map<number, Share>()
  /** The commands without keys, such as TIME. They run once, and later rounds reuse their replies. */
  readonly keyless: Share = { pieces: [], tried: [] }
  readonly slots = new Set<number>()
  readonly events: Notification[] = []
  readonly publishes: Piece[] = []
  replies: Uint8Array[] = []
  /** What scripts have queued, such as entries of the audit log. */
  effects: (() => void)[] = []
  needsAllSlots = false
  refusal: string | undefined
  /** How many remote replies the round got before its first guess. */
  confirmedCount = 0
  /** Whether a script was stopped although all its replies were true. */
  isStopped = false
  readonly #trials: Trials
  readonly #call: Call
  readonly #map: SlotMap
  /** For each shard whose pieces have departed from its last trial: the unused results of each piece, the last one first. */
  readonly #unused = new Map<number, Map<string, TriedPiece[]>>()
  readonly #lastByName = new Map<string, TriedPiece>()
  readonly #lastShares: ReadonlyMap<number, Share>
  #guessesLeft = guessesMin
  /** Whether the round has departed from the last trials, so that a reply may be wrong and another round will follow. */
  #hasGuessed = false
  #heldBytes = 0

  constructor(trials: Trials, call: Call, map: SlotMap, known: ReadonlyMap<number, Share>) {
    this.#trials = trials
    this.#call = call
    this.#map = map
    this.#lastShares = known
    for (const { pieces } of known.values()) this.#guessesLeft += pieces.length
  }

  run({ database, protocol, commands, user }: Work): this {
    const { laterCount } = this.#call.server
    this.replies = commands.map((words) => {
      const piece = { database, protocol, words }
      return /^eval/i.test(words[0]) ? this.#runScript(piece, user) : this.#run(piece)
    })
    this.effects = this.#trials.runner.takeEffects(laterCount)
    return this
  }

  #runScript(script: Piece, user: string | undefined): Uint8Array {
    const { runner } = this.#trials
    const command = runner.find(argumentsOf(script.words))
    // Every round must draw the same numbers.
    if (script.words[1].includes('random'))
      runner.runPiece({
        ...script,
        words: ['eval', 'math.randomseed(ARGV[1])', '0', `${this.#call.random.below(2 ** 31)}`],
      })
    const { failures } = command
    const { clock, scripts } = this.#call.server
    let unchargedMs = 0
    let hasCalled = false
    let limitedAtGuesses: number | undefined
    const reply = runner.runScript(script, user, (piece) => {
      const startedMs = clock.monotonic()
      hasCalled = true
      const its = this.#guessesLeft < 0 ? encodeText('-ERR the round has ended\r\n') : this.#run(piece)
      // Only a new guess renews the limit, or a loop of local commands would never reach it.
      if (this.#hasGuessed && limitedAtGuesses !== this.#guessesLeft) {
        limitedAtGuesses = this.#guessesLeft
        scripts.limitAfterGuess()
      }
      const ms = Math.min((clock.monotonic() - startedMs) * unchargedShare, unchargedMsMax - unchargedMs)
      unchargedMs += ms
      scripts.extend(ms)
      return its
    })
    // A script that was stopped writes nothing, unlike one that raised an error.
    if (hasCalled && command.failures > failures) {
      this.refusal ??= wordOf(reply)
      this.isStopped ||= !this.#hasGuessed
    }
    return reply
  }

  readonly #run = (piece: Piece): Uint8Array => {
    try {
      return this.#divide(piece)
    } catch (error) {
      if (error instanceof CommandError) return encodeText(`-${error.message}\r\n`)
      throw error
    }
  }

  #divide(piece: Piece): Uint8Array {
    const args = argumentsOf(piece.words)
    const command = this.#trials.runner.find(args)
    const { spread } = command
    if (isOfAllKeys(command)) {
      if (spread?.kind !== 'all' && spread?.kind !== 'cursor')
        throw new CommandError(`${allShardsError(command)}. ${oneShardRemedy}`)
      this.needsAllSlots = true
      if (spread.kind === 'cursor') {
        const { isCluster } = this.#call.server
        return this.#runOn(cursorShard(piece.words[1], { isCluster, slots: this.#map }), piece)
      }
      const replies = this.#map.shards.map((shard) => this.#runOn(shard, piece))
      return mergeReplies(spread.merge, replies, (below) => this.#call.random.below(below))
    }
    const slots = slotsOfKeys(command, args)
    if (slots.length === 0) return this.#runKeyless(command, piece)
    for (const slot of slots) this.slots.add(slot)
    const shard = commonShard(this.#map, slots)
    if (shard !== undefined) return this.#runOn(shard, piece)
    if (command.group === 'orbit') throw new CommandError(crossSlot)
    const keys = indexesOfKeys(command, args)
    // Only notifications show in which order a command such as DEL takes its keys.
    if (spread?.kind === 'split' && spread.merge === 'agg_sum' && !this.#trials.shard.notifications.isOn) {
      let sum = 0
      for (const [shard, own] of Map.groupBy(keys, (_, i) => this.#map.shardOfSlot(slots[i]))) {
        const reply = this.#runOn(shard, { ...piece, words: [command.name, ...own.map((key) => piece.words[key])] })
        sum += Number(wordOf(orThrow(reply))) || 0
      }
      return integer(sum)
    }
    return (
      runInPieces(command, piece.words, keys, (words) => this.#run({ ...piece, words })) ??
      this.#runOnCopies(piece, keys)
    )
  }

  #runKeyless({ spread }: Command, piece: Piece): Uint8Array {
    const { server } = this.#call
    const { laterCount } = server
    const tried =
      this.#resultsOf(noShard, piece, this.keyless.tried.length)?.pop() ?? this.#trials.tryPiece(this.#call, piece)
    // A message goes to those who subscribe when the transaction commits.
    server.laterCount = laterCount
    if (spread?.kind === 'publish') this.publishes.push(piece)
    this.keyless.pieces.push(piece)
    this.keyless.tried.push(tried)
    return tried.reply
  }

  #runOn(shard: number, piece: Piece, isSilent = false): Uint8Array {
    if (this.#heldBytes > this.#call.limits.outputBytesMax) {
      this.refusal ??= 'ERR the commands and replies of a transaction across shards exceed the limit (outputBytesMax)'
      throw new CommandError(this.refusal)
    }
    const share = this.shares.get(shard) ?? { pieces: [], tried: [] }
    const tried =
      shard === this.#trials.shard.id ? this.#trials.tryPiece(this.#call, piece) : this.#recall(shard, piece)
    this.shares.set(shard, share)
    share.pieces.push(piece)
    share.tried.push(tried)
    this.#heldBytes += piece.words.reduce((sum, { length }) => sum + length, tried.reply.length)
    return this.#note(tried, isSilent)
  }

  #note({ reply, events, refusal }: TriedPiece, isSilent: boolean): Uint8Array {
    this.refusal ??= refusal
    if (!isSilent) for (const event of events) this.events.push(event)
    return reply
  }

  #recall(shard: number, piece: Piece): TriedPiece {
    const position = this.shares.get(shard)?.tried.length ?? 0
    const results = this.#resultsOf(shard, piece, position)
    const known = results?.pop()
    this.#hasGuessed ||= this.#unused.has(shard)
    if (!this.#hasGuessed) this.confirmedCount++
    if (known === undefined) this.#guessesLeft -= results === undefined ? newPieceWeight : 1
    else this.#lastByName.set(piece.words[0], known)
    return known ?? this.#lastByName.get(piece.words[0]) ?? firstGuess
  }

  /** The unused results of a piece in its shard's last trial. Undefined if the piece is new. */
  #resultsOf(shard: number, piece: Piece, position: number): TriedPiece[] | undefined {
    let unused = this.#unused.get(shard)
    if (unused === undefined) {
      const { pieces = [], tried = [] } = this.#lastShares.get(shard) ?? {}
      if (position < pieces.length && isSame(piece, pieces[position])) return [tried[position]]
      unused = Map.groupBy(tried.slice(position).reverse(), (_, i) => idOf(pieces[pieces.length - 1 - i]))
      this.#unused.set(shard, unused)
    }
    const id = idOf(piece)
    const results = unused.get(id)
    if (results === undefined) unused.set(id, [])
    return results
  }

  /** Whether the round has given a shard exactly the pieces of its last trial. */
  repeatsTrial(shard: number): boolean {
    const count = this.shares.get(shard)?.pieces.length ?? 0
    return !this.#unused.has(shard) && this.#lastShares.get(shard)?.pieces.length === count
  }

  /** Runs a command here on copies of the other shards' keys, and then sends each key that it changed to its shard. */
  #runOnCopies(piece: Piece, indexes: readonly number[]): Uint8Array {
    const call = this.#call
    const keys = indexes.map((index) => {
      const key = piece.words[index]
      const shard = this.#map.shardOfSlot(slotOfText(key))
      const pieceOf = (words: Words): Piece => ({ ...piece, database: databaseOf(piece, index), words })
      const here = (words: Words) => orThrow(this.#note(this.#trials.tryPiece(call, pieceOf(words)), true))
      const there = (words: Words) => orThrow(this.#runOn(shard, pieceOf(words), true))
      return { key, here, there, copy: shard === this.#trials.shard.id ? undefined : copyOf(key, there) }
    })
    const scratch = new PendingChanges(call.databases.base)
    let tried!: TriedPiece
    const writes = new Map<string, () => void>()
    const run = (): void => {
      for (const { copy, here } of keys) if (copy !== undefined) here(copy)
      tried = this.#trials.tryPiece(call, piece)
      for (const { key, here, there } of keys) {
        const copy = tried.written?.includes(key) && copyOf(key, here)
        if (copy) writes.set(key, () => there(copy))
      }
      scratch.drop()
    }
    try {
      runAtomically(call, run, scratch)
      for (const write of writes.values()) write()
    } catch (error) {
      if (!(error instanceof CommandError || Loads.hasMissed)) throw error
      // Half of a rename must not commit.
      this.refusal ??= (error as Error).message
      throw new CommandError(this.refusal)
    }
    return this.#note(tried, false)
  }
}

/** Stands for the shard of the commands without keys. */
export const noShard = -1

function isSame({ database, protocol, words }: Piece, other: Piece): boolean {
  const hasSameWords = words.length === other.words.length && words.every((word, i) => word === other.words[i])
  return hasSameWords && database === other.database && protocol === other.protocol
}

function idOf({ database, protocol, words }: Piece): string {
  return `${database} ${protocol} ${words.map(({ length }) => length)} ${words.join('')}`
}

function copyOf(key: string, run: (words: Words) => Uint8Array): Words {
  return restoreOf(key, run(['dump', key]), wordOf(run(['pexpiretime', key])))
}

function orThrow(reply: Uint8Array): Uint8Array {
  if (isError(reply)) throw new CommandError(wordOf(reply))
  return reply
}

/** The database of the key at an argument index. Only the destination of COPY can be in another. */
function databaseOf({ database, words }: Piece, index: number): number {
  const option = words.findLastIndex((word) => word.toUpperCase() === 'DB')
  const other = Number(words[option + 1])
  const isOther = words[0].toUpperCase() === 'COPY' && index === 2 && option > 2
  return isOther && Number.isInteger(other) && other >= 0 && other < databaseCount ? other : database
}
