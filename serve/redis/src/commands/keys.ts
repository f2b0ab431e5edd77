/** Commands on keys of any type: deleting, testing, listing and counting. */

import { compileGlob, type Glob, prefixEnd } from '@orbitkv/bytes'
import { Change, copyKey, type Range, type RecordView } from '@orbitkv/engine'
import { redisKeyspace, stringTag } from '../collections/keyspaces.ts'
import { type Call, type CommandSpec, lookAhead, lookUp, typeName } from '../core/command.ts'
import { readCursor, readScanOptions, type ScanOptions } from '../core/scan.ts'
import { isLeftOver } from '../core/shard.ts'
import { type Pace, type Steps, sliced } from '../core/sliced.ts'
import { deleteKey, writeAll } from '../core/writes.ts'
import { CommandError } from '../protocol/command-error.ts'
import { latin1 } from '../protocol/text.ts'

const randomTriesMax = 100
const keyspace = { group: 'generic', categories: ['keyspace'] } as const
const everyArgument = (...flags: string[]) => [{ first: 1, last: -1, step: 1, flags }]
const sumOfShards = ['request_policy:multi_shard', 'response_policy:agg_sum']

export const keyCommands: readonly CommandSpec[] = [
  {
    ...keyspace,
    name: 'del',
    arity: -2,
    flags: ['write'],
    keys: everyArgument('RM', 'delete'),
    tips: sumOfShards,
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    summary: 'Deletes keys. Returns the number deleted.',
    syntax: 'key [key ...]',
    run: deleteKeys,
  },
  {
    ...keyspace,
    name: 'unlink',
    arity: -2,
    flags: ['write', 'fast'],
    keys: everyArgument('RM', 'delete'),
    tips: sumOfShards,
    since: '4.0.0',
    complexity: 'O(N) for N keys',
    summary: 'The same as DEL, which takes constant time for any value.',
    syntax: 'key [key ...]',
    run: deleteKeys,
  },
  {
    ...keyspace,
    name: 'exists',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: everyArgument('RO'),
    tips: sumOfShards,
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    summary: 'Counts the given keys that exist. A repeated key counts each time.',
    syntax: 'key [key ...]',
    run: countExisting,
  },
  {
    ...keyspace,
    name: 'touch',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: everyArgument('RO'),
    tips: sumOfShards,
    since: '3.2.1',
    complexity: 'O(N) for N keys',
    summary: 'The same as EXISTS.',
    syntax: 'key [key ...]',
    difference: 'No access time is stored.',
    run: countExisting,
  },
  {
    ...keyspace,
    name: 'type',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: [{ first: 1, last: 1, step: 1, flags: ['RO'] }],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Returns the type of a value, or none.',
    syntax: 'key',
    run: (call) => {
      const record = lookUp(call, 1)
      call.reply.status(record === undefined ? 'none' : typeName(record))
    },
  },
  {
    ...keyspace,
    name: 'keys',
    arity: 2,
    flags: ['readonly'],
    categories: ['keyspace', 'dangerous'],
    tips: ['request_policy:all_shards', 'nondeterministic_output_order'],
    since: '1.0.0',
    complexity: "O(N) for N keys with the pattern's literal prefix",
    summary: 'Returns all keys that match a pattern. Prefer SCAN on a large store.',
    syntax: 'pattern',
    difference:
      'Keys are returned in byte order, and only those with the literal prefix of the pattern are scanned. A user with key patterns gets only its own keys.',
    run: sliced(listKeys),
  },
  {
    ...keyspace,
    name: 'scan',
    arity: -2,
    flags: ['readonly'],
    tips: ['nondeterministic_output', 'request_policy:special'],
    since: '2.8.0',
    complexity: 'O(1) per call for a fixed COUNT',
    summary: 'Iterates over keys. Start with cursor 0, and pass each returned cursor until it is 0 again.',
    syntax: 'cursor [MATCH pattern] [COUNT count] [TYPE type]',
    difference:
      'Keys are returned in byte order, each once. A cursor is valid until the server stops and while it is among the newest (16 MiB of them are kept); in a cluster, it also outlasts a planned handover, but not a failover. Any other cursor restarts the scan, so keys may repeat but none is missed. A user with key patterns gets only its own keys.',
    run: scan,
  },
  {
    ...keyspace,
    name: 'randomkey',
    arity: 1,
    flags: ['readonly'],
    tips: ['request_policy:all_shards', 'nondeterministic_output'],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Returns a random key.',
    syntax: '',
    run: randomKey,
  },
  {
    ...keyspace,
    group: 'server',
    name: 'dbsize',
    arity: 1,
    flags: ['readonly', 'fast'],
    tips: ['request_policy:all_shards', 'response_policy:agg_sum'],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Counts the keys of the current database.',
    syntax: '',
    run: countKeys,
  },
]

function countKeys(call: Call): void {
  if (call.server.shard.hosted?.ownership?.isSwept === false) sliced(countOwnKeys)(call)
  else call.reply.integer(call.owner.count(redisKeyspace))
}

function* countOwnKeys({ owner, reply, server }: Call, pace: Pace): Steps {
  let count = 0
  for (const { bytes, keyStart, keyBytes } of owner.range(redisKeyspace, {})) {
    if (!isLeftOver(server.shard, bytes, keyStart, keyStart + keyBytes)) count++
    if (pace.isOver(keyBytes)) yield
  }
  reply.integer(count)
}

