/**
 * The record of a request, which every protocol fills, and a worker's readers of it: the slow log, the counts of the busiest
 * users and keys, and the audit of deletes. See docs/operating/monitoring.md.
 *
 * Invariants: a record holds no value and no password. Its text has one character per byte (text.ts).
 */

import { CallOrigin } from '@orbitkv/routing'
import { type Clock, realClock } from '@orbitkv/runtime'
import type { AuditEvent, AuditLog } from './audit.ts'
import { Busiest } from './busiest.ts'
import type { ClientProtocol } from './clients.ts'
import type { AccessLimits } from './config.ts'
import { SlowLog, type SlowRequest } from './slow-log.ts'
import { textOf } from './text.ts'

/** Longer keys are recorded by their start. */
export const recordedKeyBytesMax = 256
const keysPerAuditEntryMax = 1000

/** One key, every key that starts with `key`, or the keys from `key` up to `rangeEnd`. */
export interface RecordedKeys {
  readonly key: string
  readonly isPrefix?: boolean
  readonly rangeEnd?: string
}

type Deleted = RecordedKeys | { readonly lease: string }

export class RequestRecord extends CallOrigin {
  readonly protocol: ClientProtocol
  readonly operation: string
  /** Empty if unknown, as is `address`. */
  user: string
  readonly address: string
  /** In monotonic time. */
  startedMs: number
  durationMs = 0
  isWrite = false
  /** The operations of a batch, and those of them that failed through the server's fault although the batch was answered. */
  operationCount = 1
  faultCount = 0
  /** The first keys that the request names. */
  keys: RecordedKeys | undefined
  /** The method of an actor that it calls. */
  method: string | undefined
  http: { readonly method: string; readonly path: string } | undefined
  /** Filled only while deletes are audited. */
  deletes: Deleted[] | undefined
  outcome: AuditEvent['outcome'] = 'ok'
  /** The client's W3C trace context, unchecked. */
  traceparent: string | undefined
  tracestate: string | undefined
  /** The HTTP status that stands for the outcome, on any protocol. */
  status = 200
  /** What a request that was denied or failed has thrown. */
  error: unknown
  /** The HTTP statuses of the error codes that are special to its route. */
  statuses: Readonly<Record<number, readonly string[]>> | undefined
  /** Of a Redis command that runs on another worker: `sent` where the client is, and `received` where it runs. */
  forwarded: 'sent' | 'received' | undefined
  readonly #log: RequestLog

  constructor(
    log: RequestLog,
    protocol: ClientProtocol,
    operation: string,
    user: string,
    address: string,
    startedMs: number,
  ) {
    super()
    this.#log = log
    this.protocol = protocol
    this.operation = operation
    this.user = user
    this.address = address
    this.startedMs = startedMs
  }

