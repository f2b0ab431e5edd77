/** The client's limits and delays. This file imports nothing, so that a bundler puts each value in the place of its name. */

const KiB = 1024
const MiB = 1024 * KiB
const second = 1000
const minute = 60 * second

// ---- Calls

export const timeoutMsMax: number = 5 * minute
export const callsMax = 200_000
export const lostRevisionsMax = 1024
export const discoveryIntervalMs: number = 10 * second
/** A write's deadline lies this long after its timeout, for a shard whose time is not the one that the client has learned. */
export const receiptMarginMs: number = 10 * second
/** A transaction's default limit. Its first attempts back off, so that the later ones meet few rivals. */
export const attemptsDefault = 100
export const patientAttempts = 10
/** The cluster version of release 0.11.0. */
export const clusterVersionMin = 9
export const backoffMsMin = 5
export const backoffMsMax = 500
export const patientBackoffMsMax = 5000
export const ttlMsMax: number = 100 * 365 * 86_400_000
/** Calls share the comparison of a value codec with the stored one, so it gets this long even if the first has a shorter timeout. */
export const describeMsMin = 1000

// ---- Shared requests

/** The limit on the weights in a batch. A heavier operation is sent alone, so that its rejection affects no other operation. */
export const batchWeightMax: number = 256 * KiB
/** A shard records the results of a batch again with each revision that it takes, so only 64 of its writes may need their own. */
export const revisionWeight: number = 4 * KiB
/** The bytes that a condition or operation weighs apart from its keys and value. */
export const partWeight = 32
/** The first half of this many callers or more can send their next calls before the others resume. */
export const pausedMin = 16
/** More callers without a keyspace gain no time from that, and would only pay for twice the requests. */
export const pausedPlainMax = 64
/** So many small writes fill half of a request. */
export const queuedMax = 32

// ---- Connections and streams

/** Time is counted in ticks, so that a pause of this process is not mistaken for a silent node. */
export const ticksPerTimeout = 4
/** Frames are combined into one WebSocket message until it reaches this size. */
export const messageBytes: number = 32 * KiB
export const spareBytesMax: number = 512 * KiB
export const upgradeDelayMsMin = 100
export const upgradeDelayMsMax: number = 10 * second
/** The idle timeout of a pooled connection. It is below the server's 30 s, so that the client closes first. */
export const idleMsMax = 20_000
export const heldCharsMax: number = 32 * MiB
export const heartbeatMsMax: number = 5 * second
export const unreadCharsMax: number = 4 * MiB
/** Changes within this time cost one new request. */
export const mergeDelayMs = 50

// ---- Snapshots, ranges and indexes

/** A failover can outlast one request's search for a whole snapshot. */
export const searchesMax = 5
/** How long a transaction waits for a snapshot of all shards if it reads only some, since one of the others may be down. */
export const optionalSnapshotMs = 1000
export const pageEntriesMax = 1000
/** The server's limit for one page. */
export const scanEntriesMax = 10_000
export const fixedScansMax = 3
/** A step of a build ends with the record that reaches one of these limits. */
export const stepEntriesMax = 500
export const stepBytesMax: number = MiB
export const buildPollMs = 10
export const buildPollMsMax = 500
export const matchedBytesMax = 8_000_000
