/**
 * The metric families that `/metrics` reports for the Redis server and its store. Dashboards and alerts depend on these
 * names.
 */

import {
  counter,
  type Family,
  gauge,
  histogram,
  histogramOf,
  type MachineResources,
  nodeCounter,
  nodeGauge,
  type Sample,
  samplesBy,
} from '@orbitkv/metrics'
import { processMemory } from '../core/process-memory.ts'
import type { StoreTotals } from '../core/shard.ts'
import type { ServerView } from '../core/view.ts'
import { ownErrorNames } from '../protocol/reply.ts'

export function redisFamilies(server: ServerView, machine: MachineResources): Family[] {
  const { store } = server.info()
  return [
    ...machineFamilies(server, store, machine),
    ...commandFamilies(server),
    ...storeFamilies(server, store),
    ...tierFamilies(store),
    ...clientFamilies(server),
  ]
}

function tierFamilies({ diskBytes, detail }: StoreTotals): Family[] {
  const warm = detail('tierWarmBytes')
  const bytes = { hot: Math.max(0, diskBytes - warm), warm, cold: detail('tierColdBytes') }
  return [
    gauge('orbit_storage_tier_bytes', 'Bytes in each storage tier.', samplesBy('tier', bytes)),
    counter('orbit_cold_fetches_total', 'Range requests to cold storage.', detail('coldFetches')),
    counter('orbit_cold_fetch_failures_total', 'Failed requests for cold values.', detail('coldFetchFailures')),
  ]
}

function machineFamilies(server: ServerView, { diskBytes }: StoreTotals, machine: MachineResources): Family[] {
  const { memoryTotalBytes, storageFreeBytes } = machine
  const { user, system } = process.cpuUsage()
  return [
    nodeGauge(
      'orbit_memory_usage_bytes',
      "Resident memory of the server and its actors' processes, excluding the store's mapped files.",
      processMemory().residentBytes,
    ),
    nodeGauge('orbit_memory_total_bytes', 'Memory limit of this process.', memoryTotalBytes),
    gauge('orbit_storage_used_bytes', 'Disk space used by the store.', diskBytes),
    gauge(
      'orbit_storage_total_bytes',
      'Disk space used by the store plus the free space on its disk, or NaN if its directory is gone.',
      diskBytes + storageFreeBytes,
    ),
    nodeCounter('orbit_cpu_seconds_total', 'CPU time of this process.', (user + system) / 1e6),
    histogram(
      'orbit_event_loop_lag_seconds',
      'Event loop lag, sampled ten times a second.',
      histogramOf(server.timings.lag.durations),
    ),
    counter(
      'orbit_slow_turns_total',
      'Event loop iterations that took over 100 ms, by cause.',
      samplesBy('cause', server.timings.slowTurns.counts),
    ),
  ]
}

function commandFamilies(server: ServerView): Family[] {
  const calls: Sample[] = []
  const failures: Sample[] = []
  const durations: Sample[] = []
  for (const command of server.commands()) {
    if (command.calls === 0) continue
    const labels = { command: command.fullName }
    calls.push({ labels, value: command.calls })
    failures.push({ labels, value: command.failures + command.rejections })
    if (command.durations !== undefined) durations.push(...histogramOf(command.durations, labels))
  }
  return [
    counter('orbit_operations_total', 'Commands executed, by name.', calls),
    counter('orbit_operation_failures_total', 'Commands that returned an error, by name.', failures),
    histogram(
      'orbit_command_duration_seconds',
      'Command execution time, with the wait for data on disk, by name. Fast commands are sampled.',
      durations,
    ),
    histogram(
      'orbit_write_duration_seconds',
      'Write latency, from receipt of the command until its reply is released after the commit.',
      histogramOf(server.timings.writes),
    ),
    counter(
      'orbit_errors_total',
      'Error replies, by prefix. Prefixes that scripts invent count as OTHER.',
      errorSamples(server),
    ),
    counter(
      'orbit_handshake_errors_total',
      'Those error replies that refuse CLIENT SETINFO or CLIENT MAINT_NOTIFICATIONS, which client libraries ignore.',
      server.stats.handshakeErrors,
    ),
  ]
}

function errorSamples({ stats }: ServerView): Family['samples'] {
  const counts = [...stats.errors].filter(([error]) => ownErrorNames.has(error))
  const others = counts.reduce((left, [, count]) => left - count, stats.errorReplies)
  if (others > 0) counts.push(['OTHER', others])
  return counts.map(([error, value]) => ({ labels: { error }, value }))
}

function storeFamilies(server: ServerView, store: StoreTotals): Family[] {
  const { stats } = server
  return [
    gauge('orbit_keys', 'User keys in all replicas on this node.', server.userKeys()),
    gauge('orbit_records', 'Live records: keys, collection elements and internal records.', store.keysLive),
    gauge('orbit_index_bytes', 'Memory used by the indexes.', store.indexBytes),
    gauge('orbit_maxmemory_used_bytes', 'Bytes that count against maxmemory, or 0 if it is not set.', store.cacheBytes),
    nodeGauge(
      'orbit_maxmemory_held_ratio',
      'How much of its share of maxmemory the fullest store has filled with keys that cannot be evicted.',
      store.cacheHeldRatio,
    ),
    nodeGauge('orbit_revision', 'The latest revision.', store.revisionMax),
    gauge(
      'orbit_durable_lag_batches',
      'Batches not yet synced to disk.',
      store.appendedPosition - store.durablePosition,
    ),
    nodeGauge(
      'orbit_durable_lag_seconds',
      'Age of the oldest reply that is waiting for a commit.',
      server.repliesWaitMs / 1000,
    ),
    counter('orbit_syncs_total', 'Disk syncs.', store.syncs),
    counter('orbit_keys_expired_total', 'Keys that have expired.', store.keysExpired),
    counter('orbit_keyspace_hits_total', 'Key lookups by read commands that found the key.', stats.keyspaceHits),
    counter('orbit_keyspace_misses_total', 'Key lookups by read commands that found no key.', stats.keyspaceMisses),
    nodeGauge(
      'orbit_store_failed',
      '1 if a disk write has failed and the store rejects further writes.',
      store.writeFailure === '' ? 0 : 1,
    ),
  ]
}

function clientFamilies({ stats, sessions, blockedClients, bufferBytes }: ServerView): Family[] {
  return [
    gauge('orbit_connections', 'Open client connections.', sessions.size),
    gauge('orbit_connections_blocked', 'Clients blocked on a key.', blockedClients),
    gauge('orbit_buffer_bytes', 'Memory used by request and reply buffers.', bufferBytes),
    counter('orbit_connections_received_total', 'Connections accepted.', stats.connectionsReceived),
    counter(
      'orbit_connections_rejected_total',
      'Connections rejected by the connection limit or by protected mode.',
      stats.connectionsRejected,
    ),
    counter(
      'orbit_connections_cut_total',
      'Connections closed by the server because of a limit or an error.',
      stats.connectionsCut,
    ),
    counter('orbit_received_bytes_total', 'Bytes received from clients.', stats.inputBytes),
    counter('orbit_sent_bytes_total', 'Bytes sent to clients.', stats.outputBytes),
  ]
}
