/**
 * The operations of a packed body. operation-writer.ts and operation-reader.ts have their bytes, and results.ts has those of
 * the reply. Spec: docs/formats/client-wire-v3.md
 */

export const packedReadPath = '/v1/packed/read'
export const packedWritePath = '/v1/packed/write'
export const packedSpanPath = '/v1/packed/span'
export const packedScanPath = '/v1/packed/scan'
/** `CLIENT.LANE.SEQUENCE`, which makes a packed write safe to repeat. */
export const sequenceHeader = 'orbit-sequence'
/** The time of the shard, in Unix milliseconds, from which it refuses a write of which it has no record. */
export const deadlineHeader = 'orbit-deadline'
export const packedOperationsMax = 256
/** The limits of the scans that share a body add up to at most this. */
export const sharedScanEntriesMax = 1024

/** An operation's kind is its position here, from 1. */
export const kinds = ['get', 'put', 'delete', 'increment', 'write', 'scan'] as const
export const intents = ['batch', 'transaction', 'merge', 'next merge'] as const
export const boundNames = ['prefix', 'gt', 'gte', 'lt', 'lte'] as const

export interface PackedOperation<Bytes = Uint8Array> {
  readonly op: (typeof kinds)[number]
  /** Empty for a write or a scan. */
  readonly key: Bytes
  /** Of an increment, the text `CODEC STEP`. */
  readonly value?: Bytes | undefined
  readonly keysOnly?: boolean | undefined
  readonly ttl?: number | undefined
  readonly lease?: number | undefined
  readonly ifRevision?: number | undefined
  readonly keyspace?: PackedKeyspace | undefined
  /** The revision of its shard at which a get reads. */
  readonly at?: number | undefined
  /** Whether a get or scan takes a snapshot of its shards, reads at it, and returns its token too. */
  readonly takesSnapshot?: boolean | undefined
  readonly keepExpiry?: boolean | undefined
  readonly idempotencyKey?: string | undefined
  readonly indexed?: PackedIndexing | undefined
  readonly write?: PackedWrite<Bytes> | undefined
  readonly scan?: PackedScan<Bytes> | undefined
}

/** The index names an operation within its sequence number, also when only some are sent again. */
export type IndexedOperation = PackedOperation & { readonly index: number }

export interface PackedKeyspace {
  readonly name: string
  readonly keyCodec: string
}

/** What a put or delete changes in the indexes of its keyspace, if its record has the revision `replaces`. */
export interface PackedIndexing {
  readonly replaces: number
  readonly updates: readonly {
    readonly name: string
    readonly version: number
    readonly unique: boolean
    readonly multiEntry?: boolean | undefined
    readonly before: readonly Uint8Array[]
    readonly after: readonly Uint8Array[]
  }[]
}

/** An atomic write. */
export interface PackedWrite<Bytes = Uint8Array> {
  /** A `next merge` was computed from the value that the operation before it writes. */
  readonly intent: (typeof intents)[number]
  /**
   * A get requires its `ifRevision` or, without one, that its key exists. A scan requires that its range has `limit` entries,
   * and is unchanged since the snapshot in its `cursor`.
   */
  readonly conditions: readonly PackedOperation<Bytes>[]
  /** Puts and deletes. */
  readonly operations: readonly PackedOperation<Bytes>[]
  /** The names of the requests that the shard must have run before this one. */
  readonly after?: readonly string[] | undefined
}

export type PackedScan<Bytes = Uint8Array> = { readonly [Name in (typeof boundNames)[number]]?: Bytes | undefined } & {
  readonly limit: number
  readonly reverse?: boolean | undefined
  readonly cursor?: string | undefined
  readonly index?:
    | { readonly name: string; readonly version: number; readonly isPartial?: boolean | undefined }
    | undefined
}

/** Whether a body starts with an atomic write. No JSON text starts with that byte. */
export function isPackedWrite(body: Uint8Array): boolean {
  return kinds[body[0] - 1] === 'write'
}
