/** The definitions of `orbit slow` and `orbit top`, and their --json schemas; run.ts implements them. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags } from '../../flags.ts'
import type { Schema } from '../../schemas.ts'

const source =
  'Covers every protocol, worker and node, through the HTTP API of a server started with --http-port. The password is read from ORBIT_REDIS_PASSWORD. Only keys that the user may read are shown.'
const protocolFlag = {
  name: 'protocol',
  kind: 'choice',
  choices: ['redis', 'http', 'websocket', 'etcd', 'orders'],
  help: 'Only the requests of this protocol.',
} as const
const limitFlag = {
  name: 'limit',
  kind: 'count',
  value: 'N',
  min: 1,
  max: 1000,
  help: 'Maximum number listed.',
} as const

export const slowCommand: Command = {
  name: 'slow',
  summary: 'list the latest slow requests, and where their time went',
  description: [
    source,
    'A request is slow if it takes access.slow_request_ms. The command needs the right to SLOWLOG GET.',
  ],
  operands: [],
  flags: [
    apiUrlFlag,
    { name: 'user', kind: 'text', value: 'NAME', help: 'Only the requests of this user.' },
    protocolFlag,
    { ...limitFlag, default: '20' },
    ...commonFlags,
  ],
  examples: [{ line: 'orbit slow --url http://127.0.0.1:8080', does: 'list the 20 latest slow requests' }],
  exits: ['store', 'network'],
}

export const topCommand: Command = {
  name: 'top',
  summary: 'show the busiest users, addresses, prefixes and keys',
  description: [
    source,
    'They are ranked by operations, and then by milliseconds of running time. The rates are estimates for the last 15 to 30 seconds. The command needs the right to CLIENT LIST.',
  ],
  operands: [],
  flags: [apiUrlFlag, protocolFlag, { ...limitFlag, default: '10' }, ...commonFlags],
  examples: [{ line: 'orbit top --url http://127.0.0.1:8080', does: 'show who causes the load' }],
  exits: ['store', 'network'],
}

const where = 'standard output, one document'
const unreachableNodes = { type: 'any', means: 'The nodes that did not answer. Their requests are missing.' } as const
const names = { type: 'any', means: 'The name, protocol and perSecond of each, busiest first.' } as const

export const requestSchemas = {
  slow: {
    name: 'slow',
    where,
    fields: {
      requests: { type: 'any', means: 'The requests, newest first, as in GET /v1/requests/slow.' },
      unreachableNodes,
    },
  },
  top: {
    name: 'top',
    where,
    fields: {
      users: names,
      addresses: names,
      prefixes: names,
      keys: names,
      byTime: { type: 'any', means: 'The same four lists, in which perSecond is milliseconds of running time.' },
      unreachableNodes,
    },
  },
} satisfies Record<string, Schema>
