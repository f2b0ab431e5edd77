/** `orbitkv/client`: the client of a server or cluster, for Node and browsers. It loads no store. */

import './node-version.ts'

export { publicErrorOf, runsOf } from '@orbitkv/actors/api'
export type {
  ActorCallOptions,
  ActorConnection,
  ActorEvent,
  ActorSubscription,
  Actors,
  ActorsWithRuns,
  ConnectionStatus,
  EventOf,
  OutputInfo,
  PublicReference,
  RunInfo,
  RunName,
  RunSummary,
} from '@orbitkv/actors/types'
export * from '@orbitkv/client'
export {
  bytes,
  type Codec,
  float64,
  i32,
  type Json,
  json,
  jsonOf,
  type MessagePack,
  msgpack,
  structured,
  type TupleElement,
  tuple,
  u32,
  u64,
  u64Big,
  utf8,
} from '@orbitkv/codecs'
export type {
  OrbitBatch,
  OrbitDatabase,
  OrbitIndex,
  OrbitIndexReads,
  OrbitKeyspace,
  OrbitKeyspaceBatch,
  OrbitKeyspaceOptions,
  OrbitKeyspaceReads,
  OrbitKeyspaceTransaction,
  OrbitLeases,
  OrbitSnapshot,
  OrbitTransaction,
  OrbitTransactOptions,
  SchemaOf,
  Sealed,
} from '@orbitkv/store/database'
export { actorsOf, type RemoteActorsOptions } from './client-actors.ts'
export { type ConnectedDatabase, connectDatabase } from './client-database.ts'
