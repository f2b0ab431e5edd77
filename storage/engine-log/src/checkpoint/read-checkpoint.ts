/**
 * Loads a checkpoint into new indexes when a store is opened. The engine adopts them only after the whole checkpoint
 * has been read and validated, so an unusable checkpoint costs nothing but time.
 */

import { hasCode, KiB } from '@orbitkv/base'
import { freeBuffer } from '@orbitkv/bytes'
import { BatchDirectory, checkpointPath, type Log, type LogBase, type Steps, type Tail } from '@orbitkv/log'
import { type Disk, noteProgress } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import { LeafCopy, leafEntriesMax, leafEntryWords } from '../ordered/leaf-copy.ts'
import { PointHash } from '../point/point-hash.ts'
import { tableCount } from '../point/point-index.ts'
import { windowsMax } from '../point/point-windows.ts'
import { VersionIndex } from '../versions/version-index.ts'
import { deadBit, newLink, segmentMask } from '../versions/versions.ts'
import { blockBytesMax, blockKind, stagedCheckpointPath, trustedVersionMin } from './checkpoint-format.ts'
import { CheckpointReader, UnusableCheckpoint } from './checkpoint-reader.ts'
import type { KnownCheckpoint } from './checkpoints.ts'
import { insertLateEntries, restoreTombstones, upgradeVersion1 } from './complete-index.ts'
import { type CoveredSegment, openCovered } from './covered-segments.ts'

export interface ReadCheckpointOptions {
  readonly disk: Disk
  readonly config: Pick<LogConfig, 'pointIndex'>
  /** A log with its segment manifest loaded and no segments open yet. */
  readonly log: Log
  readonly storeId: string
  readonly folder: string
  /** Whether to load a version below `trustedVersionMin`. */
  readonly usesOldCheckpoint?: boolean | undefined
  /** Called before the first block, and after each. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
}

export interface LoadedCheckpoint {
  readonly known: KnownCheckpoint
  /** The file that was loaded. */
  readonly path: string
  readonly index: VersionIndex
  readonly directory: BatchDirectory
  readonly oldestRevision: number
  /** The last batch that the checkpoint covers. */
  readonly base: LogBase
  /** Where replay starts. That segment is not open yet. */
  readonly tail: Tail
  /** Total size of the segment data that the checkpoint covers, which recovery need not read. */
  readonly coveredBytes: number
  /** By segment number, the mean size of its live records. */
  readonly meanRecordBytes: readonly (number | undefined)[]
}

/**
 * Loads the checkpoint and adds the segments that it covers to the log, or returns the reason why it cannot be used.
 */
export function* readCheckpoint(
  options: ReadCheckpointOptions,
): Steps<LoadedCheckpoint | { readonly problem: string }> {
  const { disk, log, storeId, folder } = options
  let path = checkpointPath(folder)
  if (!disk.exists(path)) return { problem: 'there is no checkpoint' }
  let reader: CheckpointReader | undefined
  try {
    reader = new CheckpointReader(disk, path, storeId)
    // The manifest gets ahead of an existing checkpoint only once the next one is complete, just before its rename.
    if (reader.head.generation < log.contents.generation && disk.exists(stagedCheckpointPath(folder))) {
      reader.close()
      path = stagedCheckpointPath(folder)
      reader = undefined
      reader = new CheckpointReader(disk, path, storeId)
    }
    if (reader.version < trustedVersionMin && options.usesOldCheckpoint !== true) {
      return { problem: `it has version ${reader.version}, so the indexes are rebuilt once` }
    }
    return { ...(yield* new CheckpointLoader(options, reader).run()), path }
  } catch (error) {
    // A read-only process can get here if the writer's compaction has just removed the file.
    if (reader === undefined && hasCode(error, 'disk.not_found')) return { problem: 'there is no checkpoint' }
    if (error instanceof UnusableCheckpoint || hasCode(error, 'disk.failed'))
      return { problem: (error as Error).message }
    throw error
  } finally {
    reader?.close()
  }
}

/**
 * Durably leaves only the checkpoint that was `loaded`, if any, under its usual name. This must happen before the log is
 * appended to, or another one might later appear to match it.
 */
export async function keepCheckpoint(disk: Disk, folder: string, loaded: string | undefined): Promise<void> {
  const path = checkpointPath(folder)
  const staged = stagedCheckpointPath(folder)
  const unused = [path, staged].filter((file) => file !== loaded && disk.exists(file))
  if (loaded === staged) await disk.replace(staged, path)
  else for (const file of unused) await disk.discard(file)
  if (unused.length > 0) await disk.syncDirectory(folder)
}

