/** The set commands. Each member is an element with an empty value. */

import {
  type Collection,
  checkLength,
  findCollection,
  flagLarge,
  flagNotIntegers,
  isSameKey,
  memberOf,
  newCollection,
  openCollection,
  readCollection,
  replaceWith,
  setTag,
} from '../../collections/collection.ts'
import { elementHeadBytes } from '../../collections/element-keys.ts'
import { randomElements, replyRandom } from '../../collections/random-elements.ts'
import { absent } from '../../collections/sizes.ts'
import type { Call, CommandSpec } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import { type Pace, type Steps, sliced } from '../../core/sliced.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { parseInteger } from '../../protocol/numbers.ts'
import { latin1 } from '../../protocol/text.ts'
import { keysEndAt, limitAt, oneKey, optionalCountAt, scanCollection, writing } from './collections.ts'

const noValue = new Uint8Array(0)

/** Adds a member; returns whether it is new. */
export function addMember(set: Collection, bytes: Uint8Array, start: number, end: number): boolean {
  if (set.get(bytes, start, end) !== undefined) return false
  set.put(bytes, start, end, noValue, 0, 0, absent)
  set.length++
  if (set.length > set.compactLimits.setMembers) set.flags |= flagLarge
  if (parseInteger(bytes, start, end) === undefined) set.flags |= flagNotIntegers
  return true
}

/** Removes a member; returns whether it existed. */
function removeMember(set: Collection, bytes: Uint8Array, start: number, end: number): boolean {
  if (set.get(bytes, start, end) === undefined) return false
  set.delete(bytes, start, end, 0)
  set.length--
  return true
}

function sadd(call: Call): void {
  const { arguments: args, reply } = call
  const set = openCollection(call, 1, setTag)
  let added = 0
  for (let index = 2; index < args.count; index++) {
    if (addMember(set, args.bytes, args.start(index), args.end(index))) added++
  }
  if (added > 0) set.save()
  reply.integer(added)
}

function srem(call: Call): void {
  const { arguments: args, reply } = call
  const set = findCollection(call, 1, setTag)
  let removed = 0
  for (let index = 2; set !== undefined && index < args.count; index++) {
    if (removeMember(set, args.bytes, args.start(index), args.end(index))) removed++
  }
  if (removed > 0) set?.save()
  reply.integer(removed)
}

function smove(call: Call): void {
  const { arguments: args, reply } = call
  const source = findCollection(call, 1, setTag)
  if (source === undefined) {
    reply.integer(0)
    return
  }
  const target = findCollection(call, 2, setTag)
  const { bytes } = args
  const start = args.start(3)
  const end = args.end(3)
  if (source.get(bytes, start, end) === undefined) {
    reply.integer(0)
    return
  }
  reply.integer(1)
  if (isSameKey(args, 1, 2)) return
  removeMember(source, bytes, start, end)
  source.save()
  const into = target ?? newCollection(call, args.copy(2), setTag)
  // A set that already has the member is unchanged, so WATCH must not see a write.
  if (addMember(into, bytes, start, end)) into.save()
}

function sismember(call: Call): void {
  call.reply.integer(isMember(call, readCollection(call, 1, setTag), 2))
}

function smismember(call: Call): void {
  const { arguments: args, reply } = call
  const set = readCollection(call, 1, setTag)
  reply.array(args.count - 2)
  for (let index = 2; index < args.count; index++) reply.integer(isMember(call, set, index))
}

function isMember({ arguments: args }: Call, set: Collection | undefined, index: number): number {
  return set?.get(args.bytes, args.start(index), args.end(index)) === undefined ? 0 : 1
}

function scard(call: Call): void {
  call.reply.integer(readCollection(call, 1, setTag)?.length ?? 0)
}

function* smembers(call: Call, pace: Pace): Steps {
  const { reply } = call
  const set = readCollection(call, 1, setTag)
  reply.set(set?.length ?? 0)
  let found = 0
  for (const { bytes, keyStart, keyBytes } of set?.records() ?? []) {
    found++
    reply.bulk(bytes, keyStart + elementHeadBytes, keyStart + keyBytes)
    if (pace.isOver(keyBytes)) yield
  }
  checkLength(found, set?.length ?? 0)
}

function spop(call: Call): void {
  const { arguments: args, reply } = call
  if (args.count > 3) throw new CommandError(syntaxError)
  const count = optionalCountAt(call)
  const set = findCollection(call, 1, setTag)
  const members: Uint8Array[] = []
  if (set !== undefined) {
    for (const record of randomElements(call, set, count)) members.push(memberOf(record))
    for (const member of members) removeMember(set, member, 0, member.length)
    if (members.length > 0) set.save()
  }
  if (count !== undefined) replyMembers(call, members)
  else if (members[0] === undefined) reply.null()
  else reply.bulk(members[0], 0, members[0].length)
}

function srandmember(call: Call): void {
  const { arguments: args, reply } = call
  if (args.count > 3) throw new CommandError(syntaxError)
  const count = args.count === 2 ? undefined : numberAt(call, 2)
  const set = readCollection(call, 1, setTag)
  replyRandom(call, set, {
    count,
    isPaired: false,
    encode: ({ bytes, keyStart, keyBytes }) => reply.bulk(bytes, keyStart + elementHeadBytes, keyStart + keyBytes),
  })
}

