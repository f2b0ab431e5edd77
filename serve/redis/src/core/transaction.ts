/**
 * A connection's transaction: the commands queued for EXEC and the keys under WATCH.
 *
 * Invariant: EXEC writes one batch or nothing. Its commands run against an overlay of pending changes, so each sees the
 * writes of the previous ones. Watched keys are compared by revision, so WATCH adds no cost to writers.
 */

import { Loads } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { databaseCount, redisKeyspace } from '../collections/keyspaces.ts'
import { PendingChanges } from '../collections/pending.ts'
import { Arguments } from '../protocol/arguments.ts'
import { latin1 } from '../protocol/text.ts'
import type { Call, Command } from './command.ts'
import type { Databases } from './databases.ts'

export interface Queued {
  readonly command: Command
  readonly arguments: Arguments
}

/** The approximate size of a queued command, excluding its arguments. */
const queuedBytes = 400

export class Transaction {
  readonly commands: Queued[] = []
  /** The memory used by the queued commands, including overhead. */
  bytes = 0
  /** Whether a command was rejected while queuing, in which case EXEC aborts. */
  isBroken = false
  mayWrite = false
  /** The database of the last valid SELECT that was queued. */
  selected: number | undefined

  queue(command: Command, args: Arguments): void {
    const kept = keepArguments(args)
    this.bytes += kept.bytes.length + queuedBytes
    this.mayWrite ||= command.mayWrite
    const database = command.name === 'select' ? /^(0|[1-9]\d*)$/.exec(args.text(1))?.[0] : undefined
    if (Number(database) < databaseCount) this.selected = Number(database)
    this.commands.push({ command, arguments: kept })
  }
}

/** Copies arguments so that they remain valid after the command returns. */
export function keepArguments(args: Arguments): Arguments {
  const kept = new Arguments()
  const first = args.start(0)
  kept.bytes = new Uint8Array(args.bytes.subarray(first, args.end(args.count - 1)))
  kept.takeFrom(args, -first)
  return kept
}

/** Maps each watched key, prefixed with one character for its database, to its revision at WATCH time (0 if absent). */
export type Watched = Map<string, number>

export function nameOf(database: number, key: Uint8Array, start: number, end: number): string {
  return String.fromCharCode(database) + latin1(key, start, end)
}

/** Watches the keys that are the command's arguments. */
export function watchKeys({ arguments: args, owner, session }: Call): void {
  const revisions = Array.from({ length: args.count - 1 }, (_, index) => {
    const start = args.start(index + 1)
    const end = args.end(index + 1)
    return [nameOf(session.database, args.bytes, start, end), revisionOf(owner, args.bytes, start, end)] as const
  })
  owner.endBatch()
  Loads.stage(() => {
    session.watched ??= new Map()
    for (const [name, revision] of revisions) if (!session.watched.has(name)) session.watched.set(name, revision)
  })
}

/** Whether any watched key has changed. */
export function hasChanged(databases: Databases, watched: Iterable<readonly [string, number]> = []): boolean {
  for (const [name, revision] of watched) if (revisionOfName(databases, name) !== revision) return true
  return false
}

export function revisionOfName(databases: Databases, name: string): number {
  const key = Buffer.from(name.slice(1), 'latin1')
  return revisionOf(databases.ownerOf(name.charCodeAt(0)), key, 0, key.length)
}

function revisionOf(owner: Owner, key: Uint8Array, start: number, end: number): number {
  return owner.get(redisKeyspace, key, start, end)?.revision ?? 0
}

/** Runs commands against an overlay of pending changes that spans all databases, then writes the changes as one batch. */
export function runAtomically(call: Call, run: () => void, changes = new PendingChanges(call.databases.base)): void {
  const { databases } = call
  const { base, storageIndexes } = databases
  databases.base = changes
  databases.enter(call, call.session)
  let isDone = false
  try {
    run()
    Loads.throwIfMissed()
    databases.base = base
    changes.commit(false)
    isDone = true
  } finally {
    databases.base = base
    if (!isDone) databases.storageIndexes = storageIndexes
    databases.enter(call, call.session)
  }
}

/** Runs commands atomically, and replies with the array of their replies. */
export function runTogether(call: Call, commands: readonly Queued[]): void {
  const { arguments: outer, executor, reply, isInTransaction } = call
  const start = reply.saveMark()
  call.isInTransaction = true
  try {
    runAtomically(call, () => {
      reply.array(commands.length)
      for (const { command, arguments: args } of commands) {
        reply.mark()
        call.arguments = args
        executor.runQueued(command, call)
      }
    })
  } finally {
    // Restore the outer mark, so that all of the queued commands' replies are discarded if the store rejects the batch.
    reply.restoreMark(start)
    call.isInTransaction = isInTransaction
    call.arguments = outer
  }
}
