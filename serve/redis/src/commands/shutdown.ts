/** SHUTDOWN: stops the server gracefully, like SIGTERM. */

import type { Call, CommandSpec } from '../core/command.ts'
import { CommandError, syntaxError } from '../protocol/command-error.ts'

export const shutdownCommands: readonly CommandSpec[] = [
  {
    name: 'shutdown',
    arity: -1,
    flags: ['admin', 'noscript', 'loading', 'stale', 'no_multi', 'allow_busy'],
    group: 'server',
    categories: [],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Stops the server gracefully.',
    syntax: '[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]',
    difference: 'Options are ignored.',
    run: shutdown,
  },
]

const options = ['NOSAVE', 'SAVE', 'NOW', 'FORCE']

/** Handles SHUTDOWN. As in Redis, it sends no reply on success; the connection just closes. */
function shutdown({ arguments: args, server, session }: Call): void {
  for (let index = 1; index < args.count; index++) {
    if (args.count === 2 && args.is(1, 'ABORT')) throw new CommandError('ERR No shutdown in progress.')
    if (!options.some((option) => args.is(index, option))) throw new CommandError(syntaxError)
  }
  if (server.shutdown === undefined)
    throw new CommandError('ERR SHUTDOWN is disabled: only the host program can stop this server')
  session.closeAfterReply()
  server.shutdown()
}
