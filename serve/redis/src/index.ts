/** OrbitKV's Redis protocol server. Start it with `startRedis` or `hostRedis`. */

export type { AccessSettings } from '@orbitkv/access'
export type { Topology } from '@orbitkv/routing'
export type { Doorbell } from '@orbitkv/routing/streams'
export { Crossing, newRings, type Rings } from '@orbitkv/routing/streams'
export { type RedisLimits, redisConfig } from './config.ts'
export { ClientCount } from './connection/client-count.ts'
export { describeKeyspace } from './core/disk-use.ts'
export type { LocalArgument, LocalReply } from './server/local-call.ts'
export type { HostedRedisOptions, RedisOptions, RedisServer } from './server/options.ts'
export { createAccessRegistry } from './server/registry.ts'
export { hostRedis, notifyKeyEvents, startRedis } from './server/start.ts'
export { redisCluster } from './workers/node-cluster.ts'
