/** Hot, warm and cold tiers for an engine. */

export { createRepairedCatalog, createRestoredCatalog, type Replica, requestRelease, tierFaults } from './catalog.ts'
export { objectKey } from './cold-storage.ts'
export { type TieringConfig, tieringConfig } from './config.ts'
export { tierErrors } from './errors.ts'
export type { Retention } from './ownership.ts'
export { lacksObject, restoredColdPath } from './restored.ts'
export { readTierStatus, type TierStatus } from './status.ts'
export { attachTiering, type StoreTiers, type Tier, type TieringOptions, type TierRepair } from './tiering.ts'
export { type ColdKey, type ColdLoss, checkColdObjects } from './verify.ts'
export { assertWarmMounted, ownWarmDirectories } from './warm.ts'
