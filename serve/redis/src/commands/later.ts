/** Deferred replies, for commands that wait for an event outside the command loop. */

import type { Call, Command } from '../core/command.ts'
import { keepArguments } from '../core/transaction.ts'
import { CommandError, notInTransaction } from '../protocol/command-error.ts'

/**
 * Blocks the current client and returns a function that completes the command with OK, a number or an error. Call that
 * function once, at any time. If CLIENT UNBLOCK ends the wait first, the reply is the error text `unfinished`.
 */
export function answerLater(call: Call, unfinished: string): (outcome?: string | number) => void {
  if (call.isInTransaction) throw new CommandError(notInTransaction)
  let problem: string | number | undefined = unfinished
  const end = replyLater(call, 0, ({ reply }) => {
    if (problem === undefined) reply.ok()
    else if (typeof problem === 'number') reply.integer(problem)
    else reply.error(problem)
  })
  return (outcome) => {
    problem = outcome
    end()
  }
}

/** Blocks the current client until the returned function is called or the timeout, unless 0, passes. Then `encode` replies. */
export function replyLater(call: Call, timeoutMs: number, encode: (call: Call) => void): () => void {
  const { arguments: args, server, session } = call
  const end = server.blocking.add({
    command: session.lastCommand as Command,
    arguments: keepArguments(args),
    session,
    keyIndexes: [],
    timeoutMs,
    take: () => false,
    replyTimeout: encode,
  })
  // Reply from a timer, because this may be called in the middle of another command.
  return () => void server.clock.after(0, end)
}
