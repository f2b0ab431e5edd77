/** ROLE, REPLICAOF, WAIT and WAITAOF. Every node accepts writes, so each reports itself as a master. */

import type { Call, CommandSpec } from '../core/command.ts'
import { integerAt } from '../core/read-arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import { replyLater } from './later.ts'

const alone = {
  group: 'server',
  categories: [],
  arity: 3,
  flags: ['admin', 'noscript', 'stale', 'no_async_loading'],
  complexity: 'O(1)',
  summary: 'Accepts only NO ONE.',
  syntax: 'host port | NO ONE',
  difference: 'Only `NO ONE` is accepted: replicas are managed by `orbit cluster`.',
  run: ({ arguments: args, reply }: Call) => {
    if (!args.is(1, 'NO') || !args.is(2, 'ONE'))
      throw new CommandError('ERR replication is not supported by this server')
    reply.ok()
  },
} as const

export const replicationCommands: readonly CommandSpec[] = [
  { ...alone, name: 'replicaof', since: '5.0.0' },
  { ...alone, name: 'slaveof', since: '1.0.0', deprecatedSince: '5.0.0', replacedBy: '`REPLICAOF`' },
  {
    group: 'server',
    categories: ['admin', 'dangerous'],
    complexity: 'O(1)',
    name: 'role',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast'],
    since: '2.8.12',
    summary: 'Always master.',
    syntax: '',
    run: ({ reply }) => {
      reply.array(3)
      reply.bulkText('master')
      reply.integer(0)
      reply.array(0)
    },
  },
  {
    group: 'generic',
    categories: ['connection'],
    complexity: 'O(1)',
    name: 'wait',
    arity: 3,
    flags: ['noscript'],
    tips: ['request_policy:all_shards', 'response_policy:agg_min'],
    since: '3.0.0',
    summary: "Returns the number of followers that the connection's write level guarantees.",
    syntax: 'numreplicas timeout',
    difference:
      'Never waits: writes wait for their replicas themselves (`ORBIT.CONSISTENCY`). Returns 0 outside a cluster.',
    run: (call) => {
      integerAt(call, 1)
      timeoutAt(call, 2)
      call.reply.integer(followersGuaranteed(call))
    },
  },
  {
    group: 'generic',
    categories: ['connection'],
    complexity: 'O(1)',
    name: 'waitaof',
    arity: 4,
    flags: ['noscript', 'blocking'],
    tips: ['request_policy:all_shards', 'response_policy:agg_min'],
    since: '7.2.0',
    summary: 'Waits until earlier writes are on disk.',
    syntax: 'numlocal numreplicas timeout',
    difference: 'Forces a sync at any durability. Reports 0 replicas.',
    run: waitForDisk,
  },
]

function followersGuaranteed({ server, session }: Call): number {
  const replicas = Math.max(1, Math.min(...server.clusterMap().shards.map((shard) => shard.replicas.length)))
  return { one: 0, quorum: Math.floor(replicas / 2), all: replicas - 1 }[session.acknowledgement]
}

function timeoutAt(call: Call, index: number): number {
  const timeoutMs = Number(integerAt(call, index, 'ERR timeout is not an integer or out of range'))
  if (timeoutMs < 0) throw new CommandError('ERR timeout is negative')
  return timeoutMs
}

function waitForDisk(call: Call): void {
  const { databases } = call
  const outOfRange = 'ERR value is out of range, value must between 0 and 1'
  const local = Number(integerAt(call, 1, outOfRange))
  if (local < 0 || local > 1) throw new CommandError(outOfRange)
  integerAt(call, 2)
  const timeoutMs = timeoutAt(call, 3)
  let isOnDisk = false
  let error: Error | undefined
  const answer = ({ reply: later }: Call): void => {
    if (error !== undefined) throw error
    later.array(2)
    later.integer(isOnDisk ? 1 : 0)
    later.integer(0)
  }
  // Reply at once if no sync was requested, or inside a transaction, which cannot block. A transaction's replies are
  // sent together, at the store's normal durability.
  if (local === 0 || call.isInTransaction) {
    answer(call)
    return
  }
  const end = replyLater(call, timeoutMs, answer)
  databases.base.settle((failure) => {
    isOnDisk = failure === undefined
    error = failure
    end()
  }, 'always')
}
