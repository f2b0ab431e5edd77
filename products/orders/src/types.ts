/** Commands, results and queries: plain data. Prices and quantities are decimal strings; times are milliseconds since 1970. */

import type { PlainError } from '@orbitkv/routing'

export const sides = ['buy', 'sell'] as const
export const states = ['open', 'partially_filled', 'filled', 'cancelled', 'expired'] as const
export const eventTypes = ['placed', 'amended', 'reduced', 'filled', 'cancelled', 'expired'] as const
export type Side = (typeof sides)[number]
export type OrderState = (typeof states)[number]
export type EventType = (typeof eventTypes)[number]

export const limits = {
  batchCommandsMax: 10_000,
  pageOrdersMax: 10_000,
  depthLevelsMax: 10_000,
} as const

export interface Order {
  readonly instrument: string
  /** Unique within the instrument: the sequence number of its `placed` event. */
  readonly id: number
  readonly clientOrderId: string
  readonly user: string
  readonly side: Side
  readonly state: OrderState
  readonly price: string
  /** Includes what is filled. A partial cancel lowers it. */
  readonly quantity: string
  readonly filled: string
  /** What is on the book: 0 once the order has finished. */
  readonly remaining: string
  /** 1 when placed, and one more with each event. */
  readonly version: number
  readonly createdAt: number
  readonly updatedAt: number
  /** 0 for never. */
  readonly expiresAt: number
}

export interface Placement {
  readonly instrument: string
  readonly user: string
  /** Unique for one user in one instrument, for ever. */
  readonly clientOrderId: string
  readonly side: Side
  readonly price: string
  readonly quantity: string
  readonly expiresAt?: number | undefined
}

/** Names an order by `id`, or by `user` and `clientOrderId`. With `user`, the orders of others are not found. */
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
}

export interface Fill extends Target {
  readonly quantity: string
  /** Default: the order's price. */
  readonly price?: string | undefined
}

export type Command =
  | ({ readonly type: 'place' } & Placement)
  | ({ readonly type: 'amend' } & Amendment)
  | ({ readonly type: 'reduce' } & Reduction)
  | ({ readonly type: 'fill' } & Fill)
  | ({ readonly type: 'cancel' | 'expire' } & Target)

export interface Ack {
  readonly id: number
  readonly state: OrderState
  readonly version: number
  /** Of the command's event. */
  readonly sequence: number
  /** The order had been placed before; state and version are its current ones. */
  readonly duplicate: boolean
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

export interface Level {
  readonly price: string
  readonly quantity: string
  readonly orders: number
}

/** Best prices first. */
export interface Depth {
  /** Of the last event that it includes. */
  readonly sequence: number
  readonly bids: Level[]
  readonly asks: Level[]
}

export interface Top {
  readonly sequence: number
  readonly bid: Level | undefined
  readonly ask: Level | undefined
}

export interface OrderEvent {
  /** Counts the events of one instrument from 1, without gaps. */
  readonly sequence: number
  readonly type: EventType
  /** After the event. */
  readonly order: Order
  /** Of a fill or partial cancel. */
  readonly price?: string
  readonly quantity?: string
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
  /** Finished orders that are not archived. */
  readonly archiveBacklog: number
}
