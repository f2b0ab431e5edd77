/**
 * Accepted connections whose socket I/O is done by the addon (foundation/native/c/sockets.c). Data from several clients
 * arrives in one call and one buffer, bypassing Node's streams and events.
 *
 * The contract is that of `Connection` (network.ts). The events of a batch are delivered in order, so a handler may
 * pause, end or destroy a connection whose data comes later in the same batch.
 */

import { getSystemErrorName } from 'node:util'
import { type NativeBinding, native } from '@orbitkv/native'
import { networkErrors } from './errors.ts'
import type { Address, Connection } from './network.ts'

/**
 * After `end`, how long to wait for the peer to close too, so that a reset does not discard our last bytes. Also how long
 * we may keep sending after the peer has half-closed.
 */
export const lingerMs = 1000
/** How long a peer that has half-closed may take to read what is queued for it. */
const drainMsMax = 30_000

/** Destroys a connection after `lingerMs`, or later if it still has bytes to send. The caller clears the timer on close. */
export function linger(connection: Connection): NodeJS.Timeout {
  let waitedMs = 0
  return setInterval(() => {
    waitedMs += lingerMs
    if (connection.pendingBytes === 0 || waitedMs >= drainMsMax) connection.destroy()
  }, lingerMs).unref()
}

/** These must match sockets.c. */
const intoBytes = 1024 * 1024
const foundWords = 3
const foundMax = 32
const writable = -1

const canRead = 1
const canWrite = 2

const into = new Uint8Array(intoBytes)
const found = new Int32Array(foundMax * foundWords)
/** Indexed by descriptor. */
const connections: (NativeConnection | undefined)[] = []

let addon: NativeBinding | undefined
let isOpen: boolean | undefined
let isDelivering = false
let afterwards: (() => void)[] = []

/** Initializes native sockets for this thread. Returns whether they are available. */
export function openNativeSockets(): boolean {
  if (isOpen === undefined) {
    addon = native
    isOpen = native?.socketsOpen(into, found, deliver) === true
  }
  return isOpen
}

/**
 * Runs `run` after the current batch of reads is delivered, or else at the end of this event loop iteration. Many
 * iterations handle a single request, for which a separate `setImmediate` would be a large share of the cost.
 */
export function afterDelivery(run: () => void): void {
  if (isDelivering) afterwards.push(run)
  else setImmediate(run)
}

function deliver(count: number): void {
  isDelivering = true
  for (let at = 0; at < count * foundWords; at += foundWords) {
    try {
      connections[found[at]]?.told(found[at + 1], found[at + 2])
    } catch (error) {
      throwLater(error)
    }
  }
  isDelivering = false
  if (afterwards.length === 0) return
  const runs = afterwards
  afterwards = []
  for (const run of runs) {
    try {
      run()
    } catch (error) {
      throwLater(error)
    }
  }
}

/** Rethrows in a later event loop iteration, so that the other connections of the batch are served first. */
function throwLater(error: unknown): void {
  setImmediate(() => {
    throw error
  })
}

export class NativeConnection implements Connection {
  onData: (bytes: Uint8Array, start: number, end: number) => void = () => {}
  onClose: (error?: Error) => void = () => {}
  onDrain: () => void = () => {}
  onEnd?: () => void
  pendingBytes = 0
  readonly fd: number
  readonly remote: Address
  readonly local: Address
  readonly #addon: NativeBinding
  /** Data that the kernel has not accepted yet, oldest first. */
  readonly #waiting: Uint8Array[] = []
  /** Data that was read before a pause and is not yet delivered. */
  #held: Uint8Array | undefined
  #watched = canRead
  #isPaused = false
  #isEnding = false
  /** The peer has sent EOF. */
  #hasPeerEnded = false
  #isClosed = false
  #linger: NodeJS.Timeout | undefined

