/**
 * The interface that client commands use: a data directory opened in this process (folder.ts) or a running server
 * (server.ts). open-target.ts chooses between them.
 */

import type { Entry } from '../formats/mapping.ts'

export interface ScanRange {
  readonly prefix?: Uint8Array
  readonly gt?: Uint8Array
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly lte?: Uint8Array
  readonly reverse?: boolean
  readonly limit?: number
  /** If true, entries are returned with empty values. */
  readonly keysOnly?: boolean
  /** Include expiry times. */
  readonly withExpiry?: boolean
}

/** A typed keyspace that a target reads and writes instead of the raw keys. */
export interface TargetKeyspace {
  readonly name: string
  readonly keyCodec: string
}

export interface WriteReport {
  /** The number of entries that overwrote an existing value. */
  readonly replaced: number
}

export interface SiftedReport extends WriteReport {
  /** The entries that were not stored, each with the reason. */
  readonly refused?: ReadonlyMap<Entry, string>
}

export interface Target {
  /** The directory or address, for messages. */
  readonly label: string
  /** Undefined for the raw keys. */
  readonly keyspace?: TargetKeyspace | undefined
  /** The maximum value size; undefined if only the server knows it. */
  readonly valueBytesMax: number | undefined
  get(key: Uint8Array): Promise<Uint8Array | undefined>
  /** Whether any of the keys exists. */
  hasAny(keys: readonly Uint8Array[]): Promise<boolean>
  /** Resolves to the revision, or undefined if the target does not report one. */
  put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Promise<number | undefined>
  /** Resolves to whether each key existed. */
  delete(keys: readonly Uint8Array[]): Promise<boolean[]>
  /** Entries in key order, in pages of bounded count and bytes. */
  pages(range: ScanRange): AsyncIterable<readonly Entry[]>
  /** The number of keys that `pages` has skipped so far because they hold Redis collections. */
  readonly keysLeftOut: number
  /** The number of keys, obtained without a scan. */
  count(): Promise<number>
  /**
   * Stores all entries; resolves once they are acknowledged. Writes take effect in the order of the calls. An import's
   * progress record is stored only if the other entries and all writes in flight succeed.
   */
  write(entries: readonly Entry[]): Promise<WriteReport>
  /** For a target without `valueBytesMax`: stores one entry, or says that it is too large. No write may be in flight. */
  writeIfFits?(entry: Entry): Promise<WriteReport | { readonly problem: string }>
  /**
   * For a target with keyspaces: like `write`, but no write may be in flight, and a failure does not affect later calls. If it
   * throws because of an entry, it has stored nothing.
   */
  writeAlone?(entries: readonly Entry[]): Promise<SiftedReport>
  /** The most entries that one call of `writeAlone` should have. */
  readonly aloneEntriesMax?: number
  stats(): Promise<Readonly<Record<string, unknown>>>
  close(): Promise<void>
}

/** Page limits. A single entry may exceed the byte limit. */
export const pageEntriesMax = 1000
export const pageBytesMax = 1024 * 1024

/**
 * The prefix of OrbitKV's reserved keys in the default keyspace, which hold import progress. It starts with a zero byte
 * to avoid text keys. Scan and export skip these keys, unless their prefix asks for them.
 */
export const ownKeyPrefix: Uint8Array = Buffer.from('\0orbit\0')

export function isOwnKey(key: Uint8Array): boolean {
  return key.length >= ownKeyPrefix.length && ownKeyPrefix.every((byte, index) => key[index] === byte)
}

/** Whether a scan of the raw keys with this prefix skips the key. */
export function isHiddenKey(key: Uint8Array, prefix: Uint8Array | undefined): boolean {
  return isOwnKey(key) && (prefix === undefined || !isOwnKey(prefix))
}
