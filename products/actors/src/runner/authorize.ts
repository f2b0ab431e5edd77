/** Runs a type's `authorize` hook. Only the result true allows a request, so a slip in the hook denies access. */

import { isPromise } from '@orbitkv/base'
import { toPlainError } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import { decodeValue } from '../api/json.ts'
import type { AccessRequest, AuthorizationContext } from '../api/types.ts'
import type { Access, AuthorizeStart, KeySource, Refusals } from '../code.ts'
import { failureOf } from '../failure.ts'
import { requestMethod } from '../hosted-type.ts'
import { labelOf } from '../protocol.ts'
import type { Context } from './context.ts'
import { Keys } from './keys.ts'
import type { LoadedType } from './loaded-type.ts'
import type { RunnerTurn } from './turn.ts'

/** Throws `actors.forbidden`. */
export function assertAuthorized(type: LoadedType, ctx: AuthorizationContext<unknown>, request: AccessRequest): void {
  const { authorize } = type.definition
  if (authorize === undefined) return
  const name = { type: type.name, id: ctx.id }
  const actor = labelOf(name)
  let verdict: unknown
  try {
    verdict = authorize(ctx, request)
  } catch (error) {
    const { details, message } = failureOf(error, name, 'authorize')
    throw actorErrors.forbidden({ reason: message, ...details, actor }, error)
  }
  if (verdict === true) return
  if (!isPromise(verdict)) {
    throw actorErrors.forbidden({ actor, reason: `the caller may not ${request.kind} ${request.method ?? 'to it'}` })
  }
  verdict.catch(() => {})
  throw actorErrors.bad_definition({ type: type.name, problem: 'authorize must be synchronous' })
}

/** A webhook counts as a call of `onRequest`, whose body the hook does not get. */
export function authorizeTurn(
  turn: RunnerTurn,
  { id, state, caller }: Context,
  kind: Access,
  args: readonly unknown[],
): void {
  const { method } = turn.start
  const call = method === requestMethod ? { method: 'onRequest', args: [] } : { method, args }
  const ctx = { id, state: state as object, keys: new Keys(turn.host, id), caller }
  assertAuthorized(turn.instance.type, ctx, kind === 'call' ? { kind, ...call } : { kind })
}

export function authorizeReaders(type: LoadedType, start: AuthorizeStart, source: KeySource): Refusals {
  const { id, stored, readers } = start
  const state = type.read(id, stored)
  const keys = new Keys(source, id)
  return readers.map(({ kind, caller = '' }) => {
    try {
      assertAuthorized(type, { id, state: state as object, keys, caller: decodeValue(caller) }, { kind })
      return null
    } catch (error) {
      return toPlainError(error)
    }
  })
}
