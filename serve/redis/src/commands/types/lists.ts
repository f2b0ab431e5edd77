/** The list commands. */

import type { RecordView } from '@orbitkv/engine'
import {
  type Collection,
  checkLength,
  findCollection,
  flagGaps,
  isSameKey,
  listTag,
  memberOf,
  newCollection,
  openCollection,
  readCollection,
} from '../../collections/collection.ts'
import { elementOrder } from '../../collections/element-keys.ts'
import {
  bufferAt,
  isItem,
  itemsFrom,
  popItem,
  popMany,
  positionAt,
  positionBetween,
  pushItem,
  removeItem,
} from '../../collections/list-items.ts'
import { keepValue } from '../../collections/memory-guard.ts'
import type { Call, CommandSpec } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import { type Pace, type Steps, sliced } from '../../core/sliced.ts'
import { CommandError, noSuchKey, syntaxError } from '../../protocol/command-error.ts'
import { fromEnd, keysEndAt, oneKey, optionalCountAt, spanOf, writing } from './collections.ts'
import { popCountAt } from './sorted-set-writes.ts'

function llen(call: Call): void {
  call.reply.integer(readCollection(call, 1, listTag)?.length ?? 0)
}

function lindex(call: Call): void {
  const { reply } = call
  const list = readCollection(call, 1, listTag)
  // As in Redis, the index is validated only if the list exists.
  const index = list === undefined ? -1 : fromEnd(numberAt(call, 2), list.length)
  if (list === undefined || index < 0 || index >= list.length) reply.null()
  else for (const record of itemsFrom(list, index, 1)) replyItem(call, record)
}

function replyItem({ reply }: Call, { bytes, valueStart, valueBytes }: RecordView): void {
  reply.bulk(bytes, valueStart, valueStart + valueBytes)
}

function* lrange(call: Call, pace: Pace): Steps {
  const start = numberAt(call, 2)
  const stop = numberAt(call, 3)
  const list = readCollection(call, 1, listTag)
  const { first, last } = spanOf(start, stop, list?.length ?? 0)
  const count = Math.max(0, last - first + 1)
  call.reply.array(count)
  if (list === undefined || count === 0) return
  let found = 0
  for (const record of itemsFrom(list, first, count)) {
    found++
    replyItem(call, record)
    if (pace.isOver(record.valueBytes)) yield
  }
  checkLength(found, count)
}

interface PositionOptions {
  rank: number
  /** If undefined, the reply is the first match instead of an array. */
  count: number | undefined
  compared: number
}

function lpos(call: Call): void {
  const { reply } = call
  const { rank, count, compared } = positionOptions(call)
  const wanted = bufferAt(call, 2)
  const list = readCollection(call, 1, listTag)
  const indexes: number[] = []
  const most = count === undefined ? 1 : count === 0 ? Number.POSITIVE_INFINITY : count
  const isReverse = rank < 0
  let matches = 0
  let looked = 0
  for (const record of list?.records(elementOrder, { reverse: isReverse }) ?? []) {
    if (compared !== 0 && looked === compared) break
    const index = isReverse ? (list?.length ?? 0) - 1 - looked : looked
    looked++
    if (!isItem(record, wanted) || ++matches < Math.abs(rank)) continue
    indexes.push(index)
    if (indexes.length >= most) break
  }
  if (count !== undefined) {
    reply.array(indexes.length)
    for (const index of indexes) reply.integer(index)
  } else if (indexes[0] === undefined) reply.null()
  else reply.integer(indexes[0])
}

const rankIsZero =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list"

function positionOptions(call: Call): PositionOptions {
  const { arguments: args } = call
  const options: PositionOptions = { rank: 1, count: undefined, compared: 0 }
  for (let index = 3; index < args.count; index += 2) {
    if (index + 1 === args.count) throw new CommandError(syntaxError)
    if (args.is(index, 'RANK')) {
      options.rank = numberAt(call, index + 1)
      if (options.rank === 0) throw new CommandError(rankIsZero)
    } else if (args.is(index, 'COUNT')) options.count = notNegativeAt(call, index + 1, 'COUNT')
    else if (args.is(index, 'MAXLEN')) options.compared = notNegativeAt(call, index + 1, 'MAXLEN')
    else throw new CommandError(syntaxError)
  }
  return options
}

function notNegativeAt(call: Call, index: number, name: string): number {
  const problem = `ERR ${name} can't be negative`
  const value = numberAt(call, index, problem)
  if (value < 0) throw new CommandError(problem)
  return value
}

