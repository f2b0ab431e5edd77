/**
 * The internal command that only lanes (the connections on which workers forward commands) may send. It is not in the
 * command table. Protocol: docs/formats/redis-lane-v1.md
 */

import { textOf } from '@orbitkv/access'
import { systemUser, unauthenticatedUser } from '../access/built-in-users.ts'
import type { Call } from '../core/command.ts'
import type { ScanPosition } from '../core/scan-positions.ts'
import { hasLostSession } from '../core/shard.ts'
import { sessionLostText } from '../protocol/cluster-errors.ts'
import { latin1 } from '../protocol/text.ts'
import type { Lanes } from './lanes.ts'
import { wordsOf } from './shard-messages.ts'

export const laneCommand = 'ORBIT.LANE'

/** Sends SCAN cursors to the other servers. Resolves once each has replied or failed. */
export async function sendScans(lanes: Lanes, positions: readonly ScanPosition[]): Promise<void> {
  const words = [
    laneCommand,
    'SCANS',
    ...positions.flatMap(([cursor, key]) => [`${cursor}`, latin1(key, 0, key.length)]),
  ]
  const replies: Promise<unknown>[] = []
  lanes.broadcast((lane) => replies.push(new Promise((done) => lane.sendWords(words, { feed: done, fail: done }))))
  await Promise.all(replies)
}

export function runLaneCommand({ arguments: args, owner, reply, server, session }: Call): void {
  if (args.count >= 2 && args.is(1, 'REVISION')) {
    if (args.count > 2 && hasLostSession(server.shard, Number(args.text(2)))) reply.error(sessionLostText)
    else reply.integer(owner.revision)
  } else if (args.count === 2 && args.is(1, 'LOADS')) {
    session.reportsLoads = true
    reply.ok()
  } else if (args.count >= 2 && args.is(1, 'USER')) {
    session.user =
      args.count === 2 ? systemUser : (server.access.users.get(textOf(args.copy(2))) ?? unauthenticatedUser)
    reply.ok()
  } else if (args.count >= 2 && args.is(1, 'WATCHED')) {
    const words = wordsOf(args)
    session.watched = new Map()
    for (let index = 2; index < words.length; index += 2) session.watched.set(words[index], Number(words[index + 1]))
    reply.ok()
  } else if (args.count >= 2 && args.is(1, 'SCANS')) {
    for (let index = 2; index + 1 < args.count; index += 2)
      server.inheritedScans.add([Number(args.text(index)), args.copy(index + 1)])
    reply.ok()
  } else if (args.count === 3 && args.is(1, 'EVENT')) {
    session.eventSlot = Number(args.text(2))
    reply.ok()
  } else if (args.count === 3 && args.is(1, 'SCRIPT')) {
    server.scripts.keep(args.copy(2))
    reply.ok()
  } else if (args.count === 3 && args.is(1, 'MONITORED')) {
    server.monitors.relay(wordsOf(args)[2])
    reply.ok()
  } else if (args.count === 2 && args.is(1, 'PATTERNS')) {
    reply.array(server.channels.patternCount)
    for (const pattern of server.channels.namesOf('patterns')) reply.bulkText(pattern)
  } else reply.error('ERR unknown lane command')
}
