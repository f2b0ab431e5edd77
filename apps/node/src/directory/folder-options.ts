/** The options with which a command or a check opens one store of a data directory. */

import type { OpenOptions } from 'orbitkv'
import { etcdDirectory } from '../config/etcd-keys.ts'
import type { Configuration } from '../config/load.ts'
import { storeOptions } from '../config/store-options.ts'
import { cliErrors } from '../errors.ts'
import { optionsFromRecord } from './recorded.ts'
import type { StoreLocation } from './stores.ts'

export async function folderOptions(
  config: Configuration,
  location: Pick<StoreLocation, 'directory'>,
): Promise<OpenOptions> {
  if (config.get('persistence.backend') === 'memory') throw cliErrors.memory_backend()
  const { backend, ...options } = storeOptions(config)
  // Unless a backend was set explicitly, an existing store opens with the backend that created it.
  const isChosen = config.effective('persistence.backend').origin.kind !== 'default'
  return {
    ...options,
    ...optionsFromRecord(config),
    ...(isChosen && { backend }),
    ...(location.directory === etcdDirectory ? (await import('@orbitkv/etcd')).etcdStoreOptions : {}),
  }
}
