/** CONFIG and TIME. */

import { textOf } from '@orbitkv/access'
import type { Clock } from '@orbitkv/runtime'
import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { nameMatcher } from '../core/read-arguments.ts'
import { immutable } from '../core/setting.ts'
import { CommandError } from '../protocol/command-error.ts'
import { changeUsers } from './change-users.ts'

const admins = { group: 'server', categories: [], complexity: 'O(N) for N settings' } as const
const adminFlags = ['admin', 'noscript', 'loading', 'stale'] as const

/** The last reply of TIME, in microseconds. Queues and rate limiters use it as a unique, ordered id. */
const lastTimesUs = new WeakMap<Clock, number>()

const configSubcommands: readonly CommandSpec[] = [
  {
    ...admins,
    name: 'get',
    arity: -3,
    flags: adminFlags,
    since: '2.0.0',
    summary: 'Returns matching settings.',
    syntax: 'parameter [parameter ...]',
    difference: 'Only the Redis settings that apply; see also `orbit config check`.',
    run: configGet,
  },
  {
    ...admins,
    name: 'resetstat',
    arity: 2,
    flags: adminFlags,
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Resets the INFO counters.',
    syntax: '',
    run: (call) => {
      call.server.resetStats()
      call.reply.ok()
    },
  },
  {
    ...admins,
    name: 'rewrite',
    arity: 2,
    flags: adminFlags,
    since: '2.8.0',
    complexity: 'O(1)',
    summary: 'Not supported.',
    syntax: '',
    difference: 'Refused: edit orbit.toml instead.',
    run: () => {
      throw new CommandError('ERR The server is running without a config file')
    },
  },
  {
    ...admins,
    name: 'set',
    arity: -4,
    // The arguments may include a password.
    secretsFrom: 3,
    flags: adminFlags,
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    since: '2.0.0',
    summary: 'Changes settings while the server runs.',
    syntax: 'parameter value [parameter value ...]',
    difference:
      'Lasts until a restart. Irrelevant Redis settings are stored and ignored; startup settings are refused.',
    run: configSet,
  },
]

export const adminCommands: readonly CommandSpec[] = [
  {
    ...admins,
    name: 'config',
    arity: -2,
    flags: [],
    since: '2.0.0',
    complexity: 'O(1)',
    summary: 'Reads and changes settings.',
    syntax: 'subcommand [argument ...]',
    subcommands: [...configSubcommands, helpCommand('config', 'server', configSubcommands)],
  },
  {
    ...admins,
    name: 'time',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    tips: ['nondeterministic_output'],
    since: '2.6.0',
    complexity: 'O(1)',
    summary: 'Returns the Unix time in seconds and microseconds.',
    syntax: '',
    difference: 'Within a millisecond, the microseconds count the calls of one worker.',
    run: ({ server, reply }) => {
      const nowMs = server.clock.now()
      const lastUs = lastTimesUs.get(server.clock) ?? -1
      const count = Math.floor(lastUs / 1000) === nowMs ? Math.min((lastUs % 1000) + 1, 999) : 0
      lastTimesUs.set(server.clock, nowMs * 1000 + count)
      reply.array(2)
      reply.bulkInteger(Math.floor(nowMs / 1000))
      reply.bulkInteger((nowMs % 1000) * 1000 + count)
    },
  },
]

function configGet(call: Call): void {
  const { arguments: args, reply, server } = call
  const matchers: ((name: string) => boolean)[] = []
  const names = new Set<string>()
  for (let index = 2; index < args.count; index++) {
    matchers.push(nameMatcher(call, index))
    names.add(args.text(index).toLowerCase())
  }
  const shown = [...server.settings].filter(([name, { isHidden }]) =>
    isHidden === true ? names.has(name) : matchers.some((matches) => matches(name)),
  )
  reply.map(shown.length)
  for (const [name, setting] of shown) {
    reply.bulkText(name)
    reply.bulkText(String(setting.get()))
  }
}

/** Validates all settings before changing any. */
function configSet(call: Call): void {
  const { arguments: args, reply, server } = call
  if (args.count % 2 !== 0) throw new CommandError("ERR wrong number of arguments for 'config|set' command")
  const changes = new Map<string, () => void>()
  const together = new Map<string, string>()
  for (let index = 2; index < args.count; index += 2) {
    together.set(args.text(index).toLowerCase(), args.text(index + 1))
  }
  for (let index = 2; index < args.count; index += 2) {
    const name = args.text(index).toLowerCase()
    const setting = server.settings.get(name)
    const failed = `ERR CONFIG SET failed (possibly related to argument '${args.text(index)}') - `
    if (setting === undefined) {
      throw new CommandError(`ERR Unknown option or number of arguments for CONFIG SET - '${args.text(index)}'`)
    }
    if (changes.has(name)) throw new CommandError(`${failed}duplicate parameter`)
    const change = setting.change?.(args.text(index + 1), together) ?? immutable
    if (typeof change === 'string') throw new CommandError(failed + change)
    changes.set(name, change)
  }
  // `requirepass` sets the default user's password, which is stored, unlike the other settings.
  const { registry } = server.access
  if (together.has('requirepass') && registry.declared.has('default'))
    throw new CommandError(`ERR ${registry.refusalFor('default').message}`)
  const password = registry.shared === undefined ? undefined : together.get('requirepass')
  if (password !== undefined) changes.delete('requirepass')
  for (const change of changes.values()) change()
  if (password === undefined) reply.ok()
  else changeUsers(call, (users) => users.setDefaultPassword(textOf(Buffer.from(password))))
}
