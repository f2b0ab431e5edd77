/** Reads batches outside an open store: from shipped bytes, or from a log segment that is being restored. */

import { type CommittedBatch, engineErrors, type RecordView } from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'
import { readWhole } from '../recovery/find-segment-manifest.ts'
import { segmentHeaderBytes } from '../segments/format.ts'
import { LogRecord } from '../segments/record.ts'
import { forEachRecord, newBatchHead, readBatchHead } from '../segments/scan.ts'
import { decodeHeader } from '../segments/segment.ts'
import { shippedPrefixBytes } from './shipping.ts'

/** Decodes the batches that `LogReplication.read` returned, stopping at the first invalid one. */
export function decodeShipped(shipped: Uint8Array): Generator<CommittedBatch> {
  const bytes = shipped.byteOffset % 4 === 0 ? shipped : new Uint8Array(shipped)
  const [, seed] = new Uint32Array(bytes.buffer, bytes.byteOffset, 2)
  return decode(bytes, seed, shippedPrefixBytes, bytes.length)
}

/** Decodes the batches of a log segment file, stopping at the first invalid one. */
export function decodeSegment(disk: Disk, path: string): Generator<CommittedBatch> {
  const { bytes, size } = readWhole(disk, path)
  return decodeSegmentBytes(path, bytes, size)
}

/** Like `decodeSegment`, for a file that is in memory at an offset that is a multiple of 4. */
export function decodeSegmentBytes(path: string, bytes: Uint8Array, size: number): Generator<CommittedBatch> {
  const header = decodeHeader(path, bytes, size)
  if ('problem' in header) throw engineErrors.corrupt({ file: path, offset: 0, problem: header.problem })
  return decode(bytes, header.seed, segmentHeaderBytes, size)
}

function* decode(bytes: Uint8Array, seed: number, start: number, end: number): Generator<CommittedBatch> {
  const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2)
  const head = newBatchHead()
  const cursor = new LogRecord()
  for (let offset = start; readBatchHead(bytes, words, seed, offset, end, head); offset += head.batchBytes) {
    const records: RecordView[] = []
    forEachRecord(bytes, words, head, cursor, (record) => {
      records.push(new LogRecord().moveTo(bytes, words, record.start))
    })
    yield { position: head.position, revision: head.revision, time: head.time, epoch: head.epoch, records }
  }
}
