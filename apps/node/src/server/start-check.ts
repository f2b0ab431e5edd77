/**
 * Compares a configuration with what is stored. The start, `orbit config check` and the test for `cannot-restart` share it.
 * It only reports, and writes nothing. Manual: docs/operating/surroundings.md
 */

import { resolve } from 'node:path'
import { GiB, OrbitError, second, valueWithoutSecrets } from '@orbitkv/base'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { engineErrors, type RecordedOption, type SettingsRecord, unlessCorrupt } from '@orbitkv/engine'
import { backendOf } from '@orbitkv/log'
import { hasStore } from '@orbitkv/log/layout'
import { type Clock, type Disk, realDisk } from '@orbitkv/runtime'
import { type ConfigPath, storeSettings } from '../config/keys.ts'
import type { Configuration, EffectiveValue, Env } from '../config/load.ts'
import type { RepositoryOptions } from '../directory/backup/repository.ts'
import { isClusterNode } from '../directory/cluster.ts'
import { recordedKeys, serverRecord, validOptions } from '../directory/recorded.ts'
import { hasShards, readShardsFile, type ShardFolder, shardPath, shardsRefusal } from '../directory/sharded.ts'
import { cliErrors } from '../errors.ts'
import type { Warning } from './monitoring/warnings.ts'
import { type Refusal, settingsRefusal } from './start-refusals.ts'

const dataKey = 'persistence.mmap.data_dir'
const mappedKey = 'persistence.mmap.max_mapped_size_gb'
const directoryKeys = [dataKey, 'persistence.lsm_tree.data_dir', 'persistence.rocksdb.data_dir'] as const
/** The recorded options that only one backend uses. A record keeps them through a conversion. */
const backendOfOption: Readonly<Record<string, string>> = {
  compression: 'mmap',
  lsmCompression: 'lsm_tree',
  rocksdbCompression: 'rocksdb',
}
const createKey = 'persistence.mmap.create_if_missing'
const listingMsMax = 10 * second
/** The names at the top of a target that holds backups. */
const backupName = /^(stores|sets|shard-\d+|[\da-f]{32})\//

/** What a directory holds. */
interface Stored {
  readonly isNode: boolean
  /** The backend of its standalone stores, if it has any. */
  readonly backend: string | undefined
  readonly sharded: ShardFolder | undefined
}

interface Facts extends Stored {
  readonly record: SettingsRecord | undefined
  /** A setting that has lost to another, and names a directory with a store. */
  readonly elsewhere: EffectiveValue | undefined
  readonly isBackupTargetEmpty: boolean
  /** The server would create a store, although its backup target holds backups. */
  readonly hasOtherBackups: boolean
}

export interface Comparison {
  /** Why a start fails on this data directory. */
  readonly refusal: Refusal | undefined
  /** Why a start fails for another setting. A running server reports this with a warning, and stays healthy. */
  readonly settingsRefusal: Refusal | undefined
  readonly warnings: readonly (Warning & { readonly key: ConfigPath })[]
  /** Whether a single server would create its store. A node that joins a cluster rightly has none. */
  readonly startsEmpty: boolean
}

/** Leaves the backup target out, and so makes only a few calls on the data directory. */
export function compareWithDirectory(config: Configuration): Comparison {
  return compare(config, factsOf(config))
}

/**
 * Lists the backup target only if the data directory has used it, or for a mere check if it is a directory. A check may run on
 * any machine, and a first start must not wait for its target: monitoring/other-backups.ts lists that once the server runs.
 */
export async function compareWithStored(
  config: Configuration,
  env: Env,
  clock: Clock,
  { isCheck = false } = {},
): Promise<Comparison> {
  const facts = factsOf(config)
  if (facts === undefined || config.get('backup.target') === '') return compare(config, facts)
  const holds = (isWanted: (key: string) => boolean): Promise<boolean | undefined> =>
    targetHolds({ config, env, clock }, isWanted)
  const hadBackups = facts.record?.backupTarget === backupTargetOf(config)
  const mayList = isCheck && !config.get('backup.target').includes('://')
  return compare(config, {
    ...facts,
    isBackupTargetEmpty: hadBackups && (await holds((key) => key !== 'lost+found/')) === false,
    hasOtherBackups: startsEmpty(config, facts) && mayList && (await holds((key) => backupName.test(key))) === true,
  })
}

