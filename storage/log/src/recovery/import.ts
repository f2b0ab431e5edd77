/**
 * Builds a new store from a snapshot of another store's records, keeping their revisions. The new log starts empty, at
 * the position after the snapshot.
 */

import { align8, largeBuffer } from '@orbitkv/bytes'
import { Change, type RecordView } from '@orbitkv/engine'
import { type Clock, type Disk, makeDurableDirectory, type RandomUint32 } from '@orbitkv/runtime'
import { logDirectoryOf, segmentFileName, shardDirectoryOf } from '../layout.ts'
import { newStoreId, rewrittenManifest, writeManifest } from '../manifest.ts'
import { createCommitMark } from '../replication/commit-mark.ts'
import { commitSegmentManifest, type LogBase, type SortedEntry, stageSegmentManifest } from '../segment-manifest.ts'
import { formatVersion, segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import { encodeRecord, type Image, LogRecord, recordBytesMax } from '../segments/record.ts'
import { SortedWriter } from '../segments/sorted-segment.ts'

export interface ImportOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Puts. An `mmap` store needs them ordered by keyspace and key. */
  readonly records: AsyncIterable<RecordView>
  /** Position, revision and time of the last batch that the records reflect. */
  readonly base: LogBase
  readonly replica: boolean
  /** The id of the store that the new one replaces. Default: a new id. */
  readonly storeId?: string | undefined
}

/** Creates an `mmap` store in a directory that does not exist yet. */
export async function importLogStore(path: string, options: ImportOptions & { segmentBytes: number }): Promise<void> {
  const { disk, clock, randomUint32, segmentBytes } = options
  const storeId = await prepareImport(path, options)
  const sorted: SortedEntry[] = []
  const image = new Uint8Array(largeBuffer(align8(segmentBytes)))
  const encoder = new RecordEncoder()
  let writer: SortedWriter | undefined
  const finish = async (full: SortedWriter): Promise<void> => {
    const { recordCount: records, minRevision, maxRevision } = await full.finish()
    const { number, end, file } = full.segment
    file.close()
    sorted.push({ number, bytes: end + sortedFooterBytes, records, minRevision, maxRevision })
  }
  try {
    for await (const view of options.records) {
      const record = encoder.encode(view)
      if (writer === undefined || !writer.hasRoom(record.recordBytes)) {
        if (writer !== undefined) await finish(writer)
        const number = sorted.length + 1
        writer = new SortedWriter({
          disk,
          path: `${shardDirectoryOf(path)}/${segmentFileName(number, 'sorted')}`,
          header: { kind: 'sorted', number, seed: randomUint32(), createdAt: clock.now(), storeId },
          image,
          capacity: Math.max(image.length, segmentHeaderBytes + record.recordBytes + sortedFooterBytes),
        })
      }
      writer.add(record)
    }
    if (writer !== undefined) await finish(writer)
  } catch (error) {
    writer?.segment.file.close()
    throw error
  }
  await finishImport(path, options, { storeId, backend: undefined, sorted })
}

/** Makes the directories, and resolves to the new store's id. */
export async function prepareImport(path: string, { disk, randomUint32, storeId }: ImportOptions): Promise<string> {
  for (const directory of [path, shardDirectoryOf(path), logDirectoryOf(path)])
    await makeDurableDirectory(disk, directory)
  return storeId ?? newStoreId(randomUint32)
}

export async function finishImport(
  path: string,
  { disk, clock, base, replica, randomUint32, storeId: keptId }: ImportOptions,
  store: { storeId: string; backend: string | undefined; sorted: readonly SortedEntry[] },
): Promise<void> {
  const { storeId, backend, sorted } = store
  const contents = { generation: 1, oldestRevision: base.revision, logStart: sorted.length + 1, base, sorted }
  await stageSegmentManifest(disk, shardDirectoryOf(path), storeId, contents)
  await commitSegmentManifest(disk, shardDirectoryOf(path))
  if (replica) await createCommitMark(disk, logDirectoryOf(path), base.position)
  const manifest = { format: formatVersion, storeId, createdAt: clock.now(), shards: 1, backend }
  await writeManifest(disk, path, keptId === undefined ? manifest : rewrittenManifest(manifest, randomUint32))
}

/** Encodes records of any engine in the log's format. */
class RecordEncoder {
  readonly #change = new Change()
  readonly #record = new LogRecord()
  #image = imageOf(4096)

  encode(view: RecordView): LogRecord {
    const { bytes, keyStart, keyBytes, valueStart, valueBytes, createRevision, previousRevision, version } = view
    const change = this.#change
    change.keyspace = view.keyspace
    change.key = change.value = bytes
    change.keyStart = keyStart
    change.keyEnd = keyStart + keyBytes
    change.valueStart = valueStart
    change.valueEnd = valueStart + valueBytes
    change.expiresAt = view.expiresAt
    change.lease = view.lease
    change.tag = view.tag
    if (recordBytesMax(change) > this.#image.bytes.length) this.#image = imageOf(2 * recordBytesMax(change))
    const exists = previousRevision > 0 || version > 1
    encodeRecord(this.#image, 0, change, view.revision, { exists, createRevision, previousRevision, version })
    return this.#record.moveTo(this.#image.bytes, this.#image.words, 0)
  }
}

function imageOf(bytes: number): Image {
  const buffer = new ArrayBuffer(bytes)
  return { bytes: new Uint8Array(buffer), words: new Uint32Array(buffer), view: new DataView(buffer) }
}
