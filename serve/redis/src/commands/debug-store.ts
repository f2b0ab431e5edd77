/** The DEBUG subcommands that control or inspect the store (`DebugStore` in core/services.ts). */

import { copyKey, type RecordView } from '@orbitkv/engine'
import { databaseCount, redisKeyspace } from '../collections/keyspaces.ts'
import { type Call, type CommandSpec, lookUp } from '../core/command.ts'
import type { DebugStore } from '../core/services.ts'
import { CommandError, noSuchKey } from '../protocol/command-error.ts'
import { sha1 } from '../scripts/script.ts'
import { debugged } from './debug-row.ts'
import { answerLater } from './later.ts'
import { encodingOf } from './object.ts'
import { payloadOf } from './types/dump.ts'

export const debugStoreCommands: readonly CommandSpec[] = [
  {
    ...debugged,
    name: 'digest',
    arity: 2,
    summary: 'Returns a digest of all keys and values, or zeros if there are none.',
    syntax: '',
    run: digestAll,
  },
  {
    ...debugged,
    name: 'digest-value',
    arity: -2,
    summary: "Returns a digest of each key's value, or zeros for a missing key.",
    syntax: 'key [key ...]',
    run: (call) => {
      const { arguments: args, reply } = call
      reply.array(args.count - 2)
      for (let index = 2; index < args.count; index++) {
        const record = lookUp(call, index)
        reply.status(record === undefined ? noDigest : digestOf(call, record, args.copy(index)))
      }
    },
  },
  {
    ...debugged,
    name: 'loadaof',
    arity: 2,
    summary: 'The same as RELOAD, because the log is the database.',
    syntax: '',
    run: reload,
  },
  {
    ...debugged,
    name: 'object',
    arity: 3,
    summary: 'Describes how a value is stored, even an expired one.',
    syntax: 'key',
    run: describe,
  },
  {
    ...debugged,
    name: 'quicklist-packed-threshold',
    arity: 3,
    summary: 'Has no effect: every list item is stored separately.',
    syntax: 'size',
    run: ({ reply }) => reply.ok(),
  },
  {
    ...debugged,
    name: 'reload',
    arity: 2,
    summary: 'Closes the store and reopens it from its files.',
    syntax: '',
    run: reload,
  },
  {
    ...debugged,
    name: 'set-active-expire',
    arity: 3,
    summary: 'Turns background expiry on or off.',
    syntax: '0 | 1',
    run: (call) => {
      storeOf(call).removesExpired = call.arguments.is(2, '1')
      call.reply.ok()
    },
  },
]

function storeOf({ server }: Call): DebugStore {
  if (server.debugStore === undefined) throw new CommandError('ERR this server was started without a store for DEBUG')
  return server.debugStore
}

/** An upper bound for the client pause during a reload. The pause ends as soon as the reload does. */
const reloadMsMax = 60_000

function reload(call: Call): void {
  const { server } = call
  const store = storeOf(call)
  if (store.reload === undefined) throw new CommandError('ERR this server cannot reopen its store')
  const answer = answerLater(call, 'ERR the store is not open yet')
  server.pauses.begin(reloadMsMax, 'all')
  const end = (problem?: string): void => {
    server.pauses.end()
    answer(problem)
  }
  store.reload().then(
    () => end(),
    (error) => end(`ERR the store could not be reopened: ${error}`),
  )
}

function describe(call: Call): void {
  const record = lookUp(call, 2)
  const key = call.arguments.copy(2)
  // An expired key that has not been deleted yet is invisible to lookups, but `count` still finds it.
  const isThere =
    record !== undefined || call.owner.count(redisKeyspace, { gte: key, lt: Buffer.concat([key, zero]) }) > 0
  if (!isThere) throw new CommandError(noSuchKey)
  const encoding = record === undefined ? 'expired' : encodingOf(record)
  const bytes = record === undefined ? 0 : payloadOf(call, record, key).length
  call.reply.status(`refcount:1 encoding:${encoding} serializedlength:${bytes} lru:0 lru_seconds_idle:0`)
}

const zero = new Uint8Array(1)
const digestBytes = 20
const noDigest = '0'.repeat(2 * digestBytes)

/**
 * Returns the digest of a key's value. As in Redis, it covers whether the key has an expiry, but not the expiry time.
 */
function digestOf(call: Call, record: RecordView, key: Uint8Array): string {
  const expires = Uint8Array.of(record.expiresAt === 0 ? 0 : 1)
  return sha1(Buffer.concat([payloadOf(call, record, key), expires]))
}

/** XORs the digests of all (database, key, value) entries, so that the result does not depend on their order. */
function digestAll(call: Call): void {
  const { databases, reply, session } = call
  const all = Buffer.alloc(digestBytes)
  const { database } = session
  try {
    for (session.database = 0; session.database < databaseCount; session.database++) {
      databases.enter(call, session)
      const keys = Array.from(call.owner.range(redisKeyspace, {}), copyKey)
      for (const key of keys) {
        const record = call.owner.get(redisKeyspace, key, 0, key.length) as RecordView
        const name = Buffer.concat([Uint8Array.of(session.database), key])
        const one = Buffer.from(sha1(Buffer.concat([name, Buffer.from(digestOf(call, record, key))])), 'hex')
        for (let i = 0; i < digestBytes; i++) all[i] = all[i] ^ one[i]
      }
    }
  } finally {
    session.database = database
    databases.enter(call, session)
  }
  reply.status(all.toString('hex'))
}
