/**
 * OrbitKV's extension commands: revisions, compare-and-set, single-command transactions, ordered ranges and historical
 * reads. Change streams are in watch-commands.ts.
 *
 * Revisions are store-wide: every batch that changes user data gets the next one. Inside a transaction, a key that the
 * transaction has written reports revision 0, because it has none yet.
 */

import { Loads } from '@orbitkv/engine'
import { commonPrefix } from '@orbitkv/kv'
import { redisKeyspace, stringTag } from '../../collections/keyspaces.ts'
import { type Call, type Command, type CommandSpec, lookUp } from '../../core/command.ts'
import { expiresAt, expiryOptionAt, numberAt } from '../../core/read-arguments.ts'
import type { Queued } from '../../core/transaction.ts'
import { runTogether } from '../../core/transaction.ts'
import { writeOne } from '../../core/writes.ts'
import { Arguments } from '../../protocol/arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { PastOwner } from './past-owner.ts'

const orbit = { group: 'orbit', categories: [], since: 'OrbitKV 0.1' } as const
const oneKey = (...flags: string[]) => [{ first: 1, last: 1, step: 1, flags }]

/** Builds the ORBIT commands. `find` looks up a command by its lowercase full name. */
export function orbitCommands(find: (name: string) => Command | undefined): readonly CommandSpec[] {
  return [
    {
      ...orbit,
      name: 'orbit.getrev',
      arity: 2,
      flags: ['readonly', 'fast'],
      keys: oneKey('RO', 'access'),
      complexity: 'O(1)',
      summary: 'Returns the revision and value of a key; the value is null for a collection.',
      syntax: 'key',
      run: getRevision,
    },
    {
      ...orbit,
      name: 'orbit.setifrev',
      arity: -4,
      flags: ['write', 'denyoom', 'fast'],
      keys: oneKey('RW', 'access', 'update'),
      complexity: 'O(1)',
      summary: 'Sets a key if its revision matches (0: absent). Returns the new revision or null.',
      syntax: 'key revision value [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds]',
      run: setIfRevision,
    },
    {
      ...orbit,
      name: 'orbit.txn',
      arity: -4,
      flags: ['write', 'denyoom', 'noscript'],
      keys: [{ unknown: true, flags: ['RO', 'access'], find: (args, offset) => checkedIndexes(args, offset) }],
      complexity: 'Depends on the commands',
      summary: 'Runs commands atomically if all revisions match (0: absent). Returns their replies or null.',
      syntax: 'numkeys [key revision ...] numargs command [arg ...] [numargs command [arg ...] ...]',
      run: (call) => transact(call, find),
    },
    {
      ...orbit,
      name: 'orbit.range',
      arity: -3,
      flags: ['readonly'],
      keys: [{ unknown: true, flags: ['RO', 'access'], findPrefix: prefixOfRange }],
      complexity: 'O(N) for N keys',
      summary: 'Returns keys in [start, end) with values and revisions, 1,000 by default. An empty end is unbounded.',
      syntax: 'start end [LIMIT count] [REVERSE]',
      run: range,
    },
    {
      ...orbit,
      name: 'orbit.at',
      arity: -3,
      flags: ['readonly', 'noscript'],
      complexity: 'Depends on the command',
      summary: 'Runs a read at a past revision or Unix time. History is kept for an hour by default.',
      syntax: 'revision | @milliseconds command [arg ...]',
      run: (call) => readAt(call, find),
    },
  ]
}

function getRevision(call: Call): void {
  const { reply, server } = call
  const record = lookUp(call, 1)
  if (record === undefined) {
    server.stats.keyspaceMisses++
    reply.nullArray()
    return
  }
  server.stats.keyspaceHits++
  call.owner.endBatch()
  reply.array(2)
  reply.integer(record.revision)
  if (record.tag === stringTag) reply.bulk(record.bytes, record.valueStart, record.valueStart + record.valueBytes)
  else reply.null()
}

function revisionAt(call: Call, index: number): number {
  const problem = 'ERR a revision must be a non-negative integer'
  const revision = numberAt(call, index, problem)
  if (revision < 0) throw new CommandError(problem)
  return revision
}

function setIfRevision(call: Call): void {
  const { arguments: args, reply } = call
  const revision = revisionAt(call, 2)
  let until = 0
  if (args.count > 4) {
    const option = expiryOptionAt(call, 4)
    if (option === undefined || args.count !== 6) throw new CommandError(syntaxError)
    until = expiresAt(call, { ...option, index: 5 })
  }
  if ((lookUp(call, 1)?.revision ?? 0) !== revision) {
    reply.null()
    return
  }
  writeOne(call, 1, args.bytes, args.start(3), args.end(3), until)
  reply.integer(lookUp(call, 1)?.revision ?? 0)
  call.owner.endBatch()
}

/** The indexes, relative to the command name, of the keys whose revisions ORBIT.TXN compares. */
function checkedIndexes(args: Arguments, offset: number): readonly number[] | 'any' {
  const count = Number(args.text(offset + 1))
  if (!Number.isInteger(count) || count < 0 || offset + 2 * count + 2 > args.count) return []
  return Array.from({ length: count }, (_, i) => 2 + 2 * i)
}

function transact(call: Call, find: (name: string) => Command | undefined): void {
  const { arguments: outer, reply } = call
  const checks = numberAt(call, 1)
  if (checks < 0 || 2 * checks + 2 >= outer.count) throw new CommandError(syntaxError)
  const commands = readCommands(call, 2 + 2 * checks, find)
  for (let i = 0; i < checks; i++) {
    const index = 2 + 2 * i
    const revision = revisionAt(call, index + 1)
    if ((lookUp(call, index)?.revision ?? 0) === revision) continue
    reply.nullArray()
    return
  }
  runTogether(call, commands)
}