  /** Takes ownership of the descriptor. `openNativeSockets` must have returned true. */
  constructor(fd: number, remote: Address, local: Address) {
    this.#addon = addon as NativeBinding
    this.remote = remote
    this.local = local
    this.fd = this.#addon.socketAdd(fd)
    connections[this.fd] = this
  }

  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isClosed || this.#isEnding || start === end) return true
    let from = start
    if (this.pendingBytes === 0) {
      const taken = this.#addon.socketSend(this.fd, bytes, start, end)
      if (taken === end - start) return true
      if (taken < 0) {
        this.#fail(taken)
        return true
      }
      from += taken
    }
    this.#waiting.push(bytes.subarray(from, end))
    this.pendingBytes += end - from
    this.#watch()
    return false
  }

  pause(): void {
    this.#isPaused = true
    this.#watch()
  }

  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    if (this.#held === undefined) this.#watch()
    else setImmediate(() => this.#deliverHeld())
  }

  end(): void {
    if (this.#isEnding || this.#isClosed) return
    this.#isEnding = true
    // Keep reading until the peer's EOF. Closing with unread data would send a reset.
    this.onData = () => {}
    this.#isPaused = false
    this.#held = undefined
    this.#watch()
    if (this.pendingBytes === 0) this.#emitEnd()
  }

  destroy(): void {
    this.#close()
  }

  /** Handles an event from the addon: data in `into`, writability, an error or EOF. */
  told(start: number, length: number): void {
    if (start === writable) this.#write()
    else if (length < 0) this.#fail(length)
    else if (length > 0) this.#received(start, start + length)
    // A paused connection sees the EOF after it resumes.
    else if (!this.#isPaused && this.#held === undefined) this.#peerEnded()
  }

  /** Handles the peer's EOF. The peer may have closed or only half-closed, and only a write could tell which. */
  #peerEnded(): void {
    const isOwed = this.#isEnding ? this.pendingBytes > 0 : this.onEnd !== undefined
    if (this.#hasPeerEnded || !isOwed) {
      this.#close()
      return
    }
    this.#hasPeerEnded = true
    this.#watch()
    this.#closeLater()
    if (!this.#isEnding) this.onEnd?.()
  }

  #received(start: number, end: number): void {
    if (!this.#isPaused && this.#held === undefined) this.onData(into, start, end)
    else this.#held = joined(this.#held, into.subarray(start, end))
  }

  #deliverHeld(): void {
    const held = this.#held
    if (held === undefined || this.#isPaused || this.#isClosed) return
    this.#held = undefined
    this.#watch()
    this.onData(held, 0, held.length)
  }

  #write(): void {
    let written = 0
    for (const part of this.#waiting) {
      const taken = this.#addon.socketSend(this.fd, part, 0, part.length)
      if (taken < 0) {
        this.#fail(taken)
        return
      }
      this.pendingBytes -= taken
      if (taken < part.length) {
        this.#waiting[written] = part.subarray(taken)
        break
      }
      written++
    }
    this.#waiting.splice(0, written)
    this.#watch()
    if (this.pendingBytes > 0) return
    this.onDrain()
    if (this.#isEnding && !this.#isClosed) this.#emitEnd()
  }

  #emitEnd(): void {
    if (this.#hasPeerEnded) {
      this.#close()
      return
    }
    this.#addon.socketEnd(this.fd)
    this.#closeLater()
  }

  #closeLater(): void {
    if (this.#isClosed) return
    clearTimeout(this.#linger)
    this.#linger = linger(this)
  }

  #watch(): void {
    if (this.#isClosed) return
    const reads = this.#isPaused || this.#hasPeerEnded || this.#held !== undefined ? 0 : canRead
    const watched = reads | (this.pendingBytes > 0 ? canWrite : 0)
    if (watched === this.#watched) return
    this.#watched = watched
    this.#addon.socketWatch(this.fd, watched)
  }

  #fail(number: number): void {
    const reason = getSystemErrorName(number)
    this.#close(networkErrors.failed({ ...this.remote, reason }))
  }

  #close(error?: Error): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.onData = () => {}
    clearTimeout(this.#linger)
    connections[this.fd] = undefined
    this.#addon.socketClose(this.fd)
    this.#held = undefined
    this.#waiting.length = 0
    this.pendingBytes = 0
    // Deferred, so that `onClose` never runs inside a call made by the owner.
    setImmediate(() => {
      if (error === undefined) this.onClose()
      else this.onClose(error)
    })
  }
}

function joined(before: Uint8Array | undefined, bytes: Uint8Array): Uint8Array {
  if (before === undefined) return bytes.slice()
  const all = new Uint8Array(before.length + bytes.length)
  all.set(before)
  all.set(bytes, before.length)
  return all
}
