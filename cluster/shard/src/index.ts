/** The shard host and the contract of the services that run on it. */

export { hostStore, ShardHost } from './host.ts'
export type { ShardHostOptions } from './hosted-shard.ts'
export type * from './service.ts'
