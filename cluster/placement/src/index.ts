/** Decides which nodes hold and lead each shard. */

export { defaultShardCount, type PlacementNode, place } from './place.ts'
