/** Replication between regions. */

export { highestCut, type Need, NeedScanner, type ShardTail, tailOf } from './cut.ts'
export { regionErrors } from './errors.ts'
export { holdsUserData, type LostWrite, lostWrites } from './failback.ts'
export { promoteRegion } from './promote.ts'
export { type RegionRecord, readRegion } from './protocol.ts'
export { Region, type RegionOptions } from './region.ts'
export { type RegionStatus, regionStatus } from './status.ts'
