/**
 * Determines how each command is routed among shards and workers. Most of this follows from the command table: the key
 * positions and Redis's `request_policy` and `response_policy` tips. This file adds the exceptions.
 */

import type { Command } from '../core/command.ts'
import type { MergeKind, Spread } from '../core/spread.ts'

const here: Spread = { kind: 'here' }
const shards = (merge: MergeKind): Spread => ({ kind: 'all', of: 'shards', merge })
const workers = (merge: MergeKind): Spread => ({ kind: 'all', of: 'workers', merge })
const nodes: Spread = { kind: 'all', of: 'nodes', merge: 'all_succeeded' }
const registries: Spread = { kind: 'all', of: 'registries', merge: 'all_succeeded' }
const refused = (name: string, reason: string): Spread => ({
  kind: 'refused',
  error: `ERR ${name} is not possible with several shards: ${reason}`,
})

/** Routing overrides, by full command name. Routing for all other commands is derived from their table entries. */
const exceptions: Readonly<Record<string, Spread>> = {
  ping: here,
  scan: { kind: 'cursor' },
  randomkey: shards('any'),
  info: workers('info'),
  wait: here,
  'script|load': nodes,
  'script|flush': nodes,
  'orbit.token': { kind: 'barrier' },
  'orbit.consistency': { kind: 'barrier' },
  'config|get': here,
  'config|resetstat': workers('all_succeeded'),
  // WAITAOF replies with an array of two numbers, so the replies are merged element by element.
  waitaof: shards('agg_logical_and'),
  save: shards('all_succeeded'),
  bgsave: shards('all_succeeded'),
  bgrewriteaof: shards('all_succeeded'),
  'client|list': workers('texts'),
  'client|kill': workers('kills'),
  'client|unblock': workers('agg_sum'),
  'client|pause': workers('all_succeeded'),
  'client|unpause': workers('all_succeeded'),
  publish: { kind: 'publish' },
  'pubsub|channels': workers('union'),
  'pubsub|numsub': workers('sum_of_names'),
  'pubsub|numpat': workers('agg_sum'),
  'pubsub|shardchannels': workers('union'),
  'pubsub|shardnumsub': workers('sum_of_names'),
  spublish: { kind: 'publish' },
  ssubscribe: here,
  sunsubscribe: here,
  exec: { kind: 'exec' },
  'cluster|countkeysinslot': { kind: 'slot', index: 2 },
  'cluster|getkeysinslot': { kind: 'slot', index: 2 },
  swapdb: refused('SWAPDB', 'the swap would not be atomic'),
  'acl|setuser': registries,
  'acl|deluser': registries,
  'acl|load': registries,
  'acl|log': workers('youngest'),
  // All workers have the same users, so one of them can write the file.
  'acl|save': here,
  'orbit.at': refused('ORBIT.AT', 'each shard has its own revisions'),
  'orbit.range': refused('ORBIT.RANGE', 'a range spans all shards'),
  'orbit.watch': refused('ORBIT.WATCH', 'each shard has its own revisions'),
  'slowlog|get': workers('newest'),
}

/** Commands that treat each key independently, so their keys may be on different shards. */
const splits: Readonly<Record<string, 'agg_sum' | 'in_key_order'>> = {
  del: 'agg_sum',
  unlink: 'agg_sum',
  exists: 'agg_sum',
  touch: 'agg_sum',
  mget: 'in_key_order',
}

const merges: ReadonlySet<string> = new Set<MergeKind>(['all_succeeded', 'agg_sum', 'agg_min', 'agg_logical_and'])

/** Blocking pops whose keys may be on several shards. */
export const popsFromAnyKey: ReadonlySet<string> = new Set([
  'blpop',
  'brpop',
  'bzpopmin',
  'bzpopmax',
  'blmpop',
  'bzmpop',
])

export function spreadOf(command: Command): Spread {
  const exception = exceptions[command.fullName]
  if (exception !== undefined) return exception
  const split = splits[command.fullName]
  if (split !== undefined) return { kind: 'split', merge: split }
  const { keys = [], tips = [] } = command
  const [key] = keys
  if (key !== undefined) {
    const isOne = keys.length === 1 && 'first' in key && key.first === key.last
    return isOne ? { kind: 'key', index: key.first } : { kind: 'keys' }
  }
  const policy = tips.find((tip) => tip === 'request_policy:all_shards' || tip === 'request_policy:all_nodes')
  if (policy === undefined) return here
  const merge = tips.find((tip) => tip.startsWith('response_policy:'))?.slice('response_policy:'.length)
  const all = command.isWrite || command.flags.includes('readonly') ? shards : workers
  if (merge === undefined) return all('concatenate')
  return merges.has(merge) ? all(merge as MergeKind) : here
}

/** Commands that affect the connection itself, and so are not allowed in a transaction that may run on another worker. */
export const notInTransactions: ReadonlySet<string> = new Set([
  'select',
  'hello',
  'readonly',
  'readwrite',
  'auth',
  'client',
  'subscribe',
  'psubscribe',
  'ssubscribe',
  'unsubscribe',
  'punsubscribe',
  'sunsubscribe',
])

export function changesConnection({ name, fullName }: Command): boolean {
  return notInTransactions.has(name) || name === 'reset' || name === 'orbit.consistency' || fullName === 'client|reply'
}

export function runsOtherCommands({ group, name }: Command): boolean {
  return group === 'scripting' || name === 'orbit.txn'
}

/** Whether the command reads or writes the keys of every shard. */
export function isOfAllKeys({ spread, isWrite, flags }: Command): boolean {
  if (spread?.kind === 'refused') return isWrite
  return (spread?.kind === 'all' || spread?.kind === 'cursor') && (isWrite || flags.includes('readonly'))
}

export const oneShardRemedy =
  'A store with one shard has no such limit: create it with cluster.shards = 1, or with one worker'

export function allShardsError({ name }: Command): string {
  return `CROSSSLOT ${name.toUpperCase()} applies to all shards and cannot run in a transaction or script`
}
