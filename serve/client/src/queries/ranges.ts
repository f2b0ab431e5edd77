/** Reads a range of any length, page by page. */

import { hasCode } from '@orbitkv/base'
import { checkInteger } from '../encoding.ts'
import { pageEntriesMax } from '../limits.ts'
import { type RemoteReader, RemoteSnapshot } from '../reader.ts'
import type { Entry, Page, RangeOptions, ReadBytes } from '../types.ts'

export interface PageOfRange extends Page<ReadBytes> {
  /** The reader of the next page. */
  readonly reader: RemoteReader
}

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
    const page = first ? { ...first, reader } : await pageOfRange(reader, { ...options, cursor, limit }, isEnough)
    first = undefined
    yield* page.entries
    if (page.cursor === undefined) return
    left -= page.entries.length
    cursor = page.cursor
    reader = page.reader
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
): Promise<PageOfRange> {
  const { remote, scope } = reader
  const { cursor } = options
  if (scope.snapshot !== undefined || isFixed(cursor)) return { ...(await reader.page(options)), reader }
  const first = isEnough && (await reader.page(options))
  if (first && (first.cursor === undefined || isEnough(first))) return { ...first, reader }
  const page = await reader
    .page({ ...options, cursor: cursor === undefined ? 'fixed' : `${cursor}~fixed` })
    .catch((error) => {
      if (!hasCode(error, 'kv.bad_token')) throw error
    })
  if (page && (page.cursor === undefined || isFixed(page.cursor))) return { ...page, reader }
  // An older server or cluster cannot hold revisions for a range, so the range depends on its history.
  return pageOfRange((await RemoteSnapshot.take(remote, {}, options)).in(scope.keyspace), options)
}

/** Whether a cursor names the revisions of its range. */
function isFixed(cursor: string | undefined): boolean {
  return String(cursor).includes('~')
}
