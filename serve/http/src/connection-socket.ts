/** A runtime connection as the duplex stream that node:http parses. Made by listener.ts only. */

import { Duplex } from 'node:stream'
import type { ClientEntry } from '@orbitkv/access'
import { KiB } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'

type Done = (error?: Error | null) => void

/** A TLS connection copies all that it is given, so a write waits for it to drain once it holds this much. */
const copiedBytesMax = 64 * KiB
const scratchBytes = 320 * KiB
/** A reused buffer that joins the chunks of a write. Allocating one for each write costs more than sending it. */
let scratch: Buffer | undefined

export class ConnectionSocket extends Duplex {
  readonly remoteAddress: string
  readonly client: ClientEntry
  readonly #connection: Connection
  #heldBytes = 0
  #onDrain: Done | undefined
  #isPaused = false
  #isDetached = false

  constructor(connection: Connection, client: ClientEntry) {
    super()
    this.client = client
    this.#connection = connection
    this.remoteAddress = connection.remote.host
    connection.onData = (bytes, start, end) => {
      // Copy, because the connection reuses its buffer.
      if (this.push(Buffer.from(bytes.subarray(start, end)))) return
      this.#isPaused = true
      connection.pause()
    }
    connection.onDrain = () => {
      const done = this.#onDrain
      this.#onDrain = undefined
      done?.()
      this.#account()
    }
    connection.onEnd = () => this.push(null)
    connection.onClose = () => this.destroy()
  }

  /** Bytes that the peer has not taken yet. */
  get pendingBytes(): number {
    return this.#connection.pendingBytes
  }

  /** Gives up the connection. To its reader, this stream looks as if the peer had gone. */
  detach(): Connection {
    this.client.hold(-this.#heldBytes)
    this._read()
    this.#isDetached = true
    this.destroy()
    return this.#connection
  }

  override _read(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    this.#connection.resume()
  }

  override write(chunk: unknown, encoding?: unknown, done?: unknown): boolean {
    const hasRoom = super.write(chunk, encoding as BufferEncoding, done as Done)
    this.#account()
    return hasRoom
  }

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    this.#finishWrite(chunk.length === 0 || this.#connection.send(chunk, 0, chunk.length), done)
  }

  override _writev(chunks: { chunk: Buffer }[], done: Done): void {
    const bytes = chunks.reduce((sum, { chunk }) => sum + chunk.length, 0)
    const joined = bytes <= scratchBytes ? (scratch ?? Buffer.allocUnsafeSlow(scratchBytes)) : Buffer.allocUnsafe(bytes)
    let end = 0
    for (const { chunk } of chunks) {
      joined.set(chunk, end)
      end += chunk.length
    }
    const isOut = bytes === 0 || this.#connection.send(joined, 0, bytes)
    // The connection keeps a buffer that it could not send whole, so that buffer cannot be reused.
    if (bytes <= scratchBytes) scratch = isOut ? joined : undefined
    this.#finishWrite(isOut, done)
  }

  #finishWrite(isOut: boolean, done: Done): void {
    if (isOut && this.pendingBytes < copiedBytesMax) done()
    else this.#onDrain = done
    this.#account()
  }

  /** Counts the writes that wait for the peer towards the budget of buffers. */
  #account(): void {
    const change = (this.#onDrain === undefined ? 0 : this.writableLength) - this.#heldBytes
    if (change === 0 || this.destroyed) return
    this.#heldBytes += change
    this.client.hold(change)
  }

  override _final(done: Done): void {
    this.#connection.end()
    done()
  }

  override _destroy(error: Error | null, done: Done): void {
    if (!this.#isDetached) {
      this.#connection.destroy()
      this.client.close()
    }
    done(error)
  }
}
