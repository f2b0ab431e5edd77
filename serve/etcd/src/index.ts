/** The etcd v3 API: the service that runs on its shard, the listener, and import and snapshots. */

export { type EtcdServerOptions, listenEtcd } from './api/server.ts'
export { etcdErrors } from './errors.ts'
export { allKeys, prefixRange } from './key-range.ts'
export { defaultLimits, type EtcdLimits, etcdStoreOptions } from './limits.ts'
export { type EtcdServiceOptions, etcdService } from './shard/service.ts'
export { type Loaded, loadContents, type Page } from './transfer/contents.ts'
export { type RemoteEtcd, readRemote } from './transfer/remote.ts'
export { decodeSnapshot, encodeSnapshot } from './transfer/snapshot.ts'
export type * from './wire/kv.ts'
export { type RequestOf, rpc } from './wire/methods.ts'
