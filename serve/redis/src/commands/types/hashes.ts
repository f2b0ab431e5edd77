/** The hash commands. Each field is stored as one element. */

import type { RecordView } from '@orbitkv/engine'
import {
  type Collection,
  checkLength,
  findCollection,
  flagLarge,
  hashTag,
  openCollection,
  readCollection,
} from '../../collections/collection.ts'
import { elementHeadBytes } from '../../collections/element-keys.ts'
import { absent } from '../../collections/sizes.ts'
import type { Call, CommandSpec } from '../../core/command.ts'
import { integerAt } from '../../core/read-arguments.ts'
import { type Pace, type Steps, sliced } from '../../core/sliced.ts'
import { CommandError } from '../../protocol/command-error.ts'
import { addExtended, extendedCharsMax, formatExtended, parseExtended, zero } from '../../protocol/extended.ts'
import { addIntegers, int64CharsMax, parseInteger, writeAscii, writeInteger } from '../../protocol/numbers.ts'
import { latin1 } from '../../protocol/text.ts'
import { oneKey, randomPairs, scanCollection, writing } from './collections.ts'

/** Sets a field. Returns whether it is new. */
export function putField(
  hash: Collection,
  field: Uint8Array,
  fieldStart: number,
  fieldEnd: number,
  value: Uint8Array,
  valueStart: number,
  valueEnd: number,
): boolean {
  const oldValueBytes = hash.valueBytes(field, fieldStart, fieldEnd)
  const isNew = oldValueBytes === absent
  hash.put(field, fieldStart, fieldEnd, value, valueStart, valueEnd, oldValueBytes)
  if (isNew) hash.length++
  const { hashBytes, hashFields } = hash.compactLimits
  const isLong = fieldEnd - fieldStart > hashBytes || valueEnd - valueStart > hashBytes
  if (isLong || hash.length > hashFields) hash.flags |= flagLarge
  return isNew
}

function hset(call: Call): void {
  call.reply.integer(setFields(call))
}

function hmset(call: Call): void {
  setFields(call)
  call.reply.ok()
}

function setFields(call: Call): number {
  const { arguments: args } = call
  if (args.count % 2 === 1) {
    throw new CommandError(`ERR wrong number of arguments for '${call.session.lastCommand?.fullName}' command`)
  }
  const hash = openCollection(call, 1, hashTag)
  let added = 0
  for (let index = 2; index < args.count; index += 2) if (putArgument(call, hash, index, index + 1)) added++
  hash.save()
  return added
}

function putArgument({ arguments: args }: Call, hash: Collection, field: number, value: number): boolean {
  const { bytes } = args
  return putField(hash, bytes, args.start(field), args.end(field), bytes, args.start(value), args.end(value))
}

function hsetnx(call: Call): void {
  const { arguments: args, reply } = call
  const hash = openCollection(call, 1, hashTag)
  const isNew = fieldAt(call, hash, 2) === undefined
  reply.integer(isNew ? 1 : 0)
  if (!isNew) return
  putArgument(call, hash, 2, args.count - 1)
  hash.save()
}

/** The record of the field that an argument names. */
function fieldAt({ arguments: args }: Call, hash: Collection, index: number): RecordView | undefined {
  return hash.get(args.bytes, args.start(index), args.end(index))
}

function hget(call: Call): void {
  const hash = readCollection(call, 1, hashTag)
  replyField(call, hash === undefined ? undefined : fieldAt(call, hash, 2))
}

function hmget(call: Call): void {
  const { arguments: args, reply } = call
  const hash = readCollection(call, 1, hashTag)
  reply.array(args.count - 2)
  for (let index = 2; index < args.count; index++) {
    replyField(call, hash === undefined ? undefined : fieldAt(call, hash, index))
  }
}

function replyField({ reply }: Call, record: RecordView | undefined): void {
  if (record === undefined) reply.null()
  else reply.bulk(record.bytes, record.valueStart, record.valueStart + record.valueBytes)
}

function hdel(call: Call): void {
  const { arguments: args, reply } = call
  const hash = findCollection(call, 1, hashTag)
  let deleted = 0
  for (let index = 2; hash !== undefined && index < args.count; index++) {
    if (fieldAt(call, hash, index) === undefined) continue
    hash.delete(args.bytes, args.start(index), args.end(index))
    deleted++
  }
  reply.integer(deleted)
  if (hash === undefined || deleted === 0) return
  hash.length -= deleted
  hash.save()
}

