/**
 * Synchronizes a collection from source to target in chunks, writing only the differences. Hashes, sets and sorted sets
 * are compared by element, and lists by index. Streams are in streams.ts.
 *
 * Invariant: if the source does not change during the call, both sides are equal afterwards. Only commands available
 * since Redis 2.8 are sent to the source.
 */

import type { Clock } from '@orbitkv/runtime'
import { valueProblem } from '../limits.ts'
import type { Argument, Reply } from '../targets/resp.ts'
import { listed, scanned } from './chunks.ts'
import type { RedisConnection } from './connection.ts'
import { syncStream } from './streams.ts'

export interface CollectionPair {
  readonly source: RedisConnection
  readonly target: RedisConnection
  readonly key: Uint8Array
  /** Whether the target has the collection already. */
  readonly existsInTarget: boolean
  readonly elementBytesMax: number
  readonly clock: Clock
}

/**
 * What a stream of Redis 8 has and its copy lacks: pending entries that XNACK has left without a consumer, or the IDs by
 * which XADD recognizes a repeated message.
 */
export type StreamGap = 'handedBack' | 'idempotency'

export interface CollectionOutcome {
  readonly hasChanged: boolean
  /** Whether the target's key was deleted and recreated, which clears its expiry. */
  readonly isRecreated?: boolean
  /** Why the collection cannot be imported. The target may then hold part of it. */
  readonly problem?: string
  /** The pending entries of a stream that were not copied, because their stream entries are deleted. */
  readonly pendingLeftOut?: number
  readonly gaps?: readonly StreamGap[]
}

/** The function that synchronizes each collection type, keyed by the reply to TYPE. */
export const collectionTypes: Readonly<Record<string, (pair: CollectionPair) => Promise<CollectionOutcome>>> = {
  hash: (pair) => syncElements(pair, hash),
  set: (pair) => syncElements(pair, set),
  zset: (pair) => syncElements(pair, sortedSet),
  list: syncList,
  stream: syncStream,
}

/** The commands that read and write the elements of one collection type. */
interface Elements {
  readonly scan: string
  /** How many items each element takes in a scan reply: 2 if it has a value or score, otherwise 1. */
  readonly width: 1 | 2
  /** The command that looks up several elements in the target. */
  readonly lookup: string
  /** Whether the target's reply matches the source's item. */
  readonly isSame: (own: Reply, item: Uint8Array) => boolean
  readonly add: string
  readonly arguments: (element: Uint8Array, item: Uint8Array) => readonly Argument[]
  readonly count: string
  readonly remove: string
  /** The command that tests for one element. It replies null or 0 if the element is absent. */
  readonly has: string
}

const hash: Elements = {
  scan: 'HSCAN',
  width: 2,
  lookup: 'HMGET',
  isSame: (own, value) => own instanceof Uint8Array && Buffer.compare(own, value) === 0,
  add: 'HSET',
  arguments: (field, value) => [field, value],
  count: 'HLEN',
  remove: 'HDEL',
  has: 'HEXISTS',
}

const set: Elements = {
  scan: 'SSCAN',
  width: 1,
  lookup: 'SMISMEMBER',
  isSame: (own) => own === 1,
  add: 'SADD',
  arguments: (member) => [member],
  count: 'SCARD',
  remove: 'SREM',
  has: 'SISMEMBER',
}

const sortedSet: Elements = {
  scan: 'ZSCAN',
  width: 2,
  lookup: 'ZMSCORE',
  isSame: (own, score) => own instanceof Uint8Array && scoreOf(own) === scoreOf(score),
  add: 'ZADD',
  arguments: (member, score) => [score, member],
  count: 'ZCARD',
  remove: 'ZREM',
  has: 'ZSCORE',
}

function scoreOf(text: Uint8Array): number {
  const shown = Buffer.from(text).toString('latin1')
  if (shown === 'inf') return Number.POSITIVE_INFINITY
  return shown === '-inf' ? Number.NEGATIVE_INFINITY : Number(shown)
}

async function syncElements(pair: CollectionPair, elements: Elements): Promise<CollectionOutcome> {
  const { source, target, key, existsInTarget, elementBytesMax } = pair
  let hasChanged = false
  for await (const items of scanned(source, elements.scan, key)) {
    const problem = elementProblem(items, elementBytesMax)
    if (problem !== undefined) return { hasChanged, problem }
    const named = items.filter((_, index) => index % elements.width === 0)
    const own = existsInTarget ? await target.list(elements.lookup, key, ...named) : []
    const differing = named.flatMap((element, index) => {
      const item = items[index * elements.width + elements.width - 1]
      const ownItem = own[index]
      return ownItem !== undefined && elements.isSame(ownItem, item) ? [] : elements.arguments(element, item)
    })
    if (differing.length === 0) continue
    await target.call(elements.add, key, ...differing)
    hasChanged = true
  }
  if (existsInTarget && (await removeOthers(pair, elements))) hasChanged = true
  return { hasChanged }
}

/** Removes elements that exist only in the target. The target must already hold every element of the source. */
async function removeOthers({ source, target, key }: CollectionPair, elements: Elements): Promise<boolean> {
  const [count, ownCount] = await Promise.all([source.number(elements.count, key), target.number(elements.count, key)])
  if (ownCount <= count) return false
  let hasChanged = false
  for await (const items of scanned(target, elements.scan, key)) {
    const named = items.filter((_, index) => index % elements.width === 0)
    const found = await Promise.all(named.map((element) => source.call(elements.has, key, element)))
    const others = named.filter((_, index) => found[index] === 0 || found[index] === null)
    if (others.length === 0) continue
    await target.call(elements.remove, key, ...others)
    hasChanged = true
  }
  return hasChanged
}

async function syncList({
  source,
  target,
  key,
  existsInTarget,
  elementBytesMax,
}: CollectionPair): Promise<CollectionOutcome> {
  let isEqualSoFar = existsInTarget
  let isRecreated = false
  let length = 0
  for await (const { index, items } of listed(source, key, 0)) {
    const problem = elementProblem(items, elementBytesMax)
    if (problem !== undefined) return { hasChanged: true, problem }
    length = index + items.length
    const own = isEqualSoFar ? await target.many('LRANGE', key, String(index), String(length - 1)) : []
    const firstOther = items.findIndex((item, i) => {
      const ownItem = own[i]
      return ownItem === undefined || Buffer.compare(ownItem, item) !== 0
    })
    if (firstOther < 0) continue
    if (isEqualSoFar) isRecreated = await truncateList(target, key, index + firstOther)
    isEqualSoFar = false
    await target.call('RPUSH', key, ...items.slice(firstOther))
  }
  if (!isEqualSoFar) return { hasChanged: length > 0, isRecreated }
  if ((await target.number('LLEN', key)) <= length) return { hasChanged: false }
  await truncateList(target, key, length)
  return { hasChanged: true }
}

/** Truncates a list to its first `items` items. Returns true if that deleted the list. */
async function truncateList(target: RedisConnection, key: Uint8Array, items: number): Promise<boolean> {
  await (items === 0 ? target.call('DEL', key) : target.call('LTRIM', key, '0', String(items - 1)))
  return items === 0
}

function elementProblem(items: readonly Uint8Array[], bytesMax: number): string | undefined {
  const bytes = items.reduce((most, item) => Math.max(most, item.length), 0)
  return valueProblem(bytes, bytesMax)?.replace('the value', 'an element')
}
