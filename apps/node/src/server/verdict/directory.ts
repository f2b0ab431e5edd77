/** Compares a configuration with what its data directory and its backup target hold. It writes nothing. */

import { dirname, resolve } from 'node:path'
import type { UsersVersion } from '@orbitkv/access'
import { hasCode, OrbitError } from '@orbitkv/base'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { engineErrors, unlessCorrupt } from '@orbitkv/engine'
import { backendOf, prepareFolder } from '@orbitkv/log'
import { hasStore } from '@orbitkv/log/layout'
import { SlotMap } from '@orbitkv/routing'
import { type Disk, realDisk } from '@orbitkv/runtime'
import type { Configuration, EffectiveValue } from '../../config/load.ts'
import { isClusterNode } from '../../directory/cluster.ts'
import { keyAgainstCreation } from '../../directory/creation.ts'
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
import { noRecord } from '../users/record.ts'
import { harmOf } from './refusals.ts'
import { assertNoBackups, compareWithTarget } from './target.ts'
import type { Findings, Refusal, Situation } from './verdict.ts'

const dataKey = 'persistence.mmap.data_dir'
const directoryKeys = [dataKey, 'persistence.lsm_tree.data_dir', 'persistence.rocksdb.data_dir'] as const

/** What a directory holds. */
interface Stored {
  readonly isNode: boolean
  /** The backend of its standalone stores, if it has any. */
  readonly backend: string | undefined
  readonly sharded: ShardFolder | undefined
}

interface Facts extends Stored {
  /** A setting that has lost to another, and names a directory with a store. */
  readonly elsewhere: EffectiveValue | undefined
}

export interface Comparison extends Findings {
  /** Whether a server outside a cluster would have several shards. */
  readonly isSharded: boolean
  /** The record of the stored users. Undefined if it is unknown. */
  readonly users: UsersVersion | undefined
}

export async function compareWithStored(config: Configuration, situation: Situation): Promise<Comparison> {
  const { asker, isNew = false, isRunning } = situation
  const facts = factsOf(config)
  const found: Findings = { refusals: [], warnings: [], unchecked: [] }
  const isSharded = isDivided(config) || facts?.sharded !== undefined
  const isAlone = config.get('cluster.coordinator') === ''
  let users = isAlone && !holdsStore(facts) ? noRecord : undefined
  if (facts === undefined) return { ...found, isSharded, users }
  const [ofLayout, ofCreation] = [layoutRefusal(config, facts), creationRefusal(config, facts, isNew)]
  if (ofLayout) found.refusals.push({ ...ofLayout, cause: 'layout' })
  if (ofCreation) found.refusals.push({ ...ofCreation, cause: 'settings' })
  if (found.refusals.length > 0) return { ...found, isSharded, users }
  try {
    if (holdsStore(facts)) await compareWithTarget(config, situation, found)
    else if (isAlone && !isNew) await assertNoBackups({ ...situation, config })
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    const invalid = hasCode(error, 'objects.bad_target') && cliErrors.config_faults({ faults: error.message }, error)
    // A check may lack the server's credentials, and has steps of its own for a target or key that cannot be opened.
    if (asker === 'check' && hasCode(error, 'cli.target_unread'))
      found.unchecked.push(`the backup target, which a start without a store must read: ${error.details.reason}`)
    else if (asker === 'start' || harmOf(error) === 'an empty store in place of the real one')
      found.refusals.push({ key: dataKey, error: invalid || error, cause: 'settings' })
  }
  if (asker === 'check' && !isAlone)
    found.unchecked.push('the stored users, and whether the cluster exists: a check does not ask the coordinator')
  else if (asker === 'check' && users === undefined) {
    if (!isRunning) users = await (await import('./stores.ts')).readStores(config, situation, found)
    else if (config.get('backup.target') !== '')
      found.unchecked.push('whether the store is an old copy: its running server reports that as next-start')
  }
  return { ...found, isSharded, users }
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

/** Why a start cannot create the store that its directory lacks. */
function creationRefusal(config: Configuration, facts: Facts, isNew: boolean): Omit<Refusal, 'cause'> | undefined {
  if (holdsStore(facts)) return undefined
  const path = config.get(dataKey)
  const isAlone = config.get('cluster.coordinator') === ''
  // A node may only be joining its cluster, and tests this if it would create one.
  const key = isAlone ? keyAgainstCreation(config) : undefined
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
  return { ...stored, elsewhere }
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