class CheckpointLoader {
  readonly #options: ReadCheckpointOptions
  readonly #reader: CheckpointReader
  readonly #index: VersionIndex
  readonly #directory = new BatchDirectory()
  readonly #covered: CoveredSegment[] = []
  /**
   * Each key deleted by a range delete has an id, called an alias (versions/aliases.ts). Loading assigns new ids, and
   * this maps the saved ones to them.
   */
  readonly #aliases = new Map<number, number>()
  readonly #aliasOf = (before: number): number => {
    const alias = this.#aliases.get(before)
    if (alias === undefined) throw new UnusableCheckpoint(`alias ${before} has no version link`)
    return alias
  }
  readonly #leaf = new LeafCopy()
  /** Number of live keys per keyspace. */
  readonly #liveCounts = new Map<number, number>()
  /** Number of live keys per window of the point index. */
  readonly #windowKeys = new Int32Array(windowsMax)
  readonly #lateEntries: number[] = []

  constructor(options: ReadCheckpointOptions, reader: CheckpointReader) {
    this.#options = options
    this.#reader = reader
    this.#index = new VersionIndex(options.log, options.config)
  }

  *run(): Steps<Omit<LoadedCheckpoint, 'path'>> {
    const { log } = this.#options
    const { head, fileBytes } = this.#reader
    if (head.generation !== log.contents.generation) {
      throw new UnusableCheckpoint(
        `it refers to manifest generation ${head.generation}, but the store is at ${log.contents.generation}`,
      )
    }
    yield* this.#readBlocks()
    this.#checkSizes()
    const lastBatch = this.#covered.find((segment) => segment.number === head.tailSegment)?.lastBatch
    if (lastBatch === undefined) throw new UnusableCheckpoint('it does not list its tail segment')
    const { opened, tailImage } = openCovered({
      ...this.#options,
      covered: this.#covered,
      position: head.position,
      tail: { segment: head.tailSegment, bytes: head.tailBytes, checksum: head.tailChecksum },
    })
    for (const segment of opened) {
      log.adopt(segment)
      log.seal(segment)
    }
    this.#index.trust.run('note', () => this.#complete(tailImage))
    const { number, createdAt, position, revision, time, oldestRevision, tailSegment, tailBytes } = head
    return {
      known: { number, createdAt, position, bytes: fileBytes },
      index: this.#index,
      directory: this.#directory,
      oldestRevision,
      base: { position, revision, time },
      tail: { segment: tailSegment, bytes: tailBytes, position, lastBatch },
      coveredBytes: this.#covered.reduce((sum, { end }) => sum + end, 0),
      meanRecordBytes: this.#meanRecordBytes(),
    }
  }

  #meanRecordBytes(): number[] {
    const keys: number[] = []
    for (const [window, segment] of this.#index.parts.point.windows.segments.entries())
      keys[segment] = (keys[segment] ?? 0) + this.#windowKeys[window]
    const means: number[] = []
    for (const { number, end } of this.#covered) {
      const liveBytes = end - this.#index.relocation.deadBytes(number)
      if (keys[number] > 0) means[number] = Math.floor(liveBytes / keys[number])
    }
    return means
  }

  #complete(tailImage: Uint8Array): void {
    const { log } = this.#options
    const { parts } = this.#index
    const { tailSegment, tailBytes } = this.#reader.head
    // Recovery has not yet opened the segment in which the checkpoint ends, so its keys are read from this copy.
    log.bytesOf[tailSegment] = tailImage
    log.wordsOf[tailSegment] = new Uint32Array(tailImage.buffer)
    parts.superseded.addLive(tailSegment, tailBytes - parts.superseded.deadBytes(tailSegment))
    insertLateEntries(parts, this.#lateEntries)
    if (parts.point.isSparse) restoreTombstones(parts)
    else if (this.#reader.version === 1) upgradeVersion1(parts)
    // Recovery is about to read the same segment, and a small container has no room for both.
    freeBuffer(tailImage as Uint8Array<ArrayBuffer>)
  }

  *#readBlocks(): Steps<void> {
    const reader = this.#reader
    const readers: Readonly<Record<number, () => void>> = {
      [blockKind.segments]: () => this.#readSegment(),
      [blockKind.directory]: () => this.#readDirectoryEntry(),
      [blockKind.pointHash]: () => this.#readHash(),
      [blockKind.pointWindows]: () => this.#index.parts.point.windows.restore(reader.next(), reader.next()),
      [blockKind.pointTables]: () => this.#readTables(),
      [blockKind.pointEntries]: () => this.#readEntries(),
      [blockKind.spaces]: () => this.#readSpace(),
      [blockKind.leaves]: () => this.#readLeaf(),
      [blockKind.links]: () => this.#readLink(),
      [blockKind.superseded]: () => this.#readMarks(),
      [blockKind.lateEntries]: () => this.#lateEntries.push(reader.next(), reader.next(), reader.next()),
    }
    this.#options.progress?.(0, reader.fileBytes)
    while (reader.nextBlock()) {
      const read = readers[reader.kind]
      if (read === undefined) throw new UnusableCheckpoint(`it has a block of unknown kind ${reader.kind}`)
      while (reader.hasMore) read()
      noteProgress(blockBytesMax / KiB)
      this.#options.progress?.(reader.bytesRead, reader.fileBytes)
      yield
    }
  }

  #readSegment(): void {
    const reader = this.#reader
    const number = reader.next()
    const seed = reader.next()
    const kind = reader.next() === 1 ? 'log' : 'sorted'
    const end = reader.next64()
    const lastBatch = { position: reader.next64(), revision: reader.next64(), time: reader.next64() }
    this.#index.parts.superseded.restoreDeadBytes(number, reader.next64())
    this.#covered.push({ number, seed, kind, end, lastBatch, checkedAt: reader.next64() })
  }

  #readDirectoryEntry(): void {
    const reader = this.#reader
    const position = reader.next64()
    const revision = reader.next64()
    this.#directory.restore({ position, revision, segment: reader.next(), offset: reader.next() })
  }

  #hash: PointHash | undefined

  #readHash(): void {
    const reader = this.#reader
    this.#hash = new PointHash(() => reader.next())
  }

  #readTables(): void {
    const used = Array.from({ length: tableCount }, () => this.#reader.next64())
    if (this.#hash === undefined) throw new UnusableCheckpoint('it has no hash')
    if (this.#index.parts.point.isSparse && used.some((entries) => entries > 0)) {
      throw new UnusableCheckpoint('it was written with pointIndex enabled')
    }
    this.#index.parts.point.begin(this.#hash, used)
  }

  #readEntries(): void {
    const reader = this.#reader
    const { point } = this.#index.parts
    const { words } = reader
    const table = reader.next()
    const count = reader.next()
    const entries = new Int32Array(words.buffer, 4 * reader.take(3 * count), 3 * count)
    point.restoreAll(table, entries, this.#aliasOf, this.#windowKeys)
  }

  #readSpace(): void {
    const reader = this.#reader
    const space = this.#index.space(reader.next())
    const live = reader.next64()
    this.#liveCounts.set(space.id, live)
    space.tombstones = reader.next64() - live
  }

  #readLeaf(): void {
    const reader = this.#reader
    const leaf = this.#leaf
    const space = this.#index.space(reader.next())
    leaf.slots = reader.next()
    leaf.count = reader.next()
    if (leaf.count > leafEntriesMax) throw new UnusableCheckpoint(`a leaf has ${leaf.count} entries`)
    leaf.prefix = reader.nextBytes()
    const from = reader.nextBytes()
    const at = reader.take(leaf.count * leafEntryWords)
    leaf.words.set(reader.words.subarray(at, at + leaf.count * leafEntryWords))
    space.index.appendLeaf(leaf, from)
  }

  #readLink(): void {
    const reader = this.#reader
    const { versions, aliases } = this.#index.parts
    const link = newLink()
    link.keyspace = reader.next()
    const segment = reader.next()
    link.segment = segment & segmentMask
    link.isDelete = (segment & deadBit) !== 0
    link.offset8 = reader.next()
    link.olderSegment = reader.next()
    link.olderOffset8 = reader.next()
    link.revision = reader.next64()
    const alias = reader.next()
    if ((link.olderSegment & segmentMask) === 0 && link.olderOffset8 !== 0) {
      // The replaced version is a deletion by a range delete. If that deletion is not in the saved history, it is older
      // than every retained revision, so treat it as no record.
      const older = this.#aliases.get(link.olderOffset8)
      link.olderSegment = older === undefined ? 0 : link.olderSegment
      link.olderOffset8 = older ?? 0
    }
    if (alias !== 0) {
      link.alias = aliases.add(link.segment, link.offset8, link.olderSegment, link.olderOffset8, versions.nextNumber)
      this.#aliases.set(alias, link.alias)
    }
    versions.push(link)
  }

  #readMarks(): void {
    const reader = this.#reader
    const segment = reader.next()
    const count = reader.next()
    const from = reader.next()
    const length = reader.next()
    const at = reader.take(length)
    this.#index.parts.superseded.restoreMarks(segment, count, from, reader.words.subarray(at, at + length))
  }

  #checkSizes(): void {
    const { point } = this.#index.parts
    const isVersion1 = this.#reader.version === 1
    let entries = 0
    for (const [id, live] of this.#liveCounts) {
      const { index, tombstones } = this.#index.space(id)
      if (isVersion1 && point.isSparse && tombstones > 0) {
        throw new UnusableCheckpoint('it has version 1 and deleted keys, which needs pointIndex')
      }
      const expected = isVersion1 ? live + tombstones : live
      if (index.size > expected || index.size + this.#lateEntries.length / 3 < expected) {
        throw new UnusableCheckpoint(`keyspace ${id} has ${index.size} entries, not ${expected}`)
      }
      entries += live + tombstones
    }
    if (!point.isSparse && entries !== point.size) {
      throw new UnusableCheckpoint(`the point index has ${point.size} entries, not ${entries}`)
    }
  }
}
