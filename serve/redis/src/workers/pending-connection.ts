/**
 * A connection for forwarding commands that may still be being opened. Until it is open, it accepts one `send` and
 * reports backpressure, like a full socket.
 */

import type { Clock, Connection, Timer } from '@orbitkv/runtime'
import type { LaneConnection } from './lane.ts'

export class PendingConnection implements LaneConnection {
  onData: Connection['onData'] = () => {}
  onClose: Connection['onClose'] = () => {}
  onDrain: Connection['onDrain'] = () => {}
  isRemote = false
  readonly #clock: Clock
  #stream: Connection | undefined
  #unsent: Uint8Array | undefined
  #timer: Timer | undefined
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isPending(): boolean {
    return this.#stream === undefined && !this.#isClosed
  }

  /**
   * Sets the connection's only timer, replacing any previous one. Establishing or closing the connection cancels it.
   */
  setTimer(delayMs: number, run: () => void): void {
    this.#timer?.cancel()
    if (!this.#isClosed) this.#timer = this.#clock.after(delayMs, run)
  }

  establish(stream: Connection): void {
    const unsent = this.#unsent
    this.#timer?.cancel()
    this.#unsent = undefined
    this.#stream = stream
    stream.onData = (bytes, start, end) => this.onData(bytes, start, end)
    stream.onDrain = () => this.onDrain()
    stream.onClose = (error) => this.close(error)
    if (unsent !== undefined && stream.send(unsent, 0, unsent.length)) this.onDrain()
  }

  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#stream !== undefined) return this.#stream.send(bytes, start, end)
    this.#unsent = bytes.subarray(start, end)
    return false
  }

  close(error: Error | undefined): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#timer?.cancel()
    this.#stream?.destroy()
    this.onClose(error)
  }

  destroy(): void {
    this.close(undefined)
  }
}
