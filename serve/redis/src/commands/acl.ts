/** ACL: manages users and their permissions, and shows the denial log. */

import { bytesOf, commandClasses, type Denial, textOf, type User } from '@orbitkv/access'
import { realRandomUint32 } from '@orbitkv/runtime'
import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { numberAt } from '../core/read-arguments.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import { changeUsers, reloadUsers } from './change-users.ts'
import { type CommandTable, commandAt } from './table.ts'

const anybody = { group: 'server', categories: [], flags: ['noscript', 'loading', 'stale'] } as const
const admins = { ...anybody, flags: ['admin', 'noscript', 'loading', 'stale'] } as const

const noFile =
  'ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.'
const passwordBitsDefault = 256
const passwordBitsMax = 4096
const logEntriesDefault = 10

/** Builds the ACL command. `table` returns the complete command table, which ACL DRYRUN needs. */
export function aclCommands(table: () => CommandTable): readonly CommandSpec[] {
  const subcommands: readonly CommandSpec[] = [
    {
      ...anybody,
      name: 'cat',
      arity: -2,
      since: '6.0.0',
      complexity: 'O(1)',
      summary: 'Lists categories, or the commands in one.',
      syntax: '[category]',
      run: listClasses,
    },
    {
      ...admins,
      name: 'deluser',
      arity: -3,
      since: '6.0.0',
      complexity: 'O(1)',
      summary: 'Deletes users and closes their connections.',
      syntax: 'username [username ...]',
      run: deleteUsers,
    },
    {
      ...admins,
      name: 'dryrun',
      arity: -4,
      since: '7.0.0',
      complexity: 'O(1)',
      summary: 'Checks whether a user may run a command.',
      syntax: 'username command [arg ...]',
      run: (call) => dryRun(call, table()),
    },
    {
      ...anybody,
      name: 'genpass',
      arity: -2,
      since: '6.0.0',
      complexity: 'O(1)',
      summary: 'Generates a password, of 256 bits by default.',
      syntax: '[bits]',
      run: generatePassword,
    },
    {
      ...admins,
      name: 'getuser',
      arity: 3,
      since: '6.0.0',
      complexity: 'O(N) for N rules',
      summary: "Returns a user's flags, password hashes and permissions.",
      syntax: 'username',
      run: describeUser,
    },
    {
      ...admins,
      name: 'list',
      arity: 2,
      since: '6.0.0',
      complexity: 'O(N) for N users',
      summary: 'Lists users in ACL file format.',
      syntax: '',
      run: ({ reply, server }) => replyTexts(reply, server.access.users.lines),
    },
    {
      ...admins,
      name: 'load',
      arity: 2,
      since: '6.0.0',
      complexity: 'O(N) for N users',
      summary: 'Reloads users from the ACL file.',
      syntax: '',
      difference:
        'Keeps the users that commands have created, and closes only the connections of removed and disabled users.',
      run: load,
    },
    {
      ...admins,
      name: 'log',
      arity: -2,
      since: '6.0.0',
      complexity: 'O(N) for N entries',
      summary: 'Lists recent denials.',
      syntax: '[count | RESET]',
      run: showLog,
    },
    {
      ...admins,
      name: 'save',
      arity: 2,
      since: '6.0.0',
      complexity: 'O(N) for N users',
      summary: 'Does nothing, since every change of a user is stored at once.',
      syntax: '',
      difference: 'Never writes the ACL file.',
      run: ({ reply }) => reply.ok(),
    },
    {
      ...admins,
      name: 'setuser',
      arity: -3,
      since: '6.0.0',
      complexity: 'O(N) for N rules',
      summary: 'Creates or changes a user.',
      syntax: 'username [rule [rule ...]]',
      difference:
        'Rules are shown in the order given, without redundant ones. Payloads are always sanitized. The change is stored, and `off` closes connections. Refused for a user of the configuration.',
      secretsFrom: 3,
      run: setUser,
    },
    {
      ...admins,
      name: 'users',
      arity: 2,
      since: '6.0.0',
      complexity: 'O(N) for N users',
      summary: 'Lists user names.',
      syntax: '',
      run: ({ reply, server }) => replyTexts(reply, server.access.users.names),
    },
    {
      ...anybody,
      name: 'whoami',
      arity: 2,
      since: '6.0.0',
      complexity: 'O(1)',
      summary: "Returns the connection's user name.",
      syntax: '',
      run: ({ reply, session }) => replyText(reply, session.user.name),
    },
  ]
  return [
    {
      name: 'acl',
      arity: -2,
      flags: [],
      group: 'server',
      categories: [],
      since: '6.0.0',
      complexity: 'O(1)',
      summary: 'Manages users and permissions.',
      syntax: 'subcommand [argument ...]',
      subcommands: [...subcommands, helpCommand('acl', 'server', subcommands)],
    },
  ]
}

function tooMany(args: Arguments): string {
  return `ERR unknown subcommand or wrong number of arguments for '${args.text(1)}'. Try ACL HELP.`
}

/** Replies with a string that holds one byte per character. */
function replyText(reply: Reply, text: string): void {
  const bytes = bytesOf(text)
  reply.bulk(bytes, 0, bytes.length)
}

