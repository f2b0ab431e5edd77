/**
 * The cluster's records in etcd, and how to tell which of two copies is older. Spec: docs/formats/cluster-v1.md
 *
 * Writers copy the record they read, so fields that a newer release added survive an update by an older one.
 */

import type { SlotMapData } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { coordinatorErrors } from './errors.ts'

const version = 1

export interface ClusterRecord {
  readonly id: string
  /** The number of nodes that must join before the shards are created. */
  readonly size: number
  readonly replicas: number
  readonly slots: SlotMapData
  /** The data directory whose standalone store these shards start from. */
  readonly seed?: { readonly directory: string; readonly shards: readonly number[] } | undefined
  /** The split that is under way. */
  readonly split?: SplitRecord | undefined
  /** The last attempt number of the last cancelled split. Later splits number their attempts after it. */
  readonly cancelledAttempt?: number | undefined
  /** The newest version that every node knows. Absent: 1. */
  readonly clusterVersion?: number | undefined
  /** Whether leaders take read leases by default. Cluster version 1 promised strong reads that depend on no clock. */
  readonly readLeases?: boolean | undefined
  /** Counts the runs of `orbit cluster recover`. */
  readonly recoveries?: number | undefined
}

export interface SplitRecord {
  readonly parent: number
  readonly child: number
  /** The child takes the parent's slots from this one on. */
  readonly first: number
  /** Rises each time the parent freezes and the split is not published. */
  readonly attempt: number
  /** The child's first replicas and epoch. Written together with the slot map that contains it. */
  readonly origin?: { readonly members: readonly string[]; readonly epoch: number } | undefined
}

export interface NodeEndpoint extends Address {
  /** Where clients are told to connect, for a protocol that publishes URLs. */
  readonly urls?: readonly string[] | undefined
}

export interface NodeRecord {
  readonly id: string
  /** The identity of its data directory. */
  readonly directory: string
  readonly zone: string
  readonly state: 'active' | 'draining' | 'removed'
  /** Counts the changes of `directory` and `state`. */
  readonly sequence?: number | undefined
  /** The node has been down, or unable to store data, for so long that its replicas are to be replaced. */
  readonly lost: boolean
  /** When the node's last process started, and how many in a row crashed before it. A clean stop removes the field. */
  readonly run?: { readonly startedAt: number; readonly crashes: number } | undefined
  /** How many processes have begun to open the replicas, and how far the last has come. Joining removes the field. */
  readonly opening?: { readonly starts: number; readonly progress: number } | undefined
  readonly endpoints: { readonly peer: Address; readonly [name: string]: NodeEndpoint }
  /** The shards without slots that the node's services need. */
  readonly serviceShards: readonly number[]
}

/** Exists under a lease while a node runs. */
export interface LiveRecord {
  readonly directory: string
  readonly address: string
  /** The newest cluster version that this process knows. Absent: 1. */
  readonly clusterVersionMax?: number | undefined
}

export interface ShardRecord {
  readonly epoch: number
  /** Unique to the compare-and-swap that issued this epoch. */
  readonly election: string
  /** Replica ids. Empty while a recovery has not found enough of the shard's replicas to rebuild its record. */
  readonly members: readonly string[]
  /** During a replica change, the set that will replace `members`. */
  readonly next?: readonly string[] | undefined
  readonly leader?: string | undefined
  /** Nodes that receive the log without counting toward a quorum. */
  readonly learners: readonly string[]
  /** The shard has never had all its replicas, and does not serve yet. */
  readonly forming: boolean
  /** The epoch of the last forced recovery. */
  readonly forcedAt?: number | undefined
  /** The revision at which the shard began after its last recovery, restore or promotion. */
  readonly forcedRevision?: number | undefined
  /** Whether the history of `forcedAt` leaves earlier revisions readable. */
  readonly keepsPositions?: boolean | undefined
  /** The shard was recovered or promoted on a minority of the cluster's replicas, and takes only writes that ask for one copy. */
  readonly lacksCopies?: true | undefined
  /** Set if the last forced recovery did not start from a replica. */
  readonly forcedFrom?: 'backup' | 'nothing' | undefined
  /** Unique to the recovery that is making a copy for the shard, so that an earlier one cannot complete. */
  readonly claim?: string | undefined
}

