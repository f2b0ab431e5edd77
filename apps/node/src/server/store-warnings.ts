/** Logs a store's problems: those found at startup, and each later one once. */

import { second } from '@orbitkv/base'
import { type Clock, every, openFilesLeft, type Timer } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import type { Logger } from './log.ts'

/** The check interval. The store keeps running despite these problems, so the log is the only sign of them. */
const checkMs = 10 * second
const clockSkewMsMax = 10 * second
const aheadMessage = 'store time is ahead of the system clock'
const damagedMessage = 'the store is damaged; run `orbit verify`'
const upkeepMessage = /^(cannot write a checkpoint|compaction is stalled|few file descriptors)/

/** The workers, by their loggers, that have said once that direct commits are unavailable. Their stores share a disk. */
const toldOfFallback = new WeakSet<object>()

interface StoreWarningsOptions {
  readonly store: Pick<Store, 'stats' | 'health'>
  readonly logger: Pick<Logger, 'tell'>
  readonly clock: Clock
  /** Defaults to this process's remaining file descriptors. */
  readonly openFilesLeft?: () => number
}

export class StoreWarnings {
  readonly #options: StoreWarningsOptions
  /** The last problem logged for each kind; empty if there is none. */
  readonly #lastLogged = new Map<string, string>()
  #revisionsYielded = 0
  #timer: Timer | undefined

  constructor(options: StoreWarningsOptions) {
    this.#options = options
  }

  /** Logs the store's initial problems and starts the periodic check. */
  start(): void {
    const { store, logger, clock } = this.#options
    const { indexBytes, details } = store.stats()
    const { readOnly, indexFull, indexBytesMax } = details
    if (typeof readOnly === 'string' && readOnly !== '') {
      logger.tell('warn', 'the store is damaged and rejects writes', { reason: readOnly })
      this.#lastLogged.set(damagedMessage, store.health.reason)
    }
    if (indexFull === true) {
      logger.tell('warn', 'the index has reached store.index_bytes_max: new keys are rejected', {
        indexBytes,
        indexBytesMax,
      })
    }
    this.#check()
    this.#timer = every(clock, checkMs, () => this.#check())
  }

  /** The troubles of the store's upkeep that the last check found. Nothing else in the status shows them. */
  get lasting(): string[] {
    return [...this.#lastLogged].flatMap(([message, reason]) => (reason && upkeepMessage.test(message) ? message : []))
  }

  get isTimeAhead(): boolean {
    return Boolean(this.#lastLogged.get(aheadMessage))
  }

  /** Call this before closing the store. */
  stop(): void {
    this.#timer?.cancel()
  }

  #check(): void {
    const { store, logger, openFilesLeft: left = openFilesLeft } = this.#options
    const { compactionFailure, details, segments, historyRevisionsYielded, oldestRevision, clockSkewMs } = store.stats()
    const { status, reason } = store.health
    this.#warnOnce(damagedMessage, status === 'damaged' ? reason : '')
    this.#warnOnce('the store has failed and rejects writes until a restart', status === 'failed' ? reason : '')
    const hasYielded = historyRevisionsYielded > this.#revisionsYielded
    this.#revisionsYielded = historyRevisionsYielded
    this.#warnOnce('disk space is low', hasYielded ? `dropped history before revision ${oldestRevision}` : '')
    this.#warnOnce(aheadMessage, clockSkewMs > clockSkewMsMax ? 'the clock was set back' : '')
    this.#warnOnce('cannot write a checkpoint: opening will take longer', details.checkpointProblem)
    if (details.directCommitsProblem && !toldOfFallback.has(logger)) {
      toldOfFallback.add(logger)
      logger.tell('info', 'commits go through the page cache instead of direct writes', {
        reason: String(details.directCommitsProblem),
      })
    }
    this.#warnOnce('compaction is stalled', compactionFailure)
    this.#warnOnce('a tier pass failed and will be retried', details.tierFailure)
    // Warn if the store could not double in size without running out of file descriptors.
    const fewLeft = segments > left() ? 'each segment of the store is an open file (ulimit -n)' : ''
    this.#warnOnce('few file descriptors are left: writes will fail when they run out', fewLeft)
  }

  #warnOnce(message: string, problem: string | number | boolean = ''): void {
    const { logger } = this.#options
    const reason = String(problem)
    if (reason !== '' && reason !== this.#lastLogged.get(message)) logger.tell('warn', message, { reason })
    this.#lastLogged.set(message, reason)
  }
}
