/** The requests and replies of the key-value service. All are plain data, since they cross threads and nodes. */

import { MiB } from '@orbitkv/base'
import { keyspaceTable } from '@orbitkv/engine'
import type { PlainError, Retention } from '@orbitkv/routing'
import type { IndexIdentity, IndexUpdate } from '@orbitkv/store'
import type { Position } from './position.ts'

export const serviceName = 'kv'
/** Shared with Redis database 0 and the embedded API. */
export const dataKeyspace = keyspaceTable.store.data
/** A reply ends with the entry that takes it past this size. */
export const replyBytesMax = 4 * MiB

/** A typed keyspace. */
export interface NamedKeyspace {
  readonly name: string
  readonly keyCodec: string
}

export interface InKeyspace {
  /** Default: the raw keys. */
  readonly keyspace?: NamedKeyspace | undefined
}

export interface InIndex extends InKeyspace {
  /** Reads the entries of this index of the keyspace, each with its record. */
  readonly index?: IndexReference | undefined
}

export interface IndexReference {
  readonly name: string
  readonly version: number
  /** Allows an index that is not built yet. */
  readonly isPartial?: boolean | undefined
}

/** What a write changes in each index of its keyspace, as the client has computed it. */
export interface Indexed {
  /** The revision of the record from which `before` was computed; 0 if there was none. */
  readonly replaces: number
  readonly updates: readonly (IndexIdentity & IndexUpdate)[]
}

export interface Keyed extends InKeyspace {
  readonly key: Uint8Array
}

export interface Entry {
  readonly key: Uint8Array
  /** Empty for a Redis collection, and where only keys were requested. */
  readonly value: Uint8Array
  /** `string`, or the Redis type of a collection. */
  readonly type: string
  /** Bytes in the value. */
  readonly size: number
  readonly revision: number
  /** Unix time in milliseconds; 0 for never. */
  readonly expiresAt: number
  /** In a scan of an index, `key` is the index entry, and the record's key starts at this offset. */
  readonly keyOffset?: number
}

export interface Version extends Entry {
  /** Unix time of the write in milliseconds; absent if it precedes the retained history. */
  readonly time?: number
  /** The revision that deleted the key, if that was the next change after this version. */
  readonly deletedIn?: number
}

/** A half-open interval of keys. */
export interface KeyRange {
  readonly gte: Uint8Array
  readonly lt?: Uint8Array
}

export interface Put extends InKeyspace {
  readonly op: 'put'
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly ttl?: number | undefined
  readonly lease?: number | undefined
  /** The key keeps its expiry and its lease, unless `ttl` or `lease` replaces it. */
  readonly keepExpiry?: boolean | undefined
  readonly indexed?: Indexed | undefined
}

export interface Delete extends InKeyspace {
  readonly op: 'delete'
  readonly key: Uint8Array
  readonly indexed?: Indexed | undefined
}

export type Mutation = (Put | Delete) & Placed

interface Placed {
  /** In a commit that several writes share: the number of the write that this belongs to. Default: 0. */
  readonly place?: number
}

/** One of several independent writes. `index` is below 256 and identifies the write within its group. */
export type KeyWrite = Mutation & { readonly index: number; readonly ifRevision?: number | undefined }

/** Adds to a counter, which keeps its expiry and lease as in a put with `keepExpiry`. */
export interface Increment extends Keyed {
  readonly op: 'increment'
  readonly index: number
  /** The name of a built-in codec. */
  readonly codec: string
  /** A number, or a bigint with the suffix `n`. It is empty for 1 in the counter's own type. */
  readonly step: string
  readonly ttl?: number | undefined
  readonly lease?: number | undefined
}

/** An atomic write among independent writes. It has a mutation. */
export interface GroupedWrite extends Pick<Write, 'conditions' | 'mutations' | 'intent'> {
  readonly op: 'write'
  readonly index: number
  /** It fails unless the write with the index before its own has succeeded, and then expects that write's revision. */
  readonly follows?: boolean | undefined
  /** Whether only its first key must be on the group's shard. Otherwise a key of another shard makes the group fail. */
  readonly maySpan?: boolean | undefined
}

export type GroupMember = KeyWrite | Increment | GroupedWrite

/** A `transaction` or `merge` is computed again after a conflict, and a `batch` is not. */
export type Intent = 'batch' | 'transaction' | 'merge'

/** A client has at most one group of writes in flight on each of its lanes, and numbers the groups in rising order. */
export interface Lane extends Retention {
  /** Names the user, the client and the lane. */
  readonly key: string
  readonly sequence: number
}

/** A request's place among its client's writes (run-order.ts). Names begin with the user. */
export interface Order {
  readonly name: string | undefined
  /** The requests that the shard must have run before this one. */
  readonly after: readonly string[] | undefined
}

