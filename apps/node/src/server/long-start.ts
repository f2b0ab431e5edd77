/** Shows that a long start is making progress: in the log, and to the probes of an orchestrator. */

import { formatDuration, minute, second } from '@orbitkv/base'
import type { MetricsPage } from '@orbitkv/metrics'
import { type Clock, onOpening } from '@orbitkv/runtime'
import type { NodeOptions } from './component.ts'

const logEveryMs = 5 * second
/** Scripts take an answer on the metrics port for the end of a start, so only a start of this length opens it early. */
const earlyProbesAfterMs = 10 * minute
/** The early liveness probe fails after this long without progress. It is the chart's default limit for a whole start. */
const silenceMsMax = 30 * minute

/** Logs how far this thread's stores have opened, until the returned function is called. A quick start logs nothing. */
export function logOpening({
  clock,
  logger,
  stillOpening,
}: Pick<NodeOptions, 'clock' | 'logger' | 'stillOpening'>): () => void {
  let loggedMs = clock.monotonic()
  let phaseStartMs = loggedMs
  return onOpening(({ path, phase, bytesDone, bytesTotal }) => {
    const nowMs = clock.monotonic()
    if (bytesDone === 0) phaseStartMs = nowMs
    if (bytesDone === 0 || nowMs - loggedMs < logEveryMs) return
    loggedMs = nowMs
    const share = Math.min(1, bytesDone / bytesTotal)
    const left = formatDuration((nowMs - phaseStartMs) * (1 / share - 1))
    logger.tell('info', 'opening', { data: path, phase, percent: Math.floor(100 * share), left })
    stillOpening?.()
  })
}

/** It must not reject. */
type Listen = (notReady: () => Promise<string>) => Promise<MetricsPage | undefined>

/** Answers `/livez` and `/readyz` during a very long start, which a startup probe would otherwise end again and again. */
export class EarlyProbes {
  readonly #clock: Clock
  readonly #listen: Listen
  #listensAtMs: number
  #progressMs = 0
  #page: Promise<MetricsPage | undefined> | undefined

  constructor(clock: Clock, listen: Listen) {
    this.#clock = clock
    this.#listen = listen
    this.#listensAtMs = clock.monotonic() + earlyProbesAfterMs
  }

  readonly noteProgress = (): void => {
    this.#progressMs = this.#clock.monotonic()
    if (this.#progressMs >= this.#listensAtMs) this.#page ??= this.#listen(this.#notReady)
  }

  /** Frees the port for good. */
  async close(): Promise<void> {
    const page = this.#page
    this.#listensAtMs = Number.POSITIVE_INFINITY
    this.#page = undefined
    await (await page)?.close()
  }

  readonly #notReady = async (): Promise<string> => {
    const silentMs = this.#clock.monotonic() - this.#progressMs
    if (silentMs > silenceMsMax) throw new Error(`the start has made no progress for ${formatDuration(silentMs)}`)
    return 'it is starting'
  }
}
