/** The commands that `orbit backup --url` and `orbit verify --url` send. The server's host program does the work. */

import type { Call, CommandSpec } from '../../core/command.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'

const job = {
  group: 'orbit',
  categories: [],
  since: 'OrbitKV 0.2',
  complexity: 'O(1)',
  flags: ['admin', 'noscript', 'no_multi'],
} as const

export const jobCommands: readonly CommandSpec[] = [
  {
    ...job,
    name: 'orbit.backup',
    arity: -2,
    summary: 'START begins a backup to the configured target; STATUS reports it as JSON.',
    syntax: 'START [FULL] | STATUS',
    run: (call) => call.reply.bulkText(askHost(call, 'backup', 'backups')),
  },
  {
    ...job,
    name: 'orbit.verify',
    arity: 2,
    summary: "START begins a check of every store's files; STATUS reports it as JSON.",
    syntax: 'START | STATUS',
    run: (call) => call.reply.bulkText(askHost(call, 'verify', 'verification')),
  },
]

function askHost({ arguments: args, server }: Call, hook: 'backup' | 'verify', feature: string): string {
  if (args.count > 3) throw new CommandError(syntaxError)
  if (server[hook] === undefined) throw new CommandError(`ERR this server was started without ${feature}`)
  try {
    return server[hook](Array.from({ length: args.count - 1 }, (_, i) => args.text(i + 1)))
  } catch (error) {
    throw new CommandError(`ERR ${(error as Error).message}`)
  }
}
