/** Replication between regions. */

export { highestCut, type Need, NeedScanner, type ShardTail } from './cut.ts'
export { regionErrors } from './errors.ts'
export { holdsUserData, type LostWrite, lostWrites } from './failback.ts'
export { promoteRegion } from './promote.ts'
export { readRegion } from './protocol.ts'
export { Region } from './region.ts'
export { regionStatus } from './status.ts'
