/**
 * The writer of a series of backups, and what it does when a copy of its store writes to the same target.
 * Spec: docs/formats/backup-v1.md
 *
 * Example: a server has written backup 5. A second server starts on an old copy, and writes the full backup 10000, since it cannot
 * tell that the first still runs. The first finds that at its next archive, and writes the full backup 20000 with `parent` 5. The
 * second finds that the history from before its own has gone on, and writes no more while the first does.
 */

import type { Clock, RandomUint32 } from '@orbitkv/runtime'
import type { Chain } from './chain.ts'
import { backupErrors } from './errors.ts'
import type { Manifest } from './manifest.ts'

export interface Rivalry {
  readonly clock: Clock
  /** How long another writer must have added nothing before it counts as stopped. */
  readonly silenceMs: number
  readonly onRival: (error: Error) => void
}

export class Writer {
  readonly id: string
  readonly #rivalry: Rivalry | undefined
  /** The first manifest that it has written. */
  #first: number | undefined
  /** The last manifest that it knows to be of its own history. */
  #last: Manifest | undefined
  /** The other writer's newest manifest, and since when it has been that, by the monotonic clock. */
  #seen: { readonly sequence: number; readonly sinceMs: number } | undefined

  /** Without `rivalry`, it never gives way. */
  constructor(randomUint32: RandomUint32, rivalry?: Rivalry) {
    this.id = [randomUint32(), randomUint32()].map((word) => word.toString(16).padStart(8, '0')).join('')
    this.#rivalry = rivalry
  }

  /** Call this with each manifest that it writes, or that its log continues. */
  note(manifest: Manifest): void {
    if (manifest.writer === this.id) this.#first ??= manifest.sequence
    if (manifest.sequence >= (this.#last?.sequence ?? 0)) this.#last = manifest
  }

  /**
   * Returns the manifest from which to resume if a writer of another history has come between. `revision` is the store's. Throws
   * `backup.other_writer` if that writer has the better claim: it was there first, or only it has gone on from what both had.
   */
  resumeAfter(
    chain: Chain,
    store: { readonly revision: number; readonly hasDiverged: boolean },
    where: string,
  ): number | undefined {
    const { newest, newestFull: full, sequence } = chain
    const last = this.#last
    if (last === undefined || full === undefined || sequence <= last.sequence || newest!.writer === this.id)
      return undefined
    const isDisplaced = full.sequence > last.sequence && full.divergence !== undefined
    if (!isDisplaced && !store.hasDiverged) return undefined
    const isJunior =
      (full.parent ?? Infinity) < (this.#first ?? 0) || (!isDisplaced && store.revision === last.end.revision)
    const givesWay = isJunior && this.#isAlive(sequence)
    const outcome = givesWay
      ? 'this server makes no backups while that one does'
      : 'this server follows it with a full backup'
    const error = backupErrors.other_writer({ where, sequence, outcome })
    this.#rivalry?.onRival(error)
    if (givesWay) throw error
    return last.sequence
  }

  #isAlive(sequence: number): boolean {
    if (this.#rivalry === undefined) return false
    const nowMs = this.#rivalry.clock.monotonic()
    if (this.#seen?.sequence !== sequence) this.#seen = { sequence, sinceMs: nowMs }
    return nowMs - this.#seen.sinceMs < this.#rivalry.silenceMs
  }
}
