/**
 * The table of all configuration keys, from which docs/operating/config.md is generated.
 *
 * The store, the Redis server and other packages define their own settings. This file maps them to paths in orbit.toml
 * and adds the keys of the server itself.
 */

import { accessConfig } from '@orbitkv/access/config'
import { backupConfig } from '@orbitkv/backup/config'
import {
  bytes,
  choice,
  count,
  duration,
  fixedFlag,
  flag,
  GiB,
  minute,
  renameSettings,
  type Setting,
  second,
  snakeCase,
  text,
} from '@orbitkv/base'
import { s3Config } from '@orbitkv/objects/config'
import { redisConfig } from '@orbitkv/redis/config'
import type { Durability } from 'orbitkv'
import { backends, openConfig } from 'orbitkv/config'
import { accessFaults, accessKeys } from './access-keys.ts'
import { actorKeys } from './actor-keys.ts'
import { backendKeys, backendSettingPaths, backendSettings } from './backend-keys.ts'
import { clusterFaults, clusterKeys } from './cluster-keys.ts'
import { endpointSetting } from './endpoint.ts'
import { etcdFaults, etcdKeys } from './etcd-keys.ts'
import { httpFaults, httpKeys } from './http-keys.ts'
import { type ConfigKey, configKey, type KeysOf, keysOf, type Settings } from './key.ts'
import { laterKeys } from './later-keys.ts'
import { alertKeys, traceKeys } from './monitoring-keys.ts'
import { ordersKeys } from './order-keys.ts'
import { tierFaults, tierKeys } from './tier-keys.ts'

/** The accepted values of `sync_mode`, and the durability level of each. */
const syncModes: Readonly<Record<string, Durability>> = {
  sync: 'always',
  async: 'interval',
  none: 'none',
  always: 'always',
  interval: 'interval',
}

const fileSizePath = 'persistence.mmap.file_size_gb'
const mappedSizePath = 'persistence.mmap.max_mapped_size_gb'
/** The upper limit of the size settings: 1 PiB, more than a node can hold. */
const gibibytesMax = 1_048_576

/** The paths of settings that are configured outside their package's section. */
type Elsewhere = Readonly<Record<string, string>>
const storeElsewhere = {
  backend: 'persistence.backend',
  durability: 'persistence.mmap.sync_mode',
  storedBytesMax: fileSizePath,
  hugePages: 'persistence.mmap.enable_large_pages',
  prefault: 'persistence.mmap.prefault_pages',
  adviseRandom: 'persistence.mmap.advise_random',
  ...backendSettingPaths,
} as const

