/**
 * The interface of a JavaScript contestant. Each is used as its authors recommend; child.ts runs and times it.
 *
 * A read returns the sum of the value's first and last bytes, which forces access to the value and provides a checksum. An
 * operation that returns a promise is awaited before the next begins.
 */

import type { Workload } from '../data/workload.ts'

/** Unsynced commits have reached the operating system. Synced commits have reached the disk. */
export type SyncMode = 'unsynced' | 'synced'

export interface Contestant {
  /** How it is opened and used, for the report. */
  readonly settings: string
  open(folder: string, mode: SyncMode): Promise<void>
  close(): Promise<void>
  /** Commits the keys at insertion indexes `from` to `to` in one batch. */
  insert(from: number, to: number, version: number): void | Promise<void>
  /** Counts the records by scanning all keys and values. */
  count(): number | Promise<number>
  /** Reads a copy of the value. */
  get(key: Buffer): number
  /** Reads without copying, if supported. */
  view?(key: Buffer): number
  getText?(key: string): number
  has?(key: Buffer): number
  /** Commits one record. */
  put(key: Buffer, value: Buffer): void | Promise<void>
  /** The last byte of the first key at or after this one, found through a range. */
  seek?(key: Buffer): number | Promise<number>
  /** Scans keys and values from a start key, and returns their checksum. */
  scan?(key: Buffer, limit: number): number | Promise<number>
  /** Runs a full compaction. Returns false if unsupported. */
  compact?(): Promise<boolean>
  /** The memory used by the index, if known. */
  indexBytes?(): number
}

export type MakeContestant = (workload: Workload) => Contestant

/** The checksum of a read. */
export function ends(value: Uint8Array | undefined): number {
  if (value === undefined) throw new Error('a key was not found')
  return value[0] + value[value.length - 1]
}

/** The checksum of a scanned entry. */
export function entrySum(key: Uint8Array, value: Uint8Array): number {
  return key[key.length - 1] + value[0] + value[value.length - 1]
}
