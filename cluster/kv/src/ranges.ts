/** Key ranges over shards: which shards a range touches, and how their pages merge into key order. */

import { compareKeys, keyAfter, prefixEnd } from '@orbitkv/bytes'
import { partitionBytesOf } from '@orbitkv/codecs'
import { type SlotMap, slotOf } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { storeErrors } from '@orbitkv/store'
import { type Condition, type Entry, type KeyRange, type Page, replyBytesMax, type Scan } from './messages.ts'

export type Bounds = { readonly [Name in 'key' | 'prefix' | 'gt' | 'gte' | 'lt' | 'lte']?: Uint8Array | undefined }

const openingBrace = 0x7b
const closingBrace = 0x7d

/** Throws `store.bad_range` if two bounds set the same end. */
export function toKeyRange(bounds: Bounds): KeyRange {
  const { key, prefix, gt, lte = key } = bounds
  // The usual range has only `gte` and `lt`.
  if ((key ?? prefix ?? gt ?? lte) !== undefined) checkBounds(bounds)
  const gte = key ?? prefix ?? bounds.gte ?? (gt === undefined ? new Uint8Array(0) : keyAfter(gt))
  const lt = bounds.lt ?? (lte && keyAfter(lte)) ?? (prefix && prefixEnd(prefix))
  return lt === undefined ? { gte } : { gte, lt }
}

function checkBounds(bounds: Bounds): void {
  for (const ends of [['gt', 'gte'] as const, ['lt', 'lte'] as const]) {
    const [one, other] = (['key', 'prefix', ...ends] as const).filter((name) => bounds[name] !== undefined)
    if (other !== undefined) throw storeErrors.bad_range({ problem: `${one} and ${other} cannot both be given` })
  }
}

/** Returns the rest of a range after a page that ended with `key`. No key can widen the range. */
export function rangeAfter(range: KeyRange, key: Uint8Array, reverse: boolean): KeyRange {
  if (!reverse) return compareKeys(key, range.gte) < 0 ? range : { ...range, gte: keyAfter(key) }
  return range.lt !== undefined && compareKeys(key, range.lt) >= 0 ? range : { ...range, lt: key }
}

/** A prefix that every key of the range has. */
export function commonPrefix({ gte, lt }: KeyRange): Uint8Array {
  if (lt === undefined) return gte.subarray(0, 0)
  let length = 0
  while (length < gte.length && gte[length] === lt[length]) length++
  const longer = gte.subarray(0, length + 1)
  const end = prefixEnd(longer)
  return end !== undefined && compareKeys(lt, end) <= 0 ? longer : gte.subarray(0, length)
}

export function isSingleKey({ gte, lt }: KeyRange): boolean {
  return lt !== undefined && compareKeys(keyAfter(gte), lt) === 0
}

export function slotOfKey(key: Uint8Array): number {
  return slotOf(key, 0, key.length)
}

/** Undefined unless all keys of the range have the same hash tag. */
export function slotOfRange(range: KeyRange): number | undefined {
  const prefix = commonPrefix(range)
  const tagStart = prefix.indexOf(openingBrace) + 1
  const hasTag = tagStart > 0 && prefix.indexOf(closingBrace, tagStart) > tagStart
  return hasTag || isSingleKey(range) ? slotOfKey(prefix) : undefined
}

/** The slot of what a request reads, or undefined if that may be on any shard, as the entries of an index that is not local are. */
export function slotOfRead(read: Scan | Condition): number | undefined {
  if ('key' in read) return slotOfKey(read.key)
  if ('claimed' in read) return partitionBytesOf(read.claimed) > 0 ? slotOfKey(read.claimed) : undefined
  if ('holder' in read && read.holder !== undefined) return slotOfKey(read.holder)
  return read.index === undefined || partitionBytesOf(read.range.gte) > 0 ? slotOfRange(read.range) : undefined
}

export interface Target {
  readonly shard: number
  /** The slots to send with the call, so that the shard refuses it if the caller's slot map is stale. */
  readonly slots: readonly number[]
}

/** Returns the shard that owns `slot`, or all shards if `slot` is undefined. */
export function targetsOf(map: SlotMap, slot: number | undefined): Target[] {
  if (slot !== undefined) return [{ shard: map.shardOfSlot(slot), slots: [slot] }]
  return map.shards.map((shard) => ({ shard, slots: [map.lastSlotOf(shard)] }))
}

/** After a split, a shard holds keys of other shards' slots until it sweeps them. No reply may show those keys. */
export function ownsKey(shard: Shard, bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
  return shard.ownership === undefined || shard.owns(slotOf(bytes, start, end))
}

/** Cuts a page without values where it would end if it had them. */
export function withinReply(page: Page): Page {
  let bytes = 0
  const last = page.entries.findIndex(({ key, size }) => {
    bytes += key.length + size
    return bytes >= replyBytesMax
  })
  return last < 0 || last === page.entries.length - 1
    ? page
    : { entries: page.entries.slice(0, last + 1), hasMore: true }
}

/** What a shard is asked for beyond its share of a page, so that keys which are spread evenly need no second request. */
const spareEntries = 32
const spareFactor = 1.25
const growthFactor = 4

/**
 * Reads a page from shards that are each asked only for their share of it. A shard whose reply ends the page early is asked
 * for more. It then starts again, so that all its entries are of one state.
 */
export async function readInShares<Source>(
  sources: readonly Source[],
  scan: Scan,
  read: (source: Source, limit: number) => Promise<Page>,
): Promise<Page> {
  const share = Math.min(scan.limit, Math.ceil((spareFactor * scan.limit) / sources.length) + spareEntries)
  const limits = sources.map(() => share)
  const pages = await Promise.all(sources.map((source) => read(source, share)))
  for (;;) {
    const page = mergePages(pages, scan)
    if (!page.hasMore || page.entries.length === scan.limit) return page
    const last = page.entries.at(-1)
    const short = pages.findIndex(({ entries, hasMore }, at) => hasMore && entries[limits[at] - 1] === last)
    if (short < 0) return page
    limits[short] = Math.min(scan.limit, growthFactor * limits[short])
    pages[short] = await read(sources[short], limits[short])
  }
}

export function mergePages(pages: readonly Page[], { reverse, limit, fixed }: Scan): Page {
  if (pages.length === 1 && !fixed) return pages[0]
  if (limit === 0) {
    const count = pages.reduce((sum, page) => sum + (page.count ?? Number.NaN), 0)
    return { entries: [], hasMore: false, count: Number.isNaN(count) ? undefined : count }
  }
  const direction = reverse ? -1 : 1
  const sorted = pages.flatMap((page) => page.entries).sort((a, b) => direction * compareKeys(a.key, b.key))
  // Past the last entry of a truncated page, keys of that shard could be missing.
  const truncatedAt = new Set(pages.filter((page) => page.hasMore).map((page) => page.entries.at(-1)))
  const entries: Entry[] = []
  let bytes = 0
  for (const entry of sorted) {
    entries.push(entry)
    bytes += entry.key.length + entry.value.length
    if (entries.length === limit || bytes >= replyBytesMax || truncatedAt.has(entry)) break
  }
  const hasMore = truncatedAt.size > 0 || entries.length < sorted.length
  return { entries, hasMore, ...(fixed && { revisions: pages.flatMap((page) => page.revisions ?? []) }) }
}
