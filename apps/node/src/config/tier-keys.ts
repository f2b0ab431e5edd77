/** The `[data_tiering]` section, and its mapping to the `tiering` option of `open`. */

import { choice, count, day, flag, hour, text } from '@orbitkv/base'
import { tieringConfig } from '@orbitkv/tiering/config'
import type { TierOptions } from 'orbitkv'
import { keysOf } from './key.ts'
import type { ValueOf } from './keys.ts'

const schemes: Readonly<Record<string, string>> = { s3: 's3', gcs: 'gs', azure: 'azure' }

export const tierKeys = keysOf('data_tiering.', {
  enabled: flag({ default: false, why: 'move data between tiers automatically as it ages' }),
  hot_data_threshold_hours: count({
    default: 24,
    min: 1,
    max: 87_600,
    why: 'age at which data moves to the warm directory',
  }),
  warm_data_threshold_days: count({ default: 30, min: 1, max: 3650, why: 'age at which values move to cold storage' }),
  warm_directory: text({ default: '', why: 'directory of the warm tier; empty for none' }),
  cold_storage_backend: choice({ default: 's3', choices: ['s3', 'azure', 'gcs'], why: 'the service of the cold tier' }),
  cold_bucket: text({ default: '', why: 'BUCKET or BUCKET/PREFIX (in Azure, a container); empty for no cold tier' }),
  cold_endpoint: text({
    default: '',
    why: "address of the s3 or gcs service; empty: the endpoint of [persistence.s3], or Google's",
  }),
  cold_cache_size: tieringConfig.settings.coldCacheBytes,
})

export function hasTiers(backend: string): boolean {
  return backend === 'mmap' || backend === 'lsm_tree'
}

export function tierFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  if (valueOf('data_tiering.cold_bucket').includes('://')) {
    return [{ path: 'data_tiering.cold_bucket', fault: 'must be BUCKET or BUCKET/PREFIX, without a scheme' }]
  }
  if (valueOf('data_tiering.cold_endpoint') !== '' && valueOf('data_tiering.cold_storage_backend') === 'azure') {
    const fault = 'does not apply to azure, whose address is in AZURE_STORAGE_CONNECTION_STRING'
    return [{ path: 'data_tiering.cold_endpoint', fault }]
  }
  const tiers = (['warm_directory', 'cold_bucket'] as const).filter((name) => valueOf(`data_tiering.${name}`) !== '')
  if (tiers.length === 0) {
    if (valueOf('data_tiering.enabled') !== true) return []
    return [{ path: 'data_tiering.enabled', fault: 'needs data_tiering.warm_directory or data_tiering.cold_bucket' }]
  }
  const backend = valueOf('persistence.backend')
  if (!hasTiers(backend)) {
    return [{ path: `data_tiering.${tiers[0]}`, fault: `needs the backend mmap or lsm_tree, not ${backend}` }]
  }
  if (
    tiers.length === 2 &&
    valueOf('data_tiering.hot_data_threshold_hours') > 24 * valueOf('data_tiering.warm_data_threshold_days')
  ) {
    return [{ path: 'data_tiering.hot_data_threshold_hours', fault: 'must not exceed warm_data_threshold_days' }]
  }
  return []
}

/** Builds the `tiering` option. Returns undefined if neither a warm directory nor a cold bucket is configured. */
export function tierOptions(valueOf: ValueOf, s3: Record<string, unknown>): TierOptions | undefined {
  const bucket = valueOf('data_tiering.cold_bucket')
  const warmDirectory = valueOf('data_tiering.warm_directory')
  if (bucket === '' && warmDirectory === '') return undefined
  const endpoint = valueOf('data_tiering.cold_endpoint')
  const query = endpoint === '' ? '' : `${bucket.includes('?') ? '&' : '?'}${new URLSearchParams({ endpoint })}`
  return {
    enabled: valueOf('data_tiering.enabled') === true,
    warmDirectory,
    coldTarget: bucket === '' ? '' : `${schemes[valueOf('data_tiering.cold_storage_backend')]}://${bucket}${query}`,
    warmAfterMs: valueOf('data_tiering.hot_data_threshold_hours') * hour,
    coldAfterMs: valueOf('data_tiering.warm_data_threshold_days') * day,
    coldCacheBytes: valueOf('data_tiering.cold_cache_size'),
    s3,
  }
}
