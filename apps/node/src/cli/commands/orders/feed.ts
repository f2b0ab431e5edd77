/** Market data events, independent of the file format. Prices and quantities are integers at the feed's scales. */

import type { Side } from '@orbitkv/orders'

interface About {
  /** The feed's id of the order. */
  readonly order: string
  /**
   * The event's time in the feed's own unit. The unit does not matter, because times are only compared with each other.
   */
  readonly time: number
}

export type FeedEvent =
  | (About & {
      readonly type: 'add'
      readonly instrument: string
      readonly side: Side
      readonly price: number
      readonly quantity: number
    })
  | (About & { readonly type: 'execute' | 'reduce'; readonly quantity: number })
  /** The order's new price and remaining quantity. */
  | (About & { readonly type: 'change'; readonly price: number; readonly quantity: number })
  | (About & { readonly type: 'replace'; readonly newOrder: string; readonly price: number; readonly quantity: number })
  /** `isFilled` is true if the order was deleted because it had no quantity left. */
  | (About & { readonly type: 'delete'; readonly isFilled?: boolean })
  | { readonly type: 'other' }

export interface Feed {
  readonly priceScale: number
  readonly quantityScale: number
  /**
   * Calls `onEvent` for each record, and yields between blocks of the file. Throws `replay.bad_record` at the first
   * record that it cannot read.
   */
  read(onEvent: (event: FeedEvent) => void): AsyncIterable<void>
}

export const other: FeedEvent = { type: 'other' }
