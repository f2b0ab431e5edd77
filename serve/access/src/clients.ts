/**
 * The table of a worker's client connections, whatever their protocol. It lists and closes them, limits the connections of
 * each user, and keeps what they buffer within one budget. A protocol server calls `open` for each connection that it accepts.
 *
 * Invariants: `bufferedBytes` is the sum over the open entries. It exceeds the budget by at most one large message, so that a
 * message of any legal size can be sent.
 */

import { crc32 } from 'node:zlib'
import { assert, GiB, KiB, MiB, type OrbitError, second } from '@orbitkv/base'
import { type Address, type Clock, realClock } from '@orbitkv/runtime'
import { accessErrors } from './errors.ts'
import { ReplyRoom } from './reply-room.ts'

export const clientProtocols = ['redis', 'http', 'websocket', 'etcd', 'orders'] as const
export type ClientProtocol = (typeof clientProtocols)[number]

export interface ClientTableOptions {
  readonly clock?: Clock
  /** The budget for the unsent replies and incomplete requests of this worker. */
  readonly buffersBytesMax?: number
  /** Beyond this total, streams pause at a small backlog. Default: a quarter of the budget. */
  readonly congestedBytes?: number
  /** From `newClientCounters`. The tables of a node share it. */
  readonly counters?: SharedArrayBuffer
  /** Called before a connection is closed to stay within the budget. */
  readonly onEviction?: (client: ClientEntry, reason: OrbitError) => void
}

/** Incomplete requests may take half of the budget, up to this size. */
const inputBytesMaxMax = 256 * MiB
/** A stream pauses at this backlog, or at the smaller one once the table holds `congestedBytes`. */
const backlogBytesMax = 4 * MiB
const congestedBacklogBytesMax = 128 * KiB
/** A connection whose buffers have not shrunk for this long is evicted before the others. */
const stalledMs = 5 * second
/** Eviction frees an eighth of the budget, so that the table is sorted rarely. */
const evictionTarget = 7 / 8

/** The shared counters are: the last id, the connections of each protocol, and the buckets that count users' connections. */
const firstProtocolIndex = 1
const firstBucketIndex = firstProtocolIndex + clientProtocols.length
const bucketCount = 2 ** 16

export function newClientCounters(): SharedArrayBuffer {
  return new SharedArrayBuffer((firstBucketIndex + bucketCount) * BigInt64Array.BYTES_PER_ELEMENT)
}

export class ClientTable {
  readonly entries: Set<ClientEntry> = new Set()
  readonly room: ReplyRoom = new ReplyRoom(this)
  readonly clock: Clock
  readonly buffersBytesMax: number
  readonly congestedBytes: number
  bufferedBytes = 0
  /** The part of `bufferedBytes` that is incomplete requests. */
  inputBytes = 0
  /** Connections closed to stay within the budget, and logins refused by the limit for a user. */
  readonly dropped = { buffers: 0, user_connections: 0 }
  /** Connections that a listener has closed at once because it was full. `tls` counts those that found no room for a handshake. */
  readonly turnedAway: Record<ClientProtocol | 'tls', number> = {
    redis: 0,
    http: 0,
    websocket: 0,
    etcd: 0,
    orders: 0,
    tls: 0,
  }
  /** The one message of more than half the budget that does not count towards it, until its connection holds nothing. */
  #oversized: { readonly client: ClientEntry; readonly bytes: number } | undefined
  readonly #counters: BigInt64Array
  readonly #onEviction: ClientTableOptions['onEviction']
  readonly #connectionsMaxOf: (user: string) => number

  constructor(
    options: ClientTableOptions = {},
    connectionsMaxOf: (user: string) => number = () => Number.POSITIVE_INFINITY,
  ) {
    const { clock = realClock, buffersBytesMax = GiB, counters = newClientCounters(), onEviction } = options
    this.clock = clock
    this.congestedBytes = options.congestedBytes ?? buffersBytesMax / 4
    this.buffersBytesMax = buffersBytesMax
    this.#counters = new BigInt64Array(counters)
    this.#onEviction = onEviction
    this.#connectionsMaxOf = connectionsMaxOf
  }