function hlen(call: Call): void {
  call.reply.integer(readCollection(call, 1, hashTag)?.length ?? 0)
}

function hstrlen(call: Call): void {
  const hash = readCollection(call, 1, hashTag)
  call.reply.integer(hash === undefined ? 0 : (fieldAt(call, hash, 2)?.valueBytes ?? 0))
}

function hexists(call: Call): void {
  const hash = readCollection(call, 1, hashTag)
  call.reply.integer(hash !== undefined && fieldAt(call, hash, 2) !== undefined ? 1 : 0)
}

function hgetall(call: Call, pace: Pace): Steps {
  const hash = readCollection(call, 1, hashTag)
  call.reply.map(hash?.length ?? 0)
  return replyAll(call, pace, hash, true, true)
}

function hkeys(call: Call, pace: Pace): Steps {
  const hash = readCollection(call, 1, hashTag)
  call.reply.array(hash?.length ?? 0)
  return replyAll(call, pace, hash, true, false)
}

function hvals(call: Call, pace: Pace): Steps {
  const hash = readCollection(call, 1, hashTag)
  call.reply.array(hash?.length ?? 0)
  return replyAll(call, pace, hash, false, true)
}

function* replyAll(
  { reply }: Call,
  pace: Pace,
  hash: Collection | undefined,
  withFields: boolean,
  withValues: boolean,
): Steps {
  let found = 0
  for (const { bytes, keyStart, keyBytes, valueStart, valueBytes } of hash?.records() ?? []) {
    found++
    if (withFields) reply.bulk(bytes, keyStart + elementHeadBytes, keyStart + keyBytes)
    if (withValues) reply.bulk(bytes, valueStart, valueStart + valueBytes)
    if (pace.isOver(keyBytes + valueBytes)) yield
  }
  checkLength(found, hash?.length ?? 0)
}

function hincrby(call: Call): void {
  const increment = integerAt(call, 3)
  const hash = openCollection(call, 1, hashTag)
  const record = fieldAt(call, hash, 2)
  const old = record === undefined ? 0 : parseInteger(record.bytes, record.valueStart, valueEnd(record))
  if (old === undefined) throw new CommandError('ERR hash value is not an integer')
  const sum = addIntegers(old, increment)
  if (sum === undefined) throw new CommandError('ERR increment or decrement would overflow')
  const text = call.scratch.reserve(int64CharsMax)
  putText(call, hash, text, writeInteger(text, 0, sum))
  call.reply.integer(sum)
}

function hincrbyfloat(call: Call): void {
  const { arguments: args, reply, scratch } = call
  const increment = parseExtended(args.length(3) > extendedCharsMax ? '' : args.text(3))
  if (increment === undefined) throw new CommandError('ERR value is not a valid float')
  if (typeof increment === 'string') throw new CommandError('ERR value is NaN or Infinity')
  const hash = openCollection(call, 1, hashTag)
  const record = fieldAt(call, hash, 2)
  const isLong = record !== undefined && record.valueBytes > extendedCharsMax
  const old = record === undefined ? zero : isLong ? undefined : parseExtended(textOf(record))
  if (old === undefined) throw new CommandError('ERR hash value is not a float')
  const sum = addExtended(old, increment)
  if (sum === undefined) throw new CommandError('ERR increment would produce NaN or Infinity')
  const result = formatExtended(sum)
  const text = scratch.reserve(result.length)
  putText(call, hash, text, writeAscii(text, 0, result))
  reply.bulk(text, 0, result.length)
}

function putText({ arguments: args }: Call, hash: Collection, text: Uint8Array, end: number): void {
  putField(hash, args.bytes, args.start(2), args.end(2), text, 0, end)
  hash.save()
}

function valueEnd({ valueStart, valueBytes }: RecordView): number {
  return valueStart + valueBytes
}

function textOf(record: RecordView): string {
  return latin1(record.bytes, record.valueStart, valueEnd(record))
}

function hrandfield(call: Call): void {
  randomPairs(call, hashTag, 'WITHVALUES', (record) => replyField(call, record))
}

function hscan(call: Call): void {
  const { reply } = call
  scanCollection(call, hashTag, (fields) => {
    reply.array(fields.length * 2)
    for (const { member, value } of fields) {
      reply.bulk(member, 0, member.length)
      reply.bulk(value, 0, value.length)
    }
  })
}

