/** Reads a range of any length, page by page. */

import { slotOf } from '@orbitkv/routing/slots'
import { partitionBytesOf } from '@orbitkv/store/typed-queries'
import type { PackedScan } from '@orbitkv/wire'
import { checkInteger } from '../encoding.ts'
import { pageEntriesMax } from '../limits.ts'
import type { RemoteReader } from '../reader.ts'
import type { Bytes, Entry, Page, RangeOptions, ReadBytes } from '../types.ts'

type IsEnough = (page: Page<ReadBytes>) => boolean

/**
 * The caller is likely to stop after `expected` entries. Each further page is twice as long. A caller that can tell whether
 * it will stop within a page passes `isEnough`, and one that has read the first page already passes it as `first`.
 */
export async function* scan(
  reader: RemoteReader,
  options: RangeOptions,
  expected: number = pageEntriesMax,
  isEnough?: IsEnough,
  first?: Page<ReadBytes>,
): AsyncIterable<Entry<ReadBytes>> {
  checkInteger('limit', options.limit, 0)
  for (let { cursor, limit: left = Infinity } = options; left > 0; expected *= 2) {
    const limit = Math.min(left, expected, pageEntriesMax)
    if (limit === left) isEnough = ({ entries }) => entries.length === left
    const page = first ?? (await pageOfRange(reader, { ...options, cursor, limit }, isEnough))
    first = undefined
    yield* page.entries
    if (page.cursor === undefined) return
    left -= page.entries.length
    cursor = page.cursor
  }
}

/**
 * Fetches the next page of a range. It fixes the revisions with the first page, unless that page is all that
 * its caller needs, which spares the server a hold.
 */
export async function pageOfRange(
  reader: RemoteReader,
  options: RangeOptions,
  isEnough?: IsEnough,
): Promise<Page<ReadBytes>> {
  const { scope } = reader
  const { cursor } = options
  if (scope.snapshot !== undefined || isFixed(cursor)) return reader.page(options)
  const first = isEnough && (await reader.page(options))
  if (first && (first.cursor === undefined || isEnough(first))) return first
  return reader.page({ ...options, cursor: cursor ? `${cursor}~fixed` : 'fixed' })
}

/** The slot of a range whose bounds start with the same partition. */
export function slotOfRange({ gt, gte = gt, lte, lt = lte }: Partial<PackedScan<Bytes>>): number | undefined {
  if (typeof gte !== 'object') return undefined
  const bytes = partitionBytesOf(gte)
  for (let at = 0; at < bytes; at++) if (gte[at] !== lt?.[at]) return undefined
  // Empty braces are no hash tag.
  return bytes > 2 ? slotOf(gte, 0, bytes) : undefined
}

/** Whether a cursor names the revisions of its range. */
function isFixed(cursor: RangeOptions['cursor']): boolean {
  return String(cursor).includes('~')
}
