/** The binary formats between the client and the server. Spec: docs/formats/client-wire-v1.md */

export { ByteReader, ByteWriter } from './bytes.ts'
export { wireErrors } from './errors.ts'
export * from './frames.ts'
export { maskedFrame, plainFrame, Unmasker } from './masking.ts'
export { type OperationsHead, requestHeadOf } from './operations.ts'
export * from './packed.ts'
