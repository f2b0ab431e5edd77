/** SLOWLOG: a view of the worker's slow log (serve/access). */

import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { numberAt } from '../core/read-arguments.ts'
import { CommandError } from '../protocol/command-error.ts'

const slowlog = { group: 'server', categories: [], complexity: 'O(1)', flags: ['admin', 'loading', 'stale'] } as const

const subcommands: readonly CommandSpec[] = [
  {
    ...slowlog,
    name: 'get',
    arity: -2,
    tips: ['request_policy:all_nodes', 'nondeterministic_output'],
    since: '2.2.12',
    complexity: 'O(N) for N entries',
    summary: 'Returns the newest entries: 10 by default, -1 for all.',
    syntax: '[count]',
    difference: 'Fast commands are timed 1 in 64 unless slowlog-log-slower-than is below 1000.',
    run: get,
  },
  {
    ...slowlog,
    name: 'len',
    arity: 2,
    tips: ['request_policy:all_nodes', 'response_policy:agg_sum', 'nondeterministic_output'],
    since: '2.2.12',
    summary: 'Counts the entries.',
    syntax: '',
    run: ({ reply, server }) => reply.integer(server.timings.slowLog.commands.length),
  },
  {
    ...slowlog,
    name: 'reset',
    arity: 2,
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    since: '2.2.12',
    complexity: 'O(N) for N entries',
    summary: 'Clears the slow log.',
    syntax: '',
    run: ({ reply, server }) => {
      server.timings.slowLog.commands.length = 0
      reply.ok()
    },
  },
]

export const slowlogCommands: readonly CommandSpec[] = [
  {
    name: 'slowlog',
    arity: -2,
    flags: [],
    group: 'server',
    categories: [],
    since: '2.2.12',
    complexity: 'O(1)',
    summary: 'Reads and clears the slow log.',
    syntax: 'subcommand [argument ...]',
    subcommands: [...subcommands, helpCommand('slowlog', 'server', subcommands)],
  },
]

/** Stands for the arguments of a command, for a user who may not read every key. */
export const hiddenArguments = '(hidden)'
/** The number of entries returned without a count. */
const countDefault = 10

/** The count argument of SLOWLOG GET. -1 means all entries. */
export function requestedSlowLogCount(call: Call): number {
  const { arguments: args } = call
  if (args.count > 3) throw new CommandError("ERR wrong number of arguments for 'slowlog|get' command")
  const problem = 'ERR count should be greater than or equal to -1'
  const count = args.count === 3 ? numberAt(call, 2, problem) : countDefault
  if (count < -1) throw new CommandError(problem)
  return count === -1 ? Number.POSITIVE_INFINITY : count
}

function get(call: Call): void {
  const { reply, server } = call
  const shown = server.timings.slowLog.commands.slice(0, requestedSlowLogCount(call))
  const mayReadAll = server.access.mayReadAll(call.session.user)
  reply.array(shown.length)
  for (const [index, entry] of shown.entries()) {
    reply.array(6)
    reply.integer(server.timings.slowLogId(index))
    reply.integer(Math.floor(entry.time / 1000))
    reply.integer(Math.round(1000 * entry.durationMs))
    const words = mayReadAll || entry.words.length < 2 ? entry.words : [entry.words[0], hiddenArguments]
    reply.array(words.length)
    for (const argument of words) reply.bulkText(argument)
    reply.bulkText(entry.address)
    reply.bulkText(entry.connectionName ?? '')
  }
}