/** LPUSH and RPUSH, or with `onlyExisting`, LPUSHX and RPUSHX. */
function push(call: Call, atHead: boolean, onlyExisting: boolean): void {
  const { arguments: args, reply } = call
  const list = onlyExisting ? findCollection(call, 1, listTag) : openCollection(call, 1, listTag)
  for (let index = 2; list !== undefined && index < args.count; index++) {
    pushItem(list, atHead, args.bytes, args.start(index), args.end(index))
  }
  list?.save()
  reply.integer(list?.length ?? 0)
}

function pop(call: Call, atHead: boolean): void {
  const { arguments: args, reply } = call
  if (args.count > 3) {
    throw new CommandError(`ERR wrong number of arguments for '${call.session.lastCommand?.fullName}' command`)
  }
  const hasCount = args.count === 3
  const count = optionalCountAt(call) ?? 1
  const list = findCollection(call, 1, listTag)
  if (list === undefined) {
    if (hasCount) reply.nullArray()
    else reply.null()
    return
  }
  const items = popItems(list, atHead, count)
  if (hasCount) reply.array(items.length)
  for (const item of items) reply.bulk(item, 0, item.length)
}

function popItems(list: Collection, atHead: boolean, most: number): Uint8Array[] {
  const items = popMany(list, atHead, Math.min(most, list.length))
  if (items.length > 0) list.save()
  return items
}

/** LMPOP over the keys in arguments `[firstKey, keysEnd)`. Returns false, without replying, if all are empty. */
export function lmpop(call: Call, countIndex: number, firstKey: number, keysEnd: number): boolean {
  const { arguments: args, reply } = call
  const end = keysEndAt(call, countIndex)
  if (end >= args.count) throw new CommandError(syntaxError)
  const atHead = isHeadAt(call, end)
  const count = popCountAt(call, end + 1)
  for (let index = firstKey; index < keysEnd; index++) {
    const list = findCollection(call, index, listTag)
    if (list === undefined) continue
    const items = popItems(list, atHead, count)
    reply.array(2)
    reply.bulk(args.bytes, args.start(index), args.end(index))
    reply.array(items.length)
    for (const item of items) reply.bulk(item, 0, item.length)
    return true
  }
  return false
}

/** BLPOP and BRPOP: pops from the first non-empty list and replies with its key and the item. */
export function takeItem(call: Call, firstKey: number, keysEnd: number, atHead: boolean): boolean {
  const { arguments: args, reply } = call
  for (let index = firstKey; index < keysEnd; index++) {
    const list = findCollection(call, index, listTag)
    if (list === undefined) continue
    const [item = args.bytes] = popItems(list, atHead, 1)
    reply.array(2)
    reply.bulk(args.bytes, args.start(index), args.end(index))
    reply.bulk(item, 0, item.length)
    return true
  }
  return false
}

export function isHeadAt({ arguments: args }: Call, index: number): boolean {
  if (args.is(index, 'LEFT')) return true
  if (args.is(index, 'RIGHT')) return false
  throw new CommandError(syntaxError)
}

/**
 * LMOVE and RPOPLPUSH: moves an item from the list in argument 1 to the list in argument 2. Returns false, without replying,
 * if the source is empty.
 */
export function moveItem(call: Call, fromHead: boolean, toHead: boolean): boolean {
  const { arguments: args, reply } = call
  const source = findCollection(call, 1, listTag)
  if (source === undefined) return false
  const known = isSameKey(args, 1, 2) ? source : findCollection(call, 2, listTag)
  const target = known ?? newCollection(call, args.copy(2), listTag)
  const item = popItem(source, fromHead)
  pushItem(target, toHead, item, 0, item.length)
  if (source !== target) source.save()
  target.save()
  reply.bulk(item, 0, item.length)
  return true
}

function lset(call: Call): void {
  const { arguments: args, reply } = call
  const list = findCollection(call, 1, listTag)
  if (list === undefined) throw new CommandError(noSuchKey)
  const index = fromEnd(numberAt(call, 2), list.length)
  if (index < 0 || index >= list.length) throw new CommandError('ERR index out of range')
  const position = positionAt(list, index)
  list.put(position, 0, position.length, args.bytes, args.start(3), args.end(3))
  list.save()
  reply.ok()
}

