/**
 * The versions of a cluster. Spec: docs/formats/cluster-v1.md
 *
 * Nodes are upgraded one at a time, so a release reads everything up to its newest version, but writes a new format or
 * sends a new peer message only while `router.clusterVersion` is at least the version that introduced it. That number
 * rises once every node runs a release that knows it, and never falls.
 *
 * A feature that adds a format or a message gets a gate here, with the version of the release that brings it.
 * The next release deletes that gate and raises `clusterVersionMin`, since no node serves below that version.
 */

export const clusterVersions = {
  /** Actors write format 6: removed properties, structured values, the messages of children, and runs that follow cancelled ones. */
  actorRecords: 10,
  /** Shards maintain an index of fields with `skipNull`. */
  skipNull: 10,
} as const

/** The version of the last release, which is the oldest whose nodes can run beside this one. */
export const clusterVersionMin: number = 9

/** The newest version that this release knows. A standalone server is always at it. */
export const clusterVersionMax: number = 10
