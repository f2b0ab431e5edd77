/**
 * Cluster simulation over days to years: availability for each quorum, the probability of data loss, and whether a
 * target such as 99.99% is met. It uses no clock or I/O, and its randomness is seeded. The rest of the planner imports
 * only this file.
 */

export { type ClusterForecast, simulateCluster } from './forecast.ts'
export { type ClusterModelInput, checkClusterModel, daySeconds, monthSeconds } from './model.ts'
export type { Estimate } from './statistics.ts'
