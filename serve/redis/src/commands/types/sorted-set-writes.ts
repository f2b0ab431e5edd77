/** Handlers for the commands that add, update and remove sorted set members; their table entries are in sorted-sets.ts. */

import { type Collection, findCollection, newCollection, sortedSetTag } from '../../collections/collection.ts'
import { scoreOrder } from '../../collections/element-keys.ts'
import { putScore, removeScored, type Scored, scoredIn, scoreOf } from '../../collections/sorted-set.ts'
import type { Call } from '../../core/command.ts'
import { doubleAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { keysEndAt, optionalCountAt, spanOf } from './collections.ts'
import { lexRangeAt, type MemberRange, membersOfOrder, type Run, runOf, scoreRangeAt } from './sorted-set-ranges.ts'

interface AddOptions {
  onlyNew: boolean
  onlyExisting: boolean
  onlyGreater: boolean
  onlyLess: boolean
  countsChanges: boolean
  increments: boolean
}

const plainOptions: Readonly<AddOptions> = {
  onlyNew: false,
  onlyExisting: false,
  onlyGreater: false,
  onlyLess: false,
  countsChanges: false,
  increments: false,
}

export function zadd(call: Call): void {
  const { arguments: args } = call
  const options = { ...plainOptions }
  let index = 2
  for (; index < args.count; index++) {
    if (args.is(index, 'NX')) options.onlyNew = true
    else if (args.is(index, 'XX')) options.onlyExisting = true
    else if (args.is(index, 'GT')) options.onlyGreater = true
    else if (args.is(index, 'LT')) options.onlyLess = true
    else if (args.is(index, 'CH')) options.countsChanges = true
    else if (args.is(index, 'INCR')) options.increments = true
    else break
  }
  const pairs = (args.count - index) / 2
  if (pairs < 1 || !Number.isInteger(pairs)) throw new CommandError(syntaxError)
  assertCompatible(options, pairs)
  add(call, options, index)
}

export function zincrby(call: Call): void {
  add(call, { ...plainOptions, increments: true }, 2)
}

function assertCompatible(
  { onlyNew, onlyExisting, onlyGreater, onlyLess, increments }: AddOptions,
  pairs: number,
): void {
  if (onlyNew && onlyExisting) throw new CommandError('ERR XX and NX options at the same time are not compatible')
  if ((onlyGreater && (onlyNew || onlyLess)) || (onlyLess && onlyNew)) {
    throw new CommandError('ERR GT, LT, and/or NX options at the same time are not compatible')
  }
  if (increments && pairs > 1) throw new CommandError('ERR INCR option supports a single increment-element pair')
}

/** Applies the score and member pairs from argument `first` on. */
function add(call: Call, options: AddOptions, first: number): void {
  const { arguments: args, reply } = call
  const scores: number[] = []
  for (let index = first; index < args.count; index += 2) scores.push(doubleAt(call, index))
  const known = findCollection(call, 1, sortedSetTag)
  const set = known ?? newCollection(call, args.copy(1), sortedSetTag)
  let added = 0
  let changed = 0
  let result: number | undefined
  for (let index = 0; index < scores.length; index++) {
    const score = scores[index]
    const start = args.start(first + 2 * index + 1)
    const end = args.end(first + 2 * index + 1)
    const old = scoreOf(set, args.bytes, start, end)
    const next = nextScore(options, old, score)
    if (next === undefined) continue
    result = next
    if (old === next) continue
    if (old === undefined) added++
    else changed++
    putScore(set, args.bytes, start, end, next, old)
  }
  if (added + changed > 0) set.save()
  if (!options.increments) reply.integer(options.countsChanges ? added + changed : added)
  else if (result === undefined) reply.null()
  else reply.double(result)
}

/** A member's new score, or undefined if the options leave it unchanged. */
function nextScore(options: AddOptions, old: number | undefined, score: number): number | undefined {
  if (old === undefined) return options.onlyExisting ? undefined : score
  if (options.onlyNew) return undefined
  const next = options.increments ? old + score : score
  if (Number.isNaN(next)) throw new CommandError('ERR resulting score is not a number (NaN)')
  if (options.onlyGreater && next <= old) return undefined
  return options.onlyLess && next >= old ? undefined : next
}

export function zrem(call: Call): void {
  const { arguments: args, reply } = call
  const set = findCollection(call, 1, sortedSetTag)
  let removed = 0
  for (let index = 2; set !== undefined && index < args.count; index++) {
    const score = scoreOf(set, args.bytes, args.start(index), args.end(index))
    if (score === undefined) continue
    removeScored(set, { member: args.copy(index), score })
    removed++
  }
  if (removed > 0) set?.save()
  reply.integer(removed)
}

export function zremrangebyscore(call: Call): void {
  removeRange(call, scoreRangeAt(call, 2, 3))
}

export function zremrangebylex(call: Call): void {
  removeRange(call, lexRangeAt(call, 2, 3))
}

function removeRange(call: Call, range: MemberRange): void {
  const set = findCollection(call, 1, sortedSetTag)
  call.reply.integer(set === undefined ? 0 : removeRun(set, runOf(set, range)))
}

export function zremrangebyrank(call: Call): void {
  const start = numberAt(call, 2)
  const stop = numberAt(call, 3)
  const set = findCollection(call, 1, sortedSetTag)
  if (set === undefined) {
    call.reply.integer(0)
    return
  }
  const { first, last } = spanOf(start, stop, set.length)
  const run = { order: scoreOrder, count: last - first + 1, start: set.from(first, scoreOrder), offset: () => first }
  call.reply.integer(removeRun(set, run))
}

/** Removes consecutive members and returns their number. */
function removeRun(set: Collection, { order, count, start, offset }: Run): number {
  if (count <= 0) return 0
  if (set.prefersRebuild(count)) {
    const before = offset()
    const kept = [
      ...membersOfOrder(set, order, { limit: before }),
      ...(before + count < set.length ? membersOfOrder(set, order, set.from(before + count, order)) : []),
    ]
    set.clear()
    for (const { member, score } of kept) putScore(set, member, 0, member.length, score, undefined)
  } else {
    for (const member of [...membersOfOrder(set, order, { ...start, limit: count })]) removeScored(set, member)
  }
  set.save()
  return count
}

/** Pops at most `most` members from one end. */
export function popScored(set: Collection, fromHighest: boolean, most: number): Scored[] {
  const members: Scored[] = []
  for (const record of set.records(scoreOrder, { reverse: fromHighest, limit: most })) members.push(scoredIn(record))
  for (const member of members) removeScored(set, member)
  if (members.length > 0) set.save()
  return members
}

/** ZPOPMIN and ZPOPMAX. */
export function zpop(call: Call, fromHighest: boolean): void {
  const { arguments: args, reply } = call
  if (args.count > 3) throw new CommandError(syntaxError)
  const hasCount = args.count === 3
  const count = optionalCountAt(call) ?? 1
  const set = findCollection(call, 1, sortedSetTag)
  const members = set === undefined || count === 0 ? [] : popScored(set, fromHighest, count)
  const isNested = hasCount && reply.isVersion3
  reply.array(isNested ? members.length : members.length * 2)
  for (const { member, score } of members) {
    if (isNested) reply.array(2)
    reply.bulk(member, 0, member.length)
    reply.double(score)
  }
}

/** BZPOPMIN and BZPOPMAX: pops from the first non-empty sorted set and replies with its key, the member and its score. */
export function takeScored(call: Call, firstKey: number, keysEnd: number, fromHighest: boolean): boolean {
  const { arguments: args, reply } = call
  for (let index = firstKey; index < keysEnd; index++) {
    const set = findCollection(call, index, sortedSetTag)
    if (set === undefined) continue
    reply.array(3)
    reply.bulk(args.bytes, args.start(index), args.end(index))
    for (const { member, score } of popScored(set, fromHighest, 1)) {
      reply.bulk(member, 0, member.length)
      reply.double(score)
    }
    return true
  }
  return false
}

/** ZMPOP over the keys in arguments `[firstKey, keysEnd)`. Returns false, without replying, if all are empty. */
export function zmpop(call: Call, countIndex: number, firstKey: number, keysEnd: number): boolean {
  const { arguments: args } = call
  const end = keysEndAt(call, countIndex)
  if (end >= args.count) throw new CommandError(syntaxError)
  const fromHighest = args.is(end, 'MAX')
  if (!fromHighest && !args.is(end, 'MIN')) throw new CommandError(syntaxError)
  const count = popCountAt(call, end + 1)
  for (let index = firstKey; index < keysEnd; index++) {
    const set = findCollection(call, index, sortedSetTag)
    if (set === undefined) continue
    const members = popScored(set, fromHighest, count)
    replyPopped(call, index, members)
    return true
  }
  return false
}

/** Parses the optional trailing COUNT. Default: 1. */
export function popCountAt(call: Call, first: number): number {
  const { arguments: args } = call
  const problem = 'ERR count should be greater than 0'
  let count: number | undefined
  for (let index = first; index < args.count; index += 2) {
    if (count !== undefined || !args.is(index, 'COUNT') || index + 1 === args.count) throw new CommandError(syntaxError)
    count = numberAt(call, index + 1, problem)
    if (count < 1) throw new CommandError(problem)
  }
  return count ?? 1
}

function replyPopped({ arguments: args, reply }: Call, index: number, members: readonly Scored[]): void {
  reply.array(2)
  reply.bulk(args.bytes, args.start(index), args.end(index))
  reply.array(members.length)
  for (const { member, score } of members) {
    reply.array(2)
    reply.bulk(member, 0, member.length)
    reply.double(score)
  }
}

export function zmpopNow(call: Call): void {
  if (!zmpop(call, 1, 2, keysEndAt(call, 1))) call.reply.nullArray()
}
