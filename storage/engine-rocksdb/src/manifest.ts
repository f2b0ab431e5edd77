/**
 * Writes a RocksDB MANIFEST that puts the given files in level 0, like RocksDB's own repair, which the binding lacks. A scan
 * merges level 0 by the sequence numbers in the entries, so only each file's number and size are needed.
 *
 * Also finds the damage in a MANIFEST that RocksDB must not be given.
 *
 * The format is that of RocksDB's db/version_edit.h, in the records of db/log_format.h.
 */

import { crc32c, encodeText } from '@orbitkv/bytes'

export interface DataFile {
  readonly kind: 'sst' | 'blob'
  readonly number: number
  readonly bytes: number
}

const tag = { comparator: 1, logNumber: 2, nextFileNumber: 3, lastSequence: 4, table: 103, blob: 400 } as const
const tableField = { end: 1, oldestBlob: 4, epoch: 13 } as const
const recordType = { whole: 1, first: 2, middle: 3, last: 4 } as const
/** Types of the records in a recycled write-ahead log. A MANIFEST has none. */
const recyclableTypes = new Set([5, 6, 7, 8, 11, 131])
const blockBytes = 32_768
const recordHeaderBytes = 7
/** A key ends with its type and sequence number. */
const keyTrailer = [1, 0, 0, 0, 0, 0, 0, 0]

export function encodeManifest(files: readonly DataFile[]): Uint8Array {
  const nextNumber = files.reduce((next, { number }) => Math.max(next, number + 1), 1000)
  const edit = [
    [tag.comparator, sized(encodeText('leveldb.BytewiseComparator'))],
    [tag.logNumber, varint(nextNumber), tag.nextFileNumber, varint(nextNumber + 1)],
    [tag.lastSequence, varint(Number.MAX_SAFE_INTEGER)],
  ].flat(2)
  const blobs = files.filter(({ kind }) => kind === 'blob').map(({ number }) => number)
  // RocksDB drops the blob files before the oldest that a table refers to.
  const oldestBlob = blobs.length === 0 ? [] : [tableField.oldestBlob, ...sized(varint(Math.min(...blobs)))]
  for (const { kind, number, bytes } of files) {
    const id = varint(number)
    if (kind === 'blob') edit.push(...varint(tag.blob), ...id, 1, ...varint(bytes), 0, 0, 0)
    else {
      const bounds = [...sized([0, ...keyTrailer]), ...sized([255, ...keyTrailer]), ...id, ...id]
      const fields = [...oldestBlob, tableField.epoch, ...sized(id), tableField.end]
      edit.push(tag.table, 0, ...id, ...varint(bytes), ...bounds, ...fields)
    }
  }
  return toRecords(Uint8Array.from(edit))
}

/** The offset of a record whose type is damaged into a recyclable one. RocksDB's reader loops forever on such a record. */
export function findRecyclableRecord(manifest: Buffer): number | undefined {
  for (let block = 0; block < manifest.length; block += blockBytes) {
    const end = Math.min(block + blockBytes, manifest.length)
    for (let at = block; at + recordHeaderBytes <= end; at += recordHeaderBytes + manifest.readUInt16LE(at + 4)) {
      if (recyclableTypes.has(manifest[at + 6]!)) return at
    }
  }
  return undefined
}

/** Splits one edit over the blocks of the file. */
function toRecords(edit: Uint8Array): Uint8Array {
  const payloadBytesMax = blockBytes - recordHeaderBytes
  const records: Buffer[] = []
  for (let start = 0; start < edit.length; start += payloadBytesMax) {
    const payload = edit.subarray(start, start + payloadBytesMax)
    const isLast = start + payload.length === edit.length
    const record = Buffer.concat([Buffer.alloc(recordHeaderBytes), payload])
    record.writeUInt16LE(payload.length, 4)
    if (start === 0) record[6] = isLast ? recordType.whole : recordType.first
    else record[6] = isLast ? recordType.last : recordType.middle
    const checksum = crc32c(0, record, 6, record.length)
    record.writeUInt32LE((((checksum >>> 15) | (checksum << 17)) + 0xa282ead8) >>> 0, 0)
    records.push(record)
  }
  return Buffer.concat(records)
}

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...varint(Math.floor(value / 128))]
}

function sized(bytes: Iterable<number>): number[] {
  const all = [...bytes]
  return [...varint(all.length), ...all]
}
