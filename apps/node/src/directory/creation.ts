/** `create_if_missing = false` keeps the server and commands from putting an empty store where a volume is missing. */

import { resolve } from 'node:path'
import { shardsFileName } from '@orbitkv/engine'
import { hasStore } from '@orbitkv/log/layout'
import { realDisk } from '@orbitkv/runtime'
import type { ConfigPath } from '../config/keys.ts'
import { Configuration } from '../config/load.ts'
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

/** The configuration of a start with `--new`. */
export function allowingCreation(config: Configuration): Configuration {
  const key = 'persistence.rocksdb.create_if_missing'
  if (config.get(key)) return config
  const allowed = { ...config.effective(key), value: true, origin: { kind: 'flag', label: '--new' } } as const
  return new Configuration(config.file, config.faults, config.notes, new Map(config.values).set(key, allowed))
}

/** Throws `cli.store_required` if a command is about to create the store that the configuration protects. */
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
  if (!isStore(String(configured.value))) throw cliErrors.store_required({ path, setting })
}

function isStore(path: string): boolean {
  const disk = realDisk()
  return hasStore(disk, path) || disk.exists(`${path}/${shardsFileName}`) || isClusterNode(path)
}
