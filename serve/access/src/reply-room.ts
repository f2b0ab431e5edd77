/**
 * Makes requests whose replies may be large wait until a worker has memory for them. See docs/decisions/connections.md.
 *
 * A reply's size is known only once it is built, so a request reserves an estimate first. Connections take turns, and
 * those that already hold a page leave half of the room to the others.
 *
 * Invariant: a stalled client or shard delays the others, but does not stop them. Whatever fills the room for a whole check
 * without progress no longer counts here, and the budget of the table of clients limits it.
 */

import { KiB, MiB, minute, second } from '@orbitkv/base'
import type { Timer } from '@orbitkv/runtime'
import type { ClientEntry, ClientTable } from './clients.ts'
import { accessErrors } from './errors.ts'

/** What a reply reserves for each of a few entries, and for more: a generous value, and the largest page. */
const entryBytes = 16 * KiB
const pageBytes = 4 * MiB
const reservedBytesMax = 128 * MiB
/** A request for this few entries may overfill the room by a quarter, so that it need not queue behind large ones. */
const fewEntriesMax = 16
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
  readonly #reservedBytesOf = new WeakMap<ClientEntry, number>()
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
    const isSmall = entriesMax <= fewEntriesMax
    const bytes = isSmall ? entriesMax * entryBytes : pageBytes
    if (this.#admits(client, isSmall ? 1 / 4 : 0)) return this.#take(client, bytes)
    if (this.waiterCount === waitersMax) return Promise.reject(accessErrors.no_room())
    const queue = this.#queues.get(client) ?? []
    this.#queues.set(client, queue)
    this.waiterCount++
    // Progress from before anybody waited would double the delay that a stall causes.
    if (this.#timer === undefined) this.#hasProgressed = false
    this.#timer ??= clock.after(checkMs, () => this.#check())
    return new Promise((resolve, reject) =>
      queue.push({ bytes, deadlineMs: clock.monotonic() + waitMsMax, resolve, reject }),
    )
  }

  /** The limit on all reservations together. */
  get bytesMax(): number {
    return Math.min(this.#table.congestedBytes, reservedBytesMax)
  }

  /** Whether replies that were expected to be small have taken so much that the next must wait too. */
  get isOverfull(): boolean {
    return this.#usedShare >= 3 / 2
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
      if (this.#usedShare >= 1) return
      if (!this.#admits(client)) continue
      const waiter = queue.shift() as Waiter
      this.#queues.delete(client)
      if (queue.length > 0) this.#queues.set(client, queue)
      this.waiterCount--
      if (this.#isAbandoned(client, waiter)) waiter.reject(accessErrors.no_room())
      else waiter.resolve(this.#take(client, waiter.bytes))
    }
  }

  get #unsentBytes(): number {
    return this.#table.bufferedBytes - this.#table.inputBytes
  }

  get #usedShare(): number {
    const reservedBytes = this.reservedBytes - this.#stalled.reservedBytes
    const unsentBytes = this.#unsentBytes - this.#stalled.unsentBytes
    const heldBytesMax = Math.min(this.#table.buffersBytesMax / 2, 2 * this.#table.congestedBytes)
    return Math.max(reservedBytes / this.bytesMax, (reservedBytes + unsentBytes) / heldBytesMax)
  }

  #admits(client: ClientEntry, extraShare = 0): boolean {
    const heldBytes = (this.#reservedBytesOf.get(client) ?? 0) + client.bufferedBytes
    return !isBehind(client) && this.#usedShare < (heldBytes < pageBytes ? 1 : 1 / 2) + extraShare
  }

  #take(client: ClientEntry, bytes: number): Release {
    this.#count(client, bytes)
    this.#hasProgressed = true
    return () => {
      this.#count(client, -bytes)
      this.wake()
    }
  }

  #count(client: ClientEntry, bytes: number): void {
    this.reservedBytes += bytes
    this.#reservedBytesOf.set(client, (this.#reservedBytesOf.get(client) ?? 0) + bytes)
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
