/**
 * The keys of actor records. Spec: docs/formats/actors-v4.md
 *
 *   u16 slot | type 00 | id 00 | suffix
 *
 * The keys of the indexes (of actors, of runs, and of timers by due time) do not start with a slot. A shard split therefore
 * copies them whole, and sweep.ts then removes the stale entries. An entry is valid only while its record exists.
 */

import { keyspaceTable } from '@orbitkv/engine'
import { slotOf } from '@orbitkv/routing'
import type { KeyspaceDescription } from '@orbitkv/store'
import type { ActorName } from '../protocol.ts'

const { directory, due, runIndex, ...bySlot } = keyspaceTable.actors
/** The keyspaces whose keys start with a slot. */
export const keyspaces = bySlot
/** The index of actors. It has the key `type 00 id` for every actor that has a stored state. */
export const directoryKeyspace = directory
/** The index of timers by due time. It has the key `u64 time | timer key` for every timer. */
export const dueKeyspace = due
/** The index of runs by status, type and age. */
export const runIndexKeyspace = runIndex

/**
 * The first byte of a timer key's suffix, for a reminder, a channel of messages to one receiver, an erasure or a run.
 */
export const reminderTag = 'r'
export const channelTag = 'm'
export const erasureTag = 'e'
export const runTag = 'w'
/** Starts the suffix of the receipt that records why an actor ended a connection. No digest has a space. */
export const dismissalTag = 'dismissed '

/** How many sequence numbers one batch (one revision) can assign. */
export const sequencesPerRevision = 1024
const slotBytes = 2
const u64Bytes = 8
/**
 * The suffix for the upper bound of a prefix range. It sorts after any byte of UTF-8 text and the first byte of any
 * stored number.
 */
const beyond = Buffer.of(0xff)

export function slotOfActor(id: string): number {
  const bytes = Buffer.from(id)
  return slotOf(bytes, 0, bytes.length)
}

export class ActorAddress implements ActorName {
  readonly type: string
  readonly id: string
  /** The key of its state, and the prefix of all its other keys. */
  readonly prefix: Buffer

  constructor({ type, id }: ActorName) {
    this.type = type
    this.id = id
    this.prefix = Buffer.from(`\0\0${type}\0${id}\0`)
    this.prefix.writeUInt16BE(slotOf(this.prefix, slotBytes + type.length + 1, this.prefix.length - 1))
  }

  static parse(key: Buffer): { address: ActorAddress; suffix: string } {
    const [type, id, ...rest] = key.toString('utf8', slotBytes).split('\0')
    return { address: new ActorAddress({ type, id }), suffix: rest.join('\0') }
  }

  get slot(): number {
    return this.prefix.readUInt16BE(0)
  }

  get directoryKey(): Buffer {
    return this.prefix.subarray(slotBytes, -1)
  }

  key(suffix: string, sequence?: number): Buffer {
    const parts = [this.prefix, Buffer.from(suffix)]
    return Buffer.concat(sequence === undefined ? parts : [...parts, u64(sequence)])
  }

  range(suffix = ''): { gte: Buffer; lt: Buffer } {
    return rangeOf(this.key(suffix))
  }
}

export function rangeOf(prefix: Buffer): { gte: Buffer; lt: Buffer } {
  return { gte: prefix, lt: Buffer.concat([prefix, beyond]) }
}

/** The part of a key suffix that identifies the other actor of a message: its sender or receiver. */
export function peerSuffix({ type, id }: ActorName): string {
  return `${type}\0${id}\0`
}

export function parsePeer(suffix: string): ActorName {
  const [type, id] = suffix.split('\0')
  return { type, id }
}

export function sequenceOf(key: Buffer): number {
  return Number(key.readBigUInt64BE(key.length - u64Bytes))
}

export function dueKeyOf(dueAt: number, timerKey: Buffer): Buffer {
  return Buffer.concat([u64(dueAt), timerKey])
}

export function parseDueKey(key: Buffer): { dueAt: number; timerKey: Buffer } {
  return { dueAt: Number(key.readBigUInt64BE(0)), timerKey: key.subarray(u64Bytes) }
}

export function runIndexKey(status: string, { type, id }: ActorName, startedAt: number, run: string): Buffer {
  return Buffer.from([status, type, String(Math.floor(startedAt)).padStart(15, '0'), id, run].join('\0'))
}

export function parseRunIndexKey(key: Buffer): { status: string; address: ActorAddress; id: string } {
  const [status, type, , actor, id] = key.toString().split('\0')
  return { status, address: new ActorAddress({ type, id: actor }), id }
}

export function describeKeyspace(keyspace: number): KeyspaceDescription {
  const typeStart = keyspace === directoryKeyspace ? 0 : slotBytes + (keyspace === dueKeyspace ? u64Bytes : 0)
  return {
    kind: 'actors',
    nameOf(key) {
      if (keyspace === runIndexKeyspace) {
        const [, type, , id = ''] = key.toString('latin1').split('\0')
        return [`actor:${type}:`, id]
      }
      const [type, id = ''] = key.toString('latin1', typeStart).split('\0')
      return [`actor:${type}:`, id]
    },
  }
}

function u64(value: number): Buffer {
  const bytes = Buffer.allocUnsafe(u64Bytes)
  bytes.writeBigUInt64BE(BigInt(value))
  return bytes
}
