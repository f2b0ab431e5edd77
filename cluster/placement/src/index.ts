/** Decides which nodes hold and lead each shard. */

export { type PlacementNode, place } from './place.ts'
