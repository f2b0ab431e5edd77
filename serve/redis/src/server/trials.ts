/**
 * Tries a shard's pieces of a rehearsed transaction, and later applies them.
 *
 * Invariant: applying has the effect that the trial showed. The slots stay locked in between, the pieces see the same time,
 * a random choice is replaced by its result, and a key that expires meanwhile is put back first. A collection that was too far
 * from its expiry to be copied gets that expiry again, so it never becomes permanent.
 */

import { KiB, MiB, minute, Random, second } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Change, Loads, type RecordView } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { checkSize } from '@orbitkv/transactions'
import { headerOf } from '../collections/collections.ts'
import { unknownSize } from '../collections/header.ts'
import { redisKeyspace, storageIndexOfKeys, stringTag } from '../collections/keyspaces.ts'
import { PendingChanges } from '../collections/pending.ts'
import type { Call, Command } from '../core/command.ts'
import { dateOf } from '../core/read-arguments.ts'
import { hasChanged, runAtomically } from '../core/transaction.ts'
import type { Notification } from '../notifications/notifications.ts'
import { elementsOf, isError, isNull, wordOf } from '../protocol/reply-reader.ts'
import { storeErrorText } from '../protocol/store-errors.ts'
import { latin1 } from '../protocol/text.ts'
import { indexesOfKeys } from '../workers/routed-keys.ts'
import { argumentsOf, type Piece, type PieceWork, type Words, type Work } from '../workers/shard-messages.ts'
import { Overtaking } from './overtaking.ts'
import { LimitedChanges, type PartRunner } from './part-runner.ts'
import type { RedisShard } from './redis-shard.ts'

export interface TriedPiece {
  readonly reply: Uint8Array
  readonly events: readonly Notification[]
  /** The keys that it put or deleted. Undefined if it wrote nothing at all. */
  readonly written?: readonly string[] | undefined
  /** Why the shard cannot take the piece, which fails the whole transaction. */
  readonly refusal?: string
}

export interface Trial {
  readonly tried: TriedPiece[]
  readonly expiring: readonly Piece[]
  /** PEXPIREAT commands that follow the pieces. */
  readonly expiries: readonly Piece[]
  readonly isWatchBroken: boolean
  readonly revision: number
}

/** A collection is copied into the prepared part only if it expires this soon, since the copy costs its size. */
const expiringMsMax = minute
/** The copies of watched keys share a batch with the largest part. */
const watchedBytesMax = 16 * MiB
/** Watched keys that outlast the usual commit are copied only up to this size, which costs less than the commit itself. */
const cheapBytesMax = 8 * KiB
const commitMsUsual = second

export class Trials {
  readonly runner: PartRunner
  readonly hosted: Shard
  readonly shard: RedisShard
  readonly overtaking: Overtaking
  /** Empty between pieces. A buffer for each would cost more than most commands. */
  readonly #pieceChanges: WrittenKeys

  constructor(hosted: Shard, shard: RedisShard, runner: PartRunner) {
    this.hosted = hosted
    this.shard = shard
    this.runner = runner
    this.overtaking = new Overtaking(hosted, shard)
    this.#pieceChanges = new WrittenKeys(shard.owner)
  }

  /** Calls `run` on changes that are then dropped. Equal arguments give equal results. */
  within<Result>(nowMs: number, seed: number, run: (call: Call) => Result): Result {
    return this.runner.try(this.shard, new LimitedChanges(this.hosted, [], nowMs), (call) => {
      call.random = new Random(seed)
      return run(call)
    })
  }

  try({ nowMs, pieces, trial }: PieceWork): Trial {
    return this.within(nowMs, trial!.seed, (call) => {
      const isWatchBroken =
        hasChanged(call.databases, trial!.watched) ||
        pieces.some((piece) => this.overtaking.overwrites(piece, trial!.yieldsAfterMs))
      const expiring = this.#copyExpiring(call, pieces)
      let partBytes = expiring.reduce((sum, { words }) => sum + words[3].length, 0)
      const tried = pieces.map((piece) => {
        const one = this.tryPiece(call, piece)
        partBytes += one.reply.length
        checkSize(this.hosted, { partBytes })
        return one
      })
      const expiries = collectionExpiries(call, pieces, tried)
      return { tried, expiring, expiries, isWatchBroken, revision: call.owner.revision }
    })
  }

