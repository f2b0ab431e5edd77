/**
 * A transaction of a connection: commands that wait for EXEC, and keys that must not change until then.
 *
 * What must hold: EXEC writes one batch, or nothing. Its commands see what those before them have made, since they work
 * on changes that are pending over the store. A watched key is compared by its revision, so that watching costs nothing
 * to those who write.
 */

import type { Owner } from '@orbitkv/store'
import { redisKeyspace } from '../collections/keyspaces.ts'
import { PendingChanges } from '../collections/pending.ts'
import { Arguments } from '../protocol/arguments.ts'
import { latin1 } from '../protocol/text.ts'
import type { Call, Command } from './command.ts'
import type { Databases } from './databases.ts'

interface Queued {
  readonly command: Command
  readonly arguments: Arguments
}

/** What a queued command takes beside its arguments, about. */
const queuedBytes = 400

export class Transaction {
  readonly commands: Queued[] = []
  /** Of all arguments, and of what holds them. */
  bytes = 0
  /** A command was refused, so that EXEC will refuse all. */
  isBroken = false
  mayWrite = false

  queue(command: Command, found: Arguments): void {
    const kept = keepArguments(found)
    this.bytes += kept.bytes.length + queuedBytes
    this.mayWrite ||= command.mayWrite
    this.commands.push({ command, arguments: kept })
  }
}

/** Arguments that outlive their command. */
export function keepArguments(found: Arguments): Arguments {
  const kept = new Arguments()
  const first = found.start(0)
  kept.bytes = new Uint8Array(found.bytes.subarray(first, found.end(found.count - 1)))
  kept.takeFrom(found, -first)
  return kept
}

/** Watched keys of a connection, behind a character for their database, each with the revision that it had; 0 where there was none. */
export type Watched = Map<string, number>

export function nameOf(database: number, key: Uint8Array, start: number, end: number): string {
  return String.fromCharCode(database) + latin1(key, start, end)
}

export function watchKey(call: Call, place: number): void {
  const { arguments: found, session } = call
  const start = found.start(place)
  const end = found.end(place)
  session.watched ??= new Map()
  const name = nameOf(session.database, found.bytes, start, end)
  if (!session.watched.has(name)) session.watched.set(name, revisionOf(call.owner, found.bytes, start, end))
  call.owner.endBatch()
}

/** Whether a watched key is not what it was. */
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

/** Runs commands on changes that are pending over the store, whatever their database, and writes them as one batch. */
export function runAtomically(call: Call, run: () => void, changes = new PendingChanges(call.databases.base)): void {
  const { databases } = call
  const { base } = databases
  databases.base = changes
  databases.enter(call, call.session)
  let isDone = false
  try {
    run()
    if (call.executor.cold.miss !== undefined) throw call.executor.cold.miss
    databases.base = base
    changes.commit(false)
    isDone = true
  } finally {
    databases.base = base
    if (!isDone) databases.reread()
    databases.enter(call, call.session)
  }
}
