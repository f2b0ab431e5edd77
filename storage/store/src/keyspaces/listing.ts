/** Counts, pages and clears a range, for the store and for the client. Nothing here may import Node modules. */

import { type Eventually, hasCode, isPromise } from '@orbitkv/base'
import { fromLatin1, toLatin1 } from '@orbitkv/bytes/portable'
import type { Codec } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { checkFunction, checkKnownOptions, optionNames } from '../options.ts'
import type { TypedEntry } from './codec-types.ts'
import type { PageOptions, ReadyOptions, TypedPage } from './database-types.ts'
import { defaultPageEntries, deletesPerBatch, filteredMax, filteredPerStep } from './limits.ts'

export interface ByteRange {
  readonly gt?: Uint8Array
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly lte?: Uint8Array
  readonly reverse?: boolean
}

/** An entry with the bytes that it sorts by: its key, or its entry in an index. */
export type Positioned<Key, Value> = readonly [position: Uint8Array, entry: TypedEntry<Key, Value>]

export const pageOptionNames: readonly string[] = ['cursor', 'filter']

/** Checks the options of a count, a page or a clear, which are those of a range and `more`. */
export function checkListing(options: object, more: readonly string[], call = 'range'): void {
  checkKnownOptions(options, [...optionNames.range, ...more], call)
}

export function checkReady(options: ReadyOptions): void {
  checkKnownOptions(options, ['onProgress'], 'ready')
  if (options.onProgress !== undefined) checkFunction(options.onProgress, 'onProgress')
}

export async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0
  for await (const _ of items) count++
  return count
}

export async function clearAll(
  keys: AsyncIterable<Uint8Array>,
  remove: (keys: Uint8Array[]) => Promise<unknown>,
): Promise<number> {
  // The index entries of the keys can make a batch too large.
  const removeAll = async (some: Uint8Array[]): Promise<void> => {
    try {
      await remove(some)
    } catch (error) {
      if (!hasCode(error, 'engine.batch_too_large')) throw error
      for (const key of some) await remove([key])
    }
  }
  const batch: Uint8Array[] = []
  let count = 0
  for await (const key of keys) {
    count++
    if (batch.push(key) === deletesPerBatch) await removeAll(batch.splice(0))
  }
  if (batch.length > 0) await removeAll(batch)
  return count
}

/** What a cursor of a page of a keyspace belongs to. */
export function listOf<Key>(keyspace: string, codec: Codec<Key>, { prefix }: { readonly prefix?: unknown }): string {
  const encoded = prefix === undefined || codec.encode(prefix as Key)
  return JSON.stringify([keyspace, typeof encoded === 'object' ? toLatin1(encoded) : encoded])
}

/**
 * A cursor names a gap between two positions, and the way to go from there. It belongs to `list` and to its direction. It does
 * not belong to the bounds, which often move with the time of the request. `scan` may return all its entries together. Of
 * those after the first `used`, only the number counts.
 */
export async function pageOf<Key, Value>(
  list: string,
  range: ByteRange,
  options: PageOptions<Key, Value> & { readonly limit?: number },
  scan: (
    range: ByteRange,
    limit: number,
    used: number,
  ) => AsyncIterable<Positioned<Key, Value>> | Eventually<Positioned<Key, Value>[]>,
): Promise<TypedPage<Key, Value>> {
  const { limit = defaultPageEntries, cursor, filter } = options
  if (limit === 0) throw argumentErrors.bad_range({ problem: 'the limit of a page must be at least 1' })
  if ('filter' in options) checkFunction(filter, 'filter')
  const tag = hashOf(`${list} ${range.reverse === true}`).toString(36)
  const [start, isBack] = (cursor ?? '') === '' ? [undefined, false] : gapOf(cursor!, tag)
  const reverse = (range.reverse === true) !== isBack
  const gapAfter = ([position]: Positioned<Key, Value>): string => toLatin1(position) + (reverse ? '' : '\0')
  const found: Positioned<Key, Value>[] = []
  let gap = start
  for (let read = 0, step = limit + 1; step > 0; step = Math.min(2 * step, filteredPerStep, filteredMax - read)) {
    const started = scan(beyond({ ...range, reverse }, gap), step, filter ? step : limit)
    const scanned = started instanceof Promise ? await started : started
    const some = Array.isArray(scanned) ? scanned : []
    if (some !== scanned) for await (const one of scanned) some.push(one)
    for (const one of some) if (found.length <= limit && (!filter || matches(filter, one[1]))) found.push(one)
    read += step
    gap = found.length > limit ? gapAfter(found[limit - 1]) : some.length < step ? undefined : gapAfter(some[step - 1])
    if (found.length > limit || gap === undefined) break
  }
  const entries = found.slice(0, limit).map(([, entry]) => entry)
  const [onward, back] = [cursorOf(gap, tag, isBack), cursorOf(start, tag, !isBack)]
  return isBack
    ? { entries: entries.reverse(), cursor: back, previous: onward }
    : { entries, cursor: onward, previous: back }
}

function matches<Key, Value>(
  filter: (value: Value, key: Key) => unknown,
  { key, value }: TypedEntry<Key, Value>,
): unknown {
  const result = filter(value, key)
  if (!isPromise(result)) return result
  // Nothing awaits this promise, which would count as true.
  result.catch(() => {})
  throw argumentErrors.bad_argument({ name: 'filter', expected: 'a synchronous function', found: 'an async function' })
}

/** The rest of a range. A cursor may come from a visitor, so it never widens the range. */
function beyond(range: ByteRange, gap: string | undefined): ByteRange {
  if (gap === undefined) return range
  if (range.reverse) {
    const { lte, lt = lte, ...rest } = range
    return lt !== undefined && gap > toLatin1(lt) ? range : { ...rest, lt: fromLatin1(gap) }
  }
  const { gte, gt = gte, ...rest } = range
  // A transaction's range of an index takes no `gt`.
  return gt !== undefined && gap <= toLatin1(gt) ? range : { ...rest, gte: fromLatin1(gap) }
}

function cursorOf(gap: string | undefined, tag: string, isBack: boolean): string | undefined {
  if (gap === undefined) return gap
  return `${isBack ? '-' : ''}${tag}.${btoa(gap).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')}`
}

function gapOf(cursor: string, tag: string): [gap: string, isBack: boolean] {
  const [, back, found, gap] = (typeof cursor === 'string' && /^(-?)(\w+)\.([\w-]*)$/.exec(cursor)) || []
  if (gap === undefined || gap.length % 4 === 1)
    throw argumentErrors.bad_range({ problem: 'the cursor is not that of a page' })
  if (found !== tag) {
    const problem =
      'the cursor is that of another keyspace, index, prefix or direction; leave it out to start this list'
    throw argumentErrors.bad_range({ problem })
  }
  return [atob(gap.replaceAll('-', '+').replaceAll('_', '/')), back === '-']
}

/** FNV-1a. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}
