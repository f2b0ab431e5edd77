/** Hot, warm and cold tiers for an engine. */

export { type TieringConfig, tieringConfig } from './config.ts'
export { tierErrors } from './errors.ts'
export { readTierStatus, type TierStatus } from './status.ts'
export { attachTiering, type StoreTiers, type Tier, type TieringOptions } from './tiering.ts'
export { assertWarmMounted, ownWarmDirectories } from './warm.ts'
