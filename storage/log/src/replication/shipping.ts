/**
 * Log shipping. Batches are sent exactly as stored in the sender's segment, preceded by that segment's checksum seed. The
 * receiver verifies them, copies them and checksums them with its own seed. No record is re-encoded. Spec:
 * docs/formats/replica-v1.md
 */

import { assert, messageOf } from '@orbitkv/base'
import {
  type Batch,
  Change,
  type EncodedBatches,
  type Engine,
  type EpochStart,
  engineErrors,
  type Fault,
  type FilesHold,
  type LogReplication,
  type LogSnapshot,
  type QuotaShare,
  reserveAllows,
  reserveUseOf,
} from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'
import type { BatchLog } from '../batch-log.ts'
import type { Log } from '../log.ts'
import { NewestBatch, RecordSpans } from '../newest-batch.ts'
import { requireBatch } from '../segments/pages.ts'
import { LogRecord } from '../segments/record.ts'
import { type BatchHead, forEachRecord, loadBatchHead, newBatchHead, readBatchHead } from '../segments/scan.ts'
import type { Segment } from '../segments/segment.ts'
import { updateCommitMark } from './commit-mark.ts'
import { epochChange, readEpochs } from './epochs.ts'
import { exportSnapshot } from './snapshot.ts'

/** `OBs1` in stream order, followed by the seed. */
const magic = 0x3173424f
export const shippedPrefixBytes = 8

export interface ShippingOptions {
  readonly disk: Disk
  readonly log: Log
  readonly batches: BatchLog
  readonly engine: Pick<Engine, 'append' | 'range' | 'appendedPosition' | 'appendedRevision' | 'appendedTime'> & {
    readonly publishedPosition: number
    holdFiles(): Promise<FilesHold>
    assertWritable(): void
    /** Records damage and returns the error to throw. */
    reportDamage(fault: Fault): Error
  }
  readonly onSealed: (bytes: number) => void
}

export class Shipping implements LogReplication {
  readonly #options: ShippingOptions
  readonly #record = new LogRecord()
  readonly #spans = new RecordSpans()
  #markedPosition = 0

  constructor(options: ShippingOptions) {
    this.#options = options
  }

  get durablePosition(): number {
    return this.#options.batches.durablePosition
  }

  get isDiskFull(): boolean {
    return this.#options.log.space.isDiskFull
  }

  epochs(): readonly EpochStart[] {
    return readEpochs(this.#options.engine)
  }

  startEpoch(epoch: number, first?: Pick<Batch, 'changes' | 'revision' | 'time'>): number {
    const { engine, batches } = this.#options
    assert(Number.isSafeInteger(epoch), 'an epoch is an integer')
    if (epoch <= batches.epoch) throw engineErrors.stale_epoch({ epoch, current: batches.epoch })
    const { changes = [], revision = engine.appendedRevision, time = engine.appendedTime } = first ?? {}
    const start = epochChange({ epoch, start: engine.appendedPosition + 1 })
    return engine.append({ changes: [start, ...changes], revision, time, epoch })
  }

  read(after: number, bytesMax: number, into?: Uint8Array): EncodedBatches | undefined {
    const { engine, batches, log } = this.#options
    engine.assertWritable()
    if (after >= engine.appendedPosition) return undefined
    const oldest = log.contents.base.position
    if (after < oldest) throw engineErrors.compacted({ what: 'position', asked: after, oldest })
    batches.seal()
    const [first] = batches.walk(after)
    assert(first !== undefined, 'a position below the head is followed by a batch')
    const { segment, head } = first
    const start = head.offset
    let end = start
    let last = after
    while (end < segment.end && (end === start || shippedPrefixBytes + end - start < bytesMax)) {
      requireBatch(segment, end)
      if (!this.#loadHead(segment, end, last + 1, head))
        throw engine.reportDamage({ file: segment.file.path, offset: end, problem: 'batch checksum mismatch' })
      if (end > start && shippedPrefixBytes + end + head.batchBytes - start > bytesMax) break
      end += head.batchBytes
      last++
    }
    return { bytes: shippedBytes(segment.seed, segment.bytes.subarray(start, end), into), last }
  }

  append(received: Uint8Array): number {
    const { engine, batches, onSealed } = this.#options
    engine.assertWritable()
    const bytes = received.byteOffset % 4 === 0 ? received : new Uint8Array(received)
    const { heads, mayUseReserve } = this.#verify(bytes)
    const segment = batches.reserve(bytes.length - shippedPrefixBytes, mayUseReserve)
    segment.bytes.set(bytes.subarray(shippedPrefixBytes), segment.end)
    let recordCount = 0
    for (const head of heads) {
      this.#reseal(segment, head)
      batches.adopt(segment, head, false)
      recordCount += head.recordCount
    }
    onSealed(bytes.length - shippedPrefixBytes)
    return recordCount
  }

  changesIn(received: Uint8Array): Change[] {
    const bytes = received.byteOffset % 4 === 0 ? received : new Uint8Array(received)
    const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2)
    const changes: Change[] = []
    const head = newBatchHead()
    for (let offset = shippedPrefixBytes; offset < bytes.length; offset += head.batchBytes) {
      if (!readBatchHead(bytes, words, words[1], offset, bytes.length, head)) break
      forEachRecord(bytes, words, head, this.#record, ({ kind, keyspace, keyStart, valueStart, valueBytes }) => {
        const change = new Change()
        change.kind = kind
        change.keyspace = keyspace
        change.key = change.value = bytes
        change.keyStart = keyStart
        change.keyEnd = change.valueStart = valueStart
        change.valueEnd = valueStart + valueBytes
        changes.push(change)
      })
    }
    return changes
  }

