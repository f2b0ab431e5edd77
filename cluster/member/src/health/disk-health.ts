/**
 * Compares a node's disk with its peers' disks. A disk counts as slow or hung only if most nodes have a much faster
 * one, so no leader or replica moves when all disks slow down or hang together.
 */

import { formatDuration } from '@orbitkv/base'
import { type Clock, type DiskMonitor, type DiskProgress, diskProblem } from '@orbitkv/runtime'
import { type DiskTest, stepMs } from './disk-test.ts'
import type { PeerWatch, Vitals } from './peer-watch.ts'
import type { Finding } from './problems.ts'

/** A disk that syncs faster than this is never slow, however fast the others are. */
const slowMsMin = 100
const slowFactor = 4

export interface DiskHealthOptions {
  readonly clock: Clock
  readonly electionTimeoutMs: number
  readonly test: DiskTest
  readonly monitor: DiskMonitor
  readonly watch: PeerWatch
}

export class DiskHealth {
  readonly #options: DiskHealthOptions
  #isSlow = false
  #lastPendingMs = 0
  /** When the test started that last found the disk hung. The disk counts as hung until that test ends. */
  #hungTestAtMs: number | undefined

  constructor(options: DiskHealthOptions) {
    this.#options = options
  }

  /** The sync time reported to peers: its second slowest sample, or the pending test if that is longer. */
  get vitals(): Pick<Vitals, 'syncMs' | 'syncAgeMs'> {
    const { clock, test } = this.#options
    return { syncMs: Math.max(test.samplesMs.at(-2)!, test.pendingMs), syncAgeMs: clock.monotonic() - test.provenAtMs }
  }

  /**
   * `holdsUpCommits` means that a leader has waited an election timeout for its own sync after a quorum of followers
   * finished theirs.
   */
  judge(holdsUpCommits: boolean): Finding | undefined {
    const { clock, electionTimeoutMs, test, watch } = this.#options
    const { samplesMs, pendingMs } = test
    const [fastestMs, , medianMs] = samplesMs
    const own = diskProblem({ ...this.#progress(), syncMs: fastestMs, recentSyncs: samplesMs.length })
    const doMostSync = (sinceMs: number, withinMs: number): boolean =>
      watch.holdsForMost(({ syncMs, syncAgeMs }, askedAtMs) => askedAtMs - syncAgeMs > sinceMs && syncMs < withinMs)
    const recentMs = clock.monotonic() - 2 * electionTimeoutMs
    if (own !== undefined && own.kind !== 'disk-slow')
      return { ...own, standing: doMostSync(recentMs, electionTimeoutMs) ? 'stopped' : 'suspect' }
    const isOvertaken =
      pendingMs >= electionTimeoutMs && doMostSync(test.startedAtMs + slowMsMin, pendingMs / slowFactor)
    if (isOvertaken || holdsUpCommits) this.#hungTestAtMs = test.startedAtMs
    if (holdsUpCommits || (this.#hungTestAtMs === test.startedAtMs && pendingMs > 0)) {
      const text = `its disk hangs: a sync has been pending for ${formatDuration(Math.max(pendingMs, electionTimeoutMs))}`
      return { kind: 'disk-hung', text, standing: 'stopped' }
    }
    // It takes five slow tests in a row to become slow, and three much faster ones to recover.
    const ownMs = this.#isSlow ? 2 * medianMs : fastestMs
    this.#isSlow = ownMs >= slowMsMin && doMostSync(recentMs, ownMs / slowFactor - stepMs / 2)
    if (!this.#isSlow) return own && { ...own, standing: 'sound' }
    const text = `its disk is slow: a sync takes ${formatDuration(medianMs)}, far longer than on most nodes`
    return { kind: 'disk-slow', text, standing: 'suspect' }
  }

  /** After the process pauses, a finished sync looks pending until its callback runs, so an age must be seen twice. */
  #progress(): DiskProgress {
    const progress = this.#options.monitor.progress()
    const pendingMs = Math.min(progress.pendingMs, this.#lastPendingMs)
    this.#lastPendingMs = progress.pendingMs
    return { ...progress, pendingMs }
  }
}
