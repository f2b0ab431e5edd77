/** The command that only lanes may send. It is not in the command table. Protocol: docs/formats/redis-lane-v1.md */

import { textOf } from '@orbitkv/access'
import { ourselves, stranger } from '../access/people.ts'
import type { Call } from '../core/command.ts'

export const laneCommand = 'ORBIT.LANE'

export function runLaneCommand({ arguments: found, owner, reply, server, session }: Call): void {
  if (found.count === 2 && found.is(1, 'REVISION')) reply.integer(owner.revision)
  else if (found.count >= 2 && found.is(1, 'USER')) {
    session.user = found.count === 2 ? ourselves : (server.access.users.get(textOf(found.copy(2))) ?? stranger)
    reply.ok()
  } else reply.error('ERR unknown lane command')
}
