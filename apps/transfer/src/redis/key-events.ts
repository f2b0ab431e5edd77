/**
 * Reports changed keys from Redis keyspace notifications, on a dedicated connection.
 *
 * The caller enables `notify-keyspace-events` on the source, and restores the previous setting. There are no
 * notifications for FLUSHALL, FLUSHDB or SWAPDB, or while disconnected. Events therefore only reduce the lag;
 * correctness depends on the final comparison.
 */

import type { Clock } from '@orbitkv/runtime'
import type { Reply } from '../targets/resp.ts'
import type { SourceAddress } from './address.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import { openConnection } from './source.ts'

const setting = 'notify-keyspace-events'

export interface KeyEventsOptions {
  readonly address: SourceAddress
  readonly clock: Clock
  readonly changed: (key: Uint8Array) => void
  readonly lost: () => void
}

export class KeyEvents {
  readonly #connection: RedisConnection
  #isClosing = false

  private constructor(connection: RedisConnection) {
    this.#connection = connection
  }

  /** Subscribes to the notifications. Every change made after this resolves is reported. */
  static async open({ address, clock, changed, lost }: KeyEventsOptions): Promise<KeyEvents> {
    const connection = await openConnection(address, clock)
    const events = new KeyEvents(connection)
    const prefixChars = `__keyspace@${address.database}__:`.length
    connection.client.onMessage = (message) => {
      const key = keyOf(message, prefixChars)
      if (key !== undefined) changed(key)
    }
    connection.client.onLost = () => {
      if (!events.#isClosing) lost()
    }
    await connection.list('PSUBSCRIBE', `__keyspace@${address.database}__:*`).catch(async (error: unknown) => {
      await events.close()
      throw error
    })
    return events
  }

  /** Resolves once every change that the source made before the call has been reported. */
  async fence(): Promise<void> {
    // Redis sends messages and replies in order, so all earlier notifications arrive before the reply to PING.
    await this.#connection.list('PING')
  }

  async close(): Promise<void> {
    this.#isClosing = true
    await this.#connection.close()
  }
}

/** Extracts the key from a notification, [`pmessage`, pattern, channel, event]. The channel name ends with the key. */
function keyOf(message: readonly Reply[], prefixChars: number): Uint8Array | undefined {
  const channel = message[2]
  return channel instanceof Uint8Array ? channel.subarray(prefixChars) : undefined
}

/** The current `notify-keyspace-events`; undefined if the source does not report it. */
export async function readSetting(source: RedisConnection): Promise<string | undefined> {
  try {
    const [, value] = await source.many('CONFIG', 'GET', setting)
    return value === undefined ? undefined : Buffer.from(value).toString('latin1')
  } catch (error) {
    // CONFIG fails on managed services that disable it, and for users without permission.
    if (error instanceof ReplyError) return undefined
    throw error
  }
}

/** Sets `notify-keyspace-events`. Returns false if the source refuses. */
export async function writeSetting(source: RedisConnection, value: string): Promise<boolean> {
  try {
    await source.call('CONFIG', 'SET', setting, value)
    return true
  } catch (error) {
    if (error instanceof ReplyError) return false
    throw error
  }
}

/** The setting with notifications for all keys. K publishes on the key's channel, and A selects all event types. */
export function withAllEvents(value: string): string {
  return value.includes('K') && value.includes('A') ? value : `${value}KA`
}
