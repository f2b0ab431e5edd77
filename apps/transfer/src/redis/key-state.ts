/**
 * The state of a key in the target, as the ledger remembers it: a hash of the expiry and of a string's value or a
 * collection's revision. A stream's revision ignores its consumer groups, so their contents are hashed too.
 */

import { crc32c } from '@orbitkv/bytes'
import type { Clock } from '@orbitkv/runtime'
import { ServerError } from '../targets/resp.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import { StreamReader } from './stream-reads.ts'

export const absentState = 0
/** Set in the state of a key that has an expiry, and so may vanish by itself. */
export const expiringBit = 1
const presentBit = 2

export interface TargetKey {
  readonly state: number
  /** Unix time in milliseconds; negative for no expiry. */
  readonly expiresAt: number
  /** The state of a stream without its groups, as the ledger of release 0.8.0 has it. */
  readonly bareState?: number
}

export const absentKey: TargetKey = { state: absentState, expiresAt: -1 }

/** `expiresAt` is negative for a key without expiry. */
export function stateOf(value: Uint8Array, expiresAt: number): number {
  const hash = crc32c(expiresAt < 0 ? 0 : expiresAt % 2 ** 32, value, 0, value.length)
  return (hash << 2) | presentBit | (expiresAt < 0 ? 0 : expiringBit)
}

export async function readKey(target: RedisConnection, key: Uint8Array, clock: Clock): Promise<TargetKey> {
  const [type, expiry, revision] = await target.tryAll([
    ['TYPE', key],
    ['PEXPIRETIME', key],
    ['ORBIT.GETREV', key],
  ])
  const expiresAt = Number(expiry)
  if (type === 'none') return absentKey
  if (type === 'string') {
    const value = Array.isArray(revision) ? revision[1] : await target.try(['GET', key])
    return value instanceof Uint8Array ? { state: stateOf(value, expiresAt), expiresAt } : absentKey
  }
  // Only OrbitKV has revisions. On another server, all states of a collection look the same.
  const text = revision instanceof ServerError ? '' : String(revision)
  const bareState = stateOf(Buffer.from(text), expiresAt)
  if (type !== 'stream') return { state: bareState, expiresAt }
  const groups = await groupsHash(new StreamReader(target, key, clock))
  return { state: stateOf(Buffer.from(`${text} ${groups}`), expiresAt), expiresAt, bareState }
}

async function groupsHash(stream: StreamReader): Promise<number> {
  let hash = 0
  const add = (name: Uint8Array, numbers: string): void => {
    const bytes = Buffer.concat([name, Buffer.from(` ${numbers};`)])
    hash = crc32c(hash, bytes, 0, bytes.length)
  }
  try {
    for (const { name, lastId, entriesRead } of await stream.groups()) {
      add(name, `${lastId} ${entriesRead}`)
      for (const consumer of await stream.consumers(name)) add(consumer, '')
      for await (const page of stream.pendings(name))
        for (const { id, consumer, deliveries } of page) add(consumer, `${id} ${deliveries}`)
    }
  } catch (error) {
    // If the stream or a group has just been deleted, the hash of the rest matches no recorded state.
    if (!(error instanceof ReplyError) || !/^(NOGROUP|WRONGTYPE|ERR no such key)/.test(error.message)) throw error
  }
  return hash
}
