/** Logs the failures of a worker's background work, without repeating itself. */

import { electionTicks, type Report } from '@orbitkv/replication'

/** Every change of leader causes these errors, so they are not logged. */
const routineCodes = ['replication.not_ready', 'replication.fenced']
/** A repeated warning is logged once in this many ticks. */
const warningTicks = 15 * electionTicks

export class Warnings {
  readonly #report: Report
  readonly #logged = new Set<string>()
  #ticks = 0

  constructor(report: Report) {
    this.#report = report
  }

  tick(): void {
    if (++this.#ticks % warningTicks === 0) this.#logged.clear()
  }

  log(error: unknown): void {
    const { message, code = 'internal', details } = error as Error & { code?: string; details?: { reason?: string } }
    if (routineCodes.includes(code) || this.#logged.has(message)) return
    this.#logged.add(message)
    const ofPeer = `peer connection failed: ${details?.reason}; if that node runs, check its cluster.advertise`
    this.#report('warn', code.startsWith('routing.') ? ofPeer : message, { code })
  }
}
