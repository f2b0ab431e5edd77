/** Scheduled backups of this worker's shards, each to its own directory of the target. */

import { startBackups } from '../../backup/scheduled.ts'
import { Configuration } from '../../config/load.ts'
import type { Component, WorkerContext } from '../component.ts'
import { shardPath } from '../workers/shard-folder.ts'

export async function start(worker: WorkerContext): Promise<Component> {
  const { clock, env, logger, layout } = worker
  for (const id of layout.shardsByWorker[worker.index]!) {
    const config = layout.kind === 'single' ? worker.config : withTarget(worker.config, id)
    const backups = await startBackups({ config, clock, env, logger, store: worker.host.shard(id)!.store })
    worker.onStop(() => backups?.stop())
  }
  return {}
}

function withTarget(config: Configuration, shard: number): Configuration {
  const values = new Map(config.values)
  const value = shardPath(config.text('backup.target'), shard)
  values.set('backup.target', { ...config.effective('backup.target'), value })
  return new Configuration(config.file, [], [], values)
}
