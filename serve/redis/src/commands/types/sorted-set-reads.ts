/**
 * Handlers for the commands that read sorted sets, and ZRANGESTORE. Their table entries are in sorted-sets.ts and
 * sorted-set-range-commands.ts.
 */

import {
  type Collection,
  newCollection,
  readCollection,
  replaceWith,
  sortedSetTag,
} from '../../collections/collection.ts'
import { putScore, type Scored, scoreIn, scoreOf } from '../../collections/sorted-set.ts'
import type { Call } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import type { Pace, Steps } from '../../core/sliced.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { formatDouble } from '../../protocol/doubles.ts'
import { randomPairs, scanCollection, spanOf } from './collections.ts'
import {
  countIn,
  lexRangeAt,
  type MemberRange,
  membersByRank,
  membersIn,
  rankOf,
  scoreRangeAt,
  type Window,
} from './sorted-set-ranges.ts'

export function zcard(call: Call): void {
  call.reply.integer(readCollection(call, 1, sortedSetTag)?.length ?? 0)
}

export function zcount(call: Call): void {
  replyCount(call, scoreRangeAt(call, 2, 3))
}

export function zlexcount(call: Call): void {
  replyCount(call, lexRangeAt(call, 2, 3))
}

function replyCount(call: Call, range: MemberRange): void {
  const set = readCollection(call, 1, sortedSetTag)
  call.reply.integer(set === undefined ? 0 : countIn(set, range))
}

export function zscore(call: Call): void {
  replyScore(call, readCollection(call, 1, sortedSetTag), 2)
}

export function zmscore(call: Call): void {
  const { arguments: args, reply } = call
  const set = readCollection(call, 1, sortedSetTag)
  reply.array(args.count - 2)
  for (let index = 2; index < args.count; index++) replyScore(call, set, index)
}

function replyScore({ arguments: args, reply }: Call, set: Collection | undefined, index: number): void {
  const score = set === undefined ? undefined : scoreOf(set, args.bytes, args.start(index), args.end(index))
  if (score === undefined) reply.null()
  else reply.double(score)
}

export function zrank(call: Call, isReverse: boolean): void {
  const { arguments: args, reply } = call
  const set = readCollection(call, 1, sortedSetTag)
  const score = set === undefined ? undefined : scoreOf(set, args.bytes, args.start(2), args.end(2))
  if (set === undefined || score === undefined) reply.null()
  else reply.integer(rankOf(set, { member: args.copy(2), score }, isReverse))
}

type By = 'rank' | 'score' | 'lex'

interface RangeOptions {
  by: By
  isReverse: boolean
  withScores: boolean
  offset: number
  count: number
  hasLimit: boolean
}

/** ZRANGE and its older variants, which fix `by` and `isReverse`. The key is argument 1, and the two bounds follow. */
export function* zrange(call: Call, pace: Pace, by: By | undefined, isReverse: boolean): Steps {
  const options = rangeOptions(call, 4, by, isReverse, false)
  const members: Scored[] = []
  for (const scored of rangeAt(call, 1, options)) {
    members.push(scored)
    if (pace.isOver(scored.member.length)) yield
  }
  yield* scoredReplies(call, pace, members, options.withScores)
}

export function zrangestore(call: Call): void {
  const { arguments: args, reply } = call
  const options = rangeOptions(call, 5, undefined, false, true)
  const members = [...rangeAt(call, 2, options)]
  storeScored(call, args.copy(1), members)
  reply.integer(members.length)
}

function rangeOptions(
  call: Call,
  first: number,
  by: By | undefined,
  isReverse: boolean,
  stores: boolean,
): RangeOptions {
  const { arguments: args } = call
  const options: RangeOptions = {
    by: by ?? 'rank',
    isReverse,
    withScores: false,
    offset: 0,
    count: -1,
    hasLimit: false,
  }
  const isOpen = by === undefined
  for (let index = first; index < args.count; index++) {
    if (!stores && args.is(index, 'WITHSCORES')) options.withScores = true
    else if (args.is(index, 'LIMIT') && index + 2 < args.count) {
      options.hasLimit = true
      options.offset = numberAt(call, ++index)
      options.count = numberAt(call, ++index)
    } else if (isOpen && !isReverse && args.is(index, 'REV')) options.isReverse = true
    else if (isOpen && args.is(index, 'BYLEX')) options.by = 'lex'
    else if (isOpen && args.is(index, 'BYSCORE')) options.by = 'score'
    else throw new CommandError(syntaxError)
  }
  if (options.hasLimit && options.count !== -1 && options.by === 'rank') {
    throw new CommandError('ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX')
  }
  if (options.withScores && options.by === 'lex') {
    throw new CommandError('ERR syntax error, WITHSCORES not supported in combination with BYLEX')
  }
  return options
}

function rangeAt(call: Call, keyIndex: number, options: RangeOptions): Iterable<Scored> {
  const { by, isReverse } = options
  const low = keyIndex + (isReverse && by !== 'rank' ? 2 : 1)
  const high = keyIndex + (isReverse && by !== 'rank' ? 1 : 2)
  if (by === 'rank') {
    const start = numberAt(call, low)
    const stop = numberAt(call, high)
    const set = readCollection(call, keyIndex, sortedSetTag)
    if (set === undefined) return []
    const { first, last } = spanOf(start, stop, set.length)
    return membersByRank(set, first, last, isReverse)
  }
  const range = by === 'score' ? scoreRangeAt(call, low, high) : lexRangeAt(call, low, high)
  const set = readCollection(call, keyIndex, sortedSetTag)
  const window: Window = { isReverse, offset: options.offset, count: options.count }
  return set === undefined ? [] : membersIn(set, range, window)
}

export function replyScored(call: Call, members: readonly Scored[], withScores: boolean): void {
  scoredReplies(call, { isOver: () => false }, members, withScores).next()
}

function* scoredReplies({ reply }: Call, pace: Pace, members: readonly Scored[], withScores: boolean): Steps {
  const isNested = withScores && reply.isVersion3
  reply.array(withScores && !isNested ? members.length * 2 : members.length)
  for (const { member, score } of members) {
    if (isNested) reply.array(2)
    reply.bulk(member, 0, member.length)
    if (withScores) reply.double(score)
    if (pace.isOver(member.length)) yield
  }
}

/** Stores distinct members as a new sorted set, replacing any existing value of the key. */
export function storeScored(call: Call, key: Uint8Array, members: readonly Scored[]): void {
  const target = newCollection(call, key, sortedSetTag)
  for (const { member, score } of members) putScore(target, member, 0, member.length, score, undefined)
  replaceWith(call, target)
}

export function zrandmember(call: Call): void {
  randomPairs(call, sortedSetTag, 'WITHSCORES', (record) => call.reply.double(scoreIn(record)))
}

export function zscan(call: Call): void {
  const { reply } = call
  scanCollection(call, sortedSetTag, (members, set) => {
    reply.array(members.length * 2)
    for (const { member } of members) {
      reply.bulk(member, 0, member.length)
      reply.bulkText(formatDouble(scoreOf(set as Collection, member, 0, member.length) ?? 0))
    }
  })
}
