/**
 * Decides in which archive intervals a shard's backups are compared with the target. A bucket bills each request, so it is
 * asked less often about a shard that takes no writes. The first write ends that.
 */

import type { BackupRepository } from './repository.ts'

/** A shard is idle once it has taken no write for this many intervals. */
const idleAfter = 15
const intervalsWhileIdle = 60

export class CheckPace {
  readonly #intervals: number
  readonly #isBilled: boolean
  #revision = -1
  #sinceWrite = 0
  #sincePassed = Number.POSITIVE_INFINITY

  /** `intervals` is the distance between two checks of a shard that is not idle. */
  constructor({ objects }: BackupRepository, intervals: number) {
    this.#intervals = intervals
    this.#isBilled = !objects.isFolder
  }

  /** Call it once in each interval, with the shard's revision. A check stays due until it has passed. */
  isDue(revision: number): boolean {
    this.#sinceWrite = revision === this.#revision ? this.#sinceWrite + 1 : 0
    this.#revision = revision
    const isIdle = this.#isBilled && this.#sinceWrite >= idleAfter
    return ++this.#sincePassed >= (isIdle ? intervalsWhileIdle : this.#intervals)
  }

  /** Records the result of a check. */
  note(hasPassed: boolean): void {
    this.#sincePassed = hasPassed ? 0 : Number.POSITIVE_INFINITY
  }
}