/** Throws if the server must not create a store, and has none. */
export function assertMayStart(config: Configuration): void {
  if (config.get(createKey)) return
  const facts = factsOf(config)
  if (facts !== undefined && !holdsStore(facts))
    throw cliErrors.store_required({ path: config.get(dataKey), setting: createKey })
}

function compare(config: Configuration, facts: Facts | undefined): Comparison {
  const isSharded = config.get('server.workers') > 1 || config.get('server.shards') > 1 || facts?.sharded !== undefined
  const ofSettings = settingsRefusal(config, isSharded)
  if (facts === undefined) return { refusal: undefined, settingsRefusal: ofSettings, warnings: [], startsEmpty: false }
  const path = config.get(dataKey)
  const warnings: Comparison['warnings'][number][] = []
  if (facts.elsewhere !== undefined && !holdsStore(facts)) {
    const { value, origin } = facts.elsewhere
    const text = `${path} has no store, so the server starts empty, but ${value} has one, and ${origin.label} names it; to serve that, set the data directory to it`
    warnings.push({ kind: 'other-directory', key: dataKey, text })
  }
  if (facts.isBackupTargetEmpty) {
    const text = `${backupTargetOf(config)} held backups of this store, and was empty at the start; if its volume is not mounted, mount it and restart`
    warnings.push({ kind: 'backups-lost', key: 'backup.target', text })
  }
  if (facts.hasOtherBackups) warnings.push({ ...otherBackupsWarning(config), key: dataKey })
  if (facts.record?.backupTarget && !isChosen(config, 'backup.target')) {
    const text = `this store was backed up to ${facts.record.backupTarget}, but backup.target is no longer set; set it, or, to do without backups, set it to "" in the configuration file`
    warnings.push({ kind: 'backups-off', key: 'backup.target', text })
  }
  const settings = storeSettings(config.get)
  const backend = facts.backend ?? config.get('persistence.backend')
  for (const [name, value] of Object.entries(validOptions(facts.record))) {
    if (name in backendOfOption && backendOfOption[name] !== backend) continue
    const key = recordedKeys[name as RecordedOption]
    if (isChosen(config, key) || value === settings[name] || (name === 'storedBytesMax' && value === 0)) continue
    const text = `the store was last written with ${name} = ${value}, but a server uses the default, ${settings[name]}; ${remedyOf(config, key, value)}`
    warnings.push({ kind: 'settings', key, text })
  }
  return {
    refusal: refusalOf(config, facts),
    settingsRefusal: ofSettings ?? creationRefusal(config, facts),
    warnings,
    startsEmpty: startsEmpty(config, facts),
  }
}

function startsEmpty(config: Configuration, stored: Stored): boolean {
  return !holdsStore(stored) && config.get('cluster.coordinator') === ''
}

export function otherBackupsWarning(config: Configuration): Warning {
  const text = `${config.get(dataKey)} has no store, so the server starts empty, but ${backupTargetOf(config)} holds backups of another; if the data's volume is not mounted, mount it and restart`
  return { kind: 'other-backups', text }
}

function isChosen(config: Configuration, path: ConfigPath): boolean {
  const { key, value, origin } = config.effective(path)
  return origin.kind !== 'default' && !(origin.isShownDefault && value === key.setting.default)
}

/** Why a start cannot create the store that its directory lacks. */
function creationRefusal(config: Configuration, stored: Stored): Refusal | undefined {
  if (holdsStore(stored)) return undefined
  const path = config.get(dataKey)
  const isAlone = config.get('cluster.coordinator') === ''
  const isRocksdb = isAlone && config.get('persistence.backend') === 'rocksdb'
  const keys: ConfigPath[] = isRocksdb ? [createKey, 'persistence.rocksdb.create_if_missing'] : [createKey]
  const key = keys.find((one) => !config.get(one))
  if (key !== undefined) return { key, error: cliErrors.store_required({ path, setting: key }) }
  const shards = config.get('server.shards')
  if (!isAlone || shards === 0 || shards >= config.get('server.workers')) return undefined
  return { key: 'server.workers', error: cliErrors.too_few_shards({ path, shards }) }
}

