/** Decides which nodes hold and lead each shard. */

export { defaultShardCount, place } from './place.ts'