function replyTexts(reply: Reply, texts: readonly string[]): void {
  reply.array(texts.length)
  for (const text of texts) replyText(reply, text)
}

function listClasses({ arguments: args, reply, server }: Call): void {
  if (args.count > 3) throw new CommandError(tooMany(args))
  if (args.count === 2) {
    replyTexts(reply, commandClasses)
    return
  }
  const names = server.access.users.catalogue.names(args.text(2).toLowerCase())
  if (names === undefined) throw new CommandError(`ERR Unknown category '${args.text(2)}'`)
  replyTexts(reply, names)
}

function deleteUsers(call: Call): void {
  const names = textsOf(call.arguments)
  if (names.includes('default')) throw new CommandError("ERR The 'default' user cannot be removed")
  changeUsers(call, (users) => names.filter((name) => users.remove(name)).length)
}

/** The arguments after the subcommand. */
function textsOf(args: Arguments): string[] {
  return Array.from({ length: args.count - 2 }, (_, i) => textOf(args.copy(i + 2)))
}

function dryRun(call: Call, table: CommandTable): void {
  const { arguments: args, reply, server } = call
  const { access } = server
  const user = access.users.get(textOf(args.copy(2)))
  if (user === undefined) throw new CommandError(`ERR User '${args.text(2)}' not found`)
  const command = commandAt(table, args, 3)
  if (command === undefined) throw new CommandError(`ERR Command '${args.text(3)}' not found`)
  const count = args.count - 3
  if (command.arity > 0 ? command.arity !== count : count < -command.arity) {
    throw new CommandError(`ERR wrong number of arguments for '${command.fullName}' command`)
  }
  const denial = access.denialOf(user, command, args, 3)
  if (denial === undefined) reply.ok()
  else replyText(reply, dryRunText(denial, command.fullName))
}

function dryRunText({ reason, object }: Denial, fullName: string): string {
  if (object === undefined) return `This user has no permissions to run the '${fullName}' command`
  return `This user has no permissions to access the '${textOf(object)}' ${reason}`
}

function generatePassword(call: Call): void {
  const { arguments: args, reply } = call
  if (args.count > 3) throw new CommandError(tooMany(args))
  const bits = args.count === 3 ? numberAt(call, 2) : passwordBitsDefault
  if (bits < 1 || bits > passwordBitsMax) {
    throw new CommandError(
      `ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to ${passwordBitsMax}`,
    )
  }
  const digits = Math.ceil(bits / 4)
  let text = ''
  while (text.length < digits) text += realRandomUint32().toString(16).padStart(8, '0')
  reply.bulkText(text.slice(0, digits))
}

function describeUser({ arguments: args, reply, server }: Call): void {
  const user = server.access.users.get(textOf(args.copy(2)))
  if (user === undefined) {
    reply.null()
    return
  }
  const [own, ...more] = user.selectors
  reply.map(6)
  reply.bulkText('flags')
  reply.set(user.flags.length)
  for (const flag of user.flags) reply.bulkText(flag)
  reply.bulkText('passwords')
  replyTexts(reply, user.hashes)
  if (own !== undefined) replySelector(reply, own)
  reply.bulkText('selectors')
  reply.array(more.length)
  for (const selector of more) {
    reply.map(3)
    replySelector(reply, selector)
  }
}

function replySelector(reply: Reply, { commands, keysText, channelsText }: User['selectors'][number]): void {
  reply.bulkText('commands')
  replyText(reply, commands.text)
  reply.bulkText('keys')
  replyText(reply, keysText)
  reply.bulkText('channels')
  replyText(reply, channelsText)
}

function setUser(call: Call): void {
  const [name, ...rules] = textsOf(call.arguments)
  changeUsers(call, (users) => users.set(name!, rules))
}

function load(call: Call): void {
  if (call.server.access.file === undefined) throw new CommandError(noFile)
  reloadUsers(call)
}

/** The count argument of ACL LOG. Returns the default if it is absent or RESET. */
export function requestedDenialCount(call: Call): number {
  const { arguments: args } = call
  if (args.count > 3) throw new CommandError(tooMany(args))
  if (args.count < 3 || args.is(2, 'RESET')) return logEntriesDefault
  return Math.max(0, numberAt(call, 2))
}

function showLog(call: Call): void {
  const { arguments: args, reply, server } = call
  const { denials } = server.access
  const entriesMax = requestedDenialCount(call)
  if (args.count === 3 && args.is(2, 'RESET')) {
    denials.clear()
    reply.ok()
    return
  }
  const entries = denials.entries(entriesMax)
  const nowMs = server.clock.now()
  reply.array(entries.length)
  for (const entry of entries) {
    reply.map(7)
    reply.bulkText('count')
    reply.integer(entry.count)
    reply.bulkText('reason')
    reply.bulkText(entry.reason)
    reply.bulkText('context')
    reply.bulkText(entry.context)
    reply.bulkText('object')
    replyText(reply, entry.object)
    reply.bulkText('username')
    replyText(reply, entry.user)
    reply.bulkText('age-seconds')
    reply.double(Math.max(0, nowMs - entry.createdMs) / 1000)
    reply.bulkText('client-info')
    reply.bulkText(entry.client)
  }
}
