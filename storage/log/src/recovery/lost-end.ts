/** Tells a log that has lost its end from one that a crash has torn, by what other files say it has reached. */

import type { Fault } from '@orbitkv/engine'
import type { Log } from '../log.ts'

export interface RecoveredEnd {
  readonly position: number
  readonly revision: number
  /** The commit mark of a replica. */
  readonly committedPosition?: number | undefined
  /** The oldest retained revision. After a restore, it is that of the last batch. */
  readonly oldestRevision: number
}

export function findLostEnd({ newestLog, directory }: Log, end: RecoveredEnd): Fault | undefined {
  const { position, revision, committedPosition = 0, oldestRevision } = end
  if (position >= committedPosition && revision >= oldestRevision) return undefined
  const problem =
    position < committedPosition
      ? `the log ends at position ${position}, but was committed up to ${committedPosition}`
      : `the log ends at revision ${revision}, but had reached ${oldestRevision}`
  return { file: newestLog?.file.path ?? directory, offset: newestLog?.end ?? 0, problem }
}
