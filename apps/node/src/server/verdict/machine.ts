/** Finds what the settings need of this installation and its environment, but do not get. */

import type { ConfigPath } from '../../config/keys.ts'
import type { Configuration, Env } from '../../config/load.ts'
import { unwritableSetting } from '../../config/written-paths.ts'
import type { Refusal } from './verdict.ts'

export async function machineRefusals(config: Configuration, env: Env): Promise<Refusal[]> {
  const backend = config.get('persistence.backend')
  const isStored = backend !== 'memory'
  const directory = config.get('persistence.mmap.data_dir')
  const needs: (readonly [key: ConfigPath, isNeeded: boolean, check: () => unknown])[] = [
    ['persistence.mmap.data_dir', isStored, () => checkDirectory(directory)],
    ['persistence.backend', backend === 'rocksdb', async () => (await import('@orbitkv/engine-rocksdb')).loadRocksdb()],
    ['persistence.backend', backend === 'btree', async () => (await import('@orbitkv/engine-lmdb')).loadLmdb()],
    [
      'backup.target',
      isStored && config.get('backup.target') !== '' && config.get('backup.key_file') === '',
      async () => (await import('../../directory/backup/repository.ts')).readKey(config, env),
    ],
    [
      'monitoring.traces.endpoint',
      config.get('monitoring.traces.endpoint') !== '',
      async () => (await import('../components/traces.ts')).checkPackages(env),
    ],
  ]
  const refusals: Refusal[] = []
  for (const [key, isNeeded, check] of needs) {
    try {
      if (isNeeded) await check()
    } catch (error) {
      refusals.push({ key, error: error as Error, cause: 'machine' })
    }
  }
  return refusals
}

function checkDirectory(path: string): void {
  for (const error of unwritableSetting('persistence.mmap.data_dir', path)) throw error
}
