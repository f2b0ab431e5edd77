/**
 * ORBIT.CONSISTENCY and ORBIT.TOKEN: a connection's read consistency, write acknowledgement level and session token.
 * Outside a cluster, all levels behave alike.
 */

import { formatSession, type Position, parsePosition, revisionOfShard } from '@orbitkv/kv'
import type { Consistency } from '@orbitkv/routing'
import type { Call, CommandSpec } from '../../core/command.ts'
import type { Session } from '../../core/session.ts'
import { hasLostSession } from '../../core/shard.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'

const connection = {
  group: 'orbit',
  categories: ['connection'],
  since: 'OrbitKV 0.2',
  complexity: 'O(1)',
  arity: -1,
  flags: ['noscript', 'no_multi', 'loading', 'stale', 'fast'],
} as const

export const consistencyCommands: readonly CommandSpec[] = [
  {
    ...connection,
    name: 'orbit.consistency',
    summary: "Sets the connection's read consistency and write acknowledgement level. Without arguments, returns them.",
    syntax: '[READ STRONG | SESSION | EVENTUAL] [WRITE ONE | QUORUM | ALL]',
    run: setLevels,
  },
  {
    ...connection,
    name: 'orbit.token',
    summary:
      "Returns the connection's session token, or merges one from another connection or from HTTP. Needs READ SESSION.",
    syntax: '[token]',
    run: token,
  },
]

export function setConsistency(session: Session, consistency: Consistency): void {
  session.consistency = consistency
  session.revisions = consistency === 'session' ? (session.revisions ?? new Map()) : undefined
}

function setLevels(call: Call): void {
  const { arguments: args, reply, session } = call
  let { consistency, acknowledgement } = session
  if (args.count === 1) {
    reply.map(2)
    for (const text of ['read', consistency, 'write', acknowledgement]) reply.bulkText(text)
    return
  }
  if (args.count % 2 === 0) throw new CommandError(syntaxError)
  for (let i = 1; i < args.count; i += 2) {
    if (args.is(i, 'READ')) consistency = levelAt(call, i + 1, ['strong', 'session', 'eventual'])
    else if (args.is(i, 'WRITE')) acknowledgement = levelAt(call, i + 1, ['one', 'quorum', 'all'])
    else throw new CommandError(syntaxError)
  }
  setConsistency(session, consistency)
  session.acknowledgement = acknowledgement
  reply.ok()
}

function levelAt<Level extends string>({ arguments: args }: Call, index: number, levels: readonly Level[]): Level {
  const level = levels.find((name) => args.is(index, name.toUpperCase()))
  if (level === undefined) throw new CommandError(`ERR the level must be one of: ${levels.join(', ')}`)
  return level
}

const tokenBytesMax = 16 * 1024

function token({ arguments: args, reply, server, session }: Call): void {
  const { revisions } = session
  if (args.count > 2) throw new CommandError(syntaxError)
  if (revisions === undefined) throw new CommandError('ERR ORBIT.TOKEN needs ORBIT.CONSISTENCY READ SESSION')
  const { slots } = server.clusterMap()
  if (args.count === 1) {
    reply.bulkText(formatSession(slots, revisions))
    return
  }
  if (args.length(1) > tokenBytesMax) throw new CommandError(`ERR a session token has at most ${tokenBytesMax} bytes`)
  const position = positionOf(args.text(1))
  for (const shard of slots.shards) {
    const revision = revisionOfShard(position, slots, shard)
    if (revision === undefined) continue
    // Outside a cluster, every command records the current revision of its own shard, which would hide a lost one.
    const isLost = shard === server.shard.id && hasLostSession(server.shard, revision)
    revisions.set(shard, isLost ? revision : Math.max(revision, revisions.get(shard) ?? 0))
  }
  reply.ok()
}

function positionOf(text: string): Position {
  try {
    return text === '' ? [] : parsePosition(text, 'session token')
  } catch {
    throw new CommandError('ERR invalid session token')
  }
}
