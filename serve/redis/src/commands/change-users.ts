/** Applies a command's changes to the ACL users. The reply waits until the change is stored. */

import type { Update, Users } from '@orbitkv/access'
import type { Call } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'
import { answerLater } from './later.ts'

/**
 * Applies `change` to the stored users, and replies with the number that it returns, or with OK. `change` may run later, so it
 * must not use `call`.
 */
export function changeUsers(call: Call, change: (users: Users) => unknown): void {
  const { registry } = call.server.access
  if (registry.shared === undefined) replyNow(call, () => registry.updateHere(change))
  else replyOnceDone(call, () => registry.update(change))
}

/** Reads this node's ACL file again. */
export function reloadUsers(call: Call): void {
  const { registry } = call.server.access
  const { shared, file } = registry
  if (shared === undefined) replyNow(call, () => ({ result: undefined, changes: registry.declare(file!.read()) }))
  else replyOnceDone(call, async () => ({ result: undefined, changes: await shared.reload() }))
}

function replyOnceDone(call: Call, run: () => Promise<Update<unknown>>): void {
  const { server, session } = call
  const answer = answerLater(call, 'ERR the ACL change has not been confirmed yet')
  session.isChangingUsers = true
  const confirm = ({ result, changes }: Update<unknown>): number | undefined => {
    server.access.auditUsers(session, changes)
    return typeof result === 'number' ? result : undefined
  }
  void run().then(confirm, errorText).then(answer)
}

function replyNow({ reply, server, session }: Call, run: () => Update<unknown>): void {
  let update: Update<unknown>
  session.isChangingUsers = true
  try {
    update = run()
  } catch (error) {
    throw new CommandError(errorText(error))
  } finally {
    session.isChangingUsers = false
  }
  server.access.auditUsers(session, update.changes)
  if (typeof update.result === 'number') reply.integer(update.result)
  else reply.ok()
}

function errorText(error: unknown): string {
  return `ERR ${(error as Error).message}`
}
