/** The definition of `orbit debug` and its --json schema; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags } from '../../flags.ts'
import type { Schema } from '../../schemas.ts'

export const debugCommand: Command = {
  name: 'debug',
  summary: 'collect what a report of a problem needs from a running server',
  description: [
    '`bundle` writes a new directory with the versions, the settings without secrets, the status, the metrics and a CPU profile of each worker. It holds no keys or values. In a cluster, the status covers every node and the rest covers the node of --url.',
    'It uses the HTTP API of a server started with --http-port, and needs the rights of CONFIG GET and INFO. The password is read from ORBIT_REDIS_PASSWORD.',
  ],
  operands: [{ name: 'ACTION', help: 'The action to run.', required: true, choices: ['bundle'] }],
  flags: [
    apiUrlFlag,
    { name: 'to', kind: 'text', value: 'DIR', default: 'orbit-debug', help: 'The directory to create.' },
    { name: 'seconds', kind: 'count', value: 'N', min: 0, max: 60, default: '5', help: 'How long to profile.' },
    ...commonFlags,
  ],
  examples: [{ line: 'orbit debug bundle --url http://127.0.0.1:8080', does: 'write ./orbit-debug' }],
  exits: ['store', 'network'],
}

export const debugSchemas = {
  debug: {
    name: 'debug',
    where: 'standard output, one document',
    fields: {
      directory: { type: 'text', means: 'The directory that was written.' },
      files: { type: 'any', means: 'The names of its files.' },
    },
  },
} satisfies Record<string, Schema>
