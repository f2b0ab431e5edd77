/**
 * Applies a command's changes to the ACL users. If the users are shared with other workers, the reply waits until the
 * change is stored.
 */

import { rulesByUser, type UserChange, type Users, userChanges } from '@orbitkv/access'
import type { Call } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'
import { answerLater } from './later.ts'

/**
 * Applies `change` to the users, and replies with the number that it returns, or with OK. `change` may run later, so it
 * must not use `call`.
 */
export function changeUsers(call: Call, change: (users: Users) => unknown): void {
  const { reply, server, session } = call
  const { registry } = server.access
  let changes: readonly UserChange[] = []
  const apply = (users: Users): unknown => {
    const before = rulesByUser(users)
    const result = change(users)
    changes = userChanges(before, rulesByUser(users))
    return result
  }
  const confirm = (result: unknown): number | undefined => {
    server.access.auditUsers(session, changes)
    return typeof result === 'number' ? result : undefined
  }
  if (registry.shared !== undefined) {
    const answer = answerLater(call, 'ERR the ACL change has not been confirmed yet')
    session.isChangingUsers = true
    void registry.update(apply).then(confirm, errorText).then(answer)
    return
  }
  let result: number | undefined
  session.isChangingUsers = true
  try {
    result = confirm(apply(registry.users))
  } catch (error) {
    throw new CommandError(errorText(error))
  } finally {
    session.isChangingUsers = false
  }
  if (result === undefined) reply.ok()
  else reply.integer(result)
}

function errorText(error: unknown): string {
  return `ERR ${(error as Error).message}`
}
