/**
 * The lane command with which a read across shards checks that its keys have not changed (cross-shard-reads.ts). Like any read,
 * it waits for the locks of its keys and confirms the shard's leader.
 */

import { keyspaceAt, redisKeyspace } from '../collections/keyspaces.ts'
import { commandOf } from '../commands/table.ts'
import type { Call, Command, CommandSpec } from '../core/command.ts'

export const versionsName = 'ORBIT.VERSIONS'

const spec: CommandSpec = {
  name: versionsName.toLowerCase(),
  arity: -2,
  flags: ['readonly', 'fast'],
  group: 'generic',
  categories: [],
  keys: [{ first: 1, last: -1, step: 1, flags: ['RO'] }],
  since: '7.0.0',
  complexity: 'O(N) for N keys',
  summary: "Returns the shard's epoch, and the version of each key.",
  syntax: 'key [key ...]',
  run: replyVersions,
}

export function versionsCommand(): Command {
  return Object.assign(commandOf(spec, spec.name), { spread: { kind: 'keys' } })
}

function replyVersions({ arguments: args, databases, reply, server, session }: Call): void {
  const { epoch, store } = server.shard.hosted!
  const keyspace = keyspaceAt(databases.storageIndexes[session.database], redisKeyspace)
  reply.array(args.count)
  reply.integer(epoch)
  for (let index = 1; index < args.count; index++)
    reply.integer(store.owner.versionOf(keyspace, args.bytes, args.start(index), args.end(index)))
  // A later write must get a later version.
  store.owner.endBatch()
}