const hashes = { group: 'hash', categories: ['hash'] } as const

export const hashCommands: readonly CommandSpec[] = [
  {
    ...hashes,
    name: 'hset',
    arity: -4,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'update'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    scalesWithArguments: true,
    summary: 'Sets fields of a hash. Returns the number added.',
    syntax: 'key field value [field value ...]',
    run: writing(hset),
  },
  {
    ...hashes,
    name: 'hsetnx',
    arity: 4,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Sets a field if it does not exist.',
    syntax: 'key field value',
    run: writing(hsetnx),
  },
  {
    ...hashes,
    name: 'hmset',
    arity: -4,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'update'),
    elementAt: 2,
    since: '2.0.0',
    deprecatedSince: '4.0.0',
    replacedBy: '`HSET` with multiple field-value pairs',
    complexity: 'O(N) for N fields',
    scalesWithArguments: true,
    summary: 'Sets fields of a hash.',
    syntax: 'key field value [field value ...]',
    run: writing(hmset),
  },
  {
    ...hashes,
    name: 'hget',
    arity: 3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO', 'access'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Returns the value of a field.',
    syntax: 'key field',
    run: hget,
  },
  {
    ...hashes,
    name: 'hmget',
    arity: -3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO', 'access'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    summary: 'Returns the values of several fields.',
    syntax: 'key field [field ...]',
    run: hmget,
  },
  {
    ...hashes,
    name: 'hdel',
    arity: -3,
    flags: ['write', 'fast'],
    keys: oneKey('RW', 'delete'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    scalesWithArguments: true,
    summary: 'Deletes fields. Returns the number deleted.',
    syntax: 'key field [field ...]',
    run: writing(hdel),
  },
  {
    ...hashes,
    name: 'hlen',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Counts the fields.',
    syntax: 'key',
    run: hlen,
  },
  {
    ...hashes,
    name: 'hstrlen',
    arity: 3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    elementAt: 2,
    since: '3.2.0',
    complexity: 'O(1)',
    summary: "Returns the length of a field's value in bytes.",
    syntax: 'key field',
    run: hstrlen,
  },
  {
    ...hashes,
    name: 'hexists',
    arity: 3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Checks whether a field exists.',
    syntax: 'key field',
    run: hexists,
  },
  {
    ...hashes,
    name: 'hgetall',
    arity: 2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output_order'],
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    summary: 'Returns all fields and values.',
    syntax: 'key',
    difference: 'Fields are returned in byte order.',
    run: sliced(hgetall),
  },
  {
    ...hashes,
    name: 'hkeys',
    arity: 2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output_order'],
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    summary: 'Returns all fields.',
    syntax: 'key',
    difference: 'Fields are returned in byte order.',
    run: sliced(hkeys),
  },
  {
    ...hashes,
    name: 'hvals',
    arity: 2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output_order'],
    since: '2.0.0',
    complexity: 'O(N) for N fields',
    summary: 'Returns all values, in field order.',
    syntax: 'key',
    difference: 'Fields are returned in byte order.',
    run: sliced(hvals),
  },
  {
    ...hashes,
    name: 'hincrby',
    arity: 4,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'access', 'update'),
    elementAt: 2,
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Increments the integer in a field.',
    syntax: 'key field increment',
    run: writing(hincrby),
  },
  {
    ...hashes,
    name: 'hincrbyfloat',
    arity: 4,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'access', 'update'),
    elementAt: 2,
    since: '2.6.0',
    complexity: 'O(1)',
    summary: 'Increments the floating-point number in a field.',
    syntax: 'key field increment',
    difference: 'Hexadecimal numbers are rejected.',
    run: writing(hincrbyfloat),
  },
  {
    ...hashes,
    name: 'hrandfield',
    arity: -2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output'],
    since: '6.2.0',
    complexity: 'O(N log M) for N fields of M',
    summary: 'Returns random fields. A negative count allows repeats.',
    syntax: 'key [count [WITHVALUES]]',
    run: hrandfield,
  },
  {
    ...hashes,
    name: 'hscan',
    arity: -3,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output'],
    since: '2.8.0',
    complexity: 'O(N) for a COUNT of N',
    summary: 'Iterates over fields and values with a cursor, like SCAN.',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    difference: 'Fields are returned in byte order, each once. COUNT also applies to small hashes.',
    run: hscan,
  },
]
