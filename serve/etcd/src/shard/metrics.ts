/**
 * A replica's store metrics. The etcd `/metrics` endpoint uses etcd's metric names, and the node's own endpoint uses
 * OrbitKV's.
 */

import { counter, Durations, type Family, gauge, histogram, histogramOf, nodeGauge } from '@orbitkv/metrics'
import type { Shard } from '@orbitkv/shard'
import { dataBytesOf, type Store } from '@orbitkv/store'
import { kvKeyspace } from './records.ts'
import type { State } from './state.ts'

/**
 * Returns the etcd store's metrics for the node's endpoint, where they are added to those of the node's other stores.
 */
export function storeFamilies(store: Store): Family[] {
  const { diskBytes, keysLive, indexBytes, syncs, writeFailure } = store.stats()
  const keys = store.owner.scansToCount ? keysLive : store.owner.count(kvKeyspace)
  return [
    gauge('orbit_storage_used_bytes', 'Bytes that the stores take on their disk.', diskBytes),
    gauge('orbit_storage_total_bytes', 'Bytes that the stores take and those that are free.', diskBytes),
    gauge('orbit_keys', 'Keys in the stores.', keys),
    gauge('orbit_index_bytes', 'Memory of the indexes.', indexBytes),
    counter('orbit_syncs_total', 'Syncs of the disk.', syncs),
    nodeGauge('orbit_store_failed', '1 once a write to the disk has failed.', Number(writeFailure !== '')),
  ]
}

export class StoreMetrics {
  readonly #shard: Shard
  readonly #quotaBytes: (usedBytes: number) => number
  readonly #commits = new Durations()
  readonly #syncs = new Durations()
  #commit: Promise<void> | undefined
  #failedCommits = 0

  constructor(shard: Shard, quotaBytes: (usedBytes: number) => number = () => Number.POSITIVE_INFINITY) {
    this.#shard = shard
    this.#quotaBytes = quotaBytes
    shard.store.observeSyncs((ms) => this.#syncs.add(1000 * ms))
  }

  /**
   * Measures commit latency. Call it after each write. Writes in the same event loop iteration share one commit, which
   * is timed from the first of them.
   */
  timeCommit(): void {
    const { clock } = this.#shard
    const commit = this.#shard.commit()
    if (commit === this.#commit) return
    this.#commit = commit
    const startedMs = clock.monotonic()
    commit.then(
      () => this.#commits.add(1000 * (clock.monotonic() - startedMs)),
      () => this.#failedCommits++,
    )
  }

  families({ revision, metadata }: State): Family[] {
    const stats = this.#shard.store.stats()
    const { diskBytes, appendedPosition, publishedPosition } = stats
    const usedBytes = Math.min(dataBytesOf(stats), diskBytes)
    return [
      gauge('etcd_mvcc_db_total_size_in_bytes', 'Bytes of the shard on disk.', diskBytes),
      gauge('etcd_mvcc_db_total_size_in_use_in_bytes', 'Bytes of the shard that hold data.', usedBytes),
      gauge('etcd_server_quota_backend_bytes', 'Bytes to which the shard can grow.', this.#quotaBytes(diskBytes)),
      gauge('etcd_debugging_mvcc_current_revision', 'The newest committed revision.', revision),
      gauge('etcd_debugging_mvcc_compact_revision', 'The last compaction.', Math.max(0, metadata.compactRevision)),
      // These are gauges in etcd too, despite their names.
      gauge('etcd_server_proposals_committed_total', 'Committed batches of the log.', publishedPosition),
      gauge('etcd_server_proposals_applied_total', 'Batches that reads can see.', publishedPosition),
      gauge('etcd_server_proposals_pending', 'Batches that have yet to commit.', appendedPosition - publishedPosition),
      counter('etcd_server_proposals_failed_total', 'Commits that failed.', this.#failedCommits),
      histogram('etcd_disk_backend_commit_duration_seconds', 'From a write to its commit.', histogramOf(this.#commits)),
      histogram('etcd_disk_wal_fsync_duration_seconds', 'Syncs of the log.', histogramOf(this.#syncs)),
    ]
  }
}
