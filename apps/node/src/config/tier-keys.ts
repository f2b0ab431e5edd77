/** The section `[data_tiering]`, and the `tiering` option of `open` that it stands for. */

import { choice, count, day, flag, hour, type Setting, text } from '@orbitkv/base'
import { tieringConfig } from '@orbitkv/tiering/config'
import type { TierOptions } from 'orbitkv'
import { type ConfigKey, configKey } from './key.ts'

type ValueOf = (path: string) => unknown

const schemes: Readonly<Record<string, string>> = { s3: 's3', gcs: 'gs', azure: 'azure' }

export const tierKeys: readonly ConfigKey[] = Object.entries<Setting<unknown>>({
  enabled: flag({ default: false, why: 'moves data automatically as it ages' }),
  hot_data_threshold_hours: count({ default: 24, min: 1, max: 87_600, why: 'older data goes to the warm directory' }),
  warm_data_threshold_days: count({ default: 30, min: 1, max: 3650, why: 'older values go to cold storage' }),
  warm_directory: text({ default: '', why: 'directory of the warm tier; empty for none' }),
  cold_storage_backend: choice({ default: 's3', choices: ['s3', 'azure', 'gcs'], why: 'the service of the cold tier' }),
  cold_bucket: text({ default: '', why: 'BUCKET or BUCKET/PREFIX (in Azure, a container); empty for no cold tier' }),
  cold_endpoint: text({
    default: '',
    why: 'address of the s3 or gcs service; empty for that of [persistence.s3], or Google',
  }),
  cold_cache_size: tieringConfig.settings.coldCacheBytes,
}).map(([name, setting]) => configKey(`data_tiering.${name}`, setting))

export function hasTiers(backend: string): boolean {
  return backend === 'mmap' || backend === 'lsm_tree'
}

export function tierFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const value = (name: string): unknown => valueOf(`data_tiering.${name}`)
  if (String(value('cold_bucket')).includes('://')) {
    return [{ path: 'data_tiering.cold_bucket', fault: 'must be BUCKET or BUCKET/PREFIX, without a scheme' }]
  }
  if (value('cold_endpoint') !== '' && value('cold_storage_backend') === 'azure') {
    const fault = 'is not for azure, whose address is in AZURE_STORAGE_CONNECTION_STRING'
    return [{ path: 'data_tiering.cold_endpoint', fault }]
  }
  const tiers = ['warm_directory', 'cold_bucket'].filter((name) => value(name) !== '')
  if (tiers.length === 0) {
    if (value('enabled') !== true) return []
    return [{ path: 'data_tiering.enabled', fault: 'needs data_tiering.warm_directory or data_tiering.cold_bucket' }]
  }
  const backend = String(valueOf('persistence.backend'))
  if (!hasTiers(backend)) {
    return [{ path: `data_tiering.${tiers[0]}`, fault: `needs the backend mmap or lsm_tree, not ${backend}` }]
  }
  if (
    tiers.length === 2 &&
    Number(value('hot_data_threshold_hours')) > 24 * Number(value('warm_data_threshold_days'))
  ) {
    return [{ path: 'data_tiering.hot_data_threshold_hours', fault: 'must not exceed warm_data_threshold_days' }]
  }
  return []
}

/** Undefined if no tier is configured. */
export function tierOptions(valueOf: ValueOf, s3: Record<string, unknown>): TierOptions | undefined {
  const value = (name: string): unknown => valueOf(`data_tiering.${name}`)
  const bucket = String(value('cold_bucket'))
  const warmDirectory = String(value('warm_directory'))
  if (bucket === '' && warmDirectory === '') return undefined
  const endpoint = String(value('cold_endpoint'))
  const query = endpoint === '' ? '' : `${bucket.includes('?') ? '&' : '?'}${new URLSearchParams({ endpoint })}`
  return {
    enabled: value('enabled') === true,
    warmDirectory,
    coldTarget: bucket === '' ? '' : `${schemes[String(value('cold_storage_backend'))]}://${bucket}${query}`,
    warmAfterMs: Number(value('hot_data_threshold_hours')) * hour,
    coldAfterMs: Number(value('warm_data_threshold_days')) * day,
    coldCacheBytes: Number(value('cold_cache_size')),
    s3,
  }
}
