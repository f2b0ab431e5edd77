/** A region's record in its coordinator, and the calls between nodes. Spec: docs/formats/region-v1.md */

import { type ClusterClient, standbySeed } from '@orbitkv/cluster'
import type { ClusterRecord, SharedRecord } from '@orbitkv/coordination'
import type { EpochStart } from '@orbitkv/engine'
import type { SlotMapData, SlotRange } from '@orbitkv/routing'
import type { ShardTail } from './cut.ts'

/** A cluster without a record is a primary that never was a standby. */
export interface RegionRecord {
  readonly role: 'primary' | 'standby' | 'promoting' | 'deposed'
  /** The cluster in which the data was first written. Regions replicate only within one origin. */
  readonly origin: string
  /** The cluster that this one follows or followed. Once this one is deposed, the cluster that replaced it. */
  readonly peer?: string | undefined
  /** Where a promotion cuts each shard. */
  readonly cut?: readonly (readonly [shard: number, revision: number])[] | undefined
  /** Whether the promotion may have lost writes, and so starts a new history. It is decided with the cut. */
  readonly startsHistory?: boolean | undefined
  /** Set if that history starts only for lack of proof, so that watches and old revisions up to the cut stay valid. */
  readonly keepsPositions?: true
}

/** The cluster record of a standby lists the primary's shards as seeded, so that no node creates them. */
export interface StandbySeed extends NonNullable<ClusterRecord['seed']> {
  /** The first slot of each shard in the primary, which tells where a split divides its parent. */
  readonly firstSlots: readonly (readonly [shard: number, slot: number])[]
}

export const seedDirectory: string = standbySeed
export const regionDocument = 'region'

export function readRegion({ metadata, config }: Pick<ClusterClient, 'metadata' | 'config'>): RegionRecord {
  const record = metadata.get('shared', regionDocument)
  return record === undefined ? { role: 'primary', origin: config.id } : JSON.parse(record.text)
}

/** False if the record has changed since it was last read. */
export async function writeRegion({ metadata }: ClusterClient, region: RegionRecord): Promise<boolean> {
  const current = metadata.get('shared', regionDocument)
  const record = { text: JSON.stringify(region), sequence: (current?.sequence ?? 0) + 1 }
  return (await metadata.swap('shared', regionDocument, current, record)) !== undefined
}

export interface PrimaryDescription extends RegionRecord {
  readonly cluster: string
  readonly slots: SlotMapData
  readonly serviceShards: readonly number[]
  readonly shared: readonly (readonly [name: string, record: SharedRecord])[]
  /** As in the cluster's record. */
  readonly readLeases?: boolean | undefined
}

export interface SignOfLife {
  readonly address: string
  readonly answer: string
}

export interface Probe {
  readonly signOfLife: SignOfLife | undefined
  /** Those since the primary last served. Absent if either region runs a release without them. */
  readonly farewells?: readonly Farewell[] | undefined
}

export interface ReadRequest {
  /** The replica that asks. */
  readonly replica: string
  readonly origin: string
  readonly shard: number
  /** The last position of the standby's log. */
  readonly head: number
  readonly epochs: readonly EpochStart[]
  /** The revision at that position. Older nodes omit it. */
  readonly revision?: number
}

/** The reason for a snapshot that replaces what may be the last copy of some writes. */
export const divergedReason = 'it has writes that the primary lacks'

/** The last message of a primary's node that stops cleanly. */
export interface Farewell {
  /** The shards that have no majority without the nodes that have stopped. */
  readonly ended: readonly number[]
  /** The revisions of its replicas. */
  readonly revisions: readonly (readonly [shard: number, revision: number])[]
}

export type ReadReply =
  | { readonly kind: 'log'; readonly batches: Uint8Array | undefined; readonly isCaughtUp: boolean }
  | { readonly kind: 'snapshot'; readonly reason: string; readonly node: string; readonly transfer: string }

/** The last entry of a replica whose log has just been found equal to the primary's. */
export type LogEnd = readonly [shard: number, head: number, epoch: number]

/** A shard that is not known to be unchanged. Without a reply, its replica must call `region.read`. */
export type PolledChange = readonly [shard: number, reply: ReadReply | undefined]

/** The state of a standby replica. `revisionMin` is the revision that it has published. */
export interface ReplicaReport extends ShardTail {
  readonly shard: number
  readonly replica: string
  readonly epoch: number
  /** The revision at which its newest history starts, or 0. Older nodes omit it. */
  readonly history?: number | undefined
  readonly forkedAt: number | undefined
  /** The slots that the shard owns in the published state, or undefined if it has never been part of a split. */
  readonly owned: (SlotRange & { readonly isFrozen: boolean }) | undefined
  /** The revisions of other shards that the published state needs. */
  readonly dependencies: readonly (readonly [shard: number, revision: number])[]
  readonly state: 'following' | 'snapshot' | 'disconnected'
  readonly lagMs: number | undefined
  /** False if the primary was idle at the last contact, and has not fallen silent since. Older nodes omit it. */
  readonly mayLackWrites?: boolean | undefined
}

export interface Publication {
  readonly cut: ReadonlyMap<number, number>
  /** The shards whose planned replicas all have the cut, so that their other copies can be deleted. */
  readonly replicated: readonly number[]
}

export interface Methods {
  /** Any node of the primary answers this call and the next five. */
  'region.describe'(): PrimaryDescription
  'region.read'(request: ReadRequest & { readonly isForwarded?: boolean }): ReadReply
  'region.poll'(request: { readonly origin: string; readonly ends: readonly LogEnd[] }): PolledChange[]
  'region.chunk'(request: { readonly node: string; readonly transfer: string }): Uint8Array | undefined
  'region.depose'(request: { readonly cluster: string; readonly successor: string }): undefined
  /** If `waits`, it answers when the node stops, or after a while. `unknown`: the cluster is below version 5. */
  'region.farewell'(request: { readonly listener: string; readonly waits: boolean }): Farewell | 'running' | 'unknown'
  /** The nodes of a standby answer this call and those below. */
  'region.report'(): ReplicaReport[]
  /** The shards that wait for a round. */
  'region.pending'(): number[]
  'region.publish'(publication: Publication): undefined
  /** Checks whether the primary answers. Returns undefined if the node has no addresses for it. */
  'region.probe'(): Probe | undefined
  /** Waits until the node has stopped pulling, then publishes `cut` if given. The record must say `promoting`. */
  'region.seal'(cut: Publication['cut'] | undefined): ReplicaReport[]
  /** Truncates each log that extends past the record's cut. */
  'region.cut'(): ReplicaReport[]
}

export type Call = <Name extends keyof Methods>(
  method: Name,
  ...body: Parameters<Methods[Name]>
) => Promise<ReturnType<Methods[Name]>>

export type Handlers = {
  readonly [Name in keyof Methods]: (
    ...body: Parameters<Methods[Name]>
  ) => ReturnType<Methods[Name]> | Promise<ReturnType<Methods[Name]>>
}

export function callsTo(client: ClusterClient, node: string): Call {
  return (method, ...[body]) => client.call(node, method, body)
}

/** The replies of the live nodes that answer, by node. */
export async function callAll<Name extends keyof Methods>(
  client: ClusterClient,
  method: Name,
  ...body: Parameters<Methods[Name]>
): Promise<Map<string, ReturnType<Methods[Name]>>> {
  const replies = new Map<string, ReturnType<Methods[Name]>>()
  const nodes = [...client.metadata.all('live').keys()]
  await Promise.allSettled(nodes.map(async (node) => replies.set(node, await callsTo(client, node)(method, ...body))))
  return replies
}
