/**
 * The keys of the table. Spec: docs/formats/table-v1.md
 *
 * In memory a user's key is an `id`: its bytes as a Latin-1 string, which compares in the same order.
 */

import { copyBytes } from '@orbitkv/bytes'
import { type TableRange, tableKeyBytesMax } from '@orbitkv/engine'

/** The first byte of a table key. */
export const section = { meta: 1, segment: 2, undo: 3, deleted: 4, live: 5 } as const
export type KeySection = typeof section.live | typeof section.deleted

/** The size of the section and keyspace. */
export const keyPrefixBytes = 5
/** The size of the section, revision, kind and keyspace. */
export const undoPrefixBytes = 14
export const undoKind = { version: 0, tombstone: 1 } as const

/** Ids from `start` up to but excluding `end`; without `end`, to the end of the keyspace. */
export interface IdRange {
  readonly start: string
  readonly end: string | undefined
}

/** Holds the key that `setKey` or `setUndoKey` built last. */
export const scratchKey: Buffer = Buffer.alloc(tableKeyBytesMax)
const scratchView = new DataView(scratchKey.buffer)

/** Returns the length of the key. */
export function setKey(first: KeySection, keyspace: number, key: Uint8Array, start: number, end: number): number {
  scratchKey[0] = first
  scratchView.setUint32(1, keyspace)
  copyBytes(scratchKey, keyPrefixBytes, key, start, end)
  return keyPrefixBytes + end - start
}

interface KeyOwner {
  readonly keyspace: number
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly valueStart: number
}

export function setKeyOf(first: KeySection, { keyspace, bytes, keyStart, valueStart }: KeyOwner): number {
  return setKey(first, keyspace, bytes, keyStart, valueStart)
}

export function setUndoKey(revision: number, kind: number, owner: KeyOwner): number {
  const { keyspace, bytes, keyStart, valueStart } = owner
  writeUndoRevision(scratchKey, revision)
  scratchKey[9] = kind
  scratchView.setUint32(10, keyspace)
  copyBytes(scratchKey, undoPrefixBytes, bytes, keyStart, valueStart)
  return undoPrefixBytes + valueStart - keyStart
}

/** Sorts before every undo key of a revision. */
export function undoStart(revision: number): Buffer {
  return writeUndoRevision(Buffer.alloc(9), revision)
}

export function parseUndoKey(key: Buffer): { revision: number; kind: number; keyspace: number } {
  return { revision: undoRevisionOf(key), kind: key[9], keyspace: key.readUInt32BE(10) }
}

export function undoRevisionOf(key: Buffer): number {
  return key.readUInt32BE(1) * 2 ** 32 + key.readUInt32BE(5)
}

function writeUndoRevision(key: Buffer, revision: number): Buffer {
  key[0] = section.undo
  key.writeUInt32BE(Math.floor(revision / 2 ** 32), 1)
  key.writeUInt32BE(revision >>> 0, 5)
  return key
}

const idBytes = Buffer.alloc(tableKeyBytesMax)

export function idOf(key: Uint8Array, start: number, end: number): string {
  if (end - start > idBytes.length) return Buffer.from(key.subarray(start, end)).toString('latin1')
  copyBytes(idBytes, 0, key, start, end)
  return idBytes.toString('latin1', 0, end - start)
}

export function tableRange(
  first: KeySection,
  keyspace: number,
  ids: IdRange,
  reverse: boolean,
  entries: number,
): TableRange {
  const keyOf = (space: number, id: string): Buffer => {
    // No stored key is this long, so truncating a longer bound does not change the result.
    const key = Buffer.allocUnsafe(Math.min(keyPrefixBytes + id.length, tableKeyBytesMax))
    // Incrementing the last keyspace carries into the section byte.
    key.writeUIntBE(first * 2 ** 32 + space, 0, keyPrefixBytes)
    key.write(id, keyPrefixBytes, 'latin1')
    return key
  }
  const end = ids.end === undefined ? keyOf(keyspace + 1, '') : keyOf(keyspace, ids.end)
  return { start: keyOf(keyspace, ids.start), end, reverse, entries }
}
