/** The steps in which an attempt activates and deactivates its actor. It holds the actor's lock meanwhile. */

import { attempts } from '@orbitkv/shard'
import { type Instance, TurnLost } from '../code.ts'
import type { HookName } from '../hosted-type.ts'
import type { Attempt, Steps } from './attempt.ts'
import { resume } from './environment.ts'
import type { Job } from './job.ts'
import { writeDeletion } from './writes.ts'

/**
 * Activates the actor in the current module. A new version of the state would fail the calls that still wait in the
 * old module. So the old module also takes the jobs that arrive during the calls from before the reload, which may be
 * waiting for them. Later jobs wait until all of these have ended.
 */
export function* chooseInstance(attempt: Attempt): Steps<Instance> {
  const { activation, job } = attempt
  const { instance, isActive, turns, mailbox, address } = activation
  const { version } = activation.environment.registry.get(address.type)
  if (turns.every(({ type }) => type.version === version)) return yield* activate(attempt)
  const canRun = isActive && instance?.status === 'outdated' && instance.type.version !== version
  const hasMethod = job.kind !== 'method' || instance?.type.hasMethod(job.method)
  if (canRun && hasMethod && turns.some(({ wasCurrent }) => wasCurrent)) return instance
  attempt.releasePermit()
  yield mailbox.pause(attempt)
  yield attempt.retakePermit() ?? Promise.resolve()
  return yield* activate(attempt)
}

function* activate(attempt: Attempt): Steps<Instance> {
  const { activation } = attempt
  const { shard } = activation.environment
  // Run the old instance's `onDeactivate`, unless suspended reentrant calls may still be using its `ctx.memory`.
  if (activation.isActive && activation.turns.length === 0) {
    try {
      yield* deactivate(attempt)
    } catch (error) {
      if (attempt.isAborted) throw error
      shard.reportError(error)
      resume(activation.environment)
    }
  }
  const instance = activation.open()
  if (instance.type.hasHook('onActivate')) yield* attempt.runTurn(instance, hookOf(attempt, 'onActivate'))
  activation.onActivated()
  return instance
}

export function* deactivate(attempt: Attempt): Steps<string> {
  const { activation } = attempt
  const { instance } = activation
  try {
    const isReachable = instance?.status === 'current' || instance?.status === 'outdated'
    if (!isReachable || !instance.type.hasHook('onDeactivate')) return ''
    return yield* attempt.runTurn(instance, hookOf(attempt, 'onDeactivate'))
  } catch (error) {
    if (error instanceof TurnLost) return ''
    throw error
  } finally {
    activation.close()
  }
}

/** Deletes what `onActivate` has stored for a caller who was then refused. No other job has seen it. */
export function* undoCreation(attempt: Attempt): Steps {
  const { address, environment } = attempt.activation
  const { records } = environment
  const isNew = (): boolean =>
    records.has('states', address.prefix) && records.count('deadLetters', address.range()) === 0
  if (!(yield* attempts(isNew))) return
  yield* deactivate(attempt)
  yield* attempts(() => writeDeletion(attempt, undefined))
}

function hookOf({ job }: Attempt, method: HookName): Job {
  return { kind: 'hook', method, args: '[]', origin: job.origin }
}
