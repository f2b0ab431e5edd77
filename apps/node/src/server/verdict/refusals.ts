/**
 * Every refusal of a start, by the harm that it prevents. A fault that is not listed here leaves the server starting, with a
 * warning. Manual: docs/operating/server.md
 */

import { OrbitError } from '@orbitkv/base'

/** An entry is an error code, or a whole area of them. */
export const startRefusals = {
  'stale data': [
    'backup.behind',
    'backup.not_owner',
    'node.needs_coordinator',
    'node.restore_unfinished',
    'coordinator.wrong_cluster',
    'cluster.wrong_node',
    'cluster.duplicate_node',
    'cluster.node_removed',
    'cluster.cannot_seed',
    'region.deposed',
  ],
  'an empty store in place of the real one': [
    'cli.store_required',
    'cli.store_elsewhere',
    'cli.target_unread',
    'cli.target_taken',
    'cli.private_tmp',
    'coordinator.state_lost',
    'server.shard_missing',
  ],
  'a stranger': [
    'redis.not_loopback',
    'http.not_loopback',
    'cli.undeclared_login',
    'cli.users_file',
    'cli.users_revoked',
    'access.bad_file',
    'access.two_defaults',
  ],
  // Nobody could be served, or not as the configuration says.
  'a server that cannot serve': [
    'cli.no_login',
    'cli',
    'config',
    'backup.bad_key',
    'network',
    'disk',
    'engine',
    'lsm',
    'open',
    'tier',
    'objects',
    'server',
    'node',
    'cluster',
    'coordinator',
    'replication',
    'region',
    'actors',
    'orders',
    'etcd',
  ],
} as const

export type Harm = keyof typeof startRefusals

const harms = new Map<string, Harm>(
  Object.entries(startRefusals).flatMap(([harm, codes]) => codes.map((code) => [code, harm as Harm] as const)),
)

/** Undefined if the error is no reason to refuse a start. */
export function harmOf(error: unknown): Harm | undefined {
  return error instanceof OrbitError ? (harms.get(error.code) ?? harms.get(error.code.split('.')[0])) : undefined
}
