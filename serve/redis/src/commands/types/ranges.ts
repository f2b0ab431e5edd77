/** Commands on parts of strings. */

import { copyBytes } from '@orbitkv/bytes'
import { type Call, type CommandSpec, lookUpString, readString } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import { assertValueFits, writeOne } from '../../core/writes.ts'
import { CommandError } from '../../protocol/command-error.ts'

const oneKey = (...flags: string[]) => [{ first: 1, last: 1, step: 1, flags }]

export const rangeCommands: readonly CommandSpec[] = [
  {
    name: 'strlen',
    arity: 2,
    flags: ['readonly', 'fast'],
    group: 'string',
    categories: ['string'],
    keys: oneKey('RO'),
    since: '2.2.0',
    complexity: 'O(1)',
    summary: 'Returns the length of a string in bytes.',
    syntax: 'key',
    run: (call) => call.reply.integer(readString(call, 1)?.valueBytes ?? 0),
  },
  {
    name: 'append',
    arity: 3,
    flags: ['write', 'denyoom', 'fast'],
    group: 'string',
    categories: ['string'],
    keys: oneKey('RW', 'insert'),
    since: '2.0.0',
    complexity: 'O(N) for a value of N bytes',
    summary: 'Appends to a string, creating it if necessary.',
    syntax: 'key value',
    run: append,
  },
  {
    name: 'getrange',
    arity: 4,
    flags: ['readonly'],
    group: 'string',
    categories: ['string'],
    keys: oneKey('RO', 'access'),
    since: '2.4.0',
    complexity: 'O(N) for N bytes returned',
    summary: 'Returns a substring. Both ends are inclusive, and negative offsets count from the end.',
    syntax: 'key start end',
    run: getrange,
  },
  {
    name: 'substr',
    arity: 4,
    flags: ['readonly'],
    group: 'string',
    categories: ['string'],
    keys: oneKey('RO', 'access'),
    since: '1.0.0',
    deprecatedSince: '2.0.0',
    replacedBy: '`GETRANGE`',
    complexity: 'O(N) for N bytes returned',
    summary: 'The old name of GETRANGE.',
    syntax: 'key start end',
    run: getrange,
  },
  {
    name: 'setrange',
    arity: 4,
    flags: ['write', 'denyoom'],
    group: 'string',
    categories: ['string'],
    keys: oneKey('RW', 'update'),
    since: '2.2.0',
    complexity: 'O(N) for a value of N bytes',
    summary: 'Overwrites part of a string, padding it with zero bytes if necessary.',
    syntax: 'key offset value',
    run: setrange,
  },
]

function append(call: Call): void {
  const { arguments: args, reply, scratch } = call
  const record = lookUpString(call, 1)
  const addedBytes = args.length(2)
  if (record === undefined) {
    writeOne(call, 1, args.bytes, args.start(2), args.end(2), 0)
    reply.integer(addedBytes)
    return
  }
  const { valueStart, valueBytes, expiresAt } = record
  const totalBytes = valueBytes + addedBytes
  assertValueFits(totalBytes)
  const value = scratch.reserve(totalBytes)
  copyBytes(value, 0, record.bytes, valueStart, valueStart + valueBytes)
  copyBytes(value, valueBytes, args.bytes, args.start(2), args.end(2))
  writeOne(call, 1, value, 0, totalBytes, expiresAt)
  reply.integer(totalBytes)
}

function getrange(call: Call): void {
  let start = numberAt(call, 2)
  let end = numberAt(call, 3)
  const record = readString(call, 1)
  const length = record?.valueBytes ?? 0
  const isInverted = start < 0 && end < 0 && start > end
  if (start < 0) start = Math.max(0, length + start)
  if (end < 0) end = Math.max(0, length + end)
  end = Math.min(end, length - 1)
  if (record === undefined || isInverted || start > end) {
    call.reply.bulkText('')
    return
  }
  call.reply.bulk(record.bytes, record.valueStart + start, record.valueStart + end + 1)
}

/**
 * Redis's error for a string longer than `proto-max-bulk-len`. A shorter value that is too large for the store gets the
 * store's own error.
 */
const tooLong = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)'

function setrange(call: Call): void {
  const { arguments: args, reply, scratch } = call
  const offset = numberAt(call, 2)
  if (offset < 0) throw new CommandError('ERR offset is out of range')
  const record = lookUpString(call, 1)
  const oldBytes = record?.valueBytes ?? 0
  const addedBytes = args.length(3)
  if (addedBytes === 0) {
    reply.integer(oldBytes)
    return
  }
  const totalBytes = Math.max(oldBytes, offset + addedBytes)
  if (totalBytes > call.limits.bulkBytesMax) throw new CommandError(tooLong)
  assertValueFits(totalBytes)
  const value = scratch.reserve(totalBytes)
  if (record !== undefined) copyBytes(value, 0, record.bytes, record.valueStart, record.valueStart + oldBytes)
  value.fill(0, oldBytes, totalBytes)
  copyBytes(value, offset, args.bytes, args.start(3), args.end(3))
  writeOne(call, 1, value, 0, totalBytes, record?.expiresAt ?? 0)
  reply.integer(totalBytes)
}
