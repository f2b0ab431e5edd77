/** The engine contract: what an engine does, its changes and records, its errors and limits. */

export { deleteChange, deleteRangeChange, type PutOptions, putChange } from './change.ts'
export { readCheckedJson, writeCheckedJson } from './checked-json.ts'
export * from './cold.ts'
export * from './contract.ts'
export { markCopied } from './copy-mark.ts'
export { EmptyRanges, type KeyRange } from './empty-ranges.ts'
export { engineErrors, shardsFileName } from './errors.ts'
export { defaultLimits, userKeyBytesMax, valueBytesMaxMax } from './limits.ts'
export { copyKey, copyValue, type RecordView } from './record.ts'
export * from './replication.ts'
export * from './table.ts'
export * from './tiers.ts'
