/**
 * Connects the configuration to the settings that a data directory records. The record applies wherever the operator
 * has set nothing. A server adds its settings to it, and a command never writes it.
 */

import { type RecordedOption, readSettingsRecord, recordedOptions, type SettingsRecord } from '@orbitkv/engine'
import { realDisk } from '@orbitkv/runtime'
import type { OpenOptions } from 'orbitkv'
import { openConfig } from 'orbitkv/config'
import { type ConfigPath, storeSettings } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import { clusterPath, isClusterNode } from './cluster.ts'

export const recordedKeys: Readonly<Record<RecordedOption, ConfigPath>> = {
  historyMs: 'store.history_ms',
  historyVersionsMax: 'store.history_versions_max',
  historyRevisionsMax: 'store.history_revisions_max',
  historyBytesMax: 'store.history_bytes_max',
  historyYields: 'store.history_yields',
  compression: 'store.compression',
  lsmCompression: 'persistence.lsm_tree.compression',
  rocksdbCompression: 'persistence.rocksdb.compression_type',
  storedBytesMax: 'persistence.mmap.file_size_gb',
  valueBytesMax: 'store.value_bytes_max',
}

type Options = Pick<OpenOptions, RecordedOption>

export interface RecordedValue {
  readonly option: string
  readonly value: unknown
  readonly origin: string
}

function isSet(config: Configuration, option: RecordedOption): boolean {
  return config.effective(recordedKeys[option]).origin.kind !== 'default'
}

/** The options that a server with this configuration records: those that it sets, and the others that are recorded. */
export function configuredOptions(config: Configuration): Options {
  const settings = storeSettings(config.get)
  const set = recordedOptions.filter((name) => isSet(config, name)).map((name) => [name, settings[name]])
  return { ...validOptions(serverRecord(config)), ...Object.fromEntries(set) }
}

export function validOptions(record: SettingsRecord | undefined): Options {
  const entries = recordedOptions.flatMap((name) => {
    const parsed =
      record?.options[name] === undefined ? undefined : openConfig.settings[name].parse(record.options[name])
    return parsed === undefined || 'fault' in parsed ? [] : [[name, parsed.value]]
  })
  return Object.fromEntries(entries)
}

/** The recorded options that the configuration leaves unset. A recorded limit on sizes may raise the default, but not lower it. */
export function optionsFromRecord(config: Configuration): Options {
  const defaults = storeSettings(config.get)
  const isLowerLimit = (name: string, value: unknown): boolean =>
    (name === 'storedBytesMax' || name === 'valueBytesMax') && value !== 0 && Number(value) < Number(defaults[name])
  const recorded = Object.entries(validOptions(serverRecord(config)))
  return Object.fromEntries(
    recorded.filter(([name, value]) => !isSet(config, name as RecordedOption) && !isLowerLimit(name, value)),
  )
}

/** The largest value that a command writes to the data directory. */
export function valueBytesMaxOf(config: Configuration): number {
  return optionsFromRecord(config).valueBytesMax ?? config.get('store.value_bytes_max')
}

/** For `orbit config show`: what comes from the record, by configuration key. */
export function recordedValues(config: Configuration): ReadonlyMap<string, RecordedValue> {
  const origin = `the record of settings in ${config.get('persistence.mmap.data_dir')}`
  return new Map(
    Object.entries(optionsFromRecord(config)).map(([option, value]) => [
      recordedKeys[option as RecordedOption],
      { option, value, origin },
    ]),
  )
}

/** The record of the standalone stores in the data directory. */
export function storeRecord(config: Configuration): SettingsRecord | undefined {
  return readSettingsRecord(realDisk(), config.get('persistence.mmap.data_dir'))
}

/** The record of the server that uses the data directory. A cluster node keeps it with its other files. */
export function serverRecord(config: Configuration): SettingsRecord | undefined {
  const path = config.get('persistence.mmap.data_dir')
  return readSettingsRecord(realDisk(), isClusterNode(path) ? clusterPath(path) : path)
}

/** What to say after a conversion has written the store at `path` without the compression that it is meant to have. */
export function compressionWarning(config: Configuration, backend: string, path: string): string | undefined {
  if ((optionsFromRecord(config).compression ?? config.get('store.compression')) !== 'zstd') return undefined
  if (backend === 'mmap') return undefined
  return `${backend} does not use the store's zstd compression, so ${path} may be larger and exceed its quota`
}