function ltrim(call: Call): void {
  const start = numberAt(call, 2)
  const stop = numberAt(call, 3)
  const list = findCollection(call, 1, listTag)
  call.reply.ok()
  if (list === undefined) return
  const { first, last } = spanOf(start, stop, list.length)
  const kept = Math.max(0, last - first + 1)
  const fromHead = kept === 0 ? list.length : first
  const fromTail = list.length - fromHead - kept
  if (list.prefersRebuild(list.length - kept)) {
    const items = kept === 0 ? [] : Array.from(itemsFrom(list, first, kept), (record) => keepValue(record))
    list.clear()
    for (const item of items) pushItem(list, false, item, 0, item.length)
  } else {
    popMany(list, false, fromTail)
    popMany(list, true, fromHead)
  }
  // Save even if nothing was removed: Redis treats the key as modified, which WATCH must see.
  list.save()
}

function lrem(call: Call): void {
  const count = numberAt(call, 2)
  const wanted = bufferAt(call, 3)
  const list = findCollection(call, 1, listTag)
  const positions: Uint8Array[] = []
  for (const record of list?.records(elementOrder, { reverse: count < 0 }) ?? []) {
    if (isItem(record, wanted)) positions.push(memberOf(record))
    if (count !== 0 && positions.length === Math.abs(count)) break
  }
  call.reply.integer(positions.length)
  if (list === undefined || positions.length === 0) return
  for (const position of positions) removeItem(list, position)
  list.save()
}

function linsert(call: Call): void {
  const { arguments: args, reply } = call
  const isBefore = args.is(2, 'BEFORE')
  if (!isBefore && !args.is(2, 'AFTER')) throw new CommandError(syntaxError)
  const list = findCollection(call, 1, listTag)
  if (list === undefined) {
    reply.integer(0)
    return
  }
  const inserted = insertNear(list, bufferAt(call, 3), isBefore, bufferAt(call, 4))
  if (inserted) list.save()
  reply.integer(inserted ? list.length : -1)
}

/** Inserts a value next to the first item that equals `pivot`. Returns false if there is none. */
function insertNear(list: Collection, pivot: Buffer, isBefore: boolean, value: Uint8Array): boolean {
  let previous: Uint8Array | undefined
  let found: Uint8Array | undefined
  for (const record of list.records()) {
    const position = memberOf(record)
    if (found !== undefined) {
      insertBetween(list, found, position, isBefore, value)
      return true
    }
    if (isItem(record, pivot)) {
      if (isBefore && previous !== undefined) {
        insertBetween(list, previous, position, isBefore, value)
        return true
      }
      if (isBefore) {
        pushItem(list, true, value, 0, value.length)
        return true
      }
      found = position
    }
    previous = position
  }
  if (found !== undefined) pushItem(list, false, value, 0, value.length)
  return found !== undefined
}

function insertBetween(
  list: Collection,
  lower: Uint8Array,
  upper: Uint8Array,
  nearLower: boolean,
  value: Uint8Array,
): void {
  const position = positionBetween(lower, upper, nearLower)
  list.put(position, 0, position.length, value, 0, value.length)
  list.length++
  list.flags |= flagGaps
}

function lmpopNow(call: Call): void {
  if (!lmpop(call, 1, 2, keysEndAt(call, 1))) call.reply.nullArray()
}

function lmove(call: Call): void {
  const fromHead = isHeadAt(call, 3)
  const toHead = isHeadAt(call, 4)
  if (!moveItem(call, fromHead, toHead)) call.reply.null()
}

function rpoplpush(call: Call): void {
  if (!moveItem(call, false, true)) call.reply.null()
}

const lists = { group: 'list', categories: ['list'] } as const