  shareQuota(share: QuotaShare): void {
    this.#options.log.space.quotaShare = share
  }

  markCommitted(): void {
    const { disk, log, engine } = this.#options
    const position = Math.min(engine.publishedPosition, this.durablePosition)
    if (position === this.#markedPosition) return
    this.#markedPosition = position
    updateCommitMark(disk, log.directory, position)
  }

  async exportSnapshot(): Promise<LogSnapshot> {
    const { disk, engine } = this.#options
    return exportSnapshot(disk, await engine.holdFiles(), (fault) => engine.reportDamage(fault))
  }

  /**
   * Loads the header of a batch to send, and returns false if the batch is damaged. A synced batch is verified here, so
   * that damage is attributed to the replica that has it. An unsynced batch was checksummed moments ago and is not
   * verified. If the receiver rejects it, it is verified on a later read.
   */
  #loadHead({ bytes, words, seed, end }: Segment, offset: number, position: number, head: BatchHead): boolean {
    if (position > this.durablePosition) loadBatchHead(words, offset, head)
    else if (!readBatchHead(bytes, words, seed, offset, end, head)) return false
    return head.position === position && head.batchBytes > 0 && offset + head.batchBytes <= end
  }

  /** Checks that the bytes are intact batches that continue this log. */
  #verify(bytes: Uint8Array): { heads: BatchHead[]; mayUseReserve: boolean } {
    const { engine, batches } = this.#options
    const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2)
    if (bytes.length <= shippedPrefixBytes || words[0] !== magic) throw badBatch('unknown format')
    const { appendedPosition: position, appendedRevision: revision } = engine
    let previous = { position, revision, epoch: batches.epoch }
    const heads: BatchHead[] = []
    let uses = 0
    const visit = (record: LogRecord): void => {
      uses |= reserveUseOf(record.keyspace, record.isPut)
    }
    for (let offset = shippedPrefixBytes; offset < bytes.length; ) {
      const head = newBatchHead()
      if (!readBatchHead(bytes, words, words[1], offset, bytes.length, head)) {
        throw badBatch(`truncated or damaged at byte ${offset}`)
      }
      if (head.position !== previous.position + 1) {
        throw badBatch(`position ${head.position} does not follow ${previous.position}`)
      }
      if (head.epoch < previous.epoch) throw engineErrors.stale_epoch({ epoch: head.epoch, current: previous.epoch })
      if (head.revision < previous.revision) throw badBatch(`the revision decreases at position ${head.position}`)
      try {
        forEachRecord(bytes, words, head, this.#record, visit)
      } catch (error) {
        throw badBatch(messageOf(error))
      }
      heads.push(head)
      previous = head
      offset += head.batchBytes
    }
    return { heads, mayUseReserve: reserveAllows(uses) }
  }

  /** Rewrites the batch that was just copied into the segment, with this log's own durable watermark and checksums. */
  #reseal(segment: Segment, head: BatchHead): void {
    const batch = new NewestBatch(segment, false, this.#spans)
    head.offset = batch.start
    forEachRecord(segment.bytes, segment.words, head, this.#record, ({ start, valueStart, valueBytes }) => {
      batch.add(start, valueStart + valueBytes)
    })
    batch.writeHead(head, this.#options.log.durable)
    batch.noteEnd(head.offset + head.batchBytes)
    batch.seal()
  }
}

/** Encodes batches for shipping: the magic number, their segment's checksum seed, and a copy of their bytes. */
export function shippedBytes(seed: number, batches: Uint8Array, into?: Uint8Array): Uint8Array {
  const length = shippedPrefixBytes + batches.length
  const { buffer, byteOffset } = into !== undefined && into.length >= length ? into : Buffer.allocUnsafeSlow(length)
  const bytes = new Uint8Array(buffer, byteOffset, length)
  const prefix = new DataView(buffer, byteOffset)
  prefix.setUint32(0, magic, true)
  prefix.setUint32(4, seed, true)
  bytes.set(batches, shippedPrefixBytes)
  return bytes
}

function badBatch(problem: string): Error {
  return engineErrors.bad_batch({ problem })
}
