/** Validates the arguments of steps, sleeps and waits, and describes them in errors. */

import { day, type OrbitError } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { checkId, checkInteger } from '../api/reference.ts'
import type { StepOptions } from '../api/types.ts'
import { asTerminal } from '../failure.ts'
import type { EntryRequest } from '../journal-types.ts'

const durationMsMax = 100 * 365 * day

export function stepRequest(name: string, work: unknown, options: StepOptions = {}): EntryRequest {
  const { once, cancellable, attempts, timeout, retryDelay } = options
  if (typeof work !== 'function') throw actorErrors.bad_argument({ name: 'a step', expected: 'a function' })
  if (attempts !== undefined) checkInteger(attempts, 'attempts', 1, once ? 1 : 1_000_000)
  if (timeout !== undefined) checkInteger(timeout, 'timeout', 1, day)
  if (retryDelay !== undefined) checkInteger(retryDelay, 'retryDelay', 1, day)
  return {
    kind: 'step',
    name: checkId(name, 'the name of a step'),
    isOnce: Boolean(once),
    isShielded: cancellable === false || undefined,
    attempts,
    timeoutMs: timeout,
    retryDelayMs: retryDelay,
  }
}

/** A duration that is computed from a deadline is negative after that deadline. */
export function waitRequest(kind: 'sleep' | 'signal', name: string, ms: unknown, cancellable?: boolean): EntryRequest {
  const request = { kind, name, isShielded: cancellable === false || undefined }
  if (kind === 'signal' && ms === undefined) return request
  if (typeof ms === 'number' && ms <= durationMsMax) return { ...request, durationMs: Math.max(0, Math.ceil(ms)) }
  throw actorErrors.bad_argument({ name: 'a duration', expected: 'a number of milliseconds, up to 100 years' })
}

export function describe({ kind, name }: Pick<EntryRequest, 'kind' | 'name'>): string {
  return kind === 'sleep' ? 'a sleep' : `${kind === 'step' ? 'step' : 'a wait for'} ${name}`
}

export function misuse(expected: string): OrbitError {
  return asTerminal(actorErrors.bad_argument({ name: 'a step, sleep or wait', expected }))
}