/** Every field that is present must hold. A missing key has revision 0. */
export interface KeyCondition extends InKeyspace {
  readonly key: Uint8Array
  readonly revisionIn?: readonly number[] | undefined
  readonly revisionNotIn?: readonly number[] | undefined
  readonly value?: Uint8Array | undefined
}

/**
 * The range has `count` keys, none written after `revisionMax` or the snapshot: it is exactly as a reader saw it. A range
 * over several shards needs the snapshot.
 */
export type RangeCondition = InIndex & {
  readonly range: KeyRange
  readonly count: number
  /** Set by the coordinator: the key of the only record that can have an entry in the range (indexes/holders.ts). */
  readonly holder?: Uint8Array
} & ({ readonly revisionMax: number } | { readonly snapshot: Position })

/** No record has this key in a unique index, apart from those that the write, or an earlier one of its commit, replaces. */
export interface Claim extends Placed {
  readonly keyspace: NamedKeyspace
  readonly index: IndexReference
  readonly claimed: Uint8Array
  /** The key of the record that makes the claim. */
  readonly claimant: Uint8Array
  /** Set by the coordinator for an index of fields: whether the claimant is on the shard that gets this copy of the claim. */
  readonly isOwn?: boolean
}

export type Condition = KeyCondition | RangeCondition | Claim

export interface Idempotency extends Retention {
  /** Names the write. The caller includes the user, so that users cannot see each other's results. */
  readonly key: string
}

export interface Get extends InKeyspace {
  readonly kind: 'get'
  readonly key: Uint8Array
  readonly keysOnly?: boolean | undefined
  /** In a batch: fails with `engine.cold` rather than make the other reads wait for cold storage. */
  readonly ifCached?: boolean | undefined
  readonly at?: number | undefined
}

/** The entry that a get has read at a snapshot of its shard, which was taken for it. */
export interface SnapshotRead<Result = Entry | undefined> {
  readonly snapshot: string
  readonly result: Result
}

export interface SnapshotGets {
  readonly revision: number
  readonly outcomes: readonly Outcome[]
}

/** Applies all mutations atomically, in one revision of each shard, if all conditions hold. */
export interface Write {
  readonly kind: 'write'
  readonly conditions: readonly Condition[]
  readonly mutations: readonly Mutation[]
  readonly idempotency?: Idempotency | undefined
  /** How long the reply to a merge may wait for a transaction (contests.ts). */
  readonly giveWayMs?: number
  /** How long the caller still waits. */
  readonly timeoutMs?: number | undefined
  /** If the write spans shards, its sender can withdraw it by this name. */
  readonly ticket?: string | undefined
  readonly order?: Order | undefined
  /** Default: `transaction`. */
  readonly intent?: Intent | undefined
}

/** Independent writes of one shard. */
export interface WriteGroup extends Pick<Write, 'timeoutMs' | 'ticket' | 'order'> {
  readonly kind: 'writes'
  readonly writes: readonly GroupMember[]
  readonly lane: Lane | undefined
}

export interface WriteResult {
  /** The revision on the shard of the first key. After a failed condition, the revision of the key it tested. */
  readonly revision: number
  /** Keys that existed and were deleted. */
  readonly deleted: number
  /** The index of a condition that failed, or -1. Within one shard it is the first. */
  readonly failedCondition: number
  /** After a write across shards: a revision that includes it, by shard. */
  readonly revisions?: readonly (readonly [shard: number, revision: number])[]
  /** In a group: nothing was written, because a record does not have the revision that its index entries replace. */
  readonly isStale?: boolean
  /** In a group: the increment has found a value that is too long to add to, which ends the group. */
  readonly isTooLong?: boolean
  /** In a group: the caller of this merge or increment should give way to a transaction. */
  readonly isContested?: boolean
  /** The record that an increment or a stale write has found. It is null for none, and undefined if it is left out. */
  readonly found?: { readonly revision: number; readonly value: Uint8Array } | null | undefined
}

export interface Scan extends InIndex {
  readonly range: KeyRange
  readonly reverse: boolean
  /** 0 asks for the page's `count` instead of entries. */
  readonly limit: number
  readonly keysOnly: boolean
  /** Among several scans: fails with `engine.cold` rather than make the others wait for cold storage. */
  readonly ifCached?: boolean
  /** All pages read the revision of the first, but judge expiry by the present time. */
  readonly fixed?: { readonly user: string; readonly mayReadPast: boolean }
}

export interface Page<Item = Entry> {
  readonly entries: readonly Item[]
  readonly hasMore: boolean
  /** The number of entries in the whole range, if that was asked for and can be told without visiting them. */
  readonly count?: number | undefined
  /** On the first page of a fixed scan, the revision that each shard holds for the later ones. */
  readonly revisions?: readonly (readonly [shard: number, revision: number])[]
}

