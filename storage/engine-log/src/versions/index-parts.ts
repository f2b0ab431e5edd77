/** The data structures of the multi-version index, for the modules that work on them. */

import type { Keyspace } from '@orbitkv/engine'
import type { IndexReferences } from '../ordered/index-references.ts'
import type { LearnedIndex } from '../ordered/learned-index.ts'
import type { PointIndex } from '../point/point-index.ts'
import type { Aliases } from './aliases.ts'
import type { LinkSamples } from './link-samples.ts'
import type { Records } from './records.ts'
import type { Superseded } from './superseded.ts'
import type { VersionIndex } from './version-index.ts'
import type { Versions } from './versions.ts'

export interface KeyspaceIndex {
  readonly id: Keyspace
  /** The live keys. */
  readonly index: LearnedIndex
  /** The number of deleted keys that the point index still holds. */
  tombstones: number
}

export interface IndexParts {
  readonly records: Records
  readonly index: VersionIndex
  readonly point: PointIndex
  readonly versions: Versions
  readonly samples: LinkSamples
  readonly aliases: Aliases
  readonly superseded: Superseded
  readonly references: IndexReferences
  /** Marks a record as no longer the newest of its key. */
  readonly supersede: (segment: number, offset8: number) => void
}
