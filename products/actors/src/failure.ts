/** Converts exceptions from user code to coded errors, preserving their stack traces. */

import { messageOf, OrbitError } from '@orbitkv/base'
import type { PlainError } from '@orbitkv/routing'
import { actorErrors } from './api/errors.ts'
import { type ActorName, labelOf } from './protocol.ts'

export interface Cause {
  readonly name: string
  readonly message: string
  readonly stack: string
  readonly code?: string
}

export const shownCharsMax = 2000
const causesMax = 8
/** Errors that tell callers only about their own request. */
const aboutRequest = [
  'cancelled',
  'deadline_exceeded',
  'idempotency_mismatch',
  'events_expired',
  'still_running',
  'run_cancelled',
]
const outageCodes = [
  /^E(CONN(REFUSED|RESET|ABORTED)|(HOST|NET)UNREACH|TIMEDOUT|PIPE|NOTFOUND|AI_AGAIN)$/,
  /^UND_ERR_(SOCKET|\w+_TIMEOUT)$/,
  /^client\.(unreachable|connection_lost|timeout)$/,
]
/** Stack frames of Node and of an installed OrbitKV. */
const foreignFrame = /[ (]node:|[ (]<anonymous>|\/node_modules\/@?orbitkv\//
const checkout = new URL('../../../', import.meta.url).pathname
const checkoutFolders = ['foundation/', 'storage/', 'cluster/', 'products/', 'apps/', '.cache/bundles/'].map(
  (name) => checkout + name,
)

/**
 * Wraps an exception from actor code in `actors.method_failed`. Errors with an `actors.*` or `routing.*` code are
 * returned unchanged.
 */
export function failureOf(error: unknown, actor: ActorName, method: string): OrbitError {
  if (error instanceof OrbitError && /^(actors|routing)\./.test(error.code)) return error
  const {
    code,
    [Symbol.for('orbitkv.terminal')]: isTerminal,
    [Symbol.for('orbitkv.public')]: publicData,
  } = Object(error)
  const details = {
    actor: labelOf(actor),
    method,
    reason: reasonOf(error),
    ...(typeof code === 'string' && { code: code.slice(0, shownCharsMax) }),
    ...(Number.isFinite(code) && { code }),
    ...(isTerminal === true && { terminal: true }),
    ...(typeof publicData === 'string' && { publicData }),
  }
  return actorErrors.method_failed(details, error)
}

/**
 * Marks the failure of a migration. It uses no attempt of a message or reminder, which waits for a corrected module.
 */
export function migrationFailureOf(error: unknown, actor: ActorName, method: string): OrbitError {
  const failure = failureOf(error, actor, method)
  return Object.assign(failure, { details: { ...failure.details, inMigration: true } })
}

export const isRoutingError = (error: unknown): error is OrbitError =>
  error instanceof OrbitError && error.code.startsWith('routing.')

/** Marks a routing error that a method has got from another database, so that its caller does not take it for an outage of the actor. */
export function asMethodError(error: OrbitError): OrbitError {
  return Object.assign(error, { details: { ...error.details, inMethod: true } })
}

/** Whether a method has refused its caller with a `PublicError`. */
export function isPublic({ code, details }: Pick<PlainError, 'code' | 'details'>): boolean {
  return code === 'actors.method_failed' && details?.publicData !== undefined
}

/** Marks a failure as one that no further attempt can fix. */
export function asTerminal(failure: OrbitError): OrbitError {
  return Object.assign(failure, { details: { ...failure.details, terminal: true } })
}

/** Whether an error, or one of its causes, says that another service could not be reached. */
export function isOutage(error: unknown): boolean {
  if (Object(error).retry === 'later') return true
  return causesOf({ cause: error }).some(
    ({ name, message, code = '' }) =>
      name === 'TimeoutError' || message === 'fetch failed' || outageCodes.some((codes) => codes.test(code)),
  )
}

/**
 * Returns the error that an external caller gets from a type with `errors: 'public'`. The error of a nested call keeps
 * its code, so this also hides the other actor's name and schemas.
 */
export function publicFailureOf(error: unknown, actor: ActorName, method: string): unknown {
  if (!(error instanceof OrbitError) || !error.code.startsWith('actors.')) return error
  const name = error.code.slice('actors.'.length) as keyof typeof actorErrors.specs
  const { publicData, what, actor: source } = error.details
  const own = { actor: labelOf(actor), method }
  const hidden = { ...own, reason: 'the reason is not public' }
  if (name === 'not_running') return actorErrors.not_running(hidden)
  if (name === 'busy') return actorErrors.busy({ ...error.details, ...hidden })
  const isAboutRequest = aboutRequest.includes(name) || (name === 'invalid' && String(what).endsWith(` of ${method}`))
  if (publicData === undefined && error.retry === 'no' && !isAboutRequest) {
    return actorErrors[name === 'unauthenticated' || name === 'forbidden' ? name : 'method_failed'](hidden)
  }
  return source === undefined || source === own.actor ? error : actorErrors[name]({ ...error.details, ...own })
}

/** Some libraries throw plain objects, and Node reports a refused connection as an AggregateError without a message. */
export function reasonOf(error: unknown): string {
  try {
    let reason = String(messageOf(error))
    if (reason === '[object Object]') reason = String(Object(error).message ?? reason)
    if (reason === '' && error instanceof AggregateError) reason = error.errors.map(messageOf).join('; ')
    return reason.slice(0, shownCharsMax)
  } catch {
    return 'it threw a value that has no text'
  }
}

/** The chain of an error's causes, outermost first, as plain data. The chain may be circular, so it has a limit. */
export function causesOf(error: unknown): Cause[] {
  const causes: Cause[] = []
  try {
    for (let { cause } = Object(error); cause !== undefined && causes.length < causesMax; cause = Object(cause).cause) {
      const { name, code, stack } = Object(cause)
      causes.push({
        name: typeof name === 'string' ? name.slice(0, shownCharsMax) : 'Error',
        message: reasonOf(cause),
        stack: typeof stack === 'string' ? stack.slice(0, 4 * shownCharsMax) : '',
        ...(typeof code === 'string' && { code: code.slice(0, shownCharsMax) }),
      })
    }
  } catch {
    // A getter of the user's error has thrown. The failure must still be reported.
  }
  return causes
}

/** The stack frames of a failure that are in the user's code, one per line. */
export function traceOf(error: unknown): string {
  const { stack } = Object(error instanceof OrbitError ? (error.cause ?? error) : error)
  const frames = String(stack).match(/(?<=^ +)at .*/gm) ?? []
  return frames
    .filter((frame) => !foreignFrame.test(frame) && !checkoutFolders.some((folder) => frame.includes(folder)))
    .join('\n')
    .slice(0, shownCharsMax)
}
