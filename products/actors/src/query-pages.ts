/** Divides a query of actors among the shards, and merges their pages. */

import type { SlotMap } from '@orbitkv/routing'
import type { QueryReply } from './protocol.ts'
import { slotOfActor } from './storage/keys.ts'

/** Groups ids by shard. Without ids, the result has every shard. */
export function idsByShard(map: SlotMap, ids: readonly string[] | undefined): Map<number, string[] | undefined> {
  if (ids === undefined) return new Map(map.shards.map((shard) => [shard, undefined]))
  const byShard = new Map<number, string[]>()
  for (const id of ids) {
    const shard = map.shardOfSlot(slotOfActor(id))
    const own = byShard.get(shard) ?? []
    byShard.set(shard, own)
    own.push(id)
  }
  return byShard
}

/**
 * Merges the shards' pages in id order. A shard that returned a partial page may have more ids that sort before other
 * shards' rows, so the merged page ends at the lowest `last` id of those shards.
 */
export function mergePages(pages: readonly QueryReply[], limit: number): QueryReply {
  if (pages.length === 1) return pages[0]
  const [end] = pages.flatMap(({ last }) => last ?? []).sort(compareIds)
  const rows = pages
    .flatMap((page) => page.rows)
    .filter(([id]) => end === undefined || compareIds(id, end) <= 0)
    .sort(([a], [b]) => compareIds(a, b))
  return rows.length > limit ? { rows: rows.slice(0, limit), last: rows[limit - 1][0] } : { rows, last: end }
}

/** Compares by code point, which is the order of UTF-8 bytes. */
export function compareIds(a: string, b: string): number {
  let index = 0
  while (index < a.length && a.charCodeAt(index) === b.charCodeAt(index)) index++
  return (a.codePointAt(index) ?? -1) - (b.codePointAt(index) ?? -1)
}