export interface Change {
  readonly kind: 'put' | 'delete' | 'expire' | 'evict'
  readonly key: Uint8Array
  readonly value?: Uint8Array
  readonly type?: string
  readonly revision: number
  readonly time: number
  /** No further change of this revision follows. */
  readonly last: boolean
}

export interface ChangePage {
  readonly changes: readonly Change[]
  /** All changes up to this revision have been delivered. */
  readonly revision: number
}

export interface ShardStats {
  readonly shard: number
  readonly keys: number
  readonly revision: number
  readonly oldestRevision: number
  readonly backend: string
  readonly diskBytes: number
  readonly indexBytes: number
  readonly watches: number
  readonly leases: number
}

export type LeaseRequest =
  | { readonly kind: 'lease'; readonly action: 'grant'; readonly id: number; readonly ttl: number }
  | { readonly kind: 'lease'; readonly action: 'keepAlive' | 'revoke' | 'timeLeft' | 'keys'; readonly id: number }

/** `digest` is a hash of the token. */
export type TokenRequest = { readonly kind: 'token'; readonly digest: Uint8Array } & (
  | { readonly action: 'put'; readonly grant: string; readonly ttl: number }
  | { readonly action: 'get' | 'delete' }
)

/** A record as a client has read it, with its encoded index keys. */
export interface IndexedRecord {
  readonly key: Uint8Array
  readonly revision: number
  readonly indexKeys: readonly Uint8Array[]
}

/** Every action is idempotent. `after` is the key up to which the build has read, in hex. */
export type KeyspaceRequest = { readonly kind: 'keyspace'; readonly keyspace: NamedKeyspace } & (
  | { readonly action: 'describe'; readonly valueCodec?: string | undefined }
  | { readonly action: 'declare'; readonly indexes: readonly (IndexIdentity & { readonly source: number })[] }
  | { readonly action: 'check'; readonly index: IndexReference; readonly records: readonly IndexedRecord[] }
  | {
      readonly action: 'fill'
      readonly index: IndexReference
      readonly records: readonly IndexedRecord[]
      readonly after?: string | undefined
      readonly last: string
    }
  | {
      readonly action: 'finish'
      readonly index: IndexReference
      readonly after?: string | undefined
      readonly source?: number | undefined
    }
  | { readonly action: 'drop'; readonly name: string; readonly kept?: string | undefined }
)

/** One shard's reply to a `KeyspaceRequest`. */
export interface KeyspaceState {
  /** Whether the shard's log has the keyspace. */
  readonly isStored?: boolean
  readonly valueCodec?: string | undefined
  readonly indexes?: readonly (IndexIdentity & {
    readonly isBuilt: boolean
    /** Set while a unique index is built in place of another version that was unique too. */
    readonly isRebuilding?: boolean
    readonly source?: number
    readonly filledTo?: string
    readonly scanned?: number
    readonly isChecked?: boolean
    /** What has stopped the build of an index of fields. */
    readonly failure?: PlainError
  })[]
  /** The index that was last dropped under each name. */
  readonly dropped?: readonly IndexIdentity[]
  /** After `check`: whether the index lacks entries of the records. */
  readonly lacksEntries?: boolean
}

export type Outcome<Value = Entry | WriteResult | undefined> =
  | { readonly value: Value }
  | { readonly error: PlainError }

export type KvRequest =
  | Get
  | Write
  | LeaseRequest
  | TokenRequest
  | KeyspaceRequest
  | WriteGroup
  | { readonly kind: 'batch'; readonly requests: readonly (Get | Write)[] }
  | { readonly kind: 'scan'; readonly scan: Scan; readonly at: number | undefined }
  // Each scan is short, and none is fixed.
  | { readonly kind: 'scans'; readonly scans: readonly Scan[]; readonly at: number | undefined }
  | (Keyed & { readonly kind: 'history'; readonly limit: number; readonly at: number | undefined })
  | { readonly kind: 'otherData' }
  | { readonly kind: 'keyspaces'; readonly name: string | undefined }
  | {
      readonly kind: 'revision'
      readonly time: number | undefined
      readonly slot?: number | undefined
      /** The caller applies the revision up to this slot, so the shard refuses if a split has moved it. */
      readonly lastSlot?: number
      /** Without `time`: at most `partSize` gets to read at that revision. The reply is then a `SnapshotGets`. */
      readonly gets?: readonly Get[]
    }
  | { readonly kind: 'stats' }
  | {
      readonly kind: 'watch'
      readonly id: string
      readonly range: KeyRange
      readonly after: number | undefined
      readonly keyspace?: NamedKeyspace | undefined
    }
  | { readonly kind: 'poll' | 'unwatch'; readonly id: string }
