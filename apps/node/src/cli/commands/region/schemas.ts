/** The --json schemas of `orbit region`. */

import type { Field, Schema } from '../../schemas.ts'

const field = (type: Field['type'], means: string): Field => ({ type, means })
const optional = (type: Field['type'], means: string): Field => ({ type, means, optional: true })
const cluster = field('text', 'Cluster id.')
const shard = field('number', 'Shard id.')

export const regionSchemas = {
  regionStatus: {
    name: 'region status',
    where: 'standard output, one document',
    fields: {
      cluster,
      role: field('text', 'primary, standby, promoting or deposed.'),
      peer: optional('text', 'The cluster that it follows or replaced; if deposed, the one that replaced it.'),
      shards: {
        ...field('list', 'The shards of a standby.'),
        fields: {
          id: shard,
          state: field('text', 'following, snapshot, disconnected or missing.'),
          replicas: field('number', 'Replicas that responded.'),
          revision: field('number', 'The latest revision visible to readers.'),
          lagMs: optional('number', 'Age of that state; absent until the primary has been reached.'),
        },
      },
    },
  },
  regionPromote: {
    name: 'region promote',
    where: 'standard output, one document',
    fields: {
      cluster,
      shards: {
        ...field('list', 'The cut-over point of each shard.'),
        fields: { id: shard, revision: field('number', 'The last revision from the former primary.') },
      },
      startsHistory: field('boolean', 'Whether revisions and order ids jump, because writes may have been lost.'),
      seconds: field('number', 'Time until every shard had a leader.'),
    },
  },
  regionFailback: {
    name: 'region failback',
    where: 'standard output, one line for each write',
    fields: {
      shard,
      revision: field('number', 'Its revision in the former primary.'),
      time: field('text', 'When it was written.'),
      committed: field('boolean', 'False if this node does not know whether the write was acknowledged.'),
      kind: field('text', 'put, delete or delete-range.'),
      keyspace: field('number', '0 for ordinary keys; others hold Redis databases, collections and internal records.'),
      key: field('bytes', 'The key, or the start of the range.'),
      value: field('bytes', 'The value, or the end of the range.'),
    },
  },
} satisfies Record<string, Schema>
