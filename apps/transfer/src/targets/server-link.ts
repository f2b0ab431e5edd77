/**
 * One connection to a server: commands that throw on error replies, key scans and value lookups.
 *
 * `orderedKeys` requires a server that scans in key order, as OrbitKV does within each shard. A SCAN cursor below the
 * shard count means the start of that shard. A scan therefore begins with the shard's number as its cursor, and ends
 * when the server returns another such cursor: the next shard's number, or 0 after the last shard.
 */

import { compareKeys, prefixEnd } from '@orbitkv/bytes'
import { slotCount } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { Keyed } from './merge.ts'
import { type Argument, answerError, type Credentials, type Reply, RespClient, ServerError } from './resp.ts'
import { isHiddenKey, ownKeyPrefix, type ScanRange } from './target.ts'

export const scanKeys = 1000
/** The number of values fetched per request. With the store's default limit, each is at most 1 MiB. */
export const valuesAtOnce = 64
const noBytes = new Uint8Array(0)
/** The reply of PTTL and PEXPIRETIME for a key that does not exist. */
const absent = -2

/** A key returned by SCAN, with its value. */
export interface Found extends Keyed {
  /** Undefined if the key does not hold a plain value. */
  readonly value: Uint8Array | undefined
  readonly expiresAt: number
}

/** The shard to scan, the total number of shards, and the number of keys per request. */
export interface ShardScan {
  readonly shard: number
  readonly shardCount: number
  readonly count: number
}

export class ServerLink {
  readonly url: string
  readonly #client: RespClient
  readonly #clock: Clock
  #hasExpireTime = true

  private constructor(client: RespClient, clock: Clock) {
    this.#client = client
    this.#clock = clock
    this.url = client.url
  }

  /** Connects and authenticates. Throws the errors of `RespClient.connect`. */
  static async connect(url: string, clock: Clock, credentials?: Credentials): Promise<ServerLink> {
    return new ServerLink(await RespClient.connect(url, clock, credentials), clock)
  }

  async call(...args: readonly Argument[]): Promise<Reply> {
    const reply = await this.#client.send(args)
    if (reply instanceof ServerError) throw answerError(this.url, reply.text)
    return reply
  }

  /**
   * Checks that the server answers and accepts the login. A NOPERM reply counts as success, since PING may be denied.
   */
  async ping(): Promise<void> {
    const reply = await this.#client.send(['PING'])
    if (reply instanceof ServerError && !reply.text.startsWith('NOPERM')) throw answerError(this.url, reply.text)
  }

  /** Like `call`, but returns undefined for an error reply. */
  async ask(...args: readonly Argument[]): Promise<Reply | undefined> {
    const reply = await this.#client.send(args)
    return reply instanceof ServerError ? undefined : reply
  }

  close(): Promise<void> {
    return this.#client.close()
  }

  /** Yields the keys of one shard that are within `range`, in key order. */
  async *orderedKeys(range: ScanRange, part: ShardScan): AsyncGenerator<readonly Keyed[]> {
    const inRange = rangeTest(range)
    let last: Uint8Array | undefined
    for await (const keys of this.scan(range.prefix, part)) {
      const page: Keyed[] = []
      for (const key of keys) {
        // A server that has evicted the cursor restarts from the first key, so skip repeats.
        if (last !== undefined && compareKeys(key, last) <= 0) continue
        last = key
        const position = inRange(key)
        if (position > 0) {
          yield page
          return
        }
        if (position === 0) page.push({ key })
      }
      yield page
    }
  }

  /** The number of the shard that SCAN visits after this one, or 0 after the last. It lists no keys. */
  async shardAfter(shard: number, prefix: Uint8Array = noBytes): Promise<number> {
    // The user may be allowed to scan only below the prefix.
    const unused = Buffer.concat([prefix, ownKeyPrefix, Buffer.from('none')])
    let cursor = String(shard)
    do cursor = (await this.#scanPage(cursor, unused, scanKeys)).cursor
    while (Number(cursor) >= slotCount)
    return Number(cursor)
  }

  async *scan(
    prefix: Uint8Array | undefined,
    { shard, shardCount, count }: ShardScan,
  ): AsyncGenerator<readonly Uint8Array[]> {
    let cursor = String(shard)
    do {
      const page = await this.#scanPage(cursor, prefix, count)
      cursor = page.cursor
      yield page.keys.filter((key) => !isHiddenKey(key, prefix))
    } while (Number(cursor) >= shardCount)
  }

  async #scanPage(
    cursor: string,
    prefix: Uint8Array | undefined,
    count: number,
  ): Promise<{ cursor: string; keys: Uint8Array[] }> {
    const pattern = prefix === undefined ? [] : ['MATCH', globOfPrefix(prefix)]
    const reply = await this.call('SCAN', cursor, ...pattern, 'COUNT', String(count))
    const [next, keys] = Array.isArray(reply) ? (reply as readonly Reply[]) : []
    if (!(next instanceof Uint8Array) || !Array.isArray(keys)) throw this.notRedis('SCAN answered in another form')
    return { cursor: Buffer.from(next).toString('latin1'), keys: keys.map((key: Reply) => this.bytes(key)) }
  }

