/**
 * Fills the request record (serve/access) for Redis.
 *
 * A record for every command would cost as much as a GET. Instead, each connection has one followed command at a time,
 * from its start until its reply may leave. That is every command of a client that waits for its replies, and the first of
 * a pipeline, which shares its commit with the others. A command that misses or runs slowly is followed in any case.
 */

import { type RequestLog, type RequestRecord, recordedKeyBytesMax, type Sender } from '@orbitkv/access'
import type { StepTimes } from '@orbitkv/routing'
import { unauthenticatedUser } from '../access/built-in-users.ts'
import { databaseOf } from '../core/audited.ts'
import type { Call, Command } from '../core/command.ts'
import type { Followed, Session } from '../core/session.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { latin1 } from '../protocol/text.ts'

const scriptKeyIndex = 3
/** Making a key into text costs more than the rest of a record, so it waits in one of these until the command proves slow. */
const spareKeys: Uint8Array[] = []
const spareKeysMax = 1024

/** It makes a record only if the command proves slow, or may be traced. */
class FollowedCommand implements Followed {
  isRunning = true
  readonly #session: Session
  readonly #log: RequestLog
  readonly #command: Command
  readonly #user: string
  readonly #startedMs: number
  /** The turn whose replies include this command's. It is -1 until the command has run on this worker. */
  #turn = -1
  /** Undefined once the command has been forwarded. */
  #step: keyof StepTimes | undefined = 'runningMs'
  #stepStartedMs: number
  #queuedMs = 0
  #loadingMs = 0
  #runningMs: number
  #committingMs = 0
  #key: Uint8Array | undefined
  #keyBytes = 0
  #hasFailed = false

  constructor(session: Session, log: RequestLog, command: Command, ranMs: number) {
    this.#session = session
    this.#log = log
    this.#command = command
    this.#user = session.isLane ? '' : session.user.name
    this.#stepStartedMs = log.clock.monotonic()
    this.#startedMs = this.#stepStartedMs - ranMs
    this.#runningMs = ranMs
  }

  keepKey(args: Arguments, index: number): void {
    const { bytes } = args
    const start = args.start(index)
    const key = spareKeys.pop() ?? new Uint8Array(recordedKeyBytesMax)
    const keyBytes = Math.min(args.length(index), recordedKeyBytesMax)
    for (let at = 0; at < keyBytes; at++) key[at] = bytes[start + at]
    this.#key = key
    this.#keyBytes = keyBytes
  }

  resumed(): void {
    this.#enter('runningMs')
  }

  ran(turn: number, hasFailed: boolean): void {
    const { deferred, retry, replyMode } = this.#session
    this.#hasFailed = hasFailed && deferred === undefined
    if (deferred !== undefined) this.#enter(retry === undefined ? 'queuedMs' : 'loadingMs')
    else if (replyMode !== 'on') this.end()
    else {
      this.isRunning = false
      this.#turn = turn
      this.#enter('queuedMs')
    }
  }

  forwarded(onFilled: (() => void) | undefined): (hasFailed: boolean) => void {
    this.isRunning = false
    this.#step = undefined
    return (hasFailed) => {
      this.#hasFailed = hasFailed
      this.end()
      onFilled?.()
    }
  }

