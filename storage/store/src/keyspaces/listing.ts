/** Counts, pages and clears a range, for the store and for the client. Nothing here may import Node modules. */

import { type Eventually, hasCode } from '@orbitkv/base'
import { fromLatin1, toLatin1 } from '@orbitkv/bytes/portable'
import { argumentErrors } from '../argument-errors.ts'
import { checkKnownOptions, optionNames } from '../options.ts'
import type { TypedEntry } from './codec-types.ts'
import type { PageCursor, TypedPage } from './database-types.ts'
import { defaultPageEntries, deletesPerBatch } from './limits.ts'

export interface ByteRange {
  readonly gt?: Uint8Array
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly lte?: Uint8Array
  readonly reverse?: boolean
}

/** An entry with the bytes that it sorts by: its key, or its entry in an index. */
export type Positioned<Key, Value> = readonly [position: Uint8Array, entry: TypedEntry<Key, Value>]

/** Checks the options of a count, a page or a clear, which are those of a range and `more`. */
export function checkListing(options: object, more: readonly string[] = []): void {
  checkKnownOptions(options, [...optionNames.range, ...more], 'range')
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

/** What a cursor of a page of a keyspace belongs to. `range` has the encoded bounds of the options. */
export function listOf(keyspace: string, options: { readonly prefix?: unknown }, range: ByteRange): string {
  return JSON.stringify([keyspace, options.prefix === undefined || toLatin1(range.gte!)])
}

/**
 * A cursor belongs to `list` and to a direction. It does not belong to the bounds, which often move with the time of the
 * request. `scan` may return all its entries together.
 */
export async function pageOf<Key, Value>(
  list: string,
  range: ByteRange,
  { limit = defaultPageEntries, cursor }: PageCursor & { readonly limit?: number },
  scan: (
    range: ByteRange,
    limit: number,
  ) => AsyncIterable<Positioned<Key, Value>> | Eventually<Positioned<Key, Value>[]>,
): Promise<TypedPage<Key, Value>> {
  if (limit === 0) throw argumentErrors.bad_range({ problem: 'the limit of a page must be at least 1' })
  const tag = hashOf(`${list} ${range.reverse === true}`).toString(36)
  const started = scan(cursor === undefined ? range : after(range, positionOf(cursor, tag)), limit + 1)
  const scanned = started instanceof Promise ? await started : started
  const found = Array.isArray(scanned) ? scanned : []
  if (found !== scanned) for await (const one of scanned) found.push(one)
  return {
    entries: found.slice(0, limit).map(([, entry]) => entry),
    cursor: found.length > limit ? cursorOf(found[limit - 1][0], tag) : undefined,
  }
}

/** The rest of a range. A cursor may come from a visitor, so it never widens the range. */
function after(range: ByteRange, position: Uint8Array): ByteRange {
  const name = toLatin1(position)
  if (range.reverse) {
    const { lte, lt = lte, ...rest } = range
    return lt !== undefined && name > toLatin1(lt) ? range : { ...rest, lt: position }
  }
  const { gte, gt = gte, ...rest } = range
  // A transaction's range of an index takes no `gt`.
  return gt !== undefined && name < toLatin1(gt) ? range : { ...rest, gte: fromLatin1(`${name}\0`) }
}

function cursorOf(position: Uint8Array, tag: string): string {
  // `toBase64` would move a short array out of V8's heap, which costs as much as reading a record.
  return `${tag}.${btoa(Reflect.apply(String.fromCharCode, 0, position))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '')}`
}

function positionOf(cursor: string, tag: string): Uint8Array {
  const [, found, position] = (typeof cursor === 'string' && /^(\w+)\.([\w-]*)$/.exec(cursor)) || []
  if (position === undefined || position.length % 4 === 1)
    throw argumentErrors.bad_range({ problem: 'the cursor is not that of a page' })
  if (found !== tag) {
    const problem =
      'the cursor is that of another keyspace, index, prefix or direction; leave it out to start this list'
    throw argumentErrors.bad_range({ problem })
  }
  return fromLatin1(atob(position.replaceAll('-', '+').replaceAll('_', '/')))
}

/** FNV-1a. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}
