/**
 * The versions of a cluster. Spec: docs/formats/cluster-v1.md
 *
 * Nodes are upgraded one at a time, so a release reads everything up to its newest version, but writes a new format or
 * sends a new peer message only while `router.clusterVersion` is at least the version that introduced it. That number
 * rises once every node runs a release that knows it, and never falls.
 *
 * A feature that adds a format or a message gets a gate here, with the version of the release that brings it. The next
 * release deletes that gate and raises `clusterVersionMin`, since no node serves below that version.
 */

export const clusterVersions = {
  /** The coordinator holds the one list of users. */
  storedUsers: 9,
  /** A run holds its actor, cancels its children, and gets signals that overtake messages. */
  heldRuns: 9,
  /** Shards maintain indexes of fields and of partitioned keyspaces, claim their unique values, and count ranges. */
  fieldIndexes: 9,
  /** A group of writes may have some that span shards. */
  spanningGroups: 9,
  /** A shard answers a transaction's first gets together with their revision. */
  firstGets: 9,
  /** Shards list their keyspaces, and the history of a keyspace's record. */
  keyspaceCatalog: 9,
  /** Shards give the versions of Redis keys, with which a read across shards needs no locks. */
  keyVersions: 9,
  /** A Redis server sends its commands to the monitors of the others. */
  sharedMonitors: 9,
} as const

/** The version of the last release, which is the oldest whose nodes can run beside this one. */
export const clusterVersionMin: number = 8

/** The newest version that this release knows. A standalone server is always at it. */
export const clusterVersionMax: number = 9
