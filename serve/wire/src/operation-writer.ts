/**
 * Encodes a packed operation. Each field after the value is present only with its flag or kind.
 *
 *   u8 kind | u8 index | u8 flags | blob key | blob value (put, increment) | u64 ttl | u64 lease | u64 ifRevision
 *   | blob keyspace, blob keyCodec | u64 at | blob idempotencyKey | indexing | write | scan
 */

import type { ByteWriter } from './bytes.ts'
import * as flags from './flags.ts'
import {
  boundNames,
  intents,
  kinds,
  type PackedIndexing,
  type PackedOperation,
  type PackedScan,
  type PackedWrite,
} from './packed.ts'

type Bytes = Uint8Array | string

export function writeOperation(writer: ByteWriter, index: number, operation: PackedOperation<Bytes>): void {
  const { op, key, value = '', ttl, lease, ifRevision, keyspace, at, idempotencyKey, indexed, write, scan } = operation
  writer.u8(kinds.indexOf(op) + 1)
  writer.u8(index)
  writer.u8(
    (operation.keysOnly ? flags.keysOnly : 0) |
      (ttl === undefined ? 0 : flags.ttl) |
      (lease === undefined ? 0 : flags.lease) |
      (ifRevision === undefined ? 0 : flags.ifRevision) |
      (keyspace ? flags.keyspace : 0) |
      (at === undefined ? 0 : flags.at) |
      (operation.takesSnapshot ? flags.takesSnapshot : 0) |
      (indexed ? flags.indexed : 0) |
      (operation.keepExpiry ? flags.keepExpiry : 0) |
      (idempotencyKey ? flags.idempotencyKey : 0),
  )
  writer.blob(key)
  if (op === 'put' || op === 'increment') writer.blob(value)
  if (ttl !== undefined) writer.u64(ttl)
  if (lease !== undefined) writer.u64(lease)
  if (ifRevision !== undefined) writer.u64(ifRevision)
  if (keyspace) {
    writer.blob(keyspace.name)
    writer.blob(keyspace.keyCodec ?? '')
  }
  if (at !== undefined) writer.u64(at)
  if (idempotencyKey) writer.blob(idempotencyKey)
  if (indexed) writeIndexing(writer, indexed)
  if (write) writeParts(writer, write)
  if (scan) writeScan(writer, scan)
}

/** u64 replaces | u32 count | each: blob name, u64 version, u8 flags, and the keys before and after, each as u32 count and blobs */
function writeIndexing(writer: ByteWriter, { replaces, updates }: PackedIndexing): void {
  writer.u64(replaces)
  writer.u32(updates.length)
  for (const { name, version, unique, multiEntry, before, after } of updates) {
    writer.blob(name)
    writer.u64(version)
    writer.u8((unique ? 1 : 0) | (multiEntry ? 2 : 0))
    writeBlobs(writer, before)
    writeBlobs(writer, after)
  }
}

/** u8 intent | u32 count, blobs: after | u32 count, conditions | u32 count, operations */
function writeParts(writer: ByteWriter, { intent, after = [], conditions, operations }: PackedWrite<Bytes>): void {
  writer.u8(intents.indexOf(intent) + 1)
  writeBlobs(writer, after)
  for (const parts of [conditions, operations]) {
    writer.u32(parts.length)
    for (const part of parts) writeOperation(writer, 0, part)
  }
}

/** u8 flags | u32 limit | blob cursor | blob index, u64 version (by flag) | each bound: u8 1 and a blob, or u8 0 */
function writeScan(writer: ByteWriter, scan: PackedScan<Bytes>): void {
  const { index } = scan
  writer.u8((scan.reverse ? 1 : 0) | (index ? 2 : 0) | (index?.isPartial ? 4 : 0))
  writer.u32(scan.limit)
  writer.blob(scan.cursor ?? '')
  if (index) {
    writer.blob(index.name)
    writer.u64(index.version)
  }
  for (const name of boundNames) {
    const bound = scan[name]
    writer.u8(bound === undefined ? 0 : 1)
    if (bound !== undefined) writer.blob(bound)
  }
}

function writeBlobs(writer: ByteWriter, blobs: readonly Bytes[]): void {
  writer.u32(blobs.length)
  for (const blob of blobs) writer.blob(blob)
}
