/** `@orbitkv/engine-log/log`: re-exports from @orbitkv/log, kept because they were released. */

import {
  type BatchLocation,
  commitSegmentManifest,
  readSegmentManifest,
  type SegmentManifest,
  stageSegmentManifest,
} from '@orbitkv/log'

export {
  type AppliedState,
  BatchDirectory,
  type BatchHead,
  type BatchLocation,
  BatchLog,
  backendOf,
  commitSegmentManifest,
  createCommitMark,
  decodeHeader,
  describeFaults,
  encodeRecord,
  exportSnapshot,
  finishImport,
  forEachRecord,
  HeldFiles,
  holdTableFiles,
  type ImportOptions,
  importLogStore,
  type Lineage,
  Log,
  type LogBase,
  LogRecord,
  mayUseReserve,
  type NewestBatch,
  openManifest,
  prepareFolder,
  prepareImport,
  type RecordWriter,
  ReserveFile,
  readCommitMark,
  readEpochs,
  readSegmentManifest,
  recoverLog,
  Segment,
  type SegmentManifest,
  Shipping,
  segmentFileName,
  segmentHeaderBytes,
  segmentNumberOf,
  shardName,
  stageSegmentManifest,
  type Tail,
  tableDirectoryName,
  updateCommitMark,
  verifyLog,
  walkBatches,
} from '@orbitkv/log'

/** @deprecated Use `BatchLocation`. */
export type BatchPlace = BatchLocation
/** @deprecated Use `SegmentManifest`. */
export type Contents = SegmentManifest
/** @deprecated Use `commitSegmentManifest`. */
export const commitContents: typeof commitSegmentManifest = commitSegmentManifest
/** @deprecated Use `readSegmentManifest`. */
export const readContents: typeof readSegmentManifest = readSegmentManifest
/** @deprecated Use `stageSegmentManifest`. */
export const stageContents: typeof stageSegmentManifest = stageSegmentManifest
