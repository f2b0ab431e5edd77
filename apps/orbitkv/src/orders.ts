/** `orbitkv/orders`: the order store. Manual: docs/orders.md */

import type { ConnectOptions, RemoteOrders } from '@orbitkv/orders-api'

export type { ConnectOptions as ConnectOrdersOptions, RemoteOrders }
export type {
  Ack,
  ActiveQuery,
  Amendment,
  Archive,
  ArchiveBatch,
  ClickHouseOptions,
  Command,
  Depth,
  DepthQuery,
  EmbeddedOptions as OrdersOptions,
  EmbeddedOrders as Orders,
  EventPage,
  EventQuery,
  ExecuteOptions,
  Execution,
  ExecutionQuery,
  Fill,
  InstrumentInfo,
  InstrumentRules,
  ExecutionPage,
  Level,
  ListQuery,
  OrderChange,
  OrderPage,
  Order,
  OrderEvent,
  OrderFilter,
  OrderHistoryPage,
  OrderHistoryQuery,
  OrderRef,
  OrderState,
  Placement,
  Reduction,
  Result,
  Side,
  SnapshotPage,
  SnapshotQuery,
  Target,
  Top,
  Trade,
} from '@orbitkv/orders'
export { clickHouseArchive, openOrders, parquetArchiveAt as parquetArchive } from '@orbitkv/orders'

/**
 * Connects to the gRPC port of a server, or of any nodes of a cluster. The result has the calls of the embedded order
 * store, except `transact`.
 *
 * @example
 * const orders = await connectOrders(['http://10.0.0.1:7377', 'http://10.0.0.2:7377'], { username, password })
 */
export async function connectOrders(urls: string | readonly string[], options?: ConnectOptions): Promise<RemoteOrders> {
  // Loaded here, so that a program that embeds the order store does not load gRPC.
  return (await import('@orbitkv/orders-api')).connectOrders(urls, options)
}
