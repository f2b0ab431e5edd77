/**
 * A worker's slow log. It has two views, whose thresholds and lengths are set separately: `requests` for `orbit slow`,
 * and `commands` for SLOWLOG and `/v1/slow`. Only the second holds arguments.
 */

import type { Clock } from '@orbitkv/runtime'
import type { RequestRecord } from './requests.ts'

const requestsMax = 256
/** Far above SLOWLOG's usual threshold, because the time of an HTTP request includes its commit. */
const httpMsMin = 100
const pathCharsMax = 128

/** A record without what only traces and audits need. `time` is when it ended, in milliseconds since the epoch. */
export type SlowRequest = Omit<
  RequestRecord,
  | 'deletes'
  | 'traceparent'
  | 'tracestate'
  | 'error'
  | 'statuses'
  | 'http'
  | 'add'
  | 'touch'
  | 'noteDelete'
  | 'noteFailure'
  | 'end'
> & { readonly time: number }

interface SlowCommand {
  readonly time: number
  readonly durationMs: number
  readonly words: readonly string[]
  readonly address: string
  readonly connectionName?: string
}

export class SlowLog {
  /** Oldest first. */
  readonly requests: SlowRequest[] = []
  /** Newest first. */
  readonly commands: SlowCommand[] = []
  /** How many commands have ever been added. */
  commandCount = 0
  commandsMax = 128
  /** The threshold of `commands`. A negative value lists none. */
  slowerThanMicroseconds = 10_000

  add(record: RequestRecord, slowMs: number, clock: Clock): void {
    const { durationMs, address } = record
    if (durationMs < Math.min(slowMs, httpMsMin)) return
    const { deletes, traceparent, tracestate, error, statuses, http, ...fields } = record
    const time = clock.now()
    if (durationMs >= slowMs && this.requests.push({ ...fields, time }) > requestsMax) this.requests.shift()
    const words = http && slowHttpWords(http, durationMs)
    if (words !== undefined && this.isSlowCommand(durationMs)) this.addCommand({ time, durationMs, words, address })
  }

  isSlowCommand(durationMs: number): boolean {
    return this.slowerThanMicroseconds >= 0 && 1000 * durationMs >= this.slowerThanMicroseconds
  }

  /** Redis adds a command as soon as it has run, since the next one of its pipeline or script may ask for it. */
  addCommand(command: SlowCommand): void {
    this.commandCount++
    if (this.commands.unshift(command) > this.commandsMax) this.commands.pop()
  }
}

/** How an HTTP request is listed among commands. Undefined if it was too quick to be listed. */
export function slowHttpWords(http: NonNullable<RequestRecord['http']>, durationMs: number): string[] | undefined {
  return durationMs < httpMsMin ? undefined : [http.method, http.path.slice(0, pathCharsMax)]
}
