/** Counts, pages and clears a range, for the store and for the client. Nothing here may import Node modules. */

import { type Eventually, hasCode, isDate } from '@orbitkv/base'
import { fromLatin1, toLatin1 } from '@orbitkv/bytes/portable'
import { argumentErrors } from '../argument-errors.ts'
import { checkOptionNames, checkOptions, optionNames } from '../options.ts'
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

/** These calls refuse an unknown option, and an object such as a Set or a promise, with which `clear` would delete every key. */
export function checkListing(options: object, more: readonly string[] = [], isStrict = false): void {
  checkOptions(options)
  if (Symbol.iterator in options || 'then' in options || isDate(options)) {
    throw argumentErrors.bad_range({ problem: 'a range must be an object of options' })
  }
  const known = [...optionNames.range, ...more]
  if (isStrict) checkOptionNames(options, known, 'range', true)
  const unknown = Object.keys(options).find((name) => !known.includes(name))
  if (unknown === undefined) return
  throw argumentErrors.bad_range({
    problem: `${JSON.stringify(unknown)} is not one of the options ${known.join(', ')}`,
  })
}

/** Also refuses a range whose bounds are all undefined, as in `clear({ prefix: user.id })` for a user without an id. */
export function checkClearing(options: object, isStrict = false): void {
  checkListing(options, [], isStrict)
  const bounds = ['prefix', ...optionNames.bounds].filter((name) => name in options)
  if (bounds.length === 0 || bounds.some((name) => Reflect.get(options, name) !== undefined)) return
  throw argumentErrors.bad_range({ problem: `${bounds[0]} is undefined; leave it out to delete every key` })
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

/** `scan` may return all its entries together. */
export async function pageOf<Key, Value>(
  range: ByteRange,
  { limit = defaultPageEntries, cursor }: PageCursor & { readonly limit?: number },
  scan: (
    range: ByteRange,
    limit: number,
  ) => AsyncIterable<Positioned<Key, Value>> | Eventually<Positioned<Key, Value>[]>,
): Promise<TypedPage<Key, Value>> {
  if (limit === 0) throw argumentErrors.bad_range({ problem: 'the limit of a page must be at least 1' })
  const started = scan(cursor === undefined ? range : after(range, positionOf(cursor)), limit + 1)
  const scanned = started instanceof Promise ? await started : started
  const found = Array.isArray(scanned) ? scanned : []
  if (found !== scanned) for await (const one of scanned) found.push(one)
  return {
    entries: found.slice(0, limit).map(([, entry]) => entry),
    cursor: found.length > limit ? cursorOf(found[limit - 1][0]) : undefined,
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

function cursorOf(position: Uint8Array): string {
  // `toBase64` would move a short array out of V8's heap, which costs as much as reading a record.
  return `k.${btoa(Reflect.apply(String.fromCharCode, 0, position))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '')}`
}

function positionOf(cursor: string): Uint8Array {
  if (typeof cursor !== 'string' || !/^k\.[\w-]*$/.test(cursor) || cursor.length % 4 === 3) {
    throw argumentErrors.bad_range({ problem: 'the cursor is not that of a page' })
  }
  return fromLatin1(atob(cursor.slice(2).replaceAll('-', '+').replaceAll('_', '/')))
}