  /**
   * Adds copies of the watched keys that expire. A client relies on WATCH to run its commands on the keys that it has read. A key
   * that is not worth a copy gets only the expiry that the commands would leave it, so it never becomes permanent.
   */
  withWatchedKeys(work: Work): Work {
    const { databases, owner } = this.shard
    const { protocol, watched } = work
    const nowMs = owner.now()
    let copiedBytes = 0
    const keys = watched.flatMap(([name]) => {
      const [database, key] = [name.charCodeAt(0), name.slice(1)]
      const record = recordOf(databases, database, key)
      if (!needsCopy(record, nowMs)) return []
      const bytes = copiedBytes + key.length + sizeOf(record)
      const isCopied = bytes <= (record.expiresAt <= nowMs + commitMsUsual ? watchedBytesMax : cheapBytesMax)
      if (isCopied) copiedBytes = bytes
      return { place: { database, protocol }, key, isCopied }
    })
    if (keys.length === 0) return work
    return this.within(nowMs, 0, (call) => {
      let bytes = 0
      const expiring = keys
        .flatMap(({ place, key, isCopied }) => (isCopied && this.#copy(call, place, key)) || [])
        .filter(({ words }) => {
          bytes += words[1].length + words[3].length
          return bytes <= watchedBytesMax
        })
      const others = keys.filter(({ isCopied }) => !isCopied)
      if (others.length > 0) this.runner.tryWrites(call, work)
      const expiries = others.flatMap(({ place, key }) => {
        const expiresAt = recordOf(call.databases, place.database, key)?.expiresAt
        return expiresAt ? { ...place, words: ['pexpireat', key, `${dateOf(call, expiresAt)}`] } : []
      })
      return { ...work, nowMs, expiring, expiries }
    })
  }

  tryPiece(call: Call, piece: Piece): TriedPiece {
    const { conditions, notifications } = this.shard
    const changes = this.#pieceChanges
    changes.base = call.databases.base
    changes.keys = undefined
    let refusal = conditions.isOn ? conditions.refusal(this.runner.find(argumentsOf(piece.words))) : undefined
    let reply!: Uint8Array
    try {
      const run = (): void => {
        reply = this.runner.runPiece(piece)
      }
      if (refusal === undefined) runAtomically(call, run, changes)
    } catch (error) {
      // After a miss the other pieces still run, which starts their loads too.
      refusal = Loads.hasMissed ? 'ERR the data is being loaded' : storeErrorText(error)
      if (refusal === undefined) throw error
    } finally {
      changes.drop()
      changes.base = this.shard.owner
    }
    const events = notifications.take()
    return refusal === undefined
      ? { reply, events, written: changes.keys }
      : { reply: encodeText(`-${refusal}\r\n`), events, refusal }
  }

  /** The pieces' own notifications are dropped. The coordinator sends those of all shards, in order, from `announce`. */
  apply(work: PieceWork, records: readonly Change[], announce?: (call: Call) => void): void {
    const { runner, shard } = this
    runner.write(shard, new LimitedChanges(this.hosted, records, work.nowMs), (call) => {
      runner.restoreExpired(shard, work)
      for (const piece of work.pieces) runner.runPiece(piece)
      shard.notifications.take()
      announce?.(call)
    })
    this.overtaking.noteTransaction()
  }

  #copyExpiring(call: Call, pieces: readonly Piece[]): Piece[] {
    const copies = new Map<string, Piece>()
    for (const { database, protocol, words } of pieces) {
      const args = argumentsOf(words)
      const command = this.runner.find(args)
      for (const index of command.mayWrite && !replacesKeys(command, words) ? indexesOfKeys(command, args) : []) {
        const key = words[index]
        const name = String.fromCharCode(database) + key
        const copy = copies.has(name) ? undefined : this.#copy(call, { database, protocol }, key)
        if (copy !== undefined) copies.set(name, copy)
      }
    }
    return [...copies.values()]
  }

  /** The command that puts a key back, if the key needs one. */
  #copy({ databases, owner }: Call, place: Omit<Piece, 'words'>, key: string): Piece | undefined {
    const record = recordOf(databases, place.database, key)
    if (!needsCopy(record, owner.now())) return undefined
    const expiresAt = String(record.expiresAt)
    const payload = this.runner.runPiece({ ...place, words: ['dump', key] })
    return isError(payload) ? undefined : { ...place, words: restoreOf(key, payload, expiresAt) }
  }
}

