/** Configuration keys of the storage backends, and the resolution of their `data_dir` keys. */

import { bytes, choice, flag, GiB, MiB, text } from '@orbitkv/base'
import { type LsmConfig, lsmConfig } from '@orbitkv/engine-lsm/config'
import { openConfig } from 'orbitkv/config'
import { configKey } from './key.ts'
import type { ValueOf } from './keys.ts'
import { lsmKeys, lsmSettings } from './lsm-keys.ts'

const rocksdbPaths = {
  rocksdbBlockCacheBytes: 'persistence.rocksdb.block_cache_size',
  rocksdbWriteBufferBytes: 'persistence.rocksdb.write_buffer_size',
  rocksdbWriteBuffersMax: 'persistence.rocksdb.max_write_buffer_number',
  rocksdbCompression: 'persistence.rocksdb.compression_type',
  rocksdbBackgroundJobs: 'persistence.rocksdb.max_background_compactions',
  rocksdbStatistics: 'persistence.rocksdb.enable_statistics',
} as const

/** The configuration path of each backend option of `open`. */
export const backendSettingPaths = {
  ...rocksdbPaths,
  ...(Object.fromEntries(Object.keys(lsmConfig.settings).map((name) => [name, 'persistence.lsm_tree'])) as Record<
    keyof LsmConfig,
    string
  >),
}

export const backendKeys = [
  ...lsmKeys,
  configKey(
    'persistence.rocksdb.type',
    choice({ default: 'rocksdb', choices: ['rocksdb'], why: 'the engine that this section configures' }),
  ),
  configKey(
    'persistence.rocksdb.data_dir',
    text({
      default: './data',
      why: 'the data directory with this backend, unless persistence.mmap.data_dir overrides it',
    }),
  ),
  configKey(
    'persistence.rocksdb.create_if_missing',
    flag({ default: true, why: 'if false, the server does not start without an existing store' }),
  ),
  ...Object.entries(rocksdbPaths).map(([name, path]) =>
    configKey<typeof path, unknown>(path, openConfig.settings[name as keyof typeof rocksdbPaths]),
  ),
  configKey(
    'persistence.rocksdb.target_file_size_base',
    bytes({ default: 256 * MiB, min: 1 * MiB, max: 64 * GiB, why: 'size of a sorted file' }),
    { later: 'the RocksDB binding has no such option' },
  ),
]

/** The backend settings as options of `open`. */
export function backendSettings(valueOf: ValueOf): Record<string, unknown> {
  const rocksdb = Object.entries(rocksdbPaths).map(([name, path]) => [name, valueOf(path)])
  return { ...Object.fromEntries(rocksdb), ...lsmSettings(valueOf) }
}

const originRanks = ['default', 'file', 'environment', 'flag']

/**
 * Copies the selected backend's `data_dir` to `persistence.mmap.data_dir`, where all commands look for the directory.
 * The latter is kept if it comes from a source with higher precedence, such as a flag.
 */
export function applyBackendDirectory<
  Value extends { readonly value: unknown; readonly origin: { readonly kind: string } },
>(values: Map<string, Value>): void {
  const general = values.get('persistence.mmap.data_dir') as Value
  const own = values.get(`persistence.${values.get('persistence.backend')?.value}.data_dir`)
  if (own === undefined || own.origin.kind === 'default' || own.value === '') return
  if (originRanks.indexOf(own.origin.kind) < originRanks.indexOf(general.origin.kind)) return
  values.set('persistence.mmap.data_dir', { ...general, value: own.value, origin: own.origin, replaced: general })
}
