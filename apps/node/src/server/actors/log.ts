/**
 * Logs events of actor code. So that a failing method cannot flood the log, only the first failed calls of a minute are
 * all written. After that, and for warnings, a repeated line is written once a minute.
 */

import { type ActorName, causesOf, labelOf, traceOf } from '@orbitkv/actors/runner'
import { minute, type OrbitError } from '@orbitkv/base'
import type { CodeLocation } from '@orbitkv/isolation'
import type { Clock } from '@orbitkv/runtime'
import type { LogFields, Logger } from '../log.ts'

const quietMs = minute
const distinctLinesMax = 200
const repeatedLinesMax = 100

export class ActorLog {
  readonly #logger: Logger
  readonly #clock: Clock
  readonly #seen = new Set<string>()
  #seenSinceMs = 0
  #repeats = 0
  #omitted = 0

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger
    this.#clock = clock
  }

  /** Logs a failed call. The level is only info, because methods also throw on purpose to reject a call. */
  onFailure(actor: ActorName, method: string, error: OrbitError): void {
    const stack = traceOf(error)
    const { code, details, message } = error
    const causes = causesOf(error)
      // `reason` already says all about a plain error.
      .filter((cause, depth) => depth > 0 || cause.name !== 'Error' || cause.code !== undefined)
      .map((cause) => `${cause.name}: ${cause.message}${cause.code === undefined ? '' : ` (${cause.code})`}`)
      .join('; caused by ')
    const reason = String(details.reason ?? message)
    const fields = { actor: labelOf(actor), method, code, reason, ...(causes && { causes }), stack }
    this.#logOnce(`${actor.type} ${method} ${code} ${stack}`, 'info', 'an actor call failed', fields)
  }

  onIncident(what: string, { origin, trace: stack }: CodeLocation): void {
    const fields = {
      ...(origin && { actor: labelOf(origin), method: origin.method }),
      problem: what,
      ...(stack && { stack }),
    }
    const key = `${origin?.type} ${origin?.method} ${what.split(':', 1)[0]} ${stack}`
    this.#logOnce(key, 'warn', 'actor code misbehaved', fields)
  }

  onParked(what: string): void {
    this.#logOnce(
      what,
      'warn',
      `${what} are waiting for a module that defines the type; orbit actors purge deletes a retired type`,
      {},
    )
  }

  onDeadLetter(error: Error): void {
    const fields = { code: 'actors.dead_letter', error: error.message, stack: traceOf(error.cause) }
    this.#logger.tell('warn', 'an actor has a dead letter', fields)
  }

  #logOnce(key: string, level: 'info' | 'warn', message: string, fields: LogFields): void {
    const nowMs = this.#clock.monotonic()
    if (nowMs - this.#seenSinceMs >= quietMs) {
      this.#seen.clear()
      this.#seenSinceMs = nowMs
      this.#repeats = 0
    }
    // Warnings have twice the limit, so that failed calls cannot crowd them out.
    const isNew = !this.#seen.has(key) && this.#seen.size < (level === 'warn' ? 2 : 1) * distinctLinesMax
    if (isNew) this.#seen.add(key)
    if (isNew || (level === 'info' && this.#repeats++ < repeatedLinesMax)) this.#logger.tell(level, message, fields)
    else if (level === 'info' && this.#omitted++ === 0) this.#clock.after(quietMs, () => this.#logOmitted())
  }

  #logOmitted(): void {
    this.#logger.tell('info', 'more actor calls failed in the last minute than were logged', { calls: this.#omitted })
    this.#omitted = 0
  }
}
