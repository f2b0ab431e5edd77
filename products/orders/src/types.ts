/**
 * Commands, results and queries: plain data. Prices and quantities are decimal strings; times are milliseconds since
 * 1970.
 */

import type { PlainError } from '@orbitkv/routing'

export const sides = ['buy', 'sell'] as const
export const states = ['open', 'partially_filled', 'filled', 'cancelled', 'expired'] as const
export const eventTypes = ['placed', 'amended', 'reduced', 'filled', 'cancelled', 'expired'] as const
export const commandTypes = ['place', 'amend', 'reduce', 'cancel', 'fill', 'expire', 'trade'] as const
export type CommandType = (typeof commandTypes)[number]
export type Side = (typeof sides)[number]
export type OrderState = (typeof states)[number]
export type EventType = (typeof eventTypes)[number]

export const limits = {
  batchCommandsMax: 10_000,
  pageOrdersMax: 10_000,
  depthLevelsMax: 10_000,
  historyOrdersMax: 1000,
  userBytesMax: 128,
  clientOrderIdBytesMax: 36,
  tradeIdBytesMax: 64,
  reportIdBytesMax: 64,
  dataBytesMax: 128,
} as const

export interface Order {
  readonly instrument: string
  /** The order's id, which is the sequence number of its `placed` event. It is unique within the instrument. */
  readonly id: number
  readonly clientOrderId: string
  readonly user: string
  readonly side: Side
  readonly state: OrderState
  readonly price: string
  /** The total quantity, including what is filled. A partial cancel lowers it. */
  readonly quantity: string
  readonly filled: string
  /** The quantity that is still on the book: 0 once the order has finished. */
  readonly remaining: string
  /** Starts at 1 and increases with each event of the order. */
  readonly version: number
  readonly createdAt: number
  readonly updatedAt: number
  /** When the order expires, or 0 if it never does. */
  readonly expiresAt: number
  /** The `data` of the placement, if it had any. */
  readonly data?: string
  /**
   * The order's place in the queue at its price: the lowest trades first. It is the sequence number of the placement, or
   * of the last amendment that lost priority, so of two crossing orders the lower one was resting. Absent once the order
   * has finished.
   */
  readonly priority?: number
}

export interface Placement {
  readonly instrument: string
  readonly user: string
  /** The caller's id for the order. It is unique per user and instrument, for as long as receipts are kept. */
  readonly clientOrderId: string
  readonly side: Side
  readonly price: string
  readonly quantity: string
  readonly expiresAt?: number | undefined
  /**
   * Free text for the caller's matching engine, such as a time in force. The store keeps it but does not interpret it.
   */
  readonly data?: string | undefined
}

/** Identifies an order by `id`, or by `user` and `clientOrderId`. If `user` is given, only that user's orders match. */
export interface OrderRef {
  readonly instrument: string
  readonly id?: number | undefined
  readonly user?: string | undefined
  readonly clientOrderId?: string | undefined
}

export interface Target extends OrderRef {
  /** Rejects the command unless the order is at this version. */
  readonly version?: number | undefined
}

export interface Amendment extends Target {
  readonly price?: string | undefined
  /** The new total, including what is filled. */
  readonly quantity?: string | undefined
}

export interface Reduction extends Target {
  /** How much to cancel. */
  readonly quantity: string
  /** The caller's id for this reduction. It has the same rules as the `reportId` of a fill. */
  readonly reportId?: string | undefined
}

export interface Fill extends Target {
  readonly quantity: string
  /** Default: the order's price. */
  readonly price?: string | undefined
  /**
   * The caller's id for this fill, such as that of an exchange's execution report. It is unique among the fills and
   * reductions of the order, for as long as receipts are kept. Repeating the command changes nothing.
   */
  readonly reportId?: string | undefined
  /**
   * Accepts the fill even if the order has expired or been cancelled, its limit has changed since, or its instrument is halted.
   * The order does not reopen. Fails with `orders.too_late` once the order's receipt or archived row is deleted, or its instrument is retired.
   */
  readonly allowLate?: boolean | undefined
}

/** Fills a buy and a sell order, or neither. */
export interface Trade {
  readonly instrument: string
  /** The caller's id for the trade. It is unique within the instrument, for as long as receipts are kept. Repeating a trade changes nothing. */
  readonly tradeId: string
  readonly buyId: number
  readonly sellId: number
  readonly price: string
  readonly quantity: string
  /** If given, the trade is rejected unless the order is at this version. The same holds for `sellVersion`. */
  readonly buyVersion?: number | undefined
  readonly sellVersion?: number | undefined
}

export type Command =
  | ({ readonly type: 'place' } & Placement)
  | ({ readonly type: 'amend' } & Amendment)
  | ({ readonly type: 'reduce' } & Reduction)
  | ({ readonly type: 'fill' } & Fill)
  | ({ readonly type: 'trade' } & Trade & {
        readonly [Field in keyof Target as Exclude<Field, 'instrument'>]?: undefined
      })
  | ({ readonly type: 'cancel' | 'expire' } & Target)

export interface ExecuteOptions {
  /**
   * If true, either all commands take effect or none does. The first rejection fails the call, and `details.index`
   * gives that command's position.
   */
  readonly atomic?: boolean | undefined
}

