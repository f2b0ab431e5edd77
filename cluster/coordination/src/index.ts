/** Cluster metadata in etcd. */

export type * from './coordinator.ts'
export { testSwap } from './coordinator.ts'
export { coordinatorErrors } from './errors.ts'
export { connectEtcd, type EtcdClient, type EtcdOptions } from './etcd.ts'
export { Metadata } from './metadata.ts'
export type { ClusterRecord, NodeEndpoint, NodeRecord, ShardRecord, SharedRecord, SplitRecord } from './records.ts'
export { bySplitProgress, isOlder, versionOfCluster } from './records.ts'
