/** `orbitkv/orders`: the order store. Manual: docs/orders.md */

import type { ConnectOrdersOptions, RemoteOrders } from '@orbitkv/orders'

export type {
  Ack,
  ActiveQuery,
  Amendment,
  Archive,
  ArchiveBatch,
  ArchiveLocation,
  ArchiveRange,
  ClickHouseOptions,
  Command,
  ConnectedOrders,
  ConnectOrdersOptions,
  Depth,
  DepthQuery,
  EmbeddedOptions as OrdersOptions,
  EmbeddedOrders as Orders,
  EventPage,
  EventQuery,
  EventType,
  ExecuteOptions,
  Execution,
  ExecutionPage,
  ExecutionQuery,
  Fill,
  InstrumentInfo,
  InstrumentRules,
  Level,
  ListQuery,
  Order,
  OrderChange,
  OrderEvent,
  OrderFilter,
  OrderHistoryPage,
  OrderHistoryQuery,
  OrderPage,
  OrderRef,
  OrderState,
  Placement,
  Reduction,
  RemoteOrders,
  Result,
  RuleSet,
  Settle,
  Side,
  SnapshotPage,
  SnapshotQuery,
  StreamOptions,
  Target,
  Top,
  Trade,
} from '@orbitkv/orders'
export { clickHouseArchive, openOrders, parquetArchiveAt as parquetArchive } from '@orbitkv/orders'
export type { PlainError } from '@orbitkv/routing'
export type { ReadOptions } from './read-options.ts'

/**
 * Connects to the gRPC port of a server, or of any nodes of a cluster. The result has the calls of the embedded order
 * store, except `transact`. To call `retire`, cast it to `ConnectedOrders`.
 *
 * @example
 * import { connectOrders } from 'orbitkv/orders'
 *
 * const orders = await connectOrders('http://127.0.0.1:7377', { username: 'app', password: 'secret' })
 */
export async function connectOrders(
  urls: string | readonly string[],
  options?: ConnectOrdersOptions,
): Promise<RemoteOrders> {
  // Loaded here, so that a program that embeds the order store does not load gRPC.
  return (await import('@orbitkv/orders-api')).connectOrders(urls, options)
}
