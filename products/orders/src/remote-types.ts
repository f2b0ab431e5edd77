/** The types of the remote client in `@orbitkv/orders-api`. They are here so that a program needs no types of gRPC. */

import type { Orders } from './orders.ts'

/** The calls that the embedded order store and its remote client share. Give a matcher this type to run it on either. */
export interface RemoteOrders extends Omit<Orders, 'retire'>, AsyncDisposable {
  /** Waits for calls in progress, and ends the streams. */
  close(): Promise<void>
}

/** Cast the result of `connectOrders` to this type to call `retire`, which implementations of `RemoteOrders` may lack. */
export interface ConnectedOrders extends RemoteOrders, Pick<Orders, 'retire'> {}

export interface ConnectOrdersOptions {
  /** Default: the server's default user. */
  readonly username?: string | undefined
  readonly password?: string | undefined
  /** For `https:` URLs, as in `tls.connect`. */
  readonly tls?: (Partial<Record<'ca' | 'cert' | 'key', string | Uint8Array>> & { servername?: string }) | undefined
  /** How long a call or an interrupted stream keeps trying, in milliseconds. Default: 30,000. */
  readonly timeout?: number | undefined
  /** Has no effect, because every client is strict. */
  readonly strict?: true | undefined
}
