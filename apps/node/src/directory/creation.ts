/** `create_if_missing = false` keeps the server from putting an empty store where a volume is missing. Commands obey it only on request. */

import { resolve } from 'node:path'
import { warnOnce } from '@orbitkv/base'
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

/** Warns if a command is about to create the store that the configuration protects, or throws `cli.store_required` if it may not. */
export function checkCreation(config: Configuration): void {
  const setting = keyAgainstCreation(config)
  const path = config.get('persistence.mmap.data_dir')
  if (setting === undefined || isStore(path)) return
  let configured = config.effective('persistence.mmap.data_dir')
  while (configured.origin.kind === 'flag' && configured.replaced !== undefined) configured = configured.replaced
  // The setting is about the configured directory, and not about another one that --data names.
  if (configured.origin.kind !== 'default' && resolve(String(configured.value)) !== resolve(path)) return
  // A server may get its directory from a flag or a variable too. It does not if the one that they replace has a store.
  while (configured.origin.kind === 'environment' && configured.replaced !== undefined) configured = configured.replaced
  if (isStore(String(configured.value))) return
  if (!config.get('persistence.mmap.commands_may_create')) throw cliErrors.store_required({ path, setting })
  warnOnce(
    'ORBIT_STORE_CREATED',
    `this command creates a store in ${path}, although ${setting} is false; if a volume is missing, remove the new store before the server starts`,
  )
}

function isStore(path: string): boolean {
  const disk = realDisk()
  return hasStore(disk, path) || disk.exists(`${path}/${shardsFileName}`) || isClusterNode(path)
}
