/** Changes to users made by commands. Where users are shared, the reply waits until the change is stored. */

import type { Users } from '@orbitkv/access'
import type { Call } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'
import { answerLater } from './later.ts'

/** Replies with the number that `change` returns, or with OK. `change` may run later, so it must not use `call`. */
export function changeUsers(call: Call, change: (users: Users) => unknown): void {
  const { reply, server, session } = call
  const { registry } = server.access
  if (registry.shared !== undefined) {
    const answer = answerLater(call, 'ERR the change of users has not been confirmed yet')
    session.isChangingUsers = true
    void registry
      .update(change)
      .then((result) => (typeof result === 'number' ? result : undefined), errorText)
      .then(answer)
    return
  }
  let result: unknown
  try {
    result = change(registry.users)
  } catch (error) {
    throw new CommandError(errorText(error))
  }
  if (typeof result === 'number') reply.integer(result)
  else reply.ok()
}

function errorText(error: unknown): string {
  return `ERR ${(error as Error).message}`
}
