/** AUTH, and the authentication part of HELLO. */

import { defaultUserName, textOf } from '@orbitkv/access'
import { noPasswords } from '../access/refusals.ts'
import type { Call, CommandSpec } from '../core/command.ts'
import { CommandError, syntaxError } from '../protocol/command-error.ts'

export const authCommands: readonly CommandSpec[] = [
  {
    name: 'auth',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    group: 'connection',
    categories: ['connection'],
    since: '1.0.0',
    complexity: 'O(N) for N passwords of the user',
    summary: 'Authenticates the connection.',
    syntax: '[username] password',
    difference: 'Repeated failures lock the address out for a time.',
    secretsFrom: 1,
    run: (call) => {
      const { arguments: args, reply, server } = call
      if (args.count > 3) throw new CommandError(syntaxError)
      if (args.count === 3) logIn(call, textOf(args.copy(1)), args.copy(2), 'AUTH')
      else if (server.access.users.default.isOpen) throw new CommandError(noPasswords)
      else logIn(call, defaultUserName, args.copy(1), 'AUTH')
      reply.ok()
    },
  },
]

/** Authenticates the call's session, or throws the error reply if that fails. */
export function logIn(call: Call, name: string, password: Uint8Array, command: 'AUTH' | 'HELLO'): void {
  const problem = call.server.access.logIn(call.session, name, password, command)
  if (problem !== undefined) throw new CommandError(problem)
}
