/** MULTI, EXEC, DISCARD, WATCH and UNWATCH. */

import { type Call, type CommandSpec, lookUp } from '../core/command.ts'
import { hasChanged, runTogether, Transaction, watchKeys } from '../core/transaction.ts'
import { CommandError } from '../protocol/command-error.ts'

const transactions = {
  group: 'transactions',
  categories: ['transaction'],
} as const

export const transactionCommands: readonly CommandSpec[] = [
  {
    ...transactions,
    name: 'multi',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    since: '1.2.0',
    complexity: 'O(1)',
    summary: 'Starts a transaction. Later commands are queued until EXEC.',
    syntax: '',
    run: ({ session, reply }) => {
      if (session.transaction !== undefined) throw new CommandError('ERR MULTI calls can not be nested')
      session.transaction = new Transaction()
      reply.ok()
    },
  },
  {
    ...transactions,
    name: 'exec',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    since: '1.2.0',
    complexity: 'Depends on the commands',
    summary: 'Runs the queued commands atomically.',
    syntax: '',
    difference: 'Atomic across a crash. If its batch cannot be written, the whole transaction fails.',
    run: exec,
  },
  {
    ...transactions,
    name: 'discard',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    since: '2.0.0',
    complexity: 'O(N) for N commands',
    summary: 'Discards the queued commands.',
    syntax: '',
    run: ({ session, reply }) => {
      if (session.transaction === undefined) throw new CommandError('ERR DISCARD without MULTI')
      session.transaction = undefined
      session.watched = undefined
      reply.ok()
    },
  },
  {
    ...transactions,
    name: 'watch',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    keys: [{ first: 1, last: -1, step: 1, flags: ['RO'] }],
    since: '2.2.0',
    complexity: 'O(N) for N keys',
    summary: 'Aborts the next transaction if these keys change.',
    syntax: 'key [key ...]',
    difference: 'A key that is created and deleted again counts as unchanged.',
    run: (call) => {
      if (call.session.transaction !== undefined) throw new CommandError('ERR WATCH inside MULTI is not allowed')
      if (call.session.isLane) return replyRevisions(call)
      watchKeys(call)
      call.reply.ok()
    },
  },
  {
    ...transactions,
    name: 'unwatch',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    since: '2.2.0',
    complexity: 'O(1)',
    summary: 'Stops watching all keys.',
    syntax: '',
    run: ({ session, reply }) => {
      session.watched = undefined
      reply.ok()
    },
  },
]

/** A forwarded WATCH stores nothing here. It replies with the keys' revisions, which the client's worker keeps. */
function replyRevisions(call: Call): void {
  const { arguments: args, owner, reply } = call
  reply.array(args.count - 1)
  for (let index = 1; index < args.count; index++) reply.integer(lookUp(call, index)?.revision ?? 0)
  owner.endBatch()
}

/** Rechecks server-wide conditions, which may have changed since queuing. If any command is rejected, none runs. */
function checkConditions({ server }: Call, { commands }: Transaction): void {
  if (!server.conditions.isOn) return
  for (const { command } of commands) {
    const problem = server.conditions.refusal(command)
    if (problem !== undefined) throw new CommandError(`EXECABORT Transaction discarded because of: ${problem}`)
  }
}

function exec(call: Call): void {
  const { session, reply } = call
  const { transaction } = session
  if (transaction === undefined) throw new CommandError('ERR EXEC without MULTI')
  session.transaction = undefined
  const isChanged = hasChanged(call.databases, session.watched)
  session.watched = undefined
  if (transaction.isBroken) {
    throw new CommandError('EXECABORT Transaction discarded because of previous errors.')
  }
  checkConditions(call, transaction)
  if (isChanged) {
    reply.nullArray()
    return
  }
  runTogether(call, transaction.commands)
}
