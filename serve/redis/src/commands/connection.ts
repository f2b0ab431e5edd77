/** Commands that act on the connection itself. */

import { textOf } from '@orbitkv/access'
import { unauthenticatedUser } from '../access/built-in-users.ts'
import type { Call, CommandSpec } from '../core/command.ts'
import { modeOf } from '../core/ports.ts'
import { integerAt } from '../core/read-arguments.ts'
import { redisVersion } from '../core/version.ts'
import { CommandError } from '../protocol/command-error.ts'
import { logIn } from './auth.ts'
import { setConsistency } from './orbit/consistency.ts'

const connection = { group: 'connection', categories: ['connection'], complexity: 'O(1)' } as const

const helloNeedsLogin =
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time'

export const connectionCommands: readonly CommandSpec[] = [
  {
    ...connection,
    name: 'ping',
    arity: -1,
    flags: ['fast'],
    tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
    since: '1.0.0',
    summary: 'Returns PONG, or its argument.',
    syntax: '[message]',
    run: (call) => {
      const { arguments: args, reply, session } = call
      if (args.count > 2) throw new CommandError("ERR wrong number of arguments for 'ping' command")
      if (session.subscriptions !== undefined && session.protocol === 2) {
        // A subscribed client must be able to distinguish this reply from messages.
        reply.array(2)
        reply.bulkText('pong')
        if (args.count === 1) reply.bulkText('')
        else replyArgument(call, 1)
      } else if (args.count === 1) reply.status('PONG')
      else replyArgument(call, 1)
    },
  },
  {
    ...connection,
    name: 'echo',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    since: '1.0.0',
    summary: 'Returns its argument.',
    syntax: 'message',
    run: (call) => replyArgument(call, 1),
  },
  {
    ...connection,
    name: 'quit',
    arity: -1,
    flags: ['allow_busy', 'noscript', 'loading', 'stale', 'fast', 'no_auth'],
    since: '1.0.0',
    summary: 'Closes the connection after its reply.',
    syntax: '',
    run: (call) => {
      call.reply.ok()
      call.session.closeAfterReply()
    },
  },
  {
    ...connection,
    name: 'hello',
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    since: '6.0.0',
    summary: 'Selects the protocol version and describes the server.',
    syntax: '[protover [AUTH username password] [SETNAME clientname]]',
    secretsFrom: 2,
    run: hello,
  },
  {
    ...connection,
    name: 'reset',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    since: '6.2.0',
    summary: 'Resets the connection.',
    syntax: '',
    run: (call) => {
      const { databases, session, reply, server } = call
      server.channels.forget(session)
      server.changes.forget(session)
      server.monitors.forget(session)
      server.tracking.forget(session)
      session.database = 0
      databases.enter(call, session)
      session.protocol = 2
      session.connectionName = ''
      session.replyMode = 'on'
      session.acknowledgement = 'quorum'
      setConsistency(session, 'strong')
      session.isEvictionExempt = false
      session.transaction = undefined
      session.watched = undefined
      session.user = server.access.firstUserOf(session)
      reply.useProtocol(2)
      reply.status('RESET')
    },
  },
]

function replyArgument({ arguments: args, reply }: Call, index: number): void {
  reply.bulk(args.bytes, args.start(index), args.end(index))
}

function hello(call: Call): void {
  const { arguments: args, session, reply, server } = call
  let version = session.protocol
  if (args.count >= 2) {
    const asked = integerAt(call, 1, 'ERR Protocol version is not an integer or out of range')
    if (asked !== 2 && asked !== 3) throw new CommandError('NOPROTO unsupported protocol version')
    version = asked
  }
  let name: string | undefined
  let login: { readonly name: string; readonly password: Uint8Array } | undefined
  for (let index = 2; index < args.count; index++) {
    const more = args.count - 1 - index
    if (args.is(index, 'AUTH') && more >= 2) {
      login = { name: textOf(args.copy(index + 1)), password: args.copy(index + 2) }
      index += 2
    } else if (args.is(index, 'SETNAME') && more >= 1) name = connectionName(call, ++index)
    else throw new CommandError(`ERR Syntax error in HELLO option '${args.text(index)}'`)
  }
  if (login !== undefined) logIn(call, login.name, login.password, 'HELLO')
  if (session.user === unauthenticatedUser) throw new CommandError(helloNeedsLogin)
  if (name !== undefined) session.connectionName = name
  session.protocol = version
  // In RESP2, ORBIT.WATCH pushes could not be distinguished from replies.
  if (version === 2) server.changes.forget(session)
  reply.useProtocol(version)
  reply.map(7)
  reply.bulkText('server')
  reply.bulkText('redis')
  reply.bulkText('version')
  reply.bulkText(redisVersion)
  reply.bulkText('proto')
  reply.integer(version)
  reply.bulkText('id')
  reply.integer(session.id)
  reply.bulkText('mode')
  reply.bulkText(modeOf(call))
  reply.bulkText('role')
  reply.bulkText('master')
  reply.bulkText('modules')
  reply.array(0)
}

/** Parses a connection name. It must not contain spaces, because CLIENT LIST uses them as separators. */
export function connectionName({ arguments: args }: Call, index: number): string {
  for (let i = args.start(index); i < args.end(index); i++) {
    const byte = args.bytes[i]
    if (byte < 0x21 || byte > 0x7e) {
      throw new CommandError('ERR Client names cannot contain spaces, newlines or special characters.')
    }
  }
  return args.text(index)
}
