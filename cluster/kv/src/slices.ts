/**
 * Scans, histories and batches that are too long for one turn of the event loop. Short ones are answered at once, without
 * a promise.
 */

import { andThen } from '@orbitkv/base'
import { type At, engineErrors, Loads, latest, published, readTogether } from '@orbitkv/engine'
import { TimeSlice } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import { failedOutcome, kvErrors } from './errors.ts'
import { holdRevision, renewHold } from './held-revisions.ts'
import { type Entry, type Keyed, type Outcome, type Page, replyBytesMax, type Scan, type Version } from './messages.ts'
import { rangeAfter } from './ranges.ts'
import { historyPage, scanPage } from './reads.ts'

/** The number of entries or operations handled in one step. */
export const partSize = 1024
/** History parts are smaller, because finding each version's time takes a lookup in the log. */
const historyPartSize = 256
/** Versions on disk load one after another, and a step that misses too often blocks. */
const coldHistoryPartSize = 8

export function scanInSlices(shard: Shard, scan: Scan, at: At): Page | Promise<Page> {
  const { fixed } = scan
  if (fixed === undefined) return readScan(shard, scan, at)
  const { store } = shard
  if (at >= 0) {
    if (renewHold(shard, fixed.user, at) || fixed.mayReadPast) return readScan(shard, scan, at)
    throw engineErrors.compacted({ what: 'revision', asked: at, oldest: store.publishedRevision })
  }
  const revision = revisionOf(shard, at)
  holdRevision(shard, fixed.user, revision)
  return andThen(readScan(shard, scan, at), async (page): Promise<Page> => {
    // A new leader could give the number of an uncommitted revision to other writes.
    if (revision > store.publishedRevision) await shard.commit()
    return { ...page, revisions: [[shard.id, revision]] }
  })
}

/** Reads a short page of each scan. Once the reply is large enough, the remaining scans must be sent again. */
export function scanEach(shard: Shard, scans: readonly Scan[], at: At): Outcome<Page>[] {
  let bytes = 0
  const outcomes = scans.map((scan) => {
    try {
      if (bytes >= replyBytesMax) throw kvErrors.reply_too_large({ max: replyBytesMax })
      const value = scan.ifCached ? scanPage(shard, scan, at) : readPart(shard, () => scanPage(shard, scan, at))
      for (const entry of value.entries) bytes += entry.key.length + entry.value.length
      return { value }
    } catch (error) {
      // The other scans go on, so that their loads start together.
      return Loads.hasMissed ? undefined : failedOutcome(error)
    }
  })
  Loads.throwIfMissed()
  return outcomes as Outcome<Page>[]
}

function revisionOf({ store }: Shard, at: At): number {
  return at === latest ? store.owner.revision : at === published ? store.publishedRevision : at
}

function readScan(shard: Shard, scan: Scan, at: At): Page | Promise<Page> {
  const { store } = shard
  if (scan.limit <= partSize && scan.fixed === undefined) return readPart(shard, () => scanPage(shard, scan, at))
  // A read at a revision expires keys by that revision's time, but a read of the newest state must use the present.
  const nowMs = at < 0 || scan.fixed !== undefined ? store.owner.now() : 0
  const first = readPart(shard, () => scanPage(shard, { ...scan, limit: Math.min(scan.limit, partSize) }, at, nowMs))
  const revision = revisionOf(shard, at)
  return completePage(shard, first, { limit: scan.limit, revision }, (last, limit) => {
    const range = rangeAfter(scan.range, last.key, scan.reverse)
    return scanPage(shard, { ...scan, range, limit: Math.min(limit, partSize) }, revision, nowMs)
  })
}

export function historyInSlices(
  shard: Shard,
  key: Keyed,
  limit: number,
  at: number,
): Page<Version> | Promise<Page<Version>> {
  const { store } = shard
  const size = store.owner.mayMiss ? coldHistoryPartSize : historyPartSize
  const first = readPart(shard, () => historyPage(store, key, Math.min(limit, size), at))
  if (limit <= size) return first
  return completePage(shard, first, { limit, revision: store.stats().oldestRevision }, (last, left) =>
    historyPage(store, key, Math.min(left, size), last.revision - 1),
  )
}

/** Fetches a part's values from cold storage together. A scan of the local disk does its own read-ahead. */
function readPart<Part>({ store }: Shard, read: () => Part): Part {
  return store.owner.hasColdTier === true ? readTogether(read) : read()
}

/** Appends further parts to a page until it is full. States from `revision` on stay readable meanwhile. */
function completePage<Item extends Entry>(
  shard: Shard,
  first: Page<Item>,
  { limit, revision }: { readonly limit: number; readonly revision: number },
  readAfter: (last: Item, limit: number) => Page<Item>,
): Page<Item> | Promise<Page<Item>> {
  const entries: Item[] = []
  let bytes = 0
  /** Returns the page once it is complete. */
  function append(part: Page<Item>): Page<Item> | undefined {
    for (const entry of part.entries) {
      if (bytes >= replyBytesMax) return { entries, hasMore: true }
      entries.push(entry)
      bytes += entry.key.length + entry.value.length
    }
    const isFull = entries.length === limit || bytes >= replyBytesMax
    return isFull || !part.hasMore ? { entries, hasMore: part.hasMore } : undefined
  }

  async function readRest(): Promise<Page<Item>> {
    const { store } = shard
    const slice = new TimeSlice(shard.clock, entries)
    const pin = store.snapshot({ at: Math.min(revision, store.publishedRevision), name: 'page' })
    try {
      if (revision > store.publishedRevision) await shard.commit()
      for (;;) {
        await slice.next()
        const read = (): Page<Item> => readAfter(entries.at(-1) as Item, limit - entries.length)
        const page = append(await loadAndRun(shard, () => readPart(shard, read)))
        if (page !== undefined) return page
      }
    } finally {
      pin.close()
    }
  }

  return append(first) ?? readRest()
}