  /** Adds a connection. `disconnect` must close it at once and free its buffers; it may be called from within `hold`. */
  open(protocol: ClientProtocol, remote: Address, disconnect: () => void): ClientEntry {
    const client = new ClientEntry(this, Number(Atomics.add(this.#counters, 0, 1n)) + 1, protocol, remote, disconnect)
    this.entries.add(client)
    this.tally(client, 1n)
    return client
  }

  /** The open connections of a protocol, on all workers. */
  count(protocol: ClientProtocol): number {
    return Number(Atomics.load(this.#counters, firstProtocolIndex + clientProtocols.indexOf(protocol)))
  }

  /** For `ClientEntry`: adds a connection to the shared counters of its protocol and user, or removes it. */
  tally({ protocol, user }: ClientEntry, change: 1n | -1n): void {
    Atomics.add(this.#counters, firstProtocolIndex + clientProtocols.indexOf(protocol), change)
    if (user !== undefined) for (const bucket of bucketsOf(user)) Atomics.add(this.#counters, bucket, change)
  }

  /** For `ClientEntry`: why a user may not have another connection. Workers that ask at the same moment may each admit one. */
  refusalOf(user: string): OrbitError | undefined {
    const max = this.#connectionsMaxOf(user)
    if (bucketsOf(user).some((bucket) => Atomics.load(this.#counters, bucket) < max)) return undefined
    this.dropped.user_connections++
    return accessErrors.too_many_connections({ user, max })
  }

  /** For `ClientEntry`: counts a change of a connection's buffers, and enforces the budget. */
  account(client: ClientEntry, bytes: number): void {
    this.bufferedBytes += bytes
    if (bytes > this.buffersBytesMax / 2) this.#oversized ??= { client, bytes }
    else if (this.#oversized?.client.bufferedBytes === 0) this.#oversized = undefined
    if (bytes > 0 && this.#countedBytes > this.buffersBytesMax) this.#evict()
    if (bytes < 0) this.room.wake()
  }

  get #countedBytes(): number {
    return this.bufferedBytes - (this.#oversized?.bytes ?? 0)
  }

  /** Closes stalled connections and then the others, each in order of size, until the rest fit. */
  #evict(): void {
    const stalledBeforeMs = this.clock.monotonic() - stalledMs
    const isStalled = (client: ClientEntry): number => Number(client.heldSinceMs <= stalledBeforeMs)
    const holders = [...this.entries].filter((client) => client.bufferedBytes > 0)
    holders.sort((a, b) => isStalled(b) - isStalled(a) || b.bufferedBytes - a.bufferedBytes || b.id - a.id)
    const reason = accessErrors.buffers_full({ max: this.buffersBytesMax })
    for (const client of holders) {
      if (this.#countedBytes <= evictionTarget * this.buffersBytesMax) return
      this.dropped.buffers++
      this.#onEviction?.(client, reason)
      client.kill()
    }
  }
}

/**
 * A user's connections are counted in two buckets, and the smaller count is taken. It is too high only if other users share
 * both, which needs no agreement among the workers on a list of names.
 */
function bucketsOf(user: string): number[] {
  const hash = crc32(user)
  return [firstBucketIndex + (hash % bucketCount), firstBucketIndex + Math.floor(hash / bucketCount)]
}

/** One connection. Its fields are changed only by its methods, which do nothing once it is closed. */
export class ClientEntry {
  /** Unique among the workers of a node, until it restarts. */
  readonly id: number
  readonly remote: Address
  readonly openedMs: number
  protocol: ClientProtocol
  /** The user of the last login or request, with one character per byte. Undefined before the first. */
  user: string | undefined
  /** Whether the last login was refused. The protocol server closes the connection after it has sent the error. */
  isRefused = false
  bufferedBytes = 0
  /** The monotonic time at which `bufferedBytes` was last zero or last shrank. */
  heldSinceMs = 0
  readonly #table: ClientTable
  readonly #disconnect: () => void
  #inputBytes = 0
  #isClosed = false

  constructor(table: ClientTable, id: number, protocol: ClientProtocol, remote: Address, disconnect: () => void) {
    this.#table = table
    this.id = id
    this.protocol = protocol
    this.remote = remote
    this.openedMs = table.clock.now()
    this.#disconnect = disconnect
  }

  /** The unsent bytes at which a stream of this connection should wait for its client. */
  get backlogBytesMax(): number {
    const { bufferedBytes, congestedBytes } = this.#table
    return bufferedBytes > congestedBytes ? congestedBacklogBytesMax : backlogBytesMax
  }

  get room(): ReplyRoom {
    return this.#table.room
  }

  /** Records the connection's user. If the user is at the limit, it changes nothing and returns `access.too_many_connections`. */
  logIn(user: string | undefined, isExempt = false): OrbitError | undefined {
    if (this.#isClosed) return undefined
    const refusal = user === this.user || user === undefined || isExempt ? undefined : this.#table.refusalOf(user)
    this.isRefused = refusal !== undefined
    if (user !== this.user && refusal === undefined) this.#change(this.protocol, user)
    return refusal
  }

  upgrade(protocol: ClientProtocol): void {
    if (!this.#isClosed) this.#change(protocol, this.user)
  }

  /** Counts bytes that wait for the client, or releases them if negative. Any connection may be evicted, including this one. */
  hold(bytes: number): void {
    if (this.#isClosed || bytes === 0) return
    if (bytes < 0 || this.bufferedBytes === 0) this.heldSinceMs = this.#table.clock.monotonic()
    this.bufferedBytes += bytes
    assert(this.bufferedBytes >= 0, 'a connection releases only what it holds')
    this.#table.account(this, bytes)
  }

  /** As `hold`, for an incomplete request. Returns false and counts nothing if there is no room for it. */
  holdInput(bytes: number): boolean {
    if (this.#isClosed) return true
    const table = this.#table
    const isOver = table.inputBytes + bytes > Math.min(inputBytesMaxMax, table.buffersBytesMax / 2)
    const isAlone = table.inputBytes === this.#inputBytes && table.inputBytes + bytes <= inputBytesMaxMax
    if (bytes > 0 && isOver && !isAlone) return false
    this.#inputBytes += bytes
    table.inputBytes += bytes
    this.hold(bytes)
    return true
  }

  /** Closes the connection from the server's side. */
  kill(): void {
    if (this.#isClosed) return
    this.close()
    this.#disconnect()
  }

  /** Removes the entry. The protocol server calls it when the connection has closed. */
  close(): void {
    if (this.#isClosed) return
    this.#table.inputBytes -= this.#inputBytes
    this.#table.entries.delete(this)
    this.hold(-this.bufferedBytes)
    this.#isClosed = true
    this.#table.tally(this, -1n)
  }

  #change(protocol: ClientProtocol, user: string | undefined): void {
    this.#table.tally(this, -1n)
    this.protocol = protocol
    this.user = user
    this.#table.tally(this, 1n)
  }
}
