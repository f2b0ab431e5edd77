/**
 * Gives a response to one of Node's streams a piece at a time. Node reports a write only when all of it has left, so a slow reader
 * of a large one would seem to have stopped. Nor could the streams of a connection take turns.
 */

import type { Writable } from 'node:stream'
import type { StreamListener } from './call-stream.ts'

export const pieceBytesMax = 64 * 1024

export class PieceWriter {
  unsentBytes = 0
  listener: StreamListener | undefined
  readonly #target: Writable
  readonly #nextPieceBytes: () => number
  /** The chunks that the stream has not been given, the next one last. `#later` follows them. */
  #next: Uint8Array[] = []
  #later: Uint8Array[] = []
  #writtenBytes = 0
  #end: (() => void) | undefined

  constructor(target: Writable, nextPieceBytes: () => number = () => pieceBytesMax) {
    this.#target = target
    this.#nextPieceBytes = nextPieceBytes
  }

  get isEnded(): boolean {
    return this.#end !== undefined
  }

  write(chunk: Uint8Array | string): void {
    if (chunk.length === 0) return
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk
    this.#later.push(bytes)
    this.unsentBytes += bytes.length
    if (this.#writtenBytes === 0) this.#writePiece()
  }

  /** Calls `end` once the stream has been given every byte. */
  end(end: () => void): void {
    this.#end = end
    if (this.unsentBytes === this.#writtenBytes) end()
  }

  #writePiece(): void {
    const bytes = Math.min(this.unsentBytes, this.#nextPieceBytes())
    const parts: Uint8Array[] = []
    for (let left = bytes; left > 0; ) {
      if (this.#next.length === 0) this.#next = this.#later.splice(0).reverse()
      const chunk = this.#next.pop()!
      if (chunk.length > left) this.#next.push(chunk.subarray(left))
      parts.push(chunk.subarray(0, left))
      left -= chunk.length
    }
    this.#writtenBytes = bytes
    this.#target.write(parts.length === 1 ? parts[0] : Buffer.concat(parts), this.#onWritten)
    if (bytes === this.unsentBytes) this.#end?.()
  }

  readonly #onWritten = (error: Error | null | undefined): void => {
    if (error || this.#target.destroyed) return
    this.unsentBytes -= this.#writtenBytes
    this.#writtenBytes = 0
    if (this.unsentBytes > 0) this.#writePiece()
    this.listener?.onSent()
    if (this.unsentBytes === 0) this.listener?.onDrain()
  }
}