function replyMembers({ reply }: Call, members: readonly Uint8Array[]): void {
  reply.set(members.length)
  for (const member of members) reply.bulk(member, 0, member.length)
}

export type SetOperation = 'union' | 'intersection' | 'difference'

/** SINTER, SUNION and SDIFF. The keys start at argument 1. */
function combine(call: Call, operation: SetOperation): void {
  const sets = setsAt(call, 1, call.arguments.count)
  replyMembers(call, membersOf(operation, sets))
}

/** SINTERSTORE, SUNIONSTORE and SDIFFSTORE. Argument 1 is the destination, and the source keys follow. */
function combineInto(call: Call, operation: SetOperation): void {
  const { arguments: args, reply } = call
  const members = membersOf(operation, setsAt(call, 2, args.count))
  const target = newCollection(call, args.copy(1), setTag)
  for (const member of members) addMember(target, member, 0, member.length)
  replaceWith(call, target)
  reply.integer(members.length)
}

function sintercard(call: Call): void {
  const { arguments: args, reply } = call
  const count = numberAt(call, 1, 'ERR numkeys should be greater than 0')
  if (count > args.count - 2) throw new CommandError("ERR Number of keys can't be greater than number of args")
  const end = keysEndAt(call, 1)
  const limit = limitAt(call, end)
  const sets = setsAt(call, 2, end)
  reply.integer(membersOf('intersection', sets, limit).length)
}

function setsAt(call: Call, first: number, end: number): (Collection | undefined)[] {
  const sets: (Collection | undefined)[] = []
  for (let index = first; index < end; index++) sets.push(readCollection(call, index, setTag))
  return sets
}

function membersOf(
  operation: SetOperation,
  sets: readonly (Collection | undefined)[],
  limit: number = Number.POSITIVE_INFINITY,
): Uint8Array[] {
  if (operation === 'union') return [...unionOf(sets).values()]
  if (operation === 'difference') {
    const [first, ...others] = sets
    return first === undefined ? [] : select(first, absentFromAll(others, first.length), limit)
  }
  const present = sets.filter((set) => set !== undefined)
  if (present.length < sets.length) return []
  const [smallest, ...others] = present.sort((a, b) => a.length - b.length)
  return smallest === undefined ? [] : select(smallest, (member) => others.every((set) => set.has(member)), limit)
}

/**
 * Returns a function that tests whether a member is in none of the sets. `testCount` is the number of members to be
 * tested. Sets smaller than that are read into memory once, which keeps the total cost linear.
 */
export function absentFromAll(
  sets: readonly (Collection | undefined)[],
  testCount: number,
): (member: Uint8Array) => boolean {
  const present = sets.filter((set) => set !== undefined)
  const large = present.filter((set) => set.length >= testCount)
  const small = unionOf(present.filter((set) => set.length < testCount))
  return (member) => !small.has(latin1(member, 0, member.length)) && !large.some((set) => set.has(member))
}

function select(set: Collection, isWanted: (member: Uint8Array) => boolean, limit: number): Uint8Array[] {
  const members: Uint8Array[] = []
  for (const record of set.records()) {
    if (members.length >= limit) break
    const member = memberOf(record)
    if (isWanted(member)) members.push(member)
  }
  return members
}

function unionOf(sets: readonly (Collection | undefined)[]): Map<string, Uint8Array> {
  const members = new Map<string, Uint8Array>()
  for (const set of sets) {
    for (const record of set?.records() ?? []) {
      const member = memberOf(record)
      members.set(latin1(member, 0, member.length), member)
    }
  }
  return members
}

function sscan(call: Call): void {
  const { reply } = call
  scanCollection(call, setTag, (members) => {
    reply.array(members.length)
    for (const { member } of members) reply.bulk(member, 0, member.length)
  })
}

const sets = { group: 'set', categories: ['set'] } as const

