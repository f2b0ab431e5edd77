/** RENAME, RENAMENX and COPY, for values of any type. */

import { copyValue, type RecordView } from '@orbitkv/engine'
import { collectionIn, newCollection, streamTag } from '../collections/collection.ts'
import { type Collections, headerOf } from '../collections/collections.ts'
import { redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import { streamRecords } from '../collections/stream-groups.ts'
import { type Call, type CommandSpec, lookUp } from '../core/command.ts'
import { databaseAt } from '../core/read-arguments.ts'
import { CommandError, noSuchKey, syntaxError } from '../protocol/command-error.ts'
import { writing } from './types/collections.ts'

const keyspace = { group: 'generic', categories: ['keyspace'] } as const

export const renameCommands: readonly CommandSpec[] = [
  {
    ...keyspace,
    name: 'rename',
    arity: 3,
    flags: ['write'],
    keys: [
      { first: 1, last: 1, step: 1, flags: ['RW', 'access', 'delete'] },
      { first: 2, last: 2, step: 1, flags: ['OW', 'update'] },
    ],
    since: '1.0.0',
    complexity: 'O(N) for a string of N bytes, otherwise O(1)',
    summary: 'Renames a key, overwriting the destination.',
    syntax: 'key newkey',
    run: writing((call) => {
      rename(call, false)
      call.reply.ok()
    }),
  },
  {
    ...keyspace,
    name: 'renamenx',
    arity: 3,
    flags: ['write', 'fast'],
    keys: [
      { first: 1, last: 1, step: 1, flags: ['RW', 'access', 'delete'] },
      { first: 2, last: 2, step: 1, flags: ['OW', 'insert'] },
    ],
    since: '1.0.0',
    complexity: 'O(N) for a string of N bytes, otherwise O(1)',
    summary: 'Renames a key if the destination does not exist.',
    syntax: 'key newkey',
    run: writing((call) => call.reply.integer(rename(call, true) ? 1 : 0)),
  },
  {
    ...keyspace,
    name: 'copy',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: [
      { first: 1, last: 1, step: 1, flags: ['RO', 'access'] },
      { first: 2, last: 2, step: 1, flags: ['OW', 'update'] },
    ],
    since: '6.2.0',
    complexity: 'O(N) for a string of N bytes, or N elements',
    summary: 'Copies a value and its expiry to another key.',
    syntax: 'source destination [DB destination-db] [REPLACE]',
    run: writing(copy),
  },
]

/** Renames the key in argument 1 to argument 2. Returns false if `onlyIfFree` is set and the new name exists. */
function rename(call: Call, onlyIfFree: boolean): boolean {
  const { arguments: args, collections } = call
  const record = lookUp(call, 1)
  if (record === undefined) throw new CommandError(noSuchKey)
  const source = args.copy(1)
  const target = args.copy(2)
  if (Buffer.compare(source, target) === 0) return !onlyIfFree
  const value = copyValue(record)
  const { expiresAt, tag } = record
  const generation = tag === stringTag ? 0 : headerOf(record).generation
  if (onlyIfFree && lookUp(call, 2) !== undefined) return false
  collections.discardKey(target, 0, target.length)
  collections.pending.delete(redisKeyspace, source, 0, source.length)
  collections.pending.put(redisKeyspace, target, 0, target.length, value, 0, value.length, tag, expiresAt)
  if (tag === stringTag) return true
  collections.moveMarkers(generation, expiresAt, target, 0, target.length)
  collections.onReady(target, 0, target.length)
  collections.onReady(source, 0, source.length)
  return true
}

function copy(call: Call): void {
  const { arguments: args, databases, reply, session } = call
  let replaces = false
  let { database } = session
  for (let index = 3; index < args.count; index++) {
    if (args.is(index, 'REPLACE')) replaces = true
    else if (args.is(index, 'DB') && index + 1 < args.count) database = databaseAt(call, ++index)
    else throw new CommandError(syntaxError)
  }
  const target = args.copy(2)
  if (database === session.database && Buffer.compare(args.copy(1), target) === 0) throw new CommandError(sameObject)
  const isTaken = databases.ownerOf(database).get(redisKeyspace, target, 0, target.length) !== undefined
  const record = lookUp(call, 1)
  reply.integer(record === undefined || (isTaken && !replaces) ? 0 : 1)
  if (record !== undefined && (!isTaken || replaces)) copyRecord(call, record, target, database)
}

export const sameObject = 'ERR source and destination objects are the same'

/** Copies `record`, the value of the key in argument 1, to a key of a database, replacing any existing value. */
export function copyRecord(call: Call, record: RecordView, key: Uint8Array, database: number): void {
  const into = call.databases.collectionsOf(database)
  if (record.tag === stringTag) {
    const value = copyValue(record)
    const { expiresAt } = record
    into.discardKey(key, 0, key.length)
    into.pending.put(redisKeyspace, key, 0, key.length, value, 0, value.length, stringTag, expiresAt)
  } else copyCollection(call, record, key, into)
  into.pending.commit(true)
}

function copyCollection(call: Call, record: RecordView, key: Uint8Array, collections: Collections): void {
  const source = collectionIn(call, record, call.arguments.copy(1))
  const target = newCollection({ collections }, key, source.tag)
  collections.discardKey(key, 0, key.length)
  const { generation } = target
  const { flags, sizeBytes, length, head, tail, state, expiresAt } = source
  Object.assign(target, { flags, sizeBytes, length, head, tail, state, expiresAt })
  target.copyRecords(source.tag === streamTag ? streamRecords(source) : source.allRecords())
  if (expiresAt !== 0) collections.changeExpiry(generation, 0, expiresAt, key, 0, key.length)
  target.save()
}