function randomKey({ owner, random, reply, server }: Call): void {
  for (let tries = 0; tries < randomTriesMax; tries++) {
    const record = owner.random(redisKeyspace, random)
    if (record === undefined) break
    const { bytes, keyStart, keyBytes } = record
    if (isLeftOver(server.shard, bytes, keyStart, keyStart + keyBytes)) continue
    reply.bulk(bytes, keyStart, keyStart + keyBytes)
    return
  }
  reply.null()
}

function deleteKeys(call: Call): void {
  const { arguments: args, collections, reply } = call
  if (args.count === 2) {
    const isThere = lookUp(call, 1) !== undefined
    if (isThere) deleteKey(call, 1)
    reply.integer(isThere ? 1 : 0)
    return
  }
  const changes = new Map<string, Change>()
  for (let index = 1; index < args.count; index++) {
    lookAhead(call, index)
    const record = lookUp(call, index)
    if (record === undefined) continue
    if (record.tag !== stringTag) collections.discardValue(record, args.bytes, args.start(index), args.end(index))
    const change = new Change()
    change.kind = 'delete'
    change.keyspace = redisKeyspace
    change.key = args.bytes
    change.keyStart = args.start(index)
    change.keyEnd = args.end(index)
    changes.set(latin1(args.bytes, change.keyStart, change.keyEnd), change)
  }
  if (changes.size > 0) writeAll(call, [...changes.values()])
  reply.integer(changes.size)
}

function countExisting(call: Call): void {
  let existing = 0
  for (let index = 1; index < call.arguments.count; index++) {
    lookAhead(call, index)
    const isThere = lookUp(call, index) !== undefined
    if (isThere) existing++
    if (isThere) call.server.stats.keyspaceHits++
    else call.server.stats.keyspaceMisses++
  }
  call.reply.integer(existing)
}

function* listKeys(call: Call, pace: Pace): Steps {
  const glob = compileGlob(call.arguments.copy(1))
  call.scratch.keys.clear()
  for (const record of call.owner.range(redisKeyspace, rangeOf(glob))) {
    const { bytes, keyStart, keyBytes } = record
    if (glob.matches(bytes, keyStart, keyStart + keyBytes)) collectKey(call, record, 'use SCAN')
    if (pace.isOver(keyBytes)) yield
  }
  const { keys } = call.scratch
  call.reply.array(keys.count)
  for (let i = 0; i < keys.count; i++) {
    call.reply.bulk(keys.bytes, keys.start(i), keys.end(i))
    if (pace.isOver(keys.end(i) - keys.start(i))) yield
  }
}

/** Adds a key to the list for the reply. Throws if the list exceeds the reply size limit. */
function collectKey(
  { scratch, limits, server, session }: Call,
  { bytes, keyStart, keyBytes }: RecordView,
  wayOut: string,
): void {
  if (isLeftOver(server.shard, bytes, keyStart, keyStart + keyBytes)) return
  if (!session.user.isFree && !session.user.mayKnowKey(bytes, keyStart, keyStart + keyBytes)) return
  scratch.keys.add(bytes, keyStart, keyStart + keyBytes)
  if (scratch.keys.bytesUsed > limits.outputBytesMax) {
    throw new CommandError(`ERR the matching keys exceed the reply limit (outputBytesMax); ${wayOut}`)
  }
}

/** The key range that can match a pattern, based on its literal prefix. */
function rangeOf({ prefix }: Glob): { gte?: Uint8Array; lt?: Uint8Array } {
  if (prefix.length === 0) return {}
  const end = prefixEnd(prefix)
  return end === undefined ? { gte: prefix } : { gte: prefix, lt: end }
}

function replyKeys(call: Call): void {
  const { reply, scratch } = call
  reply.array(scratch.keys.count)
  for (let i = 0; i < scratch.keys.count; i++)
    reply.bulk(scratch.keys.bytes, scratch.keys.start(i), scratch.keys.end(i))
}

function scan(call: Call): void {
  const { owner, reply, scans } = call
  const cursor = readCursor(call, 1)
  const options = readScanOptions(call, 2, true)
  call.scratch.keys.clear()
  let looked = 0
  let last: Uint8Array | undefined
  let hasMore = false
  // Read one more key than requested, to learn whether any remain.
  for (const record of owner.range(redisKeyspace, { ...scanRange(call, cursor, options), limit: options.count + 1 })) {
    hasMore = looked === options.count
    if (hasMore) break
    looked++
    if (looked === options.count) last = copyKey(record)
    if (isWanted(record, options)) collectKey(call, record, 'scan with a smaller COUNT')
  }
  reply.array(2)
  if (!hasMore || last === undefined) reply.bulkInteger(scans.ended)
  else reply.bulkInteger(call.isInTransaction ? scans.rememberOnce(last) : scans.remember(last))
  replyKeys(call)
}

/** The range after the last key returned, restricted to keys that can match. */
function scanRange(call: Call, cursor: number, { glob }: ScanOptions): Range {
  const within: Range = glob === undefined ? {} : rangeOf(glob)
  const after = cursor === 0 ? undefined : call.scans.find(cursor)
  if (after === undefined) return within
  const { gte, ...rest } = within
  // A cursor from a scan with a different pattern may lie before the range.
  return gte !== undefined && Buffer.compare(gte, after) > 0 ? within : { ...rest, gt: after }
}

function isWanted(record: RecordView, { glob, type }: ScanOptions): boolean {
  if (type !== undefined && typeName(record) !== type) return false
  return glob === undefined || glob.matches(record.bytes, record.keyStart, record.keyStart + record.keyBytes)
}