  held(turn: number): void {
    if (turn === this.#turn && this.#step === 'queuedMs') this.#enter('committingMs')
  }

  delivered(turn: number): void {
    if (this.#turn >= 0 && turn >= this.#turn) this.end()
  }

  handOver(): RequestRecord {
    this.#session.followed = undefined
    this.#enter(this.#step)
    return this.#record()
  }

  end(): void {
    if (this.#session.followed !== this) return
    this.#session.followed = undefined
    this.#enter(this.#step)
    const isWanted = this.#stepStartedMs - this.#startedMs >= this.#log.slowMs || this.#log.onEnd !== undefined
    if (isWanted) this.#log.end(this.#record(), this.#stepStartedMs)
    else this.#log.busiest.advance(this.#stepStartedMs)
    if (this.#key !== undefined && spareKeys.length < spareKeysMax) spareKeys.push(this.#key)
  }

  #record(): RequestRecord {
    const record = this.#log.begin('redis', this.#command.fullName, this.#user, addressOf(this.#session))
    record.startedMs = this.#startedMs
    record.queuedMs = this.#queuedMs
    record.loadingMs = this.#loadingMs
    record.runningMs = this.#runningMs
    record.committingMs = this.#committingMs
    // OpenTelemetry's conventions for Redis count every error reply as an error.
    if (this.#hasFailed) record.status = 500
    if (this.#key !== undefined) record.keys = { key: latin1(this.#key, 0, this.#keyBytes) }
    if (this.#session.isLane) record.forwarded = 'received'
    else if (this.#step === undefined) record.forwarded = 'sent'
    return record
  }

  #enter(next: keyof StepTimes | undefined): void {
    const nowMs = this.#log.clock.monotonic()
    const ms = nowMs - this.#stepStartedMs
    if (this.#step === 'runningMs') this.#runningMs += ms
    else if (this.#step === 'queuedMs') this.#queuedMs += ms
    else if (this.#step === 'loadingMs') this.#loadingMs += ms
    else if (this.#step === 'committingMs') this.#committingMs += ms
    this.#step = next
    this.#stepStartedMs = nowMs
  }
}

/** Follows the running command, which has already run for `ranMs`, in place of an earlier one. */
export function follow(command: Command, call: Call, ranMs = 0): void {
  const { session, server } = call
  // The hosting program's own calls have no entry.
  if ((session.entry === undefined && !session.isLane) || command.mayBlock) return
  session.followed?.end()
  const followed = new FollowedCommand(session, server.access.registry.requests, command, ranMs)
  const subject = subjectOf(command, call)
  const index = keyIndexOf(subject.command, subject.arguments)
  if (index > 0) followed.keepKey(subject.arguments, index)
  session.followed = followed
}

/** Measures a command that goes on in slices. The caller adds their times to `record`, and then calls `end`. */
export function followSlices(call: Call): { readonly record: RequestRecord; end(): void } {
  const { session, server } = call
  const log = server.access.registry.requests
  const command = session.lastCommand as Command
  if (session.followed?.isRunning !== true) follow(command, call)
  const record = session.followed?.handOver() ?? log.begin('redis', command.fullName, '', '')
  command.timedCalls++
  const end = (): void => {
    server.timings.record(command, call, record.loadingMs + record.runningMs, 1)
    countTime(command, call, record.runningMs)
    log.end(record)
  }
  return { record, end }
}

/** Counts a command that `Busiest.isSampled` has chosen. */
export function countSample(command: Command, call: Call): void {
  call.server.access.registry.requests.busiest.count(senderOf(call), firstKeyOf(command, call))
}

/** Counts running time, which a timed command may stand for on behalf of untimed ones. */
export function countTime(command: Command, call: Call, ms: number): void {
  const { busiest } = call.server.access.registry.requests
  if (busiest.isTimeSampled(ms)) busiest.countTime(senderOf(call), firstKeyOf(command, call))
}

/** A lane knows neither the user nor the address of a command's client. */
function senderOf({ session }: Call): Sender {
  const isUnknown = session.isLane || session.user === unauthenticatedUser
  return { protocol: 'redis', user: isUnknown ? '' : session.user.name, address: addressOf(session) }
}

function firstKeyOf(command: Command, call: Call): string | undefined {
  const index = keyIndexOf(command, call.arguments)
  return index > 0 ? keyAt(call.arguments, index) : undefined
}

/** Audits a command whose `isDelete` is set, before it runs. Its client's worker does so, unless a script has sent it. */
export function auditDelete(command: Command, call: Call, outcome: 'allowed' | 'denied', isScripted = false): void {
  const { arguments: args, server, session } = call
  const log = server.access.registry.requests
  if (!log.auditsDeletes || (session.isLane && !isScripted)) return
  const record = log.begin('redis', command.fullName, session.user.name, addressOf(session))
  record.outcome = outcome
  for (let index = 1; index < args.count; index++) record.noteDelete({ key: keyAt(args, index) })
  const database = databaseOf(session)
  // A script may run again after a miss, which takes back what `later` was given.
  if (isScripted) server.later(() => log.auditDeletes(record, database))
  else log.auditDeletes(record, database)
}

/** A lane does not know the address of a command's client. */
function addressOf({ isLane, remote }: Session): string {
  return isLane ? '' : remote.host
}

/** The command whose first key stands for the running one: for EXEC, the first that was queued. */
function subjectOf(command: Command, call: Call): { readonly command: Command; readonly arguments: Arguments } {
  const queued = command.name === 'exec' ? call.session.transaction?.commands[0] : undefined
  return queued ?? { command, arguments: call.arguments }
}

/** The index of a command's first key, or 0 if it has none. */
function keyIndexOf({ keyRange, name }: Command, args: Arguments): number {
  if (keyRange !== undefined) return keyRange.first < args.count ? keyRange.first : 0
  const hasKeys = name.startsWith('eval') && args.count > scriptKeyIndex && Number(args.text(scriptKeyIndex - 1)) > 0
  return hasKeys ? scriptKeyIndex : 0
}

function keyAt(args: Arguments, index: number): string {
  const start = args.start(index)
  return latin1(args.bytes, start, Math.min(args.end(index), start + recordedKeyBytesMax))
}
