/** The engine contract: its interfaces, changes, records, errors and limits. */

export { readAsync, scanAsync, stepsAsync } from './async-reads.ts'
export { deleteChange, deleteRangeChange, putChange } from './change.ts'
export { decodeCheckedJson, encodeCheckedJson, readCheckedJson, writeCheckedJson } from './checked-json.ts'
export * from './cold.ts'
export { ColdReferences } from './cold-references.ts'
export * from './contract.ts'
export { backedUpMarkName, markCopied } from './copy-mark.ts'
export { EmptyRanges, type KeyRange } from './empty-ranges.ts'
export * from './errors.ts'
export * from './histories.ts'
export { fixedKeyspaces, type KeyspaceOwner, keyspaceTable, namedKeyspaceMin } from './keyspace-table.ts'
export { defaultLimits, userKeyBytesMax, valueBytesMaxMax } from './limits.ts'
export * from './loads.ts'
export { blockedReads, MappingGate, MissGate } from './miss-gate.ts'
export { randomKey, steppedKeysMax } from './random-key.ts'
export { copyKey, copyRecord, copyValue, type RecordView } from './record.ts'
export * from './replication.ts'
export {
  isRecording,
  type RecordedOption,
  readSettingsRecord,
  recordedOptions,
  retainsHistory,
  type SettingsRecord,
  updateSettingsRecord,
  withoutRecording,
} from './settings-record.ts'
export * from './table.ts'
export * from './tiers.ts'
