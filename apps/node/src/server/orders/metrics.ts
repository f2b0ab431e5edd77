/** The order store's metrics. Only a shard's leader reports them, so sums over nodes count each order once. */

import type { Family } from '@orbitkv/metrics'
import type { OrdersStats } from '@orbitkv/orders'

const families: readonly [name: string, help: string, read: (stats: OrdersStats) => number | undefined][] = [
  ['open', 'Open orders.', (stats) => stats.open],
  ['events_total', 'Order events recorded.', (stats) => stats.events],
  ['rejected_total', 'Order commands rejected.', (stats) => stats.rejected],
  ['archive_backlog', 'Finished orders that are not archived yet.', ({ archive }) => archive?.backlog],
  ['archive_up', 'Whether the last attempt to archive succeeded.', ({ archive }) => archive && Number(archive.isUp)],
  ['archived_total', 'Orders archived and verified.', ({ archive }) => archive?.archived],
  ['archive_failures_total', 'Failed attempts to archive.', ({ archive }) => archive?.failures],
]

export const ordersFamilies = families.map(([name, help, read]) => ({
  name: `orbit_orders_${name}`,
  type: name.endsWith('_total') ? ('counter' as const) : ('gauge' as const),
  help,
  read,
}))

export function ordersMetrics(byShard: readonly (readonly [number, OrdersStats | undefined])[]): Family[] {
  return ordersFamilies.flatMap(({ read, ...family }): Family[] => {
    const samples = byShard.flatMap(([shard, stats]) => {
      const value = stats && read(stats)
      return value === undefined ? [] : [{ labels: { shard: String(shard) }, value }]
    })
    return samples.length === 0 ? [] : [{ ...family, samples }]
  })
}