/** Names the lines of a configuration file that keep a recorded value. */
function remedyOf(config: Configuration, key: ConfigPath, value: unknown): string {
  const { kind, max } = config.effective(key).key.setting
  if (key !== recordedKeys.storedBytesMax)
    return `to keep the recorded value, set ${key} = ${JSON.stringify(kind === 'duration' ? `${value}ms` : value)}`
  const gibibytes = Math.min(Math.ceil(Number(value) / GiB), max!)
  const mapped = gibibytes > config.get(mappedKey) ? ` and ${mappedKey} = ${gibibytes}` : ''
  return `to keep the recorded quota, rounded up to whole GiB, set ${key} = ${gibibytes}${mapped}`
}

function refusalOf(config: Configuration, { isNode, backend, sharded }: Stored): Comparison['refusal'] {
  // A replica keeps the backend that it has, and the cluster decides on the shards.
  if (config.get('cluster.coordinator') !== '') return undefined
  const path = config.get(dataKey)
  if (isNode) return { key: 'cluster.coordinator', error: nodeErrors.needs_coordinator({ path }) }
  const asked = { workers: config.get('server.workers'), shards: config.get('server.shards') }
  const isDivided = asked.workers > 1 || asked.shards > 1
  const ofSingle = backend !== undefined && isDivided ? cliErrors.not_sharded({ path }) : undefined
  const error = sharded === undefined ? ofSingle : shardsRefusal(path, sharded, asked)
  if (error !== undefined) return { key: asked.shards > 0 ? 'server.shards' : 'server.workers', error }
  const { value: wanted, origin } = config.effective('persistence.backend')
  if (backend === undefined || backend === wanted || origin.kind === 'default') return undefined
  return {
    key: 'persistence.backend',
    error: engineErrors.wrong_backend({ path, found: backend, wanted: String(wanted) }),
  }
}

/** Undefined if nothing is stored, or if the directory cannot be read, which the start itself reports. */
function factsOf(config: Configuration): Facts | undefined {
  if (config.get('persistence.backend') === 'memory') return undefined
  const disk = realDisk()
  const stored = storedIn(disk, config.get(dataKey))
  if (stored === undefined) return undefined
  const withReplaced = (value: EffectiveValue | undefined): EffectiveValue[] =>
    value === undefined || value.origin.kind === 'default' ? [] : [value, ...withReplaced(value.replaced)]
  const elsewhere = directoryKeys
    .flatMap((key) => withReplaced(config.effective(key)))
    .find(({ value }) => !holdsStore(stored) && value !== '' && holdsStore(storedIn(disk, String(value))))
  return { ...stored, elsewhere, record: serverRecord(config), isBackupTargetEmpty: false, hasOtherBackups: false }
}

function storedIn(disk: Disk, path: string): Stored | undefined {
  try {
    const store = [path, shardPath(path, 0)].find((one) => hasStore(disk, one))
    return {
      isNode: isClusterNode(path),
      backend: store === undefined ? undefined : unlessCorrupt(() => backendOf(disk, store)),
      sharded: hasShards(disk, path) ? readShardsFile(disk, path) : undefined,
    }
  } catch (error) {
    if (error instanceof OrbitError) return undefined
    throw error
  }
}

function holdsStore(stored: Stored | undefined): boolean {
  return stored !== undefined && (stored.isNode || stored.backend !== undefined || stored.sharded !== undefined)
}

/** The backup target as the record names it. */
export function backupTargetOf(config: Configuration): string {
  const target = config.get('backup.target')
  if (target === 's3://') return target + config.get('persistence.s3.bucket')
  return target === '' || target.includes('://') ? valueWithoutSecrets(target) : resolve(target)
}

/** Whether the top of the backup target has such a name. Undefined if it fails or is slow, which the backups themselves report. */
function targetHolds(
  { config, env, clock }: RepositoryOptions,
  isWanted: (key: string) => boolean,
): Promise<boolean | undefined> {
  const stop = new AbortController()
  const list = async (): Promise<boolean> => {
    const { Repository } = await import('../directory/backup/repository.ts')
    // `workerCount` keeps the calls off this thread, which a hung volume would block.
    const repository = await Repository.open({ config, env, clock, workerCount: 1 }, '--to')
    try {
      for await (const key of repository.top.objects.list('', { shallow: true, signal: stop.signal }))
        if (isWanted(key)) return true
      return false
    } finally {
      repository.close()
    }
  }
  return new Promise((settle) => {
    const timer = clock.after(listingMsMax, () => {
      stop.abort()
      settle(undefined)
    })
    void list()
      .then(settle, () => settle(undefined))
      .finally(() => timer.cancel())
  })
}