/** The result of an accepted command. For a trade, it describes the buy order. */
export interface Ack {
  readonly id: number
  readonly state: OrderState
  readonly version: number
  /** The sequence number of the command's event. */
  readonly sequence: number
  /**
   * True if the command repeats an earlier placement, trade or `reportId`. `state` and `version` are then the order's current ones.
   */
  readonly duplicate: boolean
  /** The sell order of a trade. Its event follows that of the buy order. */
  readonly sell?: Pick<Order, 'id' | 'state' | 'version'>
  readonly error?: undefined
}

export type Result = Ack | { readonly error: PlainError }

/** Selects open orders. Needs a user, an instrument or both. */
export interface OrderFilter {
  readonly user?: string | undefined
  readonly instrument?: string | undefined
  readonly side?: Side | undefined
}

export interface ActiveQuery {
  readonly user: string
  readonly instrument?: string | undefined
  /** The last order of the previous page. */
  readonly after?: Pick<Order, 'instrument' | 'id'> | undefined
  /** Default: 1,000. */
  readonly limit?: number | undefined
}

export interface SnapshotQuery {
  readonly instrument: string
  /** The `next` of the previous page. */
  readonly cursor?: string | null | undefined
  /** Default: 1,000. */
  readonly limit?: number | undefined
}

/**
 * A page of open orders in priority order: bids and then asks, best price first, and oldest first within a price. Later
 * pages may include changes made after the snapshot began. To get the exact book, read all pages and then apply the
 * events after `sequence`, replacing each order with the one in the event.
 */
export interface SnapshotPage {
  /** The sequence number at which the snapshot began. It is the same in all pages. */
  readonly sequence: number
  readonly orders: Order[]
  /** Undefined after the last page. */
  readonly next: string | undefined
}

export interface OrderHistoryQuery {
  readonly instrument: string
  readonly user: string
  /** The `next` of the previous page. */
  readonly before?: number | undefined
  /** Default: 100. */
  readonly limit?: number | undefined
}

/** A page of finished orders, archived or not, with the most recently finished first. */
export interface OrderHistoryPage {
  readonly orders: Order[]
  /** Undefined after the last page. */
  readonly next: number | undefined
}

/** One fill of one order. */
export interface Execution {
  readonly instrument: string
  /** The sequence number of the fill's event, which is unique within the instrument. */
  readonly sequence: number
  readonly orderId: number
  readonly user: string
  readonly side: Side
  readonly price: string
  readonly quantity: string
  readonly executedAt: number
  /** The id of the trade. Absent if the execution came from a `fill` command. */
  readonly tradeId?: string
  /** The `reportId` of the `fill` command, if it had one. */
  readonly reportId?: string
}

export interface ExecutionQuery extends OrderRef {
  /** The `sequence` of the last execution of the previous page. */
  readonly after?: number | undefined
  /** Default and maximum: 1,000. */
  readonly limit?: number | undefined
}

/** Selects a user's orders or trades, newest first. */
export interface ListQuery {
  readonly user: string
  /** Default: all instruments. */
  readonly instrument?: string | undefined
  /** The earliest time to include. */
  readonly from?: number | undefined
  /** The time at which the list ends, which is not included. */
  readonly to?: number | undefined
  /** The `next` of the previous page. */
  readonly cursor?: string | null | undefined
  /** Default: 100. Maximum: 1,000. */
  readonly limit?: number | undefined
}

export interface OrderPage {
  readonly orders: Order[]
  /** Undefined after the last page. */
  readonly next: string | undefined
}

export interface ExecutionPage {
  readonly executions: Execution[]
  /** Undefined after the last page. */
  readonly next: string | undefined
}

export interface Level {
  readonly price: string
  readonly quantity: string
  readonly orders: number
}

/** The best price levels of both sides, best price first. */
export interface Depth {
  /** The sequence number of the last event that the levels include. */
  readonly sequence: number
  readonly bids: Level[]
  readonly asks: Level[]
}

export interface DepthQuery {
  readonly instrument: string
  /** Default: 20. */
  readonly levels?: number | undefined
}

export interface Top {
  readonly sequence: number
  readonly bid: Level | undefined
  readonly ask: Level | undefined
}

export interface OrderEvent {
  /** Counts the events of one instrument from 1, without gaps until a restore or a recovery loses some. */
  readonly sequence: number
  readonly type: EventType
  /** The order as it is after the event. */
  readonly order: Order
  /** `price` and `quantity` are present for a fill or a partial cancel, and describe that change. */
  readonly price?: string
  readonly quantity?: string
  /** Present if the event is a fill by a trade. */
  readonly tradeId?: string
  /** The `reportId` of the `fill` or `reduce` command, if it had one. */
  readonly reportId?: string
}

/** An event, as a `settle` function sees it before it commits. */
export interface OrderChange extends Omit<OrderEvent, 'order'> {
  /** Undefined for a placement. */
  readonly before: Order | undefined
  readonly after: Order
}

export interface EventQuery {
  readonly instrument: string
  /** The last sequence number already seen. Default: the newest, so only later events follow. */
  readonly after?: number | undefined
  /** Only this user's events. */
  readonly user?: string | undefined
}

export interface EventPage {
  readonly events: OrderEvent[]
  /** The `after` of the next page. */
  readonly sequence: number
}

export interface InstrumentInfo {
  readonly name: string
  readonly sequence: number
  readonly openOrders: number
  /** The number of finished orders that are not archived yet. */
  readonly archiveBacklog: number
  /** Present while the instrument is halted. */
  readonly halted?: true
  /** What is wrong with the instrument's rules. Absent if they are valid. */
  readonly problem?: string
}
