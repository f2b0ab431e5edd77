/**
 * The network interface: byte streams between addresses.
 *
 * Implementations: `realNetwork` (real-network.ts) over TCP, and `SimulatedNetwork` (simulated/network.ts), which injects
 * delays, resets and partitions. The receive buffer is reused, so received bytes are valid only during `onData`.
 */

import { hasCode, type OrbitError } from '@orbitkv/base'

/**
 * Whether a connection that `onClose` reports was broken, and not closed in an orderly way. EPIPE means that the peer had
 * closed it, and that a later reply has provoked the reset.
 */
export function isReset(error: Error | undefined): boolean {
  return error !== undefined && !(hasCode(error, 'network.failed') && (error as OrbitError).details.reason === 'EPIPE')
}

export interface Address {
  readonly host: string
  readonly port: number
}

export interface Network {
  /** Resolves once it is listening. Port 0 picks a free port, which the listener's `address` reports. */
  listen(address: Address, onConnection: (connection: Connection) => void, options?: ListenOptions): Promise<Listener>
  connect(address: Address): Promise<Connection>
  /**
   * Runs `run` after the data received so far has been delivered, and no later than the end of this event loop
   * iteration. That is the best time to flush replies to many clients. If absent, use `setImmediate`.
   */
  readonly afterDelivery?: (run: () => void) => void
}

export interface ListenOptions {
  /** Lets several listeners bind the same address and split its connections. Needs `supportsSharedPorts`. */
  readonly isShared?: boolean
  /** For peers and probes: it keeps accepting when clients have used up their share of the file descriptors. */
  readonly isInternal?: boolean
}

export interface Listener {
  readonly address: Address
  /** Stops accepting; connections that are open stay open. */
  close(): Promise<void>
}

export interface Connection {
  readonly remote: Address
  readonly local: Address
  /**
   * Receives incoming data. `bytes[start, end)` is valid only during the call. Set this handler as soon as the
   * connection is handed over, before any `await`.
   */
  onData: (bytes: Uint8Array, start: number, end: number) => void
  /** Called once when the stream is closed by either side or by an error. */
  onClose: (error?: Error) => void
  /**
   * Called when the peer has half-closed and may be waiting for replies. The handler has one second to send them and
   * call `end`, and the peer has 30 seconds to read them. Without a handler, the stream closes immediately.
   */
  onEnd?: () => void
  /** Called when `pendingBytes` returns to 0 after a send that could not complete. */
  onDrain: () => void
  /**
   * Sends `bytes[start, end)`. Returns true if the bytes were sent or copied, so the buffer can be reused. Returns false
   * if they are queued; the caller must then leave them unchanged until `onDrain`.
   */
  send(bytes: Uint8Array, start: number, end: number): boolean
  /** Bytes accepted by `send` but not yet by the kernel. */
  readonly pendingBytes: number
  /** Pauses `onData` until `resume`, to apply backpressure to the peer. */
  pause(): void
  resume(): void
  /** Flushes pending data, then closes the stream. */
  end(): void
  /** Closes the stream immediately. */
  destroy(): void
}
