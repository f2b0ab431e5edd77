/** The binary formats between the client and the server. Spec: docs/formats/client-wire-v1.md */

export { ByteReader, ByteWriter } from './bytes.ts'
export * from './connection.ts'
export { wireErrors } from './errors.ts'
export * as frameTypes from './frame-types.ts'
export * from './frames.ts'
export { readOperations } from './operation-reader.ts'
export { writeOperation } from './operation-writer.ts'
export type { OperationsHead } from './operations.ts'
export {
  boundNames,
  deadlineHeader,
  type IndexedOperation,
  isPackedWrite,
  type PackedIndexing,
  type PackedOperation,
  type PackedScan,
  type PackedWrite,
  packedOperationsMax,
  packedReadPath,
  packedScanPath,
  packedSpanPath,
  packedWritePath,
  sequenceHeader,
  sharedScanEntriesMax,
} from './packed.ts'
export * from './results.ts'
export * from './websocket.ts'