/** Parses the commands from argument `first` on, each preceded by its argument count. All are parsed before any runs. */
function readCommands(call: Call, first: number, find: (name: string) => Command | undefined): Queued[] {
  const { count } = call.arguments
  const commands: Queued[] = []
  for (let index = first; index < count; ) {
    const length = numberAt(call, index)
    if (length < 1 || index + 1 + length > count) throw new CommandError(syntaxError)
    commands.push(readCommand(call, index + 1, index + 1 + length, find))
    index += 1 + length
  }
  return commands
}

/** Commands that cannot be nested in another command. */
const unnestable = new Set([
  'multi',
  'exec',
  'discard',
  'watch',
  'quit',
  'reset',
  'hello',
  'auth',
  'select',
  'orbit.txn',
  'orbit.at',
])

function readCommand(
  { arguments: outer }: Call,
  first: number,
  end: number,
  find: (name: string) => Command | undefined,
): Queued {
  const args = new Arguments()
  args.bytes = outer.bytes
  for (let index = first; index < end; index++) args.add(outer.start(index), outer.end(index))
  const name = args.text(0).toLowerCase()
  const named = find(name)
  const command = named?.byName === undefined || args.count < 2 ? named : find(`${name}|${args.text(1).toLowerCase()}`)
  if (command?.run === undefined) throw new CommandError(`ERR unknown command '${name.slice(0, 128)}'`)
  const { arity, fullName, flags } = command
  if (arity > 0 ? args.count !== arity : args.count < -arity) {
    throw new CommandError(`ERR wrong number of arguments for '${fullName}' command`)
  }
  if (unnestable.has(command.name) || flags.includes('noscript') || flags.includes('blocking')) {
    throw new CommandError(`ERR '${fullName}' cannot run inside another command`)
  }
  return { command, arguments: args }
}

const limitDefault = 1000

function prefixOfRange(args: Arguments, offset: number): Uint8Array {
  const end = args.copy(offset + 2)
  return commonPrefix({ gte: args.copy(offset + 1), ...(end.length === 0 ? {} : { lt: end }) })
}

function range(call: Call): void {
  const { arguments: args, limits, owner, reply } = call
  let limit = limitDefault
  let isReverse = false
  for (let index = 3; index < args.count; index++) {
    if (args.is(index, 'REVERSE')) isReverse = true
    else if (args.is(index, 'LIMIT') && index + 1 < args.count) limit = numberAt(call, ++index)
    else throw new CommandError(syntaxError)
  }
  if (limit < 1) throw new CommandError(syntaxError)
  const end = args.copy(2)
  const bounds = { gte: args.copy(1), limit, reverse: isReverse, ...(end.length === 0 ? {} : { lt: end }) }
  const entries: { readonly key: Uint8Array; readonly value: Uint8Array | undefined; readonly revision: number }[] = []
  let bytesTaken = 0
  for (const { bytes, keyStart, keyBytes, valueStart, valueBytes, tag, revision } of owner.range(
    redisKeyspace,
    bounds,
  )) {
    const value = tag === stringTag ? bytes.slice(valueStart, valueStart + valueBytes) : undefined
    entries.push({ key: bytes.slice(keyStart, keyStart + keyBytes), value, revision })
    bytesTaken += keyBytes + valueBytes
    if (bytesTaken > limits.outputBytesMax) {
      throw new CommandError('ERR the range exceeds the reply limit (outputBytesMax); use a smaller LIMIT')
    }
  }
  reply.array(entries.length)
  owner.endBatch()
  for (const { key, value, revision } of entries) {
    reply.array(3)
    reply.bulk(key, 0, key.length)
    if (value === undefined) reply.null()
    else reply.bulk(value, 0, value.length)
    reply.integer(revision)
  }
}

function readAt(call: Call, find: (name: string) => Command | undefined): void {
  const { arguments: outer, databases, executor, isInTransaction, server, session } = call
  const at = stateAt(call)
  const { command, arguments: args } = readCommand(call, 2, outer.count, find)
  if (!command.flags.includes('readonly')) {
    throw new CommandError(`ERR ORBIT.AT runs only read commands, not '${command.fullName}'`)
  }
  if (server.snapshot === undefined || isInTransaction)
    throw new CommandError('ERR ORBIT.AT needs snapshots, and cannot run in a transaction or script')
  const { base, storageIndexes } = databases
  const snapshot = server.snapshot(at)
  databases.base = new PastOwner(base, snapshot)
  call.isInTransaction = true
  call.arguments = args
  try {
    // Databases may have been swapped since that revision.
    databases.reread()
    databases.enter(call, session)
    executor.runQueued(command, call)
    Loads.throwIfMissed()
  } finally {
    snapshot.close()
    databases.base = base
    databases.storageIndexes = storageIndexes
    databases.enter(call, session)
    call.isInTransaction = isInTransaction
    call.arguments = outer
  }
}

function stateAt({ arguments: args }: Call): number | Date {
  const text = args.text(1)
  const isTime = text.startsWith('@')
  const value = /^@?\d{1,16}$/.test(text) ? Number(isTime ? text.slice(1) : text) : Number.NaN
  if (!Number.isSafeInteger(value))
    throw new CommandError('ERR expected a revision, or @ followed by a Unix time in milliseconds')
  return isTime ? new Date(value) : value
}
