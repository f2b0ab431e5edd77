/** OrbitKV's Redis protocol server. Start it with `startRedis` or `hostRedis`. */

export type {
  AccessSettings,
  TlsListener,
  UsersFile,
} from '@orbitkv/access'
export type { MachineResources } from '@orbitkv/metrics'
export { dealShards, shardOfSlot, slotOf, type Topology, type WorkerPlace } from '@orbitkv/routing'
export type { Doorbell } from '@orbitkv/routing/streams'
export { Crossing, type CrossingOptions, newRings, type Rings } from '@orbitkv/routing/streams'
export type { Log, LogLevel } from '@orbitkv/runtime'
export { storageIndexOfKeys } from './collections/keyspaces.ts'
export { isLoopback, type RedisLimits, redisConfig } from './config.ts'
export { ClientCount } from './connection/client-count.ts'
export type { ClusterMap } from './core/cluster-map.ts'
export { describeKeyspace } from './core/disk-use.ts'
export { redisVersion } from './core/version.ts'
export type { RedisStats, ServerInfo } from './core/view.ts'
export { redisErrors } from './errors.ts'
export type { LocalArgument, LocalReply } from './server/local-call.ts'
export type { HostedRedisOptions, RedisOptions, RedisServer } from './server/options.ts'
export { createAccessRegistry } from './server/registry.ts'
export { hostRedis, notifyKeyEvents, startRedis } from './server/start.ts'
export type { RedisCluster } from './workers/cluster-placement.ts'
export { redisCluster } from './workers/node-cluster.ts'
export type { WorkerOptions } from './workers/placement.ts'