/** A small document that all nodes share, such as the users. */
export interface SharedRecord {
  readonly text: string
  /** Counts its updates. */
  readonly sequence: number
}

/** How far a data directory is known to have come. Its name is the directory's identity. */
export interface CounterRecord {
  readonly count: number
}

/** The record under each key `KIND/NAME`. */
export interface Records {
  readonly cluster: ClusterRecord
  readonly nodes: NodeRecord
  readonly live: LiveRecord
  readonly shards: ShardRecord
  readonly shared: SharedRecord
  readonly counters: CounterRecord
}

export type Kind = keyof Records

const requiredFields: Readonly<Record<Kind, Readonly<Record<string, string>>>> = {
  cluster: { id: 'string', size: 'number', replicas: 'number', slots: 'object' },
  nodes: {
    id: 'string',
    directory: 'string',
    zone: 'string',
    state: 'string',
    endpoints: 'object',
    serviceShards: 'array',
  },
  live: { directory: 'string', address: 'string' },
  shards: { epoch: 'number', election: 'string', members: 'array', learners: 'array' },
  shared: { text: 'string', sequence: 'number' },
  counters: { count: 'number' },
}

export function encodeRecord(record: Records[Kind]): string {
  return JSON.stringify({ version, ...record })
}

/** Undefined for a kind that this release does not know. Throws `coordinator.bad_record`. */
export function decodeRecord(key: string, text: string): Records[Kind] | undefined {
  const [kind] = key.split('/', 1)
  if (!Object.hasOwn(requiredFields, kind)) return undefined
  let record: Record<string, unknown>
  try {
    record = Object(JSON.parse(text))
  } catch (error) {
    throw coordinatorErrors.bad_record({ key, problem: 'it is not JSON' }, error)
  }
  if (record.version !== version) {
    throw coordinatorErrors.bad_record({
      key,
      problem: `it has version ${record.version}; this release reads ${version}`,
    })
  }
  for (const [field, type] of Object.entries(requiredFields[kind as Kind])) {
    const found = Array.isArray(record[field]) ? 'array' : typeof (record[field] ?? undefined)
    if (found !== type) throw coordinatorErrors.bad_record({ key, problem: `${field} must be of type ${type}` })
  }
  return record as unknown as Records[Kind]
}

/** Negative if `a` is earlier in the history of splits. Every step of a split moves a record forward in this order. */
export function bySplitProgress(a: ClusterRecord, b: ClusterRecord): number {
  // For one version of the slot map, the split that published the map sorts before any attempt of the next split.
  const stage = ({ split }: ClusterRecord): number => (split?.origin ? -1 : (split?.attempt ?? 0))
  const cancelled = ({ cancelledAttempt = 0 }: ClusterRecord): number => cancelledAttempt
  return a.slots.version - b.slots.version || cancelled(a) - cancelled(b) || stage(a) - stage(b)
}

/** A record without a version is from a cluster that had yet to raise it. */
export function versionOfCluster(cluster: ClusterRecord | undefined): number {
  return cluster?.clusterVersion ?? 1
}

const comparisons: { readonly [K in Kind]?: (found: Records[K], known: Records[K]) => boolean } = {
  cluster: (found: ClusterRecord, known: ClusterRecord) =>
    bySplitProgress(found, known) < 0 ||
    versionOfCluster(found) < versionOfCluster(known) ||
    (found.recoveries ?? 0) < (known.recoveries ?? 0),
  nodes: (found: NodeRecord, known: NodeRecord) => (found.sequence ?? 0) < (known.sequence ?? 0),
  shards: (found: ShardRecord, known: ShardRecord) => found.epoch < known.epoch,
  shared: (found: SharedRecord, known: SharedRecord) => found.sequence < known.sequence,
}

/**
 * Whether `found` predates `known`. It compares contents, because revisions repeat after etcd is restored.
 * Only `live` records and counters are ever deleted, so a missing record of any other kind counts as older.
 */
export function isOlder<K extends Kind>(
  kind: K,
  found: Records[K] | undefined,
  known: Records[K] | undefined,
): boolean {
  const compare = comparisons[kind]
  return compare !== undefined && known !== undefined && (found === undefined || compare(found, known))
}
