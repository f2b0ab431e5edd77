/**
 * CLUSTER, READONLY and READWRITE. CLUSTER only reports the topology, because the cluster's coordinator decides where
 * shards go.
 */

import { slotCount, slotOf } from '@orbitkv/routing'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { numberAt } from '../core/read-arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import { answerCluster } from './cluster-replies.ts'
import { setConsistency } from './orbit/consistency.ts'

const cluster = { group: 'cluster', categories: [], complexity: 'O(1)', flags: ['stale'], since: '3.0.0' } as const

const aboutNodes: readonly CommandSpec[] = [
  {
    ...cluster,
    name: 'info',
    arity: 2,
    tips: ['nondeterministic_output'],
    summary: 'Returns the cluster state.',
    syntax: '',
    run: answerCluster,
  },
  {
    ...cluster,
    name: 'myid',
    arity: 2,
    summary: 'Returns the id of this node.',
    syntax: '',
    run: answerCluster,
  },
  {
    ...cluster,
    name: 'nodes',
    arity: 2,
    tips: ['nondeterministic_output'],
    complexity: 'O(N) for N nodes',
    summary: 'Lists nodes and their slots.',
    syntax: '',
    run: answerCluster,
  },
  {
    ...cluster,
    name: 'shards',
    arity: 2,
    tips: ['nondeterministic_output'],
    since: '7.0.0',
    complexity: 'O(N) for N nodes',
    summary: 'Lists slot ranges and their nodes.',
    syntax: '',
    run: answerCluster,
  },
  {
    ...cluster,
    name: 'slots',
    arity: 2,
    tips: ['nondeterministic_output'],
    complexity: 'O(N) for N nodes',
    deprecatedSince: '7.0.0',
    replacedBy: '`CLUSTER SHARDS`',
    summary: 'Lists slot ranges and their nodes.',
    syntax: '',
    run: answerCluster,
  },
]

const aboutSlots: readonly CommandSpec[] = [
  {
    ...cluster,
    name: 'countkeysinslot',
    arity: 3,
    complexity: 'O(N) for N keys on the server',
    summary: 'Counts the keys in a slot.',
    syntax: 'slot',
    difference: 'Scans all keys of database 0.',
    run: (call) => call.reply.integer(keysInSlot(call, slotAt(call), Number.POSITIVE_INFINITY).length),
  },
  {
    ...cluster,
    name: 'getkeysinslot',
    arity: 4,
    tips: ['nondeterministic_output'],
    complexity: 'O(N) for N keys on the server',
    summary: 'Lists keys in a slot.',
    syntax: 'slot count',
    difference:
      'Scans database 0 until it has found enough keys. A user who may run neither `SCAN` nor `KEYS` gets only those that match its patterns.',
    run: (call) => {
      const slot = slotAt(call)
      const count = numberAt(call, 3)
      if (count < 0) throw new CommandError('ERR Invalid number of keys')
      const keys = keysInSlot(call, slot, count)
      call.reply.array(keys.length)
      for (const key of keys) call.reply.bulk(key, 0, key.length)
    },
  },
  {
    ...cluster,
    name: 'keyslot',
    arity: 3,
    complexity: 'O(N) for N bytes of the key',
    summary: 'Returns the hash slot of a key.',
    syntax: 'key',
    run: ({ arguments: args, reply }) => reply.integer(slotOf(args.bytes, args.start(2), args.end(2))),
  },
]

/** Subcommands about replicas and the cluster bus. They have nothing to report here. */
const aboutReplicas: readonly CommandSpec[] = [
  {
    ...cluster,
    name: 'count-failure-reports',
    arity: 3,
    flags: ['admin', 'stale'],
    tips: ['nondeterministic_output'],
    summary: 'Always 0.',
    syntax: 'node-id',
    run: ({ reply }) => reply.integer(0),
  },
  {
    ...cluster,
    name: 'links',
    arity: 2,
    tips: ['nondeterministic_output'],
    since: '7.0.0',
    summary: 'Always empty: there is no cluster bus.',
    syntax: '',
    run: ({ reply }) => reply.array(0),
  },
  ...(['replicas', 'slaves'] as const).map(
    (name): CommandSpec => ({
      ...cluster,
      name,
      arity: 3,
      flags: ['admin', 'stale'],
      tips: ['nondeterministic_output'],
      since: name === 'replicas' ? '5.0.0' : '3.0.0',
      summary: 'Always empty: replicas belong to shards (CLUSTER SHARDS).',
      syntax: 'node-id',
      run: ({ reply }) => reply.array(0),
    }),
  ),
]