function recordOf(databases: Call['databases'], database: number, key: string): RecordView | undefined {
  return databases.ownerOf(database).get(redisKeyspace, Buffer.from(key, 'latin1'), 0, key.length)
}

/** Whether a command leaves its keys in the same state whatever they held, so that they need not be put back for it. */
function replacesKeys({ name }: Command, words: Words): boolean {
  if (name === 'set') return words.length === 3 || (words.length === 5 && /^[ep]x(at)?$/i.test(words[3]))
  return ['del', 'unlink', 'mset', 'setex', 'psetex'].includes(name)
}

function needsCopy(record: RecordView | undefined, nowMs: number): record is RecordView {
  if (record === undefined || record.expiresAt === 0) return false
  return record.tag === stringTag || record.expiresAt <= nowMs + expiringMsMax
}

/** A collection of format 1 does not state its size. A stream's size leaves out its consumer groups. */
function sizeOf(record: RecordView): number {
  if (record.tag === stringTag) return record.valueBytes
  const { sizeBytes } = headerOf(record)
  return sizeBytes === unknownSize ? Number.POSITIVE_INFINITY : sizeBytes
}

/** The commands that set the expiry of each written collection to what the trial has left. */
function collectionExpiries(call: Call, pieces: readonly Piece[], tried: readonly TriedPiece[]): Piece[] {
  const expiries = new Map<string, Piece>()
  for (const [i, { database, protocol }] of pieces.entries()) {
    for (const key of tried[i].written ?? []) {
      const { expiresAt = 0, tag } = recordOf(call.databases, database, key) ?? {}
      if (expiresAt === 0 || tag === stringTag) continue
      expiries.set(String.fromCharCode(database) + key, {
        database,
        protocol,
        words: ['pexpireat', key, `${dateOf(call, expiresAt)}`],
      })
    }
  }
  return [...expiries.values()]
}

/** The command that gives a key the state that DUMP and PEXPIRETIME showed. */
export function restoreOf(key: string, payload: Uint8Array, expiresAt: string): string[] {
  if (isNull(payload)) return ['del', key]
  return ['restore', key, expiresAt === '-1' ? '0' : expiresAt, wordOf(payload), 'REPLACE', 'ABSTTL']
}

/** The pieces that have written, in a form that has the same effect on any replica. */
export function writesOf(pieces: readonly Piece[], tried: readonly TriedPiece[]): Piece[] {
  return pieces.flatMap((piece, i) => {
    const { reply, written } = tried[i]
    const [name, key, count] = piece.words
    if (written === undefined) return []
    if (name.toLowerCase() !== 'spop') return piece
    return { ...piece, words: ['srem', key, ...(count === undefined ? [reply] : elementsOf(reply)).map(wordOf)] }
  })
}

class WrittenKeys extends PendingChanges {
  keys: string[] | undefined

  override write(changes: readonly Change[]): void {
    this.keys ??= []
    for (const { keyspace, key, keyStart, keyEnd } of changes)
      if (storageIndexOfKeys(keyspace) !== undefined) this.keys.push(latin1(key, keyStart, keyEnd))
    super.write(changes)
  }
}