  /**
   * Fetches the values of keys in pages of `valuesAtOnce`, up to `range.limit` plain values. It omits the keys that have
   * expired or been deleted since they were listed.
   */
  async *found(keys: AsyncIterable<readonly Keyed[]>, range: ScanRange): AsyncGenerator<readonly Found[]> {
    let left = range.limit ?? Number.POSITIVE_INFINITY
    for await (const page of keys) {
      for (let start = 0; start < page.length && left > 0; ) {
        const wanted = page.slice(start, start + Math.min(valuesAtOnce, left))
        const found = await this.#find(wanted, range)
        start += wanted.length
        left -= found.filter(({ value }) => value !== undefined).length
        yield found
      }
      if (left <= 0) return
    }
  }

  async #find(listed: readonly Keyed[], range: ScanRange): Promise<Found[]> {
    const keys = listed.map(({ key }) => key)
    if (range.keysOnly === true) return keys.map((key) => ({ key, value: noBytes, expiresAt: 0 }))
    const [values, expiries] = await Promise.all([
      this.call('MGET', ...keys),
      range.withExpiry === true ? this.#expiries(keys) : undefined,
    ])
    if (!Array.isArray(values)) throw this.notRedis('MGET answered in another form')
    const found = await Promise.all(
      keys.map(async (key, index) => {
        const value = this.bytesOrNone(values[index] as Reply)
        const expiresAt = expiries?.[index] ?? 0
        const isGone = expiresAt === absent || (value === undefined && (await this.ask('EXISTS', key)) === 0)
        return isGone ? [] : [{ key, value, expiresAt: Math.max(expiresAt, 0) }]
      }),
    )
    return found.flat()
  }

  /** The expiry of each key in Unix milliseconds, -1 for none, or `absent`. */
  async #expiries(keys: readonly Uint8Array[]): Promise<number[]> {
    if (this.#hasExpireTime) {
      const times = await this.#client.sendAll(keys.map((key) => ['PEXPIRETIME', key]))
      if (times.every((time) => typeof time === 'number')) return [...times]
      // The server is older than Redis 7.0, or the user may not run the command.
      this.#hasExpireTime = false
    }
    const now = this.#clock.now()
    const replies = await Promise.all(keys.map((key) => this.call('PTTL', key)))
    return replies.map((reply) => this.number(reply)).map((ttlMs) => (ttlMs < 0 ? ttlMs : now + ttlMs))
  }

  // ---- reply type checks

  bytes(reply: Reply): Uint8Array {
    if (reply instanceof Uint8Array) return reply
    throw this.notRedis('a value was expected')
  }

  bytesOrNone(reply: Reply): Uint8Array | undefined {
    return reply === null ? undefined : this.bytes(reply)
  }

  text(reply: Reply): string {
    return typeof reply === 'string' ? reply : Buffer.from(this.bytes(reply)).toString('utf8')
  }

  number(reply: Reply): number {
    if (typeof reply === 'number') return reply
    throw this.notRedis('a number was expected')
  }

  notRedis(problem: string): Error {
    return cliErrors.not_redis({ url: this.url, problem })
  }
}

/** Returns a comparator: negative for a key before the range, 0 inside it, positive after it. */
export function rangeTest({ prefix, gt, gte, lt, lte }: ScanRange): (key: Uint8Array) => number {
  const end = prefix === undefined ? undefined : prefixEnd(prefix)
  return (key) => {
    if (prefix !== undefined && compareKeys(key, prefix) < 0) return -1
    if (gt !== undefined && compareKeys(key, gt) <= 0) return -1
    if (gte !== undefined && compareKeys(key, gte) < 0) return -1
    if (end !== undefined && compareKeys(key, end) >= 0) return 1
    if (lt !== undefined && compareKeys(key, lt) >= 0) return 1
    if (lte !== undefined && compareKeys(key, lte) > 0) return 1
    return 0
  }
}

/** The glob pattern that matches every key starting with `prefix`. */
export function globOfPrefix(prefix: Uint8Array): Uint8Array {
  const special = Buffer.from('*?[]^-\\')
  const pattern: number[] = []
  for (const byte of prefix) {
    if (special.includes(byte)) pattern.push(0x5c)
    pattern.push(byte)
  }
  pattern.push(0x2a)
  return Uint8Array.from(pattern)
}