/** Subcommands that would change nodes or slots. All are rejected. */
const changes: readonly [name: string, arity: number, syntax: string, since?: string][] = [
  ['addslots', -3, 'slot [slot ...]'],
  ['addslotsrange', -4, 'start-slot end-slot [start-slot end-slot ...]', '7.0.0'],
  ['bumpepoch', 2, ''],
  ['delslots', -3, 'slot [slot ...]'],
  ['delslotsrange', -4, 'start-slot end-slot [start-slot end-slot ...]', '7.0.0'],
  ['failover', -2, '[FORCE | TAKEOVER]'],
  ['flushslots', 2, ''],
  ['forget', 3, 'node-id'],
  ['meet', -4, 'ip port [cluster-bus-port]', '3.0.0'],
  ['replicate', 3, 'node-id'],
  ['reset', -2, '[HARD | SOFT]'],
  ['saveconfig', 2, ''],
  ['set-config-epoch', 3, 'config-epoch'],
  ['setslot', -4, 'slot IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE'],
]

const refused = changes.map(
  ([name, arity, syntax, since = '3.0.0']): CommandSpec => ({
    ...cluster,
    name,
    arity,
    flags: ['admin', 'stale', name === 'reset' ? 'noscript' : 'no_async_loading'],
    tips: name === 'bumpepoch' ? ['nondeterministic_output'] : [],
    since,
    summary: 'Not supported.',
    syntax,
    run: () => {
      throw new CommandError('ERR CLUSTER is read-only on this server: it cannot change nodes or slots')
    },
  }),
)

const subcommands = [...aboutSlots, ...aboutNodes, ...aboutReplicas, ...refused].sort((a, b) =>
  a.name < b.name ? -1 : 1,
)

export const clusterCommands: readonly CommandSpec[] = [
  {
    name: 'cluster',
    arity: -2,
    flags: [],
    group: 'cluster',
    categories: [],
    since: '3.0.0',
    complexity: 'O(1)',
    summary: 'Reports the cluster topology.',
    syntax: 'subcommand [argument ...]',
    difference: 'Reports only; `orbit cluster` manages nodes. A standalone server appears as one node with all slots.',
    subcommands: [...subcommands, helpCommand('cluster', 'cluster', subcommands)],
  },
  ...(['readonly', 'readwrite'] as const).map(
    (name): CommandSpec => ({
      ...cluster,
      name,
      arity: 1,
      categories: ['connection'],
      flags: ['loading', 'stale', 'fast'],
      summary: `The same as ORBIT.CONSISTENCY READ ${name === 'readonly' ? 'EVENTUAL' : 'STRONG'}.`,
      syntax: '',
      run: ({ reply, server, session }) => {
        // A script must not change its connection's consistency level.
        if (!server.scripts.isRunning) setConsistency(session, name === 'readonly' ? 'eventual' : 'strong')
        reply.ok()
      },
    }),
  ),
]

function slotAt(call: Call): number {
  const slot = numberAt(call, 2, 'ERR Invalid slot')
  if (slot < 0 || slot >= slotCount) throw new CommandError('ERR Invalid slot')
  return slot
}

function keysInSlot({ databases, limits, session }: Call, slot: number, count: number): Uint8Array[] {
  const keys: Uint8Array[] = []
  let keysBytes = 0
  if (count === 0) return keys
  for (const { bytes, keyStart, keyBytes } of databases.ownerOf(0).range(redisKeyspace, {})) {
    if (slotOf(bytes, keyStart, keyStart + keyBytes) !== slot) continue
    if (!session.user.mayKnowKey(bytes, keyStart, keyStart + keyBytes)) continue
    keys.push(bytes.slice(keyStart, keyStart + keyBytes))
    keysBytes += keyBytes
    if (keysBytes > limits.outputBytesMax)
      throw new CommandError('ERR the keys exceed the reply limit (outputBytesMax)')
    if (keys.length === count) break
  }
  return keys
}
