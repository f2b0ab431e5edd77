/** Keeps the data directory's record of settings current. Spec: docs/formats/settings-v1.md */

import { Mutex, second } from '@orbitkv/base'
import { type SettingsRecord, updateSettingsRecord } from '@orbitkv/engine'
import { everyAsync } from '@orbitkv/runtime'
import { restorableUpTo } from '@orbitkv/shard'
import { isInImage } from '../../config/image.ts'
import { clusterPath } from '../../directory/cluster.ts'
import { configuredOptions } from '../../directory/recorded.ts'
import type { Component, WorkerContext } from '../component.ts'
import { localUrl } from '../listener.ts'
import { backupTargetOf } from '../verdict/target.ts'

export function start(worker: WorkerContext): Component {
  const { config, env, disk, clock, host, logger, layout, index, onStop } = worker
  if (index !== 0 || config.get('persistence.backend') === 'memory') return {}
  const root = config.get('persistence.mmap.data_dir')
  const updates = new Mutex()
  const record = async (fields: Partial<SettingsRecord>): Promise<void> => {
    const directory = layout.kind === 'cluster' ? clusterPath(root) : root
    const error = await updates.run(() => updateSettingsRecord(disk, directory, fields))
    if (error !== undefined) logger.log('warn', 'cannot record the settings, so commands will not know them', error)
  }
  let recordedBackups: Promise<void> | undefined
  const recordBackups = async (): Promise<void> => {
    if (host.shards.some((shard) => restorableUpTo(shard)))
      recordedBackups ??= record({ backupTarget: backupTargetOf(config) })
    await recordedBackups
  }
  return {
    async joined([{ redis, http }]) {
      const [redisUrl, httpUrl] = [redis, http].map((one) =>
        one?.url && isInImage(env) ? localUrl(config, one.url.split(':')[0], one) : undefined,
      )
      // The start has checked the deleted users that release 0.9.0 recorded here.
      await record({ options: configuredOptions(config), redisUrl, httpUrl, deletedUsers: undefined })
      // While the setting is merely missing, the record stays, so that each start warns of it.
      const { value, origin } = config.effective('backup.target')
      if (value === '') return origin.kind === 'default' ? undefined : record({ backupTarget: undefined })
      const timer = everyAsync(clock, 1 * second, async () => {
        await recordBackups()
        if (recordedBackups !== undefined) timer.cancel()
      })
      onStop(() => timer.cancel())
    },
    leave: recordBackups,
  }
}
