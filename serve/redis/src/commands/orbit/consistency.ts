/** ORBIT.CONSISTENCY: the read and write levels of a connection. Outside a cluster all levels behave alike. */

import type { Consistency } from '@orbitkv/routing'
import type { Call, CommandSpec } from '../../core/command.ts'
import type { Session } from '../../core/session.ts'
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
]

export function setConsistency(session: Session, consistency: Consistency): void {
  session.consistency = consistency
  session.revisions = consistency === 'session' ? (session.revisions ?? new Map()) : undefined
}

function setLevels(call: Call): void {
  const { arguments: found, reply, session } = call
  let { consistency, acknowledgement } = session
  if (found.count === 1) {
    reply.map(2)
    for (const text of ['read', consistency, 'write', acknowledgement]) reply.bulkText(text)
    return
  }
  if (found.count % 2 === 0) throw new CommandError(syntaxError)
  for (let i = 1; i < found.count; i += 2) {
    if (found.is(i, 'READ')) consistency = levelAt(call, i + 1, ['strong', 'session', 'eventual'])
    else if (found.is(i, 'WRITE')) acknowledgement = levelAt(call, i + 1, ['one', 'quorum', 'all'])
    else throw new CommandError(syntaxError)
  }
  setConsistency(session, consistency)
  session.acknowledgement = acknowledgement
  reply.ok()
}

function levelAt<Level extends string>({ arguments: found }: Call, index: number, levels: readonly Level[]): Level {
  const level = levels.find((name) => found.is(index, name.toUpperCase()))
  if (level === undefined) throw new CommandError(`ERR the level must be one of: ${levels.join(', ')}`)
  return level
}
