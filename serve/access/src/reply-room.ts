/**
 * Makes requests whose replies may be large wait until a worker has memory for them. See docs/decisions/connections.md.
 *
 * A reply's size is known only once it is built, so a request reserves an estimate first. Connections take turns.
 *
 * Invariant: a stalled client or shard delays the others, but does not stop them. Whatever fills the room for a whole check
 * without progress no longer counts here, and the budget of the table of clients limits it.
 */

import { MiB, minute, second } from '@orbitkv/base'
import type { Timer } from '@orbitkv/runtime'
import type { ClientEntry, ClientTable } from './clients.ts'
import { accessErrors } from './errors.ts'

/** What a reply reserves for each entry, and in all: a value and a page of the default limits. */
const entryBytes = 1 * MiB
const pageBytes = 4 * MiB
const reservedBytesMax = 128 * MiB
const checkMs = 5 * second
const waitersMax = 20_000

/** Ends a reservation. Call it once. */
export type Release = () => void

interface Waiter {
  readonly bytes: number
  readonly deadlineMs: number
  readonly resolve: (release: Release) => void
  readonly reject: (error: Error) => void
}

export class ReplyRoom {
  reservedBytes = 0
  waiterCount = 0
  readonly #table: ClientTable
  /** No queue is empty, and the connection that was served last comes last. */
  readonly #queues = new Map<ClientEntry, Waiter[]>()
  /** The parts of the reserved and of the unsent bytes that have stalled. */
  readonly #stalled = { reservedBytes: 0, unsentBytes: 0 }
  #hasProgressed = false
  #timer: Timer | undefined

  constructor(table: ClientTable) {
    this.#table = table
  }

  /** Reserves room for a reply of up to this many entries. It returns a promise only to wait, or to reject with `access.no_room`. */
  reserve(client: ClientEntry, entriesMax: number, waitMsMax: number = 5 * minute): Release | Promise<Release> {
    const { clock } = this.#table
    const bytes = Math.min(entriesMax * entryBytes, pageBytes)
    if (this.#hasRoom && !isBehind(client)) return this.#take(bytes)
    if (this.waiterCount === waitersMax) return Promise.reject(accessErrors.no_room())
    const queue = this.#queues.get(client) ?? []
    this.#queues.set(client, queue)
    this.waiterCount++
    this.#timer ??= clock.after(checkMs, () => this.#check())
    return new Promise((resolve, reject) =>
      queue.push({ bytes, deadlineMs: clock.monotonic() + waitMsMax, resolve, reject }),
    )
  }

  /** Shows that a reply which takes long to build has not stalled. */
  noteProgress(): void {
    this.#hasProgressed = true
  }

  /** Starts the waiting requests that fit. The table calls it when buffers have shrunk. */
  wake(): void {
    const stalled = this.#stalled
    stalled.reservedBytes = Math.min(stalled.reservedBytes, this.reservedBytes)
    stalled.unsentBytes = Math.min(stalled.unsentBytes, this.#unsentBytes)
    if (this.waiterCount === 0) return
    for (const [client, queue] of this.#queues) {
      if (!this.#hasRoom) return
      if (isBehind(client)) continue
      const waiter = queue.shift() as Waiter
      this.#queues.delete(client)
      if (queue.length > 0) this.#queues.set(client, queue)
      this.waiterCount--
      if (this.#isAbandoned(client, waiter)) waiter.reject(accessErrors.no_room())
      else waiter.resolve(this.#take(waiter.bytes))
    }
  }

  get #unsentBytes(): number {
    return this.#table.bufferedBytes - this.#table.inputBytes
  }

  get #hasRoom(): boolean {
    const { congestedBytes, buffersBytesMax } = this.#table
    const reservedBytes = this.reservedBytes - this.#stalled.reservedBytes
    const unsentBytes = this.#unsentBytes - this.#stalled.unsentBytes
    return (
      reservedBytes < Math.min(congestedBytes, reservedBytesMax) && reservedBytes + unsentBytes < buffersBytesMax / 2
    )
  }

  #take(bytes: number): Release {
    this.reservedBytes += bytes
    this.#hasProgressed = true
    return () => {
      this.reservedBytes -= bytes
      this.wake()
    }
  }

  #isAbandoned(client: ClientEntry, { deadlineMs }: Waiter): boolean {
    return deadlineMs <= this.#table.clock.monotonic() || !this.#table.entries.has(client)
  }

  #check(): void {
    for (const [client, queue] of this.#queues) {
      for (const waiter of queue.splice(0)) {
        if (this.#isAbandoned(client, waiter)) {
          this.waiterCount--
          waiter.reject(accessErrors.no_room())
        } else queue.push(waiter)
      }
      if (queue.length === 0) this.#queues.delete(client)
    }
    if (!this.#hasProgressed) {
      this.#stalled.reservedBytes = this.reservedBytes
      this.#stalled.unsentBytes = this.#unsentBytes
    }
    this.wake()
    this.#hasProgressed = false
    this.#timer = this.waiterCount === 0 ? undefined : this.#table.clock.after(checkMs, () => this.#check())
  }
}

/** All replies of a WebSocket share one queue, whereas the backlog of a gRPC connection may belong to one stalled stream. */
function isBehind({ protocol, bufferedBytes }: ClientEntry): boolean {
  return protocol === 'websocket' && bufferedBytes >= pageBytes
}
