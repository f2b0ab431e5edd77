/** Compares a configuration with what its data directory and its backup target hold. It writes nothing. */

import { dirname, resolve } from 'node:path'
import { hasCode, OrbitError, second, valueWithoutSecrets } from '@orbitkv/base'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { engineErrors, type SettingsRecord, unlessCorrupt } from '@orbitkv/engine'
import { backendOf, prepareFolder } from '@orbitkv/log'
import { hasStore } from '@orbitkv/log/layout'
import { SlotMap } from '@orbitkv/routing'
import { type Disk, realDisk } from '@orbitkv/runtime'
import type { Configuration, EffectiveValue } from '../../config/load.ts'
import type { RepositoryOptions } from '../../directory/backup/repository.ts'
import { isClusterNode } from '../../directory/cluster.ts'
import { keyAgainstCreation } from '../../directory/creation.ts'
import { serverRecord } from '../../directory/recorded.ts'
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
import type { Finding, Refusal, Situation } from './verdict.ts'

const dataKey = 'persistence.mmap.data_dir'
const directoryKeys = [dataKey, 'persistence.lsm_tree.data_dir', 'persistence.rocksdb.data_dir'] as const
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
}

/**
 * Lists the backup target if the data directory has used it, or if a single server would create its store. A check lists only a
 * directory for the second purpose, because it may run where a bucket cannot be reached.
 */
export async function compareWithStored(config: Configuration, situation: Situation): Promise<Comparison> {
  const { env, clock, asker, isNew = false } = situation
  const facts = factsOf(config)
  if (facts === undefined || config.get('backup.target') === '' || asker === 'server')
    return compare(config, facts, isNew)
  const holds = (isWanted: (key: string) => boolean): Promise<boolean | undefined> =>
    targetHolds({ config, env, clock }, isWanted)
  const hadBackups = facts.record?.backupTarget === backupTargetOf(config)
  const mayList = !isNew && (asker === 'start' || !config.get('backup.target').includes('://'))
  return compare(
    config,
    {
      ...facts,
      isBackupTargetEmpty: hadBackups && (await holds((key) => key !== 'lost+found/')) === false,
      hasOtherBackups: startsEmpty(config, facts) && mayList && (await holds((key) => backupName.test(key))) === true,
    },
    isNew,
  )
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

function compare(config: Configuration, facts: Facts | undefined, isNew: boolean): Comparison {
  const isSharded = isDivided(config) || facts?.sharded !== undefined
  if (facts === undefined) return { refusals: [], warnings: [], isSharded }
  const warnings: Finding[] = []
  if (facts.isBackupTargetEmpty) {
    const text = `${backupTargetOf(config)} held backups of this store, and was empty at the start; if its volume is not mounted, mount it and restart`
    warnings.push({ kind: 'backups-lost', key: 'backup.target', text })
  }
  const ofLayout = layoutRefusal(config, facts)
  // A node that is started without its configuration lacks its backup target too, and the coordinator is the cause to name.
  const ofBackups = ofLayout === undefined ? backupsRefusal(config, facts) : undefined
  const ofSettings = creationRefusal(config, facts, isNew) ?? ofBackups
  return {
    refusals: [
      ...(ofLayout ? [{ ...ofLayout, cause: 'layout' as const }] : []),
      ...(ofSettings ? [{ ...ofSettings, cause: 'settings' as const }] : []),
    ],
    isSharded,
    warnings,
  }
}

function startsEmpty(config: Configuration, stored: Stored): boolean {
  return !holdsStore(stored) && config.get('cluster.coordinator') === ''
}

/** A store does not lose its backups because a line or a variable is missing. */
function backupsRefusal(config: Configuration, { record }: Facts): Omit<Refusal, 'cause'> | undefined {
  if (!record?.backupTarget || config.effective('backup.target').origin.kind !== 'default') return undefined
  return { key: 'backup.target', error: cliErrors.backups_off({ target: record.backupTarget }) }
}

/** Why a start cannot create the store that its directory lacks. */
function creationRefusal(config: Configuration, facts: Facts, isNew: boolean): Omit<Refusal, 'cause'> | undefined {
  if (holdsStore(facts)) return undefined
  const path = config.get(dataKey)
  const isAlone = config.get('cluster.coordinator') === ''
  const key = keyAgainstCreation(config)
  if (key !== undefined && !isNew) return { key, error: cliErrors.store_required({ path, setting: key }) }
  if (facts.elsewhere !== undefined && !isNew) {
    const { value, origin } = facts.elsewhere
    const evidence = `${value} has one, ${origin.kind === 'default' ? 'beside the configuration file' : `and ${origin.label} names it`}`
    return {
      key: dataKey,
      error: cliErrors.store_elsewhere({ path, evidence, remedy: 'set the data directory to it' }),
    }
  }
  // The default follows the working directory, so a server that was started from yet another folder may have the store.
  const isUnplaced = config.effective(dataKey).origin.kind === 'default' && config.file !== undefined
  if (isUnplaced && !isNew && resolve(dirname(config.file), path) !== resolve(path)) {
    const evidence = `that is only the default for this folder, and ${config.file} lies in another`
    return { key: dataKey, error: cliErrors.store_elsewhere({ path, evidence, remedy: `set ${dataKey} in that file` }) }
  }
  if (facts.hasOtherBackups) return { key: dataKey, error: otherBackupsError(config) }
  const shards = config.get('server.shards')
  if (!isAlone || shards === 0 || shards >= config.get('server.workers')) return undefined
  return { key: 'server.workers', error: cliErrors.too_few_shards({ path, shards }) }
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
  const used = config.effective(dataKey)
  // The default follows the working directory, which may have been that of the file.
  const besideFile: EffectiveValue[] =
    config.file === undefined || used.origin.kind !== 'default'
      ? []
      : [{ ...used, value: resolve(dirname(config.file), config.get(dataKey)) }]
  const elsewhere = [...directoryKeys.flatMap((key) => withReplaced(config.effective(key))), ...besideFile].find(
    ({ value }) => !holdsStore(stored) && value !== '' && holdsStore(storedIn(disk, String(value))),
  )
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

/** A node must not create a cluster beside other backups, since it could make none. A standby may share its primary's target. */
export async function checkNewCluster(
  options: RepositoryOptions & { readonly isNew?: boolean | undefined },
  hasData: boolean,
): Promise<void> {
  const { config, isNew } = options
  if (isNew || config.get('backup.target') === '' || config.get('region.primary') !== '') return
  if (!(await targetHolds(options, (key) => backupName.test(key)))) return
  throw hasData ? cliErrors.target_taken({ target: backupTargetOf(config) }) : otherBackupsError(config)
}

function otherBackupsError(config: Configuration): OrbitError {
  const evidence = `${backupTargetOf(config)} holds backups of one`
  const remedy = "mount the data's volume, restore a backup, set another backup.target"
  return cliErrors.store_elsewhere({ path: config.get(dataKey), evidence, remedy })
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
