/** A store's log, without an index: the base of every backend. This interface is internal. */

export { mayUseReserve } from './batch-limits.ts'
export { type AppliedState, BatchLog, type RecordWriter } from './batch-log.ts'
export { type LogSettings, logSettings } from './config.ts'
export { readDurableWatermark } from './durable-watermark.ts'
export { guardLog } from './guarded-log.ts'
export { dropsCopied, HeldFiles } from './held-files.ts'
export * from './layout.ts'
export { Log, type LogAddress, type SegmentIndex } from './log.ts'
export {
  backendOf,
  type Manifest,
  openManifest,
  prepareFolder,
  readManifest,
  rewriteIdOf,
  rewrittenManifest,
  storeIdIn,
  syncStoreDirectories,
  writeManifest,
} from './manifest.ts'
export { NewestBatch } from './newest-batch.ts'
export type { EngineOptions } from './open-options.ts'
export { type PublishedWatermark, updateMode, WatermarkReader, WatermarkWriter } from './readers/published-watermark.ts'
export { countReaders, type Registration, registerReader } from './readers/registration.ts'
export { readerPollMs, WatermarkPublisher } from './readers/watermark-publisher.ts'
export { checkSegment } from './recovery/check-segment.ts'
export { FileCheck, type FileFault } from './recovery/file-check.ts'
export { findManifest } from './recovery/find-manifest.ts'
export { findLogBase, findSegmentManifest, manifestOfNewerFiles, readWhole } from './recovery/find-segment-manifest.ts'
export { type Gap, unboundedGap } from './recovery/gaps.ts'
export { finishImport, type ImportOptions, importLogStore, prepareImport } from './recovery/import.ts'
export { findLostEnd } from './recovery/lost-end.ts'
export { findNewerFile, hasStraySegment, newerFileFault } from './recovery/newer-files.ts'
export { logFileBytes, recoverLog, recoverLogInSteps, type Tail } from './recovery/recovery.ts'
export type { Lost, RepairReport, Salvage } from './recovery/repair-report.ts'
export { type RestoredState, type RestoreStoreOptions, restoreStore, storeFilePath } from './recovery/restore.ts'
export type { UnsyncedTail } from './recovery/rewrite-tail.ts'
export { salvageLog } from './recovery/salvage-log.ts'
export { Scrub, scrubJob } from './recovery/scrub.ts'
export { runAtOnce, runInSlices, type Steps } from './recovery/steps.ts'
export { describeFaults, verifyLog } from './recovery/verify.ts'
export { readEpochs } from './replication/epochs.ts'
export * from './replication/index.ts'
export { ReserveFile } from './reserve-file.ts'
export {
  commitSegmentManifest,
  type LogBase,
  readSegmentManifest,
  type SegmentManifest,
  type SortedEntry,
  stageSegmentManifest,
} from './segment-manifest.ts'
export { BatchDirectory, type BatchLocation } from './segments/batch-directory.ts'
export { Blocks } from './segments/blocks.ts'
export { checkRecord, isIntact, matchesChecksum, throwMissingVersion, verifyRecord } from './segments/check-record.ts'
export {
  batchHeader,
  batchHeaderBytes,
  batchMagic,
  bytesBeforeKey,
  coldFormatVersion,
  knownFlags,
  lineageBytes,
  recordFlag,
  recordHeaderBytes,
  segmentBytesMax,
  segmentHeader,
  segmentHeaderBytes,
  sortedFooterBytes,
} from './segments/format.ts'
export { Images } from './segments/images.ts'
export type { LiveCopy } from './segments/live-copy.ts'
export { requireBytes } from './segments/pages.ts'
export { encodeRecord, inheritFrom, type Lineage, LogRecord, recordBytesAt } from './segments/record.ts'
export { type BatchHead, findBatch, forEachRecord, newBatchHead, readBatchHead, skipZeros } from './segments/scan.ts'
export { decodeHeader, encodeHeader, Segment, type SegmentHeader } from './segments/segment.ts'
export {
  findSortedRecord,
  forEachSortedRecord,
  readFooter,
  type SortedImage,
  SortedWriter,
} from './segments/sorted-segment.ts'
export { loadKnownHead, walkBatches } from './segments/walk.ts'
export { lockSource } from './source-lock.ts'
export { holdTableFiles } from './table-files.ts'
