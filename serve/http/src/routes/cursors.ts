/**
 * Reads the page of a range that a cursor names.
 *
 * - `k.KEY` continues after a key, in the state that the request asks for.
 * - `fixed` starts a scan that reads each shard at one revision, and `k.KEY~fixed` starts one after a key.
 * - `k.KEY~REVISIONS` continues such a scan.
 */

import { andThen, type Eventually } from '@orbitkv/base'
import { formatPosition, KvSession, kvErrors, type Page, parsePosition, rangeAfter, type Scan } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { type CallRequest, sessionOptionsOf, withSession } from './common.ts'

export interface CursorPage extends Page {
  cursorAfter(key: Uint8Array): string
}

export function readPage(
  router: Router,
  request: CallRequest,
  whole: Scan,
  cursor: string | undefined,
): Eventually<CursorPage> {
  if (cursor === undefined || cursor === 'fixed') {
    const first = withSession(router, request, (session) => session.scanAtOnce(whole))
    const mayFix = request.query.snapshot === undefined
    return andThen(first, ({ entries, hasMore, count }) => {
      // Most scans have one page, and need no hold. The others read their first page again.
      if (cursor === 'fixed' && hasMore && mayFix) return readFixedPage(router, request, whole, undefined)
      return { entries, hasMore, count, cursorAfter: cursorOfKey }
    })
  }
  const [place, revisions, ...rest] = cursor.split('~')
  const key = Buffer.from(place.slice(2), 'base64url')
  if (cursorOfKey(key) !== place || rest.length > 0) throw kvErrors.bad_token({ name: 'cursor' })
  const scan = { ...whole, range: rangeAfter(whole.range, key, whole.reverse) }
  if (revisions === undefined) return readPage(router, request, scan, undefined)
  return revisions === 'fixed'
    ? readPage(router, request, scan, 'fixed')
    : readFixedPage(router, request, scan, revisions)
}

async function readFixedPage(
  router: Router,
  request: CallRequest,
  scan: Scan,
  given: string | undefined,
): Promise<CursorPage> {
  const { caller, query } = request
  if (query.snapshot !== undefined) throw kvErrors.bad_token({ name: 'cursor' })
  const snapshot = given === undefined ? undefined : parsePosition(given, 'cursor')
  const session = new KvSession(router, { ...sessionOptionsOf(request), snapshot })
  const fixed = { user: caller.user.name, mayReadPast: caller.mayRunWithoutKey('orbit.at') }
  const page = await session.scan({ ...scan, fixed })
  request.replyHeaders['orbit-session'] = session.token
  const revisions = given ?? formatPosition(router.slots, new Map(page.revisions))
  return { ...page, cursorAfter: (key) => `${cursorOfKey(key)}~${revisions}` }
}

export function cursorOfKey(key: Uint8Array): string {
  return `k.${Buffer.from(key).toString('base64url')}`
}
