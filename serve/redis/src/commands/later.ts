/** Replies that come once something has happened outside of commands. */

import type { Call, Command } from '../core/command.ts'
import { keepArguments } from '../core/transaction.ts'
import { CommandError, notInTransaction } from '../protocol/command-error.ts'

/**
 * Lets the client of the command at hand wait. What it returns is to be called once, from anywhere, and answers OK, a number or an error;
 * until then CLIENT UNBLOCK ends the wait with `unfinished`.
 */
export function answerLater(call: Call, unfinished: string): (outcome?: string | number) => void {
  const { arguments: found, server, session } = call
  if (call.isInTransaction) throw new CommandError(notInTransaction)
  let problem: string | number | undefined = unfinished
  const end = server.blocking.add({
    command: session.lastCommand as Command,
    arguments: keepArguments(found),
    session,
    keyPlaces: [],
    timeoutMs: 0,
    take: () => false,
    giveUp: ({ reply }) => {
      if (problem === undefined) reply.ok()
      else if (typeof problem === 'number') reply.integer(problem)
      else reply.error(problem)
    },
  })
  return (outcome) => {
    problem = outcome
    // Perhaps in the middle of a turn: the reply is one of its own.
    server.clock.after(0, end)
  }
}
