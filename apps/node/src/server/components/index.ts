/** The features of a server in start order. A disabled one is never loaded. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { etcdDirectory } from '../../config/etcd-keys.ts'
import type { Configuration, Env } from '../../config/load.ts'
import { hasCollector } from '../../config/monitoring-keys.ts'
import type { ComponentModule } from '../component.ts'

export function loadComponents(config: Configuration, env: Env): Promise<ComponentModule[]> {
  const modules: (Promise<ComponentModule> | false)[] = [
    config.get('cluster.coordinator') === '' ? import('./shards.ts') : import('./cluster.ts'),
    import('./event-loop.ts'),
    import('./store-warnings.ts'),
    import('./loads.ts'),
    import('./diagnostics.ts'),
    import('./verify.ts'),
    import('../monitoring/problems.ts'),
    import('../monitoring/warnings.ts'),
    import('../monitoring/write-warnings.ts'),
    import('../monitoring/certificate-warnings.ts'),
    import('../monitoring/failure-warnings.ts'),
    import('../monitoring/thresholds.ts'),
    config.get('backup.target') !== '' && import('./backup.ts'),
    (config.get('data_tiering.cold_bucket') || config.get('data_tiering.warm_directory')) !== '' &&
      import('./tiering.ts'),
    import('./transactions.ts'),
    import('./users.ts'),
    import('./clients.ts'),
    import('./requests.ts'),
    import('./disk-use.ts'),
    hasCollector(config.get, env) && import('./traces.ts'),
    import('./redis.ts'),
    import('./kv.ts'),
    config.get('actors.module') !== '' && import('./actors.ts'),
    config.get('orders.file') !== '' && import('./orders.ts'),
    config.get('http.port') >= 0 && import('./http.ts'),
    config.get('etcd.port') >= 0 && import('./etcd.ts'),
    hasIdleEtcdStore(config) && import('./etcd.ts').then(({ serviceShards }) => ({ serviceShards, start: () => ({}) })),
    import('../verdict/watch.ts'),
    import('./settings-record.ts'),
  ]
  return Promise.all(modules.filter((module) => module !== false))
}

/** A server's backups hold the data of the etcd API even while its port is off, so that store is opened without the API. */
function hasIdleEtcdStore(config: Configuration): boolean {
  const isAlone = config.get('cluster.coordinator') === '' && config.get('persistence.backend') !== 'memory'
  const path = join(config.get('persistence.mmap.data_dir'), etcdDirectory)
  return isAlone && config.get('backup.target') !== '' && config.get('etcd.port') < 0 && existsSync(path)
}
