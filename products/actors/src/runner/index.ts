/**
 * The entry point for a process that runs actor code on behalf of a shard in another process. It imports no storage
 * code.
 */

export { actorErrors } from '../api/errors.ts'
export * from '../code.ts'
export { type Cause, causesOf, failureOf, reasonOf, traceOf } from '../failure.ts'
export { HostedType, type TypeManifest } from '../hosted-type.ts'
export type { Checkpoint, NestedCall, Progress } from '../journal-types.ts'
export { type ActorName, labelOf } from '../protocol.ts'
export { Registry } from '../registry.ts'
