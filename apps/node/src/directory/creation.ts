/** `create_if_missing = false` keeps the server and every command from putting an empty store where a volume is missing. */

import { resolve } from 'node:path'
import { shardsFileName } from '@orbitkv/engine'
import { hasStore } from '@orbitkv/log/layout'
import { realDisk } from '@orbitkv/runtime'
import type { ConfigPath } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import { cliErrors } from '../errors.ts'
import { isClusterNode } from './cluster.ts'

/** The setting that forbids creating the store, if any does. */
export function keyAgainstCreation({ get }: Configuration): ConfigPath | undefined {
  if (!get('persistence.mmap.create_if_missing')) return 'persistence.mmap.create_if_missing'
  const isRocksdb = get('cluster.coordinator') === '' && get('persistence.backend') === 'rocksdb'
  return isRocksdb && !get('persistence.rocksdb.create_if_missing')
    ? 'persistence.rocksdb.create_if_missing'
    : undefined
}

/** Throws `cli.store_required` if a command would create the store that the configuration protects. */
export function assertMayCreate(config: Configuration): void {
  const setting = keyAgainstCreation(config)
  const path = config.get('persistence.mmap.data_dir')
  let configured = config.effective('persistence.mmap.data_dir')
  while (configured.origin.kind === 'flag' && configured.replaced !== undefined) configured = configured.replaced
  // The setting is about the configured directory, and not about another one that --data names.
  const isOther = configured.origin.kind !== 'default' && resolve(String(configured.value)) !== resolve(path)
  if (setting === undefined || isOther) return
  const disk = realDisk()
  if (!hasStore(disk, path) && !disk.exists(`${path}/${shardsFileName}`) && !isClusterNode(path))
    throw cliErrors.store_required({ path, setting })
}