export const setCommands: readonly CommandSpec[] = [
  {
    ...sets,
    name: 'sadd',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    keys: oneKey('RW', 'insert'),
    elementAt: 2,
    since: '1.0.0',
    complexity: 'O(N) for N members',
    scalesWithArguments: true,
    summary: 'Adds members to a set. Returns the number added.',
    syntax: 'key member [member ...]',
    run: writing(sadd),
  },
  {
    ...sets,
    name: 'srem',
    arity: -3,
    flags: ['write', 'fast'],
    keys: oneKey('RW', 'delete'),
    elementAt: 2,
    since: '1.0.0',
    complexity: 'O(N) for N members',
    scalesWithArguments: true,
    summary: 'Removes members. Returns the number removed.',
    syntax: 'key member [member ...]',
    run: writing(srem),
  },
  {
    ...sets,
    name: 'smove',
    arity: 4,
    flags: ['write', 'fast'],
    keys: [...oneKey('RW', 'access', 'delete'), { first: 2, last: 2, step: 1, flags: ['RW', 'insert'] }],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Moves a member from one set to another.',
    syntax: 'source destination member',
    run: writing(smove),
  },
  {
    ...sets,
    name: 'sismember',
    arity: 3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    elementAt: 2,
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Checks whether a value is a member.',
    syntax: 'key member',
    run: sismember,
  },
  {
    ...sets,
    name: 'smismember',
    arity: -3,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO', 'access'),
    elementAt: 2,
    since: '6.2.0',
    complexity: 'O(N) for N members',
    summary: 'Checks whether each of several values is a member.',
    syntax: 'key member [member ...]',
    run: smismember,
  },
  {
    ...sets,
    name: 'scard',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: oneKey('RO'),
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Counts the members.',
    syntax: 'key',
    run: scard,
  },
  {
    ...sets,
    name: 'smembers',
    arity: 2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output_order'],
    since: '1.0.0',
    complexity: 'O(N) for N members',
    summary: 'Returns all members.',
    syntax: 'key',
    difference: 'Members are returned in byte order.',
    run: sliced(smembers),
  },
  {
    ...sets,
    name: 'spop',
    arity: -2,
    flags: ['write', 'fast'],
    keys: oneKey('RW', 'access', 'delete'),
    tips: ['nondeterministic_output'],
    since: '1.0.0',
    complexity: 'O(N log M) for N members of M',
    summary: 'Removes and returns random members.',
    syntax: 'key [count]',
    run: writing(spop),
  },
  {
    ...sets,
    name: 'srandmember',
    arity: -2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output'],
    since: '1.0.0',
    complexity: 'O(N log M) for N members of M',
    summary: 'Returns random members. A negative count allows repeats.',
    syntax: 'key [count]',
    run: srandmember,
  },
  {
    ...sets,
    name: 'sinter',
    arity: -2,
    flags: ['readonly'],
    keys: [{ first: 1, last: -1, step: 1, flags: ['RO', 'access'] }],
    tips: ['nondeterministic_output_order'],
    since: '1.0.0',
    complexity: 'O(N*M) for M sets, the smallest with N members',
    summary: 'Returns the intersection of sets.',
    syntax: 'key [key ...]',
    run: (call) => combine(call, 'intersection'),
  },
  {
    ...sets,
    name: 'sintercard',
    arity: -3,
    flags: ['readonly', 'movablekeys'],
    keys: [{ countedAt: 1, flags: ['RO', 'access'] }],
    since: '7.0.0',
    complexity: 'O(N*M) for M sets, the smallest with N members',
    summary: 'Counts the members of the intersection of sets.',
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    run: sintercard,
  },
  {
    ...sets,
    name: 'sinterstore',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('RW', 'update'), { first: 2, last: -1, step: 1, flags: ['RO', 'access'] }],
    since: '1.0.0',
    complexity: 'O(N*M) for M sets, the smallest with N members',
    summary: 'Stores the intersection of sets.',
    syntax: 'destination key [key ...]',
    run: writing((call) => combineInto(call, 'intersection')),
  },
  {
    ...sets,
    name: 'sunion',
    arity: -2,
    flags: ['readonly'],
    keys: [{ first: 1, last: -1, step: 1, flags: ['RO', 'access'] }],
    tips: ['nondeterministic_output_order'],
    since: '1.0.0',
    complexity: 'O(N) for N members in total',
    summary: 'Returns the union of sets.',
    syntax: 'key [key ...]',
    run: (call) => combine(call, 'union'),
  },
  {
    ...sets,
    name: 'sunionstore',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('OW', 'update'), { first: 2, last: -1, step: 1, flags: ['RO', 'access'] }],
    since: '1.0.0',
    complexity: 'O(N) for N members in total',
    summary: 'Stores the union of sets.',
    syntax: 'destination key [key ...]',
    run: writing((call) => combineInto(call, 'union')),
  },
  {
    ...sets,
    name: 'sdiff',
    arity: -2,
    flags: ['readonly'],
    keys: [{ first: 1, last: -1, step: 1, flags: ['RO', 'access'] }],
    tips: ['nondeterministic_output_order'],
    since: '1.0.0',
    complexity: 'O(N*M) for a first set of N members and M others',
    summary: 'Returns the difference between the first set and the others.',
    syntax: 'key [key ...]',
    run: (call) => combine(call, 'difference'),
  },
  {
    ...sets,
    name: 'sdiffstore',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('OW', 'update'), { first: 2, last: -1, step: 1, flags: ['RO', 'access'] }],
    since: '1.0.0',
    complexity: 'O(N*M) for a first set of N members and M others',
    summary: 'Stores the difference between the first set and the others.',
    syntax: 'destination key [key ...]',
    run: writing((call) => combineInto(call, 'difference')),
  },
  {
    ...sets,
    name: 'sscan',
    arity: -3,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    tips: ['nondeterministic_output'],
    since: '2.8.0',
    complexity: 'O(N) for a COUNT of N',
    summary: 'Iterates over members with a cursor, like SCAN.',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    difference: 'Members are returned in byte order, each once. COUNT also applies to small sets.',
    run: sscan,
  },
]
