/** MONITOR (monitors.ts). */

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
    summary: 'Shows this connection every command that others run, until it closes or sends RESET.',
    syntax: '',
    difference:
      'To the millisecond, and of a large command the first 64 KiB. With several workers it shows what comes over the connections of its own worker, without what their scripts and transactions do on others.',
    run: (call) => {
      if (call.isInTransaction) throw new CommandError("ERR MONITOR isn't allowed for DENY BLOCKING client")
      call.server.monitors.add(call.session)
      call.reply.ok()
    },
  },
]