export const listCommands: readonly CommandSpec[] = [
  {
    ...lists,
    name: 'lpush',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    since: '1.0.0',
    complexity: 'O(N) for N items',
    scalesWithArguments: true,
    summary: 'Pushes items onto the head of a list, one after the other.',
    syntax: 'key element [element ...]',
    run: writing((call) => push(call, true, false)),
  },
  {
    ...lists,
    name: 'rpush',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    since: '1.0.0',
    complexity: 'O(N) for N items',
    scalesWithArguments: true,
    summary: 'Pushes items onto the tail of a list.',
    syntax: 'key element [element ...]',
    run: writing((call) => push(call, false, false)),
  },
  {
    ...lists,
    name: 'lpushx',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    since: '2.2.0',
    complexity: 'O(N) for N items',
    summary: 'Like LPUSH, but only if the list exists.',
    syntax: 'key element [element ...]',
    run: writing((call) => push(call, true, true)),
  },
  {
    ...lists,
    name: 'rpushx',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    since: '2.2.0',
    complexity: 'O(N) for N items',
    summary: 'Like RPUSH, but only if the list exists.',
    syntax: 'key element [element ...]',
    run: writing((call) => push(call, false, true)),
  },
  {
    ...lists,
    name: 'lpop',
    arity: -2,
    flags: ['write', 'fast'],
    keys: oneKey('RW', 'access', 'delete'),
    since: '1.0.0',
    complexity: 'O(N) for N items',
    summary: 'Pops items from the head of a list.',
    syntax: 'key [count]',
    run: writing((call) => pop(call, true)),
  },
  {
    ...lists,
    name: 'rpop',
    arity: -2,
    flags: ['write', 'fast'],
    keys: oneKey('RW', 'access', 'delete'),
    since: '1.0.0',
    complexity: 'O(N) for N items',
    summary: 'Pops items from the tail of a list.',
    syntax: 'key [count]',
    run: writing((call) => pop(call, false)),
  },
  {
    ...lists,
    name: 'lmpop',
    arity: -4,
    flags: ['write', 'movablekeys'],
    keys: [{ countedAt: 1, flags: ['RW', 'access', 'delete'] }],
    since: '7.0.0',
    complexity: 'O(N + M) for N keys and M items',
    summary: 'Pops items from the first non-empty list.',
    syntax: 'numkeys key [key ...] LEFT | RIGHT [COUNT count]',
    run: writing(lmpopNow),
  },
  {
    ...lists,
    name: 'lmove',
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('RW', 'access', 'delete'), { first: 2, last: 2, step: 1, flags: ['RW', 'insert'] }],
    since: '6.2.0',
    complexity: 'O(1)',
    summary: 'Pops an item from one list and pushes it onto another, or onto the same list.',
    syntax: 'source destination LEFT | RIGHT LEFT | RIGHT',
    run: writing(lmove),
  },
  {
    ...lists,
    name: 'rpoplpush',
    arity: 3,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('RW', 'access', 'delete'), { first: 2, last: 2, step: 1, flags: ['RW', 'insert'] }],
    since: '1.2.0',
    deprecatedSince: '6.2.0',
    replacedBy: '`LMOVE` with the `RIGHT` and `LEFT` arguments',
    complexity: 'O(1)',
    summary: 'Pops the last item of a list and pushes it onto the head of another.',
    syntax: 'source destination',
    run: writing(rpoplpush),
  },
  {
    ...lists,
    name: 'llen',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Returns the length of a list.',
    syntax: 'key',
    run: llen,
  },
  {
    ...lists,
    name: 'lindex',
    arity: 3,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '1.0.0',
    complexity: 'O(log N); O(1) if nothing was inserted or removed in the middle',
    summary: 'Returns the item at an index. Negative indexes count from the end.',
    syntax: 'key index',
    run: lindex,
  },
  {
    ...lists,
    name: 'lrange',
    arity: 4,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '1.0.0',
    complexity: 'O(log N + M) for M items of N',
    summary: 'Returns the items in an inclusive index range. Negative indexes count from the end.',
    syntax: 'key start stop',
    run: sliced(lrange),
  },
  {
    ...lists,
    name: 'lset',
    arity: 4,
    flags: ['write', 'denyoom'],
    keys: oneKey('RW', 'update'),
    since: '1.0.0',
    complexity: 'O(log N)',
    summary: 'Replaces the item at an index.',
    syntax: 'key index element',
    run: writing(lset),
  },
  {
    ...lists,
    name: 'ltrim',
    arity: 4,
    flags: ['write'],
    keys: oneKey('RW', 'delete'),
    since: '1.0.0',
    complexity: 'O(N) for N items removed',
    summary: 'Keeps only the items in an index range.',
    syntax: 'key start stop',
    run: writing(ltrim),
  },
  {
    ...lists,
    name: 'lrem',
    arity: 4,
    flags: ['write'],
    keys: oneKey('RW', 'delete'),
    since: '1.0.0',
    complexity: 'O(N)',
    summary: 'Removes items equal to a value. A negative count starts at the tail, and 0 removes all.',
    syntax: 'key count element',
    run: writing(lrem),
  },
  {
    ...lists,
    name: 'linsert',
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: oneKey('RW', 'insert'),
    since: '2.2.0',
    complexity: 'O(N)',
    summary: 'Inserts an item before or after the first occurrence of the pivot.',
    syntax: 'key BEFORE | AFTER pivot element',
    run: writing(linsert),
  },
  {
    ...lists,
    name: 'lpos',
    arity: -3,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '6.0.6',
    complexity: 'O(N)',
    summary: 'Returns the indexes of items equal to a value.',
    syntax: 'key element [RANK rank] [COUNT num-matches] [MAXLEN len]',
    run: lpos,
  },
]
