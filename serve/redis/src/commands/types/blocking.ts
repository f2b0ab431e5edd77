/**
 * The blocking pop and move commands. They share their implementations with the non-blocking variants.
 *
 * A command first checks all its keys. Once blocked, it checks only the key that was written, and only if that has the right
 * type.
 */

import { listTag, sortedSetTag } from '../../collections/collection.ts'
import { type Call, type Command, type CommandSpec, lookUp } from '../../core/command.ts'
import { doubleAt } from '../../core/read-arguments.ts'
import { keepArguments } from '../../core/transaction.ts'
import { CommandError } from '../../protocol/command-error.ts'
import { latin1 } from '../../protocol/text.ts'
import { keysEndAt, oneKey, writing } from './collections.ts'
import { isHeadAt, lmpop, moveItem, takeItem } from './lists.ts'
import { takeScored, zmpop } from './sorted-set-writes.ts'

/**
 * The limit on timeouts. Redis stores times as signed 64-bit milliseconds, and treats values that overflow as negative.
 */
const timeoutMsEnd = 2 ** 63

interface Waiter {
  readonly tag: number
  readonly timeoutIndex: (call: Call) => number
  /** The half-open range of argument indexes of the keys to pop from. */
  readonly keys: (call: Call) => readonly [first: number, end: number]
  /** Pops from these keys and replies. Returns false if all are empty. */
  readonly take: (call: Call, first: number, end: number) => boolean
  /** Encodes the empty reply inside a transaction, where the command cannot block. */
  readonly nothing: (call: Call) => void
}

/** Builds the handler of a blocking command. */
function blocking({ tag, timeoutIndex, keys, take, nothing }: Waiter): (call: Call) => void {
  return writing((call) => {
    const timeoutMs = timeoutAt(call, timeoutIndex(call))
    const [first, end] = keys(call)
    if (take(call, first, end)) return
    if (call.isInTransaction) {
      nothing(call)
      return
    }
    const { server, session } = call
    server.blocking.add({
      command: session.lastCommand as Command,
      arguments: keepArguments(call.arguments),
      session,
      keyIndexes: Array.from({ length: end - first }, (_, i) => first + i),
      timeoutMs,
      take: (later, name) => {
        const index = indexOf(later, first, end, name)
        return lookUp(later, index)?.tag === tag && take(later, index, index + 1)
      },
      replyTimeout: nullArray,
    })
  })
}

export function timeoutAt(call: Call, index: number): number {
  const seconds = doubleAt(call, index, 'ERR timeout is not a float or out of range')
  const ms = Math.ceil(seconds * 1000)
  if (ms < 0 || ms >= timeoutMsEnd) throw new CommandError('ERR timeout is negative')
  return ms
}

function indexOf({ arguments: args }: Call, first: number, end: number, name: string): number {
  for (let index = first; index < end; index++) {
    if (latin1(args.bytes, args.start(index), args.end(index)) === name) return index
  }
  throw new Error('a client is served from a key that it is blocked on')
}

const lastIndex = ({ arguments: args }: Call): number => args.count - 1
const keysBeforeLast = ({ arguments: args }: Call) => [1, args.count - 1] as const
const countedKeys = (call: Call) => [3, keysEndAt(call, 2)] as const
const nullArray = ({ reply }: Call): void => reply.nullArray()
const nullOne = ({ reply }: Call): void => reply.null()

const lists = { group: 'list', categories: ['list'] } as const
const sortedSets = { group: 'sorted-set', categories: ['sortedset'] } as const

/** The fields shared by BLMPOP and BZMPOP, which pop several elements from one key. Argument 2 is the key count. */
function popSeveral(
  tag: number,
  pop: (call: Call, countIndex: number, first: number, end: number) => boolean,
): Pick<CommandSpec, 'arity' | 'flags' | 'keys' | 'since' | 'run'> {
  return {
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keys: [{ countedAt: 2, flags: ['RW', 'access', 'delete'] }],
    since: '7.0.0',
    run: blocking({
      tag,
      timeoutIndex: () => 1,
      keys: countedKeys,
      take: (call, first, end) => pop(call, 2, first, end),
      nothing: nullArray,
    }),
  }
}

