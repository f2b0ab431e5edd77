/** The definition of `orbit demo`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags } from '../../flags.ts'

export const demoCommand: Command = {
  name: 'demo',
  summary: 'try a local cluster with sample traffic and the console',
  description: [
    'Starts three nodes on this machine, gives them a typed keyspace, actors with runs and sample traffic, and prints the address of the console. Kill a node to watch a failover; it is restarted after 10 s.',
    'It ignores orbit.toml, --config and ORBIT_* variables. Its data is in a temporary directory, which is deleted when it stops.',
  ],
  operands: [],
  flags: [
    {
      name: 'port',
      kind: 'count',
      value: 'PORT',
      min: 0,
      max: 65_000,
      default: '7379',
      help: 'Redis port of the first node; the console uses this port plus 100. 0 picks free ports.',
    },
    ...commonFlags,
  ],
  examples: [{ line: 'orbit demo', does: 'then open http://127.0.0.1:7479' }],
  exits: ['network'],
  drains: true,
  needsNoConfig: true,
}
