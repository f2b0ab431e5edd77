/** The log's support for replication: shipping batches, snapshots, and repair from other replicas. */

export { createCommitMark, ensureCommitMark, readCommitMark, updateCommitMark } from './commit-mark.ts'
export { decodeSegment, decodeSegmentBytes, decodeShipped } from './decode.ts'
export { readEpochs } from './epochs.ts'
export { type BatchCopy, copyBatch, patchLog, readBatches } from './patch.ts'
export { findRecords, findSortedDamage, patchSorted, type Remains, type SortedDamage } from './patch-sorted.ts'
export { Shipping } from './shipping.ts'
export { exportSnapshot, installSnapshot } from './snapshot.ts'
export { type LogSurvey, surveyLog } from './survey.ts'
