/** The reply to a packed body: for each operation in order, a u8 tag and the fields of that tag. */

import { decodeText } from '@orbitkv/bytes/portable'
import { ByteReader, type ByteWriter, decodeJson } from './bytes.ts'
import { readErrors } from './malformed.ts'
import * as tags from './tags.ts'

export interface PackedEntry {
  readonly value: Uint8Array
  readonly revision: number
  /** 0 for never. */
  readonly expiresAt: number
}

/** The result of an atomic write or an increment. */
export interface PackedOutcome {
  /** After a failed condition, the revision of the key that it tested. */
  readonly revision: number
  readonly deleted: number
  /** The index of the condition that failed, or -1. An increment that was refused has 0. */
  readonly failedCondition: number
  /** Nothing was written, because a record does not have the revision that its indexing replaces. */
  readonly isStale?: boolean | undefined
  /** A transaction has lost a key of this merge or increment, so its caller should give way. */
  readonly isContested?: boolean | undefined
  /** The record that an increment or a stale write has found. It is null for none, and undefined if it was left out. */
  readonly found?: Pick<PackedEntry, 'value' | 'revision'> | null | undefined
}

/** It has only the members that apply. */
export interface PackedPageEntry {
  key: Uint8Array
  value: Uint8Array
  revision: number
  expiresAt?: number
  /** The type of a Redis collection. */
  collection?: string
  /** In an index, where the record's key starts in `key`. */
  keyOffset?: number
}

export interface PackedPage {
  readonly entries: readonly PackedPageEntry[]
  readonly cursor: string | undefined
}

/** The result of a get or scan that has taken a snapshot. */
export interface PackedSnapshotRead<Result = PackedEntry | undefined | PackedPage> {
  readonly snapshot: string
  readonly result: Result
}

/** Of a get, its entry or undefined; of a put, the revision; of a delete, whether the key existed; of a count, the number. */
export type PackedResult =
  | PackedEntry
  | undefined
  | number
  | boolean
  | PackedOutcome
  | PackedPage
  | PackedSnapshotRead
  | { readonly error: unknown }

export function writeResult(writer: ByteWriter, result: PackedResult): void {
  if (result === undefined) writer.u8(tags.absent)
  else if (typeof result === 'number') {
    writer.u8(tags.written)
    writer.u64(result)
  } else if (typeof result === 'boolean') {
    writer.u8(tags.deleted)
    writer.u8(Number(result))
  } else if ('value' in result) {
    writer.u8(tags.entry)
    writeEntry(writer, result)
  } else if ('error' in result) {
    writer.u8(tags.error)
    writer.blob(JSON.stringify(result.error))
  } else if ('entries' in result) writePage(writer, result)
  else if ('snapshot' in result) {
    writer.u8(tags.snapshot)
    writer.blob(result.snapshot)
    writeResult(writer, result.result)
  } else writeOutcome(writer, result)
}

function writeEntry(writer: ByteWriter, { revision, expiresAt = 0, value }: Omit<PackedPageEntry, 'key'>): void {
  writer.u64(revision)
  writer.u64(expiresAt)
  writer.blob(value)
}

function writePage(writer: ByteWriter, { entries, cursor = '' }: PackedPage): void {
  writer.u8(tags.page)
  writer.blob(cursor)
  writer.u32(entries.length)
  for (const entry of entries) {
    writer.blob(entry.key)
    writer.u32(entry.keyOffset ?? 0)
    writer.u8(entry.collection === undefined ? 0 : 1)
    if (entry.collection !== undefined) writer.blob(entry.collection)
    writeEntry(writer, entry)
  }
}

function writeOutcome(writer: ByteWriter, outcome: PackedOutcome): void {
  const { found } = outcome
  writer.u8(tags.outcome)
  writer.u8((outcome.isStale ? 1 : 0) | (outcome.isContested ? 2 : 0) | (found === null ? 4 : 0) | (found ? 8 : 0))
  writer.u64(outcome.revision)
  writer.u32(outcome.deleted)
  writer.u32(outcome.failedCondition + 1)
  if (!found) return
  writer.u64(found.revision)
  writer.blob(found.value)
}

/** Keys and values are views of the body, unless `keep` replaces them. The values in a page of an index always are. */
export function readResults(body: Uint8Array, keep: (view: Uint8Array) => Uint8Array = (view) => view): PackedResult[] {
  const reader = new ByteReader(body)

  function readResult(): PackedResult {
    switch (reader.u8()) {
      case tags.absent:
        return undefined
      case tags.entry:
        return { revision: reader.u64(), expiresAt: reader.u64(), value: keep(reader.blob()) }
      case tags.written:
        return reader.u64()
      case tags.deleted:
        return reader.u8() !== 0
      case tags.error:
        return { error: decodeJson(reader.blob()) }
      case tags.outcome:
        return readOutcome(reader.u8())
      case tags.page:
        return readPage()
      case tags.snapshot:
        return { snapshot: decodeText(reader.blob()), result: readResult() as PackedSnapshotRead['result'] }
      default:
        throw readErrors.malformed({ problem: 'unknown result' })
    }
  }

  function readOutcome(set: number): PackedOutcome {
    return {
      isStale: (set & 1) !== 0,
      isContested: (set & 2) !== 0,
      revision: reader.u64(),
      deleted: reader.u32(),
      failedCondition: reader.u32() - 1,
      found: set & 8 ? { revision: reader.u64(), value: keep(reader.blob()) } : set & 4 ? null : undefined,
    }
  }

  function readPage(): PackedPage {
    const cursor = decodeText(reader.blob()) || undefined
    const entries: PackedPageEntry[] = []
    for (let count = reader.u32(); count > 0; count--) {
      const key = keep(reader.blob())
      const keyOffset = reader.u32()
      const type = reader.u8() && decodeText(reader.blob())
      const revision = reader.u64()
      const expiresAt = reader.u64()
      const value = reader.blob()
      const entry: PackedPageEntry = { key, value: keyOffset ? value : keep(value), revision }
      if (expiresAt) entry.expiresAt = expiresAt
      if (type) entry.collection = type
      if (keyOffset) entry.keyOffset = keyOffset
      entries.push(entry)
    }
    return { entries, cursor }
  }

  const results: PackedResult[] = []
  while (!reader.isAtEnd) results.push(readResult())
  return results
}
