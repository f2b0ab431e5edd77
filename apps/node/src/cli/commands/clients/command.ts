/** The definition of `orbit clients` and its --json schema; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags } from '../../flags.ts'
import type { Schema } from '../../schemas.ts'

export const clientsCommand: Command = {
  name: 'clients',
  summary: 'list or close the client connections of a server or cluster',
  description: [
    'Covers every protocol, worker and node, through the HTTP API of a server started with --http-port. The password is read from ORBIT_REDIS_PASSWORD.',
    '`list` shows the connections that buffer most, and then the oldest. `kill` closes those that match every given filter. They need the rights of CLIENT LIST and CLIENT KILL.',
  ],
  operands: [
    { name: 'ACTION', help: 'The action to run; `list` by default.', required: false, choices: ['list', 'kill'] },
  ],
  flags: [
    apiUrlFlag,
    { name: 'user', kind: 'text', value: 'NAME', help: 'Only the connections of this user.' },
    { name: 'address', kind: 'text', value: 'HOST', help: 'Only those from this IP address, with or without a port.' },
    {
      name: 'protocol',
      kind: 'choice',
      choices: ['redis', 'http', 'websocket', 'etcd', 'orders'],
      help: 'Only those of this protocol.',
    },
    { name: 'node', kind: 'text', value: 'ID', help: 'Only those of this node.' },
    { name: 'id', kind: 'count', value: 'N', min: 1, max: 2 ** 53 - 1, help: 'Only the connection with this id.' },
    { name: 'limit', kind: 'count', value: 'N', min: 1, max: 10_000, default: '100', help: 'Maximum number listed.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit clients --url http://127.0.0.1:8080', does: 'list the connections' },
    { line: 'orbit clients kill --user billing', does: 'close every connection of the user billing' },
  ],
  exits: ['store', 'network'],
}

export const clientSchemas = {
  clients: {
    name: 'clients',
    where: 'standard output, one document',
    fields: {
      count: { type: 'number', means: 'Number of connections that match, or that were closed.' },
      clients: {
        type: 'any',
        means: '`list`: the node, id, protocol, user, address, ageMs and bufferedBytes of each connection.',
        optional: true,
      },
      unreachableNodes: { type: 'any', means: 'The nodes that did not answer. Their connections are not counted.' },
    },
  },
} satisfies Record<string, Schema>