const ownKeys = [
  configKey(
    'persistence.backend',
    choice({
      default: 'mmap',
      choices: backends,
      why: 'the storage engine: mmap indexes every key in RAM, the others keep keys on disk, memory is lost on exit',
    }),
  ),
  configKey(
    'persistence.mmap.type',
    choice({ default: 'memory_mapped', choices: ['memory_mapped'], why: 'the engine that this section configures' }),
  ),
  configKey('persistence.mmap.data_dir', folderSetting(), { aliases: ['ORBIT_DATA_DIR'] }),
  configKey(
    'persistence.mmap.create_if_missing',
    flag({
      default: true,
      why: 'if false, only `orbit serve --new` and `orbit restore` create the store, on any backend',
    }),
  ),
  configKey('persistence.mmap.commands_may_create', fixedFlag(false, 'commands obey create_if_missing')),
  configKey('persistence.mmap.sync_mode', syncModeSetting()),
  configKey(
    fileSizePath,
    count({
      default: 1000,
      min: 1,
      max: gibibytesMax,
      why: 'disk quota in GiB; writes beyond it are refused, deletes are not',
    }),
  ),
  configKey(
    mappedSizePath,
    count({
      default: 2000,
      min: 1,
      max: gibibytesMax,
      why: 'only checked to be at least file_size_gb, since all data is mapped; store.resident_bytes_max limits memory',
    }),
  ),
  storeKeyElsewhere('hugePages'),
  storeKeyElsewhere('prefault'),
  storeKeyElsewhere('adviseRandom'),
  configKey('redis.host', hostSetting()),
  configKey('redis.port', count({ default: 7379, min: 0, max: 65_535, why: 'the Redis port; 0 picks a free one' })),
  configKey(
    'server.workers',
    count({
      default: 1,
      min: 1,
      max: 256,
      why: 'number of worker threads; outside a cluster, at most server.shards',
    }),
  ),
  configKey(
    'server.shards',
    count({
      default: 0,
      min: 0,
      max: 1024,
      why: 'number of shards of a new directory; 0 means one per worker',
    }),
  ),
  configKey(
    'server.worker_port',
    count({
      default: 0,
      min: 0,
      max: 65_535,
      why: 'first of the consecutive per-worker Redis ports; 0 means redis.port + 1, or in a cluster those after the peer ports',
    }),
  ),
  configKey(
    'server.drain_timeout',
    duration({
      default: 10 * second,
      min: 0,
      max: 10 * minute,
      why: 'how long shutdown waits for running requests',
    }),
  ),
  configKey('server.reload_on_sighup', fixedFlag(true, 'SIGHUP reads the certificates and users again')),
  configKey(
    'server.write_thread',
    flag({
      default: true,
      why: 'write files on a thread, so that a hung disk stops only writes; false saves CPU per commit',
    }),
  ),
  configKey(
    'server.http2',
    choice({
      default: 'native',
      choices: ['native', 'node'],
      why: 'HTTP/2 for the etcd API and the order store: native is faster, and falls back to node:http2 where it is missing',
    }),
  ),
  configKey(
    'server.buffers_bytes_max',
    bytes({
      default: 0,
      min: 0,
      max: 1024 * GiB,
      why: "budget for the clients' buffers on each worker, at least 128 MiB; 0 means redis.buffers_bytes_max plus 1 GiB",
    }),
  ),
  configKey('monitoring.enabled', flag({ default: true, why: 'serve Prometheus metrics' })),
  configKey(
    'monitoring.metrics_endpoint',
    endpointSetting(
      '127.0.0.1:9090',
      'address of /metrics; it has no authentication, so protect a non-loopback address with a firewall',
    ),
  ),
  configKey(
    'log.format',
    choice({ default: 'human', choices: ['human', 'json'], why: 'json writes one document per line' }),
  ),
  configKey(
    'log.level',
    choice({
      default: 'info',
      choices: ['debug', 'info', 'warn', 'error'],
      why: 'the least important lines that are logged',
    }),
  ),
]

const s3Keys = [
  configKey(
    'persistence.s3.type',
    choice({ default: 's3', choices: ['s3'], why: 'the storage that this section configures' }),
  ),
  configKey('persistence.s3.connection_timeout', secondsSetting(s3Config.settings.connectionTimeout)),
  ...sectionKeys('persistence.s3', s3Config.settings, { connectionTimeout: 'persistence.s3.connection_timeout' }),
]

const backupKeys = [
  configKey(
    'backup.target',
    text({ default: '', why: 'a directory or s3://BUCKET/PREFIX; "off" or empty: no backups' }),
  ),
  configKey(
    'backup.key_file',
    text({ default: '', why: 'file with the backup encryption key; empty uses ORBIT_BACKUP_KEY if set' }),
  ),
  ...sectionKeys('backup', backupConfig.settings),
]

const storeKeys = sectionKeys('store', openConfig.settings, storeElsewhere)
const redisKeys = sectionKeys('redis', redisConfig.settings)

const allKeys = [
  ...ownKeys,
  ...storeKeys,
  ...backendKeys,
  ...redisKeys,
  ...accessKeys,
  ...etcdKeys,
  ...sectionKeys('access', accessConfig.settings),
  ...httpKeys,
  ...alertKeys,
  ...traceKeys,
  ...actorKeys,
  ...s3Keys,
  ...tierKeys,
  ...backupKeys,
  ...clusterKeys,
  ...ordersKeys,
  ...laterKeys,
]

export const configKeys: readonly ConfigKey[] = allKeys

type AnyKey = (typeof allKeys)[number]

/**
 * The union of all key paths. If a key table's paths were ever inferred as plain `string`, every misspelt path would
 * compile. This type then becomes `never`, so that the mistake is a compile error.
 */
export type ConfigPath = string extends AnyKey['path'] ? never : AnyKey['path']

export type ConfigValues = { readonly [Key in AnyKey as Key['path']]: Key['setting']['default'] }

/**
 * A path that is computed at run time. It accepts the type `string` but no string literal, so a misspelt literal is
 * still a compile error.
 */
