/** Hash slots, the slot map, and calls to shards in any thread or node. */

export * from './call.ts'
export { Channel, type ChannelMessage, type ChannelOptions } from './channel.ts'
export { clusterVersionMax, clusterVersionMin, clusterVersions } from './cluster-version.ts'
export { deadlineRefusal, type Retention, recordExpiry } from './deadline.ts'
export { fromPlainError, type PlainError, routingErrors, toPlainError } from './errors.ts'
export { type Arrival, Intake, type IntakeEntry } from './intake.ts'
export { Job } from './job.ts'
export { endpointName, workerCountOf, workerOfShard } from './node-workers.ts'
export { CallOrigin } from './origin.ts'
export { type CallOptions, Router } from './router.ts'
export {
  earlyShardCountMax,
  etcdShard,
  type SlotAssignment,
  SlotMap,
  type SlotMapData,
  serviceShardMin,
  shardCountMax,
} from './slot-map.ts'
export { type SlotRange, shardName, shardOfSlot, slotCount, slotOf, slotsOfShard } from './slots.ts'
export { dealShards, type Topology, type WorkerPlace } from './topology.ts'
