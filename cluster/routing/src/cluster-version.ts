/**
 * The versions of a cluster. Spec: docs/formats/cluster-v1.md
 *
 * Nodes are upgraded one at a time, so a release reads everything up to its newest version, but writes a new format or
 * sends a new peer message only while `router.clusterVersion` is at least the version that introduced it. That number
 * rises once every node runs a release that knows it, and never falls.
 *
 * A release that adds a format or a message adds one step. A released step never changes.
 */

export const clusterVersions = {
  /** Its nodes announce no version. */
  initial: 1,
  /** The formats and peer messages that docs/formats marks "cluster version 2". */
  second: 2,
  /** The formats and peer messages that docs/formats marks "cluster version 3". */
  third: 3,
  /** The formats and peer messages that docs/formats/cluster-v1.md lists for version 4. */
  fourth: 4,
  /** The formats and peer messages that docs/formats/cluster-v1.md lists for version 5. */
  fifth: 5,
  /** The formats and peer messages that docs/formats/cluster-v1.md lists for version 6. */
  sixth: 6,
  /** The formats and peer messages that docs/formats/cluster-v1.md lists for version 7. */
  seventh: 7,
  /** The formats and peer messages that docs/formats/cluster-v1.md lists for version 8. */
  eighth: 8,
  /** A shard refuses a late copy of a write that it can no longer recognize. */
  lateCopies: 9,
  /** The coordinator holds the one list of users. */
  storedUsers: 9,
  /** A run that cannot be replayed is held instead of ended. */
  heldRuns: 9,
} as const

/** The version of the last release, which is the oldest whose nodes can run beside this one. */
export const clusterVersionMin: number = 8

/** The newest version that this release knows. A standalone server is always at it. */
export const clusterVersionMax: number = 9
