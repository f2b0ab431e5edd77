/** Compares a configuration with what its data directory and its backup target hold. It writes nothing. */

import { resolve } from 'node:path'
import { GiB, hasCode, OrbitError, second, valueWithoutSecrets } from '@orbitkv/base'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { engineErrors, type RecordedOption, type SettingsRecord, unlessCorrupt } from '@orbitkv/engine'
import { backendOf, prepareFolder } from '@orbitkv/log'
import { hasStore } from '@orbitkv/log/layout'
import { SlotMap } from '@orbitkv/routing'
import { type Disk, realDisk } from '@orbitkv/runtime'
import { type ConfigPath, storeSettings } from '../../config/keys.ts'
import type { Configuration, EffectiveValue } from '../../config/load.ts'
import type { RepositoryOptions } from '../../directory/backup/repository.ts'
import { isClusterNode } from '../../directory/cluster.ts'
import { keyAgainstCreation } from '../../directory/creation.ts'
import { recordedKeys, serverRecord, validOptions } from '../../directory/recorded.ts'
import {
  assertNoShardLost,
  hasShards,
  readShardsFile,
  refuseOthers,
  type ShardFolder,
  shardPath,
  shardsRefusal,
} from '../../directory/sharded.ts'
import { cliErrors } from '../../errors.ts'
import type { Warning } from '../monitoring/warnings.ts'
import type { Finding, Refusal, Situation } from './verdict.ts'

const dataKey = 'persistence.mmap.data_dir'
const mappedKey = 'persistence.mmap.max_mapped_size_gb'
const directoryKeys = [dataKey, 'persistence.lsm_tree.data_dir', 'persistence.rocksdb.data_dir'] as const
/** The recorded options that only one backend uses. A record keeps them through a conversion. */
const backendOfOption: Readonly<Record<string, string>> = {
  compression: 'mmap',
  lsmCompression: 'lsm_tree',
  rocksdbCompression: 'rocksdb',
}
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
  readonly refusals: readonly Refusal[]
  readonly warnings: readonly Finding[]
  /** Whether a server outside a cluster would have several shards. */
  readonly isSharded: boolean
  /** Whether a single server would create its store. A node that joins a cluster rightly has none. */
  readonly startsEmpty: boolean
}

/**
 * Lists the backup target only if the data directory has used it, or for a mere check if it is a directory. A check may run on
 * any machine, and a first start must not wait for its target: monitoring/other-backups.ts lists that once the server runs.
 */
export async function compareWithStored(config: Configuration, { env, clock, asker }: Situation): Promise<Comparison> {
  const facts = factsOf(config)
  if (facts === undefined || config.get('backup.target') === '' || asker === 'server') return compare(config, facts)
  const holds = (isWanted: (key: string) => boolean): Promise<boolean | undefined> =>
    targetHolds({ config, env, clock }, isWanted)
  const hadBackups = facts.record?.backupTarget === backupTargetOf(config)
  const mayList = asker === 'check' && !config.get('backup.target').includes('://')
  return compare(config, {
    ...facts,
    isBackupTargetEmpty: hadBackups && (await holds((key) => key !== 'lost+found/')) === false,
    hasOtherBackups: startsEmpty(config, facts) && mayList && (await holds((key) => backupName.test(key))) === true,
  })
}

/** Why a server outside a cluster cannot open what its directory holds, by the tests that the start itself makes. */
export async function contentsRefusals(config: Configuration): Promise<Refusal[]> {
  if (config.get('persistence.backend') === 'memory' || config.get('cluster.coordinator') !== '') return []
  const [disk, path] = [realDisk(), config.get(dataKey)]
  try {
    if (hasShards(disk, path))
      await assertNoShardLost(disk, path, SlotMap.even(readShardsFile(disk, path).shards).shards)
    else if (hasStore(disk, path)) backendOf(disk, path)
    else if (isDivided(config)) refuseOthers(disk, path)
    else await prepareFolder(disk, path, false)
    return []
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return hasCode(error, 'disk.not_found') ? [] : [{ key: dataKey, error, cause: 'machine' }]
  }
}

function isDivided(config: Configuration): boolean {
  return config.get('server.workers') > 1 || config.get('server.shards') > 1
}

function compare(config: Configuration, facts: Facts | undefined): Comparison {
  const isSharded = isDivided(config) || facts?.sharded !== undefined
  if (facts === undefined) return { refusals: [], warnings: [], isSharded, startsEmpty: false }
  const path = config.get(dataKey)
  const warnings: Finding[] = []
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
  const [ofLayout, ofCreation] = [layoutRefusal(config, facts), creationRefusal(config, facts)]
  return {
    refusals: [
      ...(ofLayout ? [{ ...ofLayout, cause: 'layout' as const }] : []),
      ...(ofCreation ? [{ ...ofCreation, cause: 'settings' as const }] : []),
    ],
    isSharded,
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
function creationRefusal(config: Configuration, stored: Stored): Omit<Refusal, 'cause'> | undefined {
  if (holdsStore(stored)) return undefined
  const path = config.get(dataKey)
  const isAlone = config.get('cluster.coordinator') === ''
  const key = keyAgainstCreation(config)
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

function layoutRefusal(
  config: Configuration,
  { isNode, backend, sharded }: Stored,
): Omit<Refusal, 'cause'> | undefined {
  // A replica keeps the backend that it has, and the cluster decides on the shards.
  if (config.get('cluster.coordinator') !== '') return undefined
  const path = config.get(dataKey)
  if (isNode) return { key: 'cluster.coordinator', error: nodeErrors.needs_coordinator({ path }) }
  const asked = { workers: config.get('server.workers'), shards: config.get('server.shards') }
  const ofSingle = backend !== undefined && isDivided(config) ? cliErrors.not_sharded({ path }) : undefined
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
    const { Repository } = await import('../../directory/backup/repository.ts')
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
