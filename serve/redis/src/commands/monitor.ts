/** The MONITOR command. It is implemented in core/monitors.ts. */

import type { CommandSpec } from '../core/command.ts'
import { CommandError } from '../protocol/command-error.ts'

export const monitorCommands: readonly CommandSpec[] = [
  {
    name: 'monitor',
    arity: 1,
    flags: ['admin', 'noscript', 'loading', 'stale'],
    group: 'server',
    categories: [],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Streams the commands of other clients.',
    syntax: '',
    difference:
      'Millisecond timestamps and the first 64 KiB of a command. Commands of different workers may appear out of order.',
    run: (call) => {
      if (call.isInTransaction) throw new CommandError("ERR MONITOR isn't allowed for DENY BLOCKING client")
      call.server.monitors.add(call)
      call.reply.ok()
    },
  },
]
