/** What an actor checks before it runs a job's method: the lists that name the method, and the reasons to refuse the job. */

import { OrbitError } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { HostedType } from '../hosted-type.ts'
import type { Activation } from './activation.ts'
import type { Job } from './job.ts'

const { mailboxBytesMax } = actorLimits

export function isExclusiveJob({ environment, address }: Activation, { kind, method, run }: Job): boolean {
  return (
    run?.isExclusive ?? (kind === 'method' && environment.registry.find(address.type)?.isExclusive(method) === true)
  )
}

/**
 * A run that began before its method was listed goes on as a run. A client's calls wait for its connection, so the start of a
 * connection is shared too unless it has a hook.
 */
export function isSharedJob(type: HostedType | undefined, { kind, method, run }: Job): boolean {
  if (type === undefined) return false
  if (kind === 'method') return run === undefined && type.isShared(method)
  return method === 'onConnect' && !type.hasHook(method)
}

/** Throws unless the job may wait behind this many others. */
export function assertRoom({ environment, label, owner }: Activation, { args }: Job, waiting: number): void {
  const { mailboxMax } = environment.config
  if (waiting >= mailboxMax) throw actorErrors.mailbox_full({ actor: label, max: mailboxMax })
  if (owner.totals.bytes + args.length > mailboxBytesMax) {
    throw actorErrors.overloaded({ max: mailboxBytesMax, what: 'bytes of waiting calls' })
  }
}

/**
 * Returns the actor's type, after checking that it has the job's method. For a message or reminder, a missing method
 * is a retryable error, so that it waits until the method is deployed.
 */
export function hostedTypeOf({ environment, address, label }: Activation, job: Job): HostedType {
  const type = environment.registry.get(address.type)
  if (job.kind !== 'method' || type.hasMethod(job.method)) return type
  if (job.mark !== undefined) throw actorErrors.not_deployed({ actor: label, method: job.method })
  type.assertMethod(job.method)
  return type
}

/** Whether an external call failed before `authorize` had allowed it. Such a caller must not be able to store data. */
export function isRefusal({ environment, address }: Activation, { access, method }: Job, error: unknown): boolean {
  if (access !== 'call' || !(error instanceof OrbitError)) return false
  const isGuarded = environment.registry.find(address.type)?.hasHook('authorize') === true
  const isBadArgument = error.code === 'actors.invalid' && String(error.details.what).endsWith(` of ${method}`)
  return isGuarded && (error.code === 'actors.forbidden' || isBadArgument)
}
