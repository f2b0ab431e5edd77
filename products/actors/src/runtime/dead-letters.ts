/** Stores, lists, resends and drops dead letters: messages and reminders that have failed permanently. */

import type { OrbitError } from '@orbitkv/base'
import { storedAsJson } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, packValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import type { DeadLetter } from '../api/types.ts'
import { digest } from '../digest.ts'
import { traceOf } from '../failure.ts'
import { type ActorName, type LettersReply, type LettersRequest, labelOf, type SettleRequest } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, sequenceOf } from '../storage/keys.ts'
import { addMessage } from '../storage/outbox.ts'
import { encodeRecord, type Headers, type Stored } from '../storage/records.ts'
import type { Environment } from './environment.ts'

/**
 * The reserved method name of the message that runs `onDeadLetter`. It is not valid in a definition. The message's
 * argument is the dead letter's id.
 */
export const hookMessage = 'onDeadLetter()'
/** The method of a signal's dead letter. Its arguments are the run, the name and the value. */
export const signalMethod = 'signal()'

const { messageMs, pageBytesMax } = actorLimits
const argumentsOmitted = ' (the arguments are left out: the dead letter would exceed valueBytesMax)'
const undelivered = 'message to '
/** Limits how long a listing blocks the event loop when few letters match its type filter. */
const scannedMax = 10_000

export interface GivenUp {
  readonly source: string
  readonly method: string
  readonly args: string
}

export function undeliveredTo(target: ActorName): string {
  return undelivered + labelOf(target)
}

/** Whether a failed attempt is the last one allowed. `attempts` includes it. */
export function isLastAttempt(
  { registry }: Environment,
  type: string,
  method: string,
  attempts: number,
  error: OrbitError,
): boolean {
  return error.details.terminal === true || attempts >= (registry.find(type)?.attemptsOf(method) ?? Infinity)
}

/** The delay between a failed attempt and the next. `attempts` includes the failed one. */
export function retryDelayMs(
  { registry }: Environment,
  actor: ActorName,
  { identity, method }: { readonly identity: string; readonly method: string },
  attempts: number,
  error: OrbitError,
): number {
  const delayMs = registry.find(actor.type)?.retryMs(attempts, method) ?? 0
  if (error.code !== 'actors.interrupted') return delayMs
  // A crash interrupts every running job. Without jitter, they would all be retried together with the job that caused
  // it, until they too had no attempts left.
  const [byte] = Buffer.from(digest(`${labelOf(actor)} ${identity} ${attempts}`), 'base64')
  return Math.ceil(delayMs * (1 - byte / 512))
}

/**
 * Stores a dead letter, and sends the message that runs `onDeadLetter`, unless that very message is what failed.
 * Returns the letter's id.
 */
export function addDeadLetter(
  environment: Environment,
  batch: Batch,
  address: ActorAddress,
  { source, method, args }: GivenUp,
  cause: OrbitError,
): number {
  const { shard, records, registry } = environment
  const { code, message } = cause
  const headerWith = (error: DeadLetter['error']): Headers['deadLetters'] => ({
    time: batch.now,
    source,
    method,
    error,
  })
  // A dead letter is larger than its message, so it may exceed the store's value limit. A failed write would block all
  // later messages for ever, so omit the stack trace, and then the arguments, to make it fit.
  const whole = [headerWith({ code, message, stack: traceOf(cause) }), headerWith({ code, message })].find(
    (header) => encodeRecord(1, header, args).length <= shard.store.valueBytesMax,
  )
  const id = batch.nextSequence()
  const header = whole ?? headerWith({ code, message: message + argumentsOmitted })
  batch.put('deadLetters', address.key('', id), header, whole === undefined ? '[]' : args, messageMs)
  if (method !== hookMessage && registry.find(address.type)?.hasHook('onDeadLetter')) {
    addMessage(batch, records, address, { target: address, method: hookMessage, args: `["${id}"]` })
  }
  batch.afterWrite(() => environment.onDeadLetter(address, source, cause))
  return id
}

export function addSignalLetter(
  environment: Environment,
  batch: Batch,
  address: ActorAddress,
  [run, name, text]: readonly string[],
  cause: OrbitError,
): void {
  const args = packValue([run, name, decodeValue(text)])
  addDeadLetter(environment, batch, address, { source: `signal for run ${run}`, method: signalMethod, args }, cause)
}

export function findDeadLetter({ records }: Environment, address: ActorAddress, id: string): DeadLetter | undefined {
  const key = address.key('', Number(id))
  const stored = records.get('deadLetters', key)
  return stored && { ...letterOf({ ...stored, key }), args: decodeValue(stored.text) as unknown[] }
}

/** Describes a letter in plain JSON, with bytes as base64. */
export function letterOf({ key, header, text }: Stored<'deadLetters'> & { readonly key: Buffer }): DeadLetter {
  return { id: String(sequenceOf(key)), ...header, args: JSON.parse(storedAsJson(text)) }
}

export function listDeadLetters({ records }: Environment, { type, id, after, limit }: LettersRequest): LettersReply {
  const own = type === undefined || id === undefined ? undefined : new ActorAddress({ type, id }).range()
  const next = after === undefined ? undefined : Buffer.from(`${after}00`, 'hex')
  const gte =
    [own?.gte, next]
      .flatMap((bound) => bound ?? [])
      .sort(Buffer.compare)
      .at(-1) ?? Buffer.alloc(0)
  const rows: LettersReply['rows'] = []
  if (own !== undefined && gte.compare(own.lt) >= 0) return { rows, last: undefined }
  let [scanned, bytes] = [0, 0]
  for (const stored of records.range('deadLetters', { ...own, gte, expected: limit })) {
    const { address } = ActorAddress.parse(stored.key)
    const key = stored.key.toString('hex')
    if (type === undefined || address.type === type) {
      rows.push([key, JSON.stringify({ type: address.type, actor: address.id, ...letterOf(stored) })])
    }
    bytes += stored.text.length
    if (rows.length === limit || ++scanned === scannedMax || bytes >= pageBytesMax) return { rows, last: key }
  }
  return { rows, last: undefined }
}

/**
 * Resends or drops a dead letter. A resent letter is a new message from its actor, with its attempt count reset.
 */
export function settleDeadLetter(environment: Environment, request: SettleRequest): boolean {
  const { records } = environment
  const address = new ActorAddress(request)
  const key = address.key('', Number(request.letter))
  const stored = records.get('deadLetters', key)
  if (stored === undefined) return false
  const batch = new Batch(environment)
  const { source, method, error } = stored.header
  if (request.kind === 'resend') {
    if (error.message.endsWith(argumentsOmitted)) {
      throw actorErrors.bad_argument({ name: 'the dead letter', expected: 'one whose arguments were stored' })
    }
    if (method === signalMethod) environment.runs.resendSignal(batch, address, stored.text)
    const [type, ...id] = source.slice(undelivered.length).split('/')
    const target = source.startsWith(undelivered) ? { type, id: id.join('/') } : address
    if (method !== signalMethod) addMessage(batch, records, address, { target, method, args: stored.text })
  }
  batch.delete('deadLetters', key)
  batch.write()
  return true
}
