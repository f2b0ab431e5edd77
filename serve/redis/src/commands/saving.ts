/**
 * SAVE and its kin, with what they mean here: nothing is written anew, since the log is the database; what was written is made to be on
 * the disk, whatever the durability of the store.
 *
 * What must hold: SAVE answers OK, and LASTSAVE moves on, only when the disk has synced.
 */

import type { Call, CommandSpec } from '../core/command.ts'
import { CommandError, syntaxError } from '../protocol/command-error.ts'
import { answerLater } from './later.ts'

const saving = { group: 'server', categories: [], complexity: 'O(1) and one sync of the disk' } as const
const difference = 'Syncs the disk: there is no snapshot or second log to write.'

export const savingCommands: readonly CommandSpec[] = [
  {
    ...saving,
    name: 'save',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading', 'no_multi'],
    since: '1.0.0',
    summary: 'Waits until all that was written is on the disk.',
    syntax: '',
    difference: `${difference} Reads are answered meanwhile; writes are answered in order, so behind it.`,
    run: save,
  },
  {
    ...saving,
    name: 'bgsave',
    arity: -1,
    flags: ['admin', 'noscript', 'no_async_loading'],
    since: '1.0.0',
    summary: 'Starts a sync in the background.',
    syntax: '[SCHEDULE]',
    difference,
    run: (call) => {
      const { arguments: found } = call
      if (found.count > 2 || (found.count === 2 && !found.is(1, 'SCHEDULE'))) throw new CommandError(syntaxError)
      syncBehind(call)
      call.reply.status('Background saving started')
    },
  },
  {
    ...saving,
    name: 'bgrewriteaof',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading'],
    since: '1.0.0',
    summary: 'Starts a sync in the background.',
    syntax: '',
    difference: `${difference} The log is compacted by itself.`,
    run: (call) => {
      syncBehind(call)
      call.reply.status('Background append only file rewriting started')
    },
  },
  {
    ...saving,
    name: 'lastsave',
    arity: 1,
    flags: ['loading', 'stale', 'fast'],
    categories: ['admin', 'dangerous'],
    tips: ['nondeterministic_output'],
    since: '1.0.0',
    complexity: 'O(1)',
    summary: 'Returns the Unix time of the last successful SAVE, BGSAVE or BGREWRITEAOF.',
    syntax: '',
    difference: 'Initially the start time.',
    run: ({ reply, server }) => reply.integer(Math.floor(server.saves.lastMs / 1000)),
  },
]

/** Not before the transaction that it is part of has written. */
function syncBehind(call: Call): void {
  call.server.later(() => sync(call))
}

/** Syncs what was written until now, and tells when that is done. */
function sync({ databases, server }: Call, done?: (error?: Error) => void): void {
  const { saves } = server
  const startedMs = server.clock.now()
  saves.running++
  databases.base.settle((error) => {
    saves.running--
    saves.hasFailed = error !== undefined
    if (error === undefined) saves.lastMs = Math.max(saves.lastMs, startedMs)
    done?.(error)
  }, 'always')
}

function save(call: Call): void {
  const answer = answerLater(call, 'ERR the disk has not synced yet')
  sync(call, (error) => answer(error === undefined ? undefined : 'MISCONF the disk did not take what was written'))
}