export type ComputedPath<Path extends string> = Path & (string extends Path ? unknown : never)

/** Looks up a value. A literal path is checked by the compiler; a computed one yields `unknown`. */
export interface ValueOf {
  <Path extends ConfigPath>(path: Path): ConfigValues[Path]
  <Path extends string>(path: ComputedPath<Path>): unknown
}

/** ORBIT_* variables that are not configuration keys. */
export const otherVariables: Readonly<Record<string, string>> = {
  ORBIT_CONFIG: 'the configuration file, as --config',
  ORBIT_CLIENT_CREDENTIALS: 'the credentials that `orbit actors call` passes to an authenticate hook',
  ORBIT_BACKUP_KEY: 'the backup encryption key, if backup.key_file is not set',
  ORBIT_URL:
    'the server that client commands talk to, as --url: its redis:// URL, its http:// URL, or both with a comma; `verify`, `backup` and `orders repair-archive` prefer a data directory that is configured or present',
  ORBIT_REDIS_PASSWORD: 'the password for the server of --url, or of ORBIT_URL',
  ORBIT_CLIENT_CERT_FILE: 'client certificate (PEM) for rediss:// URLs',
  ORBIT_CLIENT_KEY_FILE: 'its private key (PEM), if in a separate file',
  ORBIT_SOURCE_PASSWORD: 'the password of the Redis that `orbit import` copies, as --source-password',
  ORBIT_IMAGE_DATA_DIR: 'set by the container image to its own ORBIT_DATA_DIR, which therefore yields to the file',
  ORBIT_DEBUG: 'if set, errors include stack traces',
  ORBIT_NATIVE: '0 disables the native addon',
  ORBIT_SEED: "the seed of the project's random tests",
  ORBIT_FUZZ_SEEDS: 'the number of seeds in random tests',
  ORBIT_SHARED_DATA: 'the directory of benchmark data sets',
}

/** The environment variable of a key, for help text. */
export function envOfKey(path: string): string | undefined {
  const key = configKeys.find((candidate) => candidate.path === path)
  return key?.aliases[0] ?? key?.env
}

/** Reports inconsistent combinations of settings, using each package's own rules. */
export function relationFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const faults: { path: string; fault: string }[] = []
  for (const { section, table, elsewhere } of [
    { section: 'store', table: openConfig, elsewhere: storeElsewhere },
    { section: 'redis', table: redisConfig, elsewhere: {} },
    { section: 'access', table: accessConfig, elsewhere: {} },
    { section: 'backup', table: backupConfig, elsewhere: {} },
  ]) {
    const pathOf = pathsIn(section, elsewhere)
    for (const { field, fault } of table.read(settingsOf(section, table.settings, valueOf, elsewhere)).faults) {
      // The package's message may begin with the setting's name. Remove it, since the path is reported separately.
      const rest = fault.startsWith(`${field} `) ? fault.slice(field.length + 1) : fault
      faults.push({ path: pathOf(field), fault: renameSettings(rest, table.settings, pathOf) })
    }
  }
  faults.push(...accessFaults(valueOf), ...httpFaults(valueOf), ...clusterFaults(valueOf), ...etcdFaults(valueOf))
  faults.push(...tierFaults(valueOf))
  const fileSize = valueOf(fileSizePath)
  if (valueOf(mappedSizePath) < fileSize) {
    const fault = `must be at least file_size_gb, ${fileSize}: all data is mapped, which uses no memory by itself; to limit memory, set store.resident_bytes_max and store.index_bytes_max`
    faults.push({ path: mappedSizePath, fault })
  }
  return faults
}

/** Converts `[store]` and `[persistence.mmap]` to options of `open`, except for the directory and the durability. */
export function storeSettings(valueOf: ValueOf): Record<string, unknown> {
  return {
    ...settingsOf('store', openConfig.settings, valueOf, storeElsewhere),
    storedBytesMax: valueOf(fileSizePath) * GiB,
    hugePages: valueOf('persistence.mmap.enable_large_pages'),
    prefault: valueOf('persistence.mmap.prefault_pages'),
    adviseRandom: valueOf('persistence.mmap.advise_random'),
    ...backendSettings(valueOf),
  }
}

