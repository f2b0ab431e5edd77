/** ZUNION, ZINTER and ZDIFF, their STORE variants, and ZINTERCARD. Inputs may be plain sets, whose members have score 1. */

import { compareBytes } from '@orbitkv/bytes'
import { noteProgress } from '@orbitkv/runtime'
import { type Collection, collectionIn, memberOf, setTag, sortedSetTag } from '../../collections/collection.ts'
import { redisKeyspace } from '../../collections/keyspaces.ts'
import { type Scored, scoreIn } from '../../collections/sorted-set.ts'
import type { Call } from '../../core/command.ts'
import { doubleAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError, wrongType } from '../../protocol/command-error.ts'
import { latin1 } from '../../protocol/text.ts'
import { keysEndAt, limitAt } from './collections.ts'
import { absentFromAll, type SetOperation } from './sets.ts'
import { replyScored, storeScored } from './sorted-set-reads.ts'

type Aggregate = 'sum' | 'min' | 'max'

interface Source {
  readonly set: Collection | undefined
  weight: number
}

interface Plan {
  readonly operation: SetOperation
  readonly sources: readonly Source[]
  aggregate: Aggregate
  withScores: boolean
}

/** ZUNION, ZINTER and ZDIFF. With `stores`, argument 1 is the destination and argument 2 is the key count. */
export function combineScored(call: Call, operation: SetOperation, stores: boolean): void {
  const plan = planAt(call, operation, stores ? 2 : 1, stores)
  const members = sorted(resultOf(plan))
  if (!stores) {
    replyScored(call, members, plan.withScores)
    return
  }
  storeScored(call, call.arguments.copy(1), members)
  call.reply.integer(members.length)
}

export function zintercard(call: Call): void {
  const { reply } = call
  const end = inputKeysEnd(call, 1)
  const sources = sourcesAt(call, 2, end)
  const limit = limitAt(call, end)
  const plan: Plan = { operation: 'intersection', sources, aggregate: 'sum', withScores: false }
  reply.integer(resultOf(plan, limit).length)
}

function planAt(call: Call, operation: SetOperation, countIndex: number, stores: boolean): Plan {
  const { arguments: args } = call
  const end = inputKeysEnd(call, countIndex)
  const plan: Plan = { operation, sources: sourcesAt(call, countIndex + 1, end), aggregate: 'sum', withScores: false }
  const hasWeights = operation !== 'difference'
  for (let index = end; index < args.count; index++) {
    const more = args.count - 1 - index
    if (hasWeights && args.is(index, 'WEIGHTS') && more >= plan.sources.length) {
      for (const source of plan.sources) source.weight = doubleAt(call, ++index, 'ERR weight value is not a float')
    } else if (hasWeights && args.is(index, 'AGGREGATE') && more >= 1) plan.aggregate = aggregateAt(call, ++index)
    else if (!stores && args.is(index, 'WITHSCORES')) plan.withScores = true
    else throw new CommandError(syntaxError)
  }
  return plan
}

function inputKeysEnd(call: Call, countIndex: number): number {
  if (numberAt(call, countIndex) >= 1) return keysEndAt(call, countIndex)
  throw new CommandError(`ERR at least 1 input key is needed for '${call.session.lastCommand?.fullName}' command`)
}

function aggregateAt({ arguments: args }: Call, index: number): Aggregate {
  if (args.is(index, 'SUM')) return 'sum'
  if (args.is(index, 'MIN')) return 'min'
  if (args.is(index, 'MAX')) return 'max'
  throw new CommandError(syntaxError)
}

function sourcesAt(call: Call, first: number, end: number): Source[] {
  const { arguments: args, collections } = call
  const sources: Source[] = []
  for (let index = first; index < end; index++) {
    const record = collections.pending.get(redisKeyspace, args.bytes, args.start(index), args.end(index))
    if (record !== undefined && record.tag !== setTag && record.tag !== sortedSetTag) throw new CommandError(wrongType)
    const set = record === undefined ? undefined : collectionIn(call, record, args.copy(index))
    sources.push({ set, weight: 1 })
  }
  return sources
}

/** Computes the union, intersection or difference. An intersection stops after `limit` members. */
function resultOf(plan: Plan, limit?: number): Scored[] {
  const { operation, sources } = plan
  const [first, ...others] = sources
  if (first === undefined) return []
  if (operation === 'union') return unionOf(plan)
  if (operation === 'difference') {
    const isAbsent = absentFromAll(
      others.map(({ set }) => set),
      first.set?.length ?? 0,
    )
    return [...membersOf(first)].filter(({ member }) => isAbsent(member))
  }
  if (sources.some(({ set }) => set === undefined)) return []
  // Iterate over the smallest set, so that only its members are looked up in the others.
  const [smallest, ...larger] = [...sources].sort((a, b) => (a.set?.length ?? 0) - (b.set?.length ?? 0))
  const members: Scored[] = []
  for (const { member, score } of membersOf(smallest)) {
    let sum: number | undefined = score
    for (const source of larger) {
      const other = weightedScore(source, member)
      sum = other === undefined || sum === undefined ? undefined : aggregated(plan.aggregate, sum, other)
    }
    if (sum !== undefined) members.push({ member, score: sum })
    if (members.length === limit) break
  }
  return members
}

function unionOf({ sources, aggregate }: Plan): Scored[] {
  const members = new Map<string, Scored>()
  for (const source of sources) {
    for (const { member, score } of membersOf(source)) {
      const text = latin1(member, 0, member.length)
      const known = members.get(text)
      members.set(text, { member, score: known === undefined ? score : aggregated(aggregate, known.score, score) })
    }
  }
  return [...members.values()]
}

function* membersOf({ set, weight }: Source): Iterable<Scored> {
  for (const record of set?.records() ?? []) {
    const score = set?.tag === setTag ? 1 : scoreIn(record)
    yield { member: memberOf(record), score: weighted(score, weight) }
  }
}

function weightedScore({ set, weight }: Source, member: Uint8Array): number | undefined {
  const record = set?.get(member, 0, member.length)
  if (record === undefined) return undefined
  return weighted(set?.tag === setTag ? 1 : scoreIn(record), weight)
}

/** Multiplies a score by its weight. As in Redis, infinity times 0 is 0. */
function weighted(score: number, weight: number): number {
  const product = score * weight
  return Number.isNaN(product) ? 0 : product
}

/** Combines two scores. As in Redis, the sum of opposite infinities is 0. */
function aggregated(aggregate: Aggregate, a: number, b: number): number {
  if (aggregate === 'min') return Math.min(a, b)
  if (aggregate === 'max') return Math.max(a, b)
  const sum = a + b
  return Number.isNaN(sum) ? 0 : sum
}

function sorted(members: Scored[]): Scored[] {
  return members.sort((a, b) => {
    noteProgress()
    if (a.score !== b.score) return a.score < b.score ? -1 : 1
    return compareBytes(a.member, 0, a.member.length, b.member, 0, b.member.length)
  })
}
