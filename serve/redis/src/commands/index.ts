/** The list of all commands, in documentation order. */

import type { Command, CommandSpec } from '../core/command.ts'
import { aclCommands } from './acl.ts'
import { adminCommands } from './admin.ts'
import { authCommands } from './auth.ts'
import { clientCommands } from './client.ts'
import { clusterCommands } from './cluster.ts'
import { connectionCommands } from './connection.ts'
import { databaseCommands } from './databases.ts'
import { debugCommands } from './debug.ts'
import { expiryCommands } from './expiry.ts'
import { infoCommands } from './info.ts'
import { introspectionCommands } from './introspection.ts'
import { keyCommands } from './keys.ts'
import { latencyCommands } from './latency.ts'
import { lolwutCommands } from './lolwut.ts'
import { memoryCommands } from './memory.ts'
import { moduleCommands } from './module.ts'
import { monitorCommands } from './monitor.ts'
import { objectCommands } from './object.ts'
import { orbitCommands } from './orbit/commands.ts'
import { consistencyCommands } from './orbit/consistency.ts'
import { jobCommands } from './orbit/jobs.ts'
import { orbitWatchCommands } from './orbit/watch-commands.ts'
import { pubsubCommands } from './pubsub.ts'
import { renameCommands } from './rename.ts'
import { replicationCommands } from './replication.ts'
import { savingCommands } from './saving.ts'
import { scriptingCommands } from './scripting.ts'
import { shutdownCommands } from './shutdown.ts'
import { slowlogCommands } from './slowlog.ts'
import { type CommandTable, commandTable } from './table.ts'
import { transactionCommands } from './transactions.ts'
import { bitCommands } from './types/bitmaps.ts'
import { blockingCommands } from './types/blocking.ts'
import { counterCommands } from './types/counters.ts'
import { geoCommands } from './types/geo.ts'
import { hashCommands } from './types/hashes.ts'
import { listCommands } from './types/lists.ts'
import { rangeCommands } from './types/ranges.ts'
import { setCommands } from './types/sets.ts'
import { sortedSetRangeCommands } from './types/sorted-set-range-commands.ts'
import { sortedSetCommands } from './types/sorted-sets.ts'
import { streamGroupCommands } from './types/stream-groups.ts'
import { streamCommands } from './types/streams.ts'
import { stringCommands } from './types/strings.ts'
import { valueCommands } from './types/values.ts'

/** Builds a command table for one server, with its own statistics. */
export function allCommands(): CommandTable {
  const rows: readonly CommandSpec[] = [
    ...stringCommands,
    ...rangeCommands,
    ...counterCommands,
    ...bitCommands,
    ...hashCommands,
    ...listCommands,
    ...setCommands,
    ...sortedSetCommands,
    ...sortedSetRangeCommands,
    ...geoCommands,
    ...streamCommands,
    ...streamGroupCommands,
    ...blockingCommands,
    ...keyCommands,
    ...renameCommands,
    ...databaseCommands,
    ...objectCommands,
    ...valueCommands,
    ...expiryCommands,
    ...transactionCommands,
    ...scriptingCommands,
    ...pubsubCommands,
    ...connectionCommands,
    ...authCommands,
    ...aclCommands(() => table),
    ...clientCommands,
    ...infoCommands,
    ...adminCommands,
    ...savingCommands,
    ...slowlogCommands,
    ...latencyCommands((name) => find(name)),
    ...memoryCommands,
    ...monitorCommands,
    ...moduleCommands,
    ...shutdownCommands,
    ...replicationCommands,
    ...clusterCommands,
    ...debugCommands,
    ...lolwutCommands,
    ...orbitCommands((name) => find(name)),
    ...orbitWatchCommands,
    ...consistencyCommands,
    ...jobCommands,
    ...introspectionCommands(() => table),
  ]
  const table = commandTable(rows)
  const find = (name: string): Command | undefined => {
    const [container = '', subcommand] = name.split('|')
    const command = table.get(container)
    return subcommand === undefined ? command : command?.byName?.get(subcommand)
  }
  return table
}