/** `[redis]` as options of the Redis server. */
export function redisSettings(valueOf: ValueOf): Record<string, unknown> {
  return settingsOf('redis', redisConfig.settings, valueOf)
}

/** `[access]` as options of @orbitkv/access. */
export function accessSettings(valueOf: ValueOf): Record<string, unknown> {
  return settingsOf('access', accessConfig.settings, valueOf)
}

/** `[persistence.s3]` as options of @orbitkv/objects. */
export function s3Settings(valueOf: ValueOf): Record<string, unknown> {
  return settingsOf('persistence.s3', s3Config.settings, valueOf)
}

/** `[backup]` as options of @orbitkv/backup, except for the target and the key. */
export function backupSettings(valueOf: ValueOf): Record<string, unknown> {
  return settingsOf('backup', backupConfig.settings, valueOf)
}

function settingsOf(
  section: string,
  settings: Readonly<Record<string, Setting<unknown>>>,
  valueOf: ValueOf,
  elsewhere: Elsewhere = {},
): Record<string, unknown> {
  const pathOf = pathsIn(section)
  const names = Object.keys(settings).filter((name) => !(name in elsewhere))
  return Object.fromEntries(names.map((name) => [name, valueOf(pathOf(name))]))
}

function sectionKeys<const Section extends string, Table extends Settings, const Moved extends string = never>(
  section: Section,
  settings: Table,
  elsewhere?: Readonly<Record<Moved, string>>,
): KeysOf<`${Section}.`, Omit<Table, Moved>>[] {
  const pathOf = pathsIn(section, elsewhere)
  const own = Object.entries(settings)
    .filter(([name]) => elsewhere === undefined || !(name in elsewhere))
    .map(([name, setting]) => [name, withPaths(setting, settings, pathOf)])
  return keysOf(`${section}.`, Object.fromEntries(own) as Omit<Table, Moved>)
}

function storeKeyElsewhere<Name extends 'hugePages' | 'prefault' | 'adviseRandom'>(
  name: Name,
): ConfigKey<(typeof storeElsewhere)[Name], boolean> {
  const { settings } = openConfig
  return configKey(storeElsewhere[name], withPaths(settings[name], settings, pathsIn('store', storeElsewhere)))
}

/** Maps a setting's name in its package to its configuration path. */
function pathsIn(section: string, elsewhere: Elsewhere = {}): (name: string) => string {
  return (name) => elsewhere[name] ?? `${section}.${snakeCase(name)}`
}

/** Rewrites a setting's description to refer to other settings by their orbit.toml paths. */
function withPaths<Value>(setting: Setting<Value>, settings: object, pathOf: (name: string) => string): Setting<Value> {
  return { ...setting, why: renameSettings(setting.why, settings, pathOf) }
}

/** A switch whose one value has become the rule. */
function folderSetting(): Setting<string> {
  const base = text({ default: './data', why: 'the data directory; the default is relative to the working directory' })
  return { ...base, parse: (raw) => (raw === '' ? { fault: 'must name a directory' } : base.parse(raw)) }
}

/** Parses a sync mode to a durability level. */
function syncModeSetting(): Setting<Durability> {
  const word = choice({
    default: 'always',
    choices: Object.keys(syncModes),
    why: 'when a write is acknowledged: sync (always) after fdatasync; async (interval) after write, with a sync soon after; none without a sync',
  })
  const parse: Setting<Durability>['parse'] = (raw) => {
    const parsed = word.parse(raw)
    return 'fault' in parsed ? parsed : { value: syncModes[parsed.value] }
  }
  return { ...word, default: 'always', parse }
}

function hostSetting(): Setting<string> {
  const why = 'listen address; a non-loopback address requires redis.requirepass or redis.acl_file'
  const base = text({ default: '127.0.0.1', why })
  return { ...base, parse: (raw) => (raw === '' ? { fault: 'must name an address' } : base.parse(raw)) }
}

/** A duration for which a bare number means seconds. */
function secondsSetting(base: Setting<number>): Setting<number> {
  const asText = (raw: unknown): unknown => {
    if (typeof raw === 'number') return `${raw}s`
    return typeof raw === 'string' && /^\d+$/.test(raw) ? `${raw}s` : raw
  }
  return { ...base, why: `${base.why}; a bare number means seconds`, parse: (raw) => base.parse(asText(raw)) }
}