  /** Counts one operation on a key, a prefix or a range. */
  touch(keys: Uint8Array | RecordedKeys): void {
    this.keys ??= recorded<RecordedKeys>(keys)
    if (this.#log.busiest.isSampled()) this.#log.busiest.count(this, recorded<RecordedKeys>(keys).key)
  }

  noteDelete(keys: Uint8Array | Deleted): void {
    if (!this.#log.auditsDeletes) return
    this.deletes ??= []
    this.deletes.push(recorded<Deleted>(keys))
  }

  noteFailure(error: unknown, isDenial: boolean, status: number): void {
    this.outcome = isDenial ? 'denied' : 'failed'
    this.error = error
    this.status = status
  }

  /** Says that the handler of a request has settled. Redis counts its commands itself, and calls `RequestLog.end`. */
  end(): void {
    const log = this.#log
    const { busiest } = log
    // `touch` has counted the operations of a request with keys.
    if (this.keys === undefined && busiest.isSampled()) busiest.count(this, undefined)
    if (busiest.isTimeSampled(this.runningMs)) busiest.countTime(this, this.keys?.key)
    log.end(this)
    log.onServed?.(this)
  }
}

/** The record of the request whose handler is running and has not waited yet. */
export function currentRequest(): RequestRecord | undefined {
  return CallOrigin.current instanceof RequestRecord ? CallOrigin.current : undefined
}

export function recordedKey(key: Uint8Array): string {
  return textOf(key.length > recordedKeyBytesMax ? key.subarray(0, recordedKeyBytesMax) : key)
}

function recorded<Keys>(keys: Uint8Array | Keys): RecordedKeys | Keys {
  return keys instanceof Uint8Array ? { key: recordedKey(keys) } : keys
}

export class RequestLog {
  readonly clock: Clock
  readonly busiest: Busiest
  readonly slowLog: SlowLog = new SlowLog()
  readonly slow: SlowRequest[] = this.slowLog.requests
  /** Gets each record when it has ended. It is set while the server exports traces. */
  onEnd: ((record: RequestRecord) => void) | undefined
  /** Gets each record that has ended itself, which is all but those of Redis. */
  onServed: ((record: RequestRecord) => void) | undefined
  readonly #audit: AuditLog
  readonly #limits: AccessLimits

  constructor(audit: AuditLog, limits: AccessLimits, clock: Clock = realClock) {
    this.clock = clock
    this.busiest = new Busiest(clock)
    this.#audit = audit
    this.#limits = limits
  }

  get slowMs(): number {
    return this.#limits.slowRequestMs
  }

  get auditsDeletes(): boolean {
    return this.#limits.auditDeletes && this.#audit.write !== undefined
  }

  begin(
    protocol: ClientProtocol,
    operation: string,
    user: string,
    address: string,
    traceparent?: string,
    tracestate?: string,
    startedMs: number = this.clock.monotonic(),
  ): RequestRecord {
    const record = new RequestRecord(this, protocol, operation, user, address, startedMs)
    record.traceparent = traceparent
    record.tracestate = tracestate
    return record
  }

  /**
   * Runs a request's handler and passes on its result. The record ends when that has settled. `statusOf` returns the HTTP
   * status that stands for an error.
   */
  serve<Result>(
    record: RequestRecord,
    handle: () => Result,
    isDenial: (error: unknown) => boolean,
    statusOf: (error: unknown) => number = () => 500,
  ): Result {
    const end = (): void => record.end()
    const fail = (error: unknown): void => {
      record.noteFailure(error, isDenial(error), statusOf(error))
      record.end()
    }
    let result: Result
    try {
      result = CallOrigin.within(record, handle)
    } catch (error) {
      fail(error)
      throw error
    }
    if (result instanceof Promise) result.then(end, fail)
    else end()
    return result
  }

  end(record: RequestRecord, nowMs: number = this.clock.monotonic()): void {
    record.durationMs = nowMs - record.startedMs
    this.onEnd?.(record)
    this.busiest.advance(nowMs)
    if (record.deletes !== undefined) this.auditDeletes(record)
    this.slowLog.add(record, this.slowMs, this.clock)
  }

  auditDeletes({ protocol, user, address, operation, outcome, deletes = [] }: RequestRecord, database?: number): void {
    for (let first = 0; first < deletes.length; first += keysPerAuditEntryMax) {
      const keys = deletes.slice(first, first + keysPerAuditEntryMax).map(auditedKeys)
      const event = { event: 'delete', protocol, user, address, action: operation, keys, outcome } as const
      this.#audit.record(database === undefined ? event : { ...event, database }, this.clock.now())
    }
  }
}

function auditedKeys(deleted: Deleted): NonNullable<AuditEvent['keys']>[number] {
  if ('lease' in deleted) return deleted
  const { key, isPrefix, rangeEnd } = deleted
  const decoded = (text: string): string => Buffer.from(text, 'latin1').toString()
  if (isPrefix === true) return { prefix: decoded(key) }
  return rangeEnd === undefined ? decoded(key) : { from: decoded(key), to: decoded(rangeEnd) }
}
