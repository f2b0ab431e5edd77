/** The definition of `orbit disk` and its --json schema; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags } from '../../flags.ts'
import type { Schema } from '../../schemas.ts'

export const diskCommand: Command = {
  name: 'disk',
  summary: 'show which prefixes fill the disk of a server or cluster',
  description: [
    'Estimates the size of the live data of every kind, up to the next : or / of each name. It uses the HTTP API of a server started with --http-port, and needs the right to run INFO. The password is read from ORBIT_REDIS_PASSWORD.',
  ],
  operands: [{ name: 'PREFIX', help: 'Only the names that start with this text.', required: false }],
  flags: [
    apiUrlFlag,
    { name: 'limit', kind: 'count', value: 'N', min: 1, max: 1000, default: '20', help: 'Maximum number listed.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit disk --url http://127.0.0.1:8080', does: 'list the largest prefixes' },
    { line: 'orbit disk session:', does: 'divide the keys that start with session:' },
  ],
  exits: ['store', 'network'],
}

export const diskSchemas = {
  disk: {
    name: 'disk',
    where: 'standard output, one document',
    fields: {
      prefixes: { type: 'any', means: 'The kind, prefix, bytes and records of each of the largest prefixes.' },
      otherBytes: { type: 'number', means: 'Size of the prefixes that are not listed.' },
      hiddenBytes: { type: 'number', means: 'Size of the prefixes that the user may not read.' },
      liveBytes: { type: 'number', means: 'Size of all three.' },
      diskBytes: { type: 'number', means: "Size of the leaders' files, whatever the prefix." },
      files: {
        type: 'any',
        means: 'The kind, count and bytes of the files in their data directories. Empty during an upgrade.',
      },
      isEstimate: { type: 'boolean', means: 'Whether any size comes from a sample.' },
      unavailableShards: { type: 'any', means: 'The shards that did not answer. Their data is not counted.' },
    },
  },
} satisfies Record<string, Schema>
