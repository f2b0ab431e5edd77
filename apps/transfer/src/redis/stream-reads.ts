/** Reads streams and their consumer groups in pages, using only commands available since Redis 5.0. */

import type { Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { Reply } from '../targets/resp.ts'
import { ChunkSize } from './chunks.ts'
import { type RedisConnection, ReplyError } from './connection.ts'

/**
 * A stream id as one integer, so that it can be compared and incremented: 64 bits of milliseconds followed by a 64-bit
 * sequence number.
 */
export type StreamId = bigint

const sequenceBits = 64n
const idMax = (1n << 128n) - 1n
const pageEntries = '512'
/** The delivery time given to an entry that XNACK has handed back. It is so early that any consumer can claim the entry. */
const handedBackAt = Date.UTC(1971, 0)

export interface StreamEntry {
  readonly id: StreamId
  /** Alternating field names and values. */
  readonly fields: readonly Uint8Array[]
}

/** The reply to XINFO STREAM. The counters are undefined before Redis 7.0. */
export interface StreamState {
  readonly length: number
  readonly lastId: StreamId
  readonly entriesAdded: number | undefined
  readonly maxDeletedId: StreamId | undefined
  /** Whether the server remembers idempotency IDs of the stream's producers. */
  readonly hasIdempotencyIds: boolean
}

export interface Group {
  readonly name: Uint8Array
  readonly lastId: StreamId
  /** The group's `entries-read` counter; undefined if the server does not report it. */
  readonly entriesRead: number | undefined
}

export interface Pending {
  readonly id: StreamId
  readonly consumer: Uint8Array
  /** The time of the last delivery, in Unix milliseconds on this process's clock. */
  readonly deliveredAt: number
  readonly deliveries: number
  /** Whether XNACK has released the entry. Its consumer's name is then empty. */
  readonly isHandedBack: boolean
}

export function formatId(id: StreamId): string {
  return `${id >> sequenceBits}-${BigInt.asUintN(64, id)}`
}

/** Reads one stream of one server. */
export class StreamReader {
  readonly #connection: RedisConnection
  readonly #key: Uint8Array
  readonly #clock: Clock

  constructor(connection: RedisConnection, key: Uint8Array, clock: Clock) {
    this.#connection = connection
    this.#key = key
    this.#clock = clock
  }

  /** Returns the stream's length, last id and counters, or undefined if the key does not exist. */
  async state(): Promise<StreamState | undefined> {
    let reply: readonly Reply[]
    try {
      reply = await this.#connection.list('XINFO', 'STREAM', this.#key)
    } catch (error) {
      if (error instanceof ReplyError && error.message === 'ERR no such key') return undefined
      throw error
    }
    const info = this.#fieldMap(reply)
    const deleted = info.get('max-deleted-entry-id')
    return {
      length: this.#number(info.get('length')),
      lastId: this.#id(info.get('last-generated-id')),
      entriesAdded: this.#numberOrNone(info.get('entries-added')),
      maxDeletedId: deleted === undefined ? undefined : this.#id(deleted),
      hasIdempotencyIds: (this.#numberOrNone(info.get('iids-tracked')) ?? 0) > 0,
    }
  }

  /** Yields all entries in id order, in chunks of bounded size. */
  async *entries(): AsyncGenerator<StreamEntry[]> {
    const size = new ChunkSize()
    for (let from = 0n; from <= idMax; ) {
      const page = await this.#connection.list('XRANGE', this.#key, formatId(from), '+', 'COUNT', String(size.count))
      const entries = page.map((item) => this.#entry(item))
      const last = entries.at(-1)
      if (last === undefined) return
      size.observe(entries.flatMap(({ fields }) => fields))
      yield entries
      from = last.id + 1n
    }
  }

  async groups(): Promise<Group[]> {
    const groups = await this.#connection.list('XINFO', 'GROUPS', this.#key)
    return groups.map((group) => {
      const info = this.#fieldMap(group)
      return {
        name: this.#bytes(info.get('name')),
        lastId: this.#id(info.get('last-delivered-id')),
        entriesRead: this.#numberOrNone(info.get('entries-read')),
      }
    })
  }

  async consumers(group: Uint8Array): Promise<Uint8Array[]> {
    const consumers = await this.#connection.list('XINFO', 'CONSUMERS', this.#key, group)
    return consumers.map((consumer) => this.#bytes(this.#fieldMap(consumer).get('name')))
  }

  /** A group's pending entries (delivered but not acknowledged), in id order. */
  async *pendings(group: Uint8Array): AsyncGenerator<Pending[]> {
    for (let from = 0n; from <= idMax; ) {
      const page = await this.#connection.list('XPENDING', this.#key, group, formatId(from), '+', pageEntries)
      const now = this.#clock.now()
      const pendings = page.map((item) => {
        const [id, consumer, idleMs, deliveries] = this.#items(item)
        const isHandedBack = this.#number(idleMs) < 0 && this.#bytes(consumer).length === 0
        return {
          id: this.#id(id),
          consumer: this.#bytes(consumer),
          deliveredAt: isHandedBack ? handedBackAt : now - this.#number(idleMs),
          // XNACK FATAL sets the largest 64-bit integer.
          deliveries: Math.min(this.#number(deliveries), Number.MAX_SAFE_INTEGER),
          isHandedBack,
        }
      })
      const last = pendings.at(-1)
      if (last === undefined) return
      yield pendings
      from = last.id + 1n
    }
  }

  #entry(reply: Reply): StreamEntry {
    const [id, fields] = this.#items(reply)
    return { id: this.#id(id), fields: this.#items(fields).map((item) => this.#bytes(item)) }
  }

  /** Parses a flat array of alternating names and values. */
  #fieldMap(reply: Reply): Map<string, Reply> {
    const items = this.#items(reply)
    const info = new Map<string, Reply>()
    for (let index = 0; index + 1 < items.length; index += 2)
      info.set(Buffer.from(this.#bytes(items[index])).toString('latin1'), items[index + 1])
    return info
  }

  #items(reply: Reply | undefined): readonly Reply[] {
    return Array.isArray(reply) ? (reply as readonly Reply[]) : this.#refuse()
  }

  #bytes(reply: Reply | undefined): Uint8Array {
    return reply instanceof Uint8Array ? reply : this.#refuse()
  }

  #number(reply: Reply | undefined): number {
    return typeof reply === 'number' ? reply : this.#refuse()
  }

  #numberOrNone(reply: Reply | undefined): number | undefined {
    return reply === undefined || reply === null ? undefined : this.#number(reply)
  }

  #id(reply: Reply | undefined): StreamId {
    const parts = /^(\d+)-(\d+)$/.exec(Buffer.from(this.#bytes(reply)).toString('latin1'))
    return parts === null ? this.#refuse() : (BigInt(parts[1]) << sequenceBits) | BigInt(parts[2])
  }

  #refuse(): never {
    throw cliErrors.not_redis({ url: this.#connection.name, problem: 'unexpected XINFO reply' })
  }
}