export const blockingCommands: readonly CommandSpec[] = [
  {
    ...lists,
    name: 'blpop',
    arity: -3,
    flags: ['write', 'noscript', 'blocking'],
    keys: [{ first: 1, last: -2, step: 1, flags: ['RW', 'access', 'delete'] }],
    since: '2.0.0',
    complexity: 'O(N) for N keys',
    summary: 'Pops the first item of the first non-empty list. Blocks while all are empty.',
    syntax: 'key [key ...] timeout',
    run: blocking({
      tag: listTag,
      timeoutIndex: lastIndex,
      keys: keysBeforeLast,
      take: (call, first, end) => takeItem(call, first, end, true),
      nothing: nullArray,
    }),
  },
  {
    ...lists,
    name: 'brpop',
    arity: -3,
    flags: ['write', 'noscript', 'blocking'],
    keys: [{ first: 1, last: -2, step: 1, flags: ['RW', 'access', 'delete'] }],
    since: '2.0.0',
    complexity: 'O(N) for N keys',
    summary: 'Pops the last item of the first non-empty list. Blocks while all are empty.',
    syntax: 'key [key ...] timeout',
    run: blocking({
      tag: listTag,
      timeoutIndex: lastIndex,
      keys: keysBeforeLast,
      take: (call, first, end) => takeItem(call, first, end, false),
      nothing: nullArray,
    }),
  },
  {
    ...lists,
    name: 'blmove',
    arity: 6,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: [...oneKey('RW', 'access', 'delete'), { first: 2, last: 2, step: 1, flags: ['RW', 'insert'] }],
    since: '6.2.0',
    complexity: 'O(1)',
    summary: 'Like LMOVE, but blocks while the source is empty.',
    syntax: 'source destination LEFT | RIGHT LEFT | RIGHT timeout',
    run: blocking({
      tag: listTag,
      timeoutIndex: lastIndex,
      keys: () => [1, 2],
      take: (call) => moveItem(call, isHeadAt(call, 3), isHeadAt(call, 4)),
      nothing: nullOne,
    }),
  },
  {
    ...lists,
    name: 'brpoplpush',
    arity: 4,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: [...oneKey('RW', 'access', 'delete'), { first: 2, last: 2, step: 1, flags: ['RW', 'insert'] }],
    since: '2.2.0',
    deprecatedSince: '6.2.0',
    replacedBy: '`BLMOVE` with the `RIGHT` and `LEFT` arguments',
    complexity: 'O(1)',
    summary: 'Like RPOPLPUSH, but blocks while the source is empty.',
    syntax: 'source destination timeout',
    run: blocking({
      tag: listTag,
      timeoutIndex: lastIndex,
      keys: () => [1, 2],
      take: (call) => moveItem(call, false, true),
      nothing: nullOne,
    }),
  },
  {
    ...lists,
    ...popSeveral(listTag, lmpop),
    name: 'blmpop',
    complexity: 'O(N + M) for N keys and M items',
    summary: 'Like LMPOP, but blocks while all lists are empty.',
    syntax: 'timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]',
  },
  {
    ...sortedSets,
    name: 'bzpopmin',
    arity: -3,
    flags: ['write', 'noscript', 'blocking', 'fast'],
    keys: [{ first: 1, last: -2, step: 1, flags: ['RW', 'access', 'delete'] }],
    since: '5.0.0',
    complexity: 'O(log N)',
    summary: 'Pops the lowest-scoring member of the first non-empty sorted set. Blocks while all are empty.',
    syntax: 'key [key ...] timeout',
    run: blocking({
      tag: sortedSetTag,
      timeoutIndex: lastIndex,
      keys: keysBeforeLast,
      take: (call, first, end) => takeScored(call, first, end, false),
      nothing: nullArray,
    }),
  },
  {
    ...sortedSets,
    name: 'bzpopmax',
    arity: -3,
    flags: ['write', 'noscript', 'blocking', 'fast'],
    keys: [{ first: 1, last: -2, step: 1, flags: ['RW', 'access', 'delete'] }],
    since: '5.0.0',
    complexity: 'O(log N)',
    summary: 'Pops the highest-scoring member of the first non-empty sorted set. Blocks while all are empty.',
    syntax: 'key [key ...] timeout',
    run: blocking({
      tag: sortedSetTag,
      timeoutIndex: lastIndex,
      keys: keysBeforeLast,
      take: (call, first, end) => takeScored(call, first, end, true),
      nothing: nullArray,
    }),
  },
  {
    ...sortedSets,
    ...popSeveral(sortedSetTag, zmpop),
    name: 'bzmpop',
    complexity: 'O(N + M log K) for N keys and M members of K',
    summary: 'Like ZMPOP, but blocks while all sorted sets are empty.',
    syntax: 'timeout numkeys key [key ...] MIN | MAX [COUNT count]',
  },
]
