/** Coalesces the look-ups of one event loop turn, such as those for a page of a user's history, into one query. */

import type { Clock } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import type { Order } from '../types.ts'
import { type Archive, type ArchiveLocation, type Backend, groupBy } from './archive.ts'
import { isIncomplete, textOfKey } from './columns.ts'

interface Group {
  readonly locations: ArchiveLocation[]
  readonly found: Promise<Map<string, Order[]>>
}

export function joinedLookUps(findAll: Backend['findAll'], clock: Clock): Archive['find'] {
  /** Look-ups are grouped by signal, so that one shard's role change aborts no look-up of another shard. */
  const groups = new Map<AbortSignal, Group>()

  async function run(locations: readonly ArchiveLocation[], signal: AbortSignal): Promise<Map<string, Order[]>> {
    await clock.turn()
    groups.delete(signal)
    const found = (await findAll(locations, signal)).sort((a, b) => b.updatedAt - a.updatedAt || b.version - a.version)
    return groupBy(found, textOfKey)
  }

  return async (location, signal, known, finishedAt) => {
    let group = groups.get(signal)
    if (group === undefined) {
      const locations: ArchiveLocation[] = []
      group = { locations, found: run(locations, signal) }
      groups.set(signal, group)
    }
    group.locations.push(location)
    // An order that finished again after a restore, or was filled late, has several rows. Without a time to go by, the latest counts.
    const rows = (await group.found).get(textOfKey(location)) ?? []
    const order = rows.find(({ updatedAt }) => updatedAt === finishedAt) ?? rows[0]
    if (order === undefined || !isIncomplete(order)) return order
    if (known !== undefined) return { ...order, side: known.side, state: known.state }
    throw ordersErrors.archive_damaged({ problem: `order ${order.id} of ${order.instrument} lacks its side or state` })
  }
}
