/** Compares a data directory with its backup target. It writes nothing. */

import { resolve } from 'node:path'
import { hasCode, messageOf, OrbitError, second, valueWithoutSecrets } from '@orbitkv/base'
import { storeIdIn } from '@orbitkv/log'
import { realDisk } from '@orbitkv/runtime'
import type { Configuration } from '../../config/load.ts'
import type { Repository, RepositoryOptions } from '../../directory/backup/repository.ts'
import { recordedNode } from '../../directory/cluster.ts'
import { keyAgainstCreation } from '../../directory/creation.ts'
import { serverRecord } from '../../directory/recorded.ts'
import { type DataDirectory, pathOf, readDirectory } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import { harmOf } from './refusals.ts'
import type { Findings, Situation } from './verdict.ts'

const key = 'backup.target'
const dataKey = 'persistence.mmap.data_dir'
const readMsMax = 10 * second
/** The names at the top of a target that holds backups. */
const backupName = /^(stores|sets|shard-\d+|[\da-f]{32})\//

/** The backup target as the record of settings names it. */
export function backupTargetOf(config: Configuration): string {
  const target = config.get(key)
  if (target === 's3://') return target + config.get('persistence.s3.bucket')
  return target === '' || target.includes('://') ? valueWithoutSecrets(target) : resolve(target)
}

/** Opens the target for `read`. Rejects with `cli.target_unread` if it fails or is slow, and otherwise only if it cannot be opened. */
export async function readTarget<Result>(
  { config, env, clock }: RepositoryOptions,
  read: (repository: Repository) => Promise<Result>,
): Promise<Result> {
  const { Repository } = await import('../../directory/backup/repository.ts')
  const stop = new AbortController()
  const unread = (reason: string, cause?: unknown): OrbitError =>
    cliErrors.target_unread({ path: config.get(dataKey), target: backupTargetOf(config), reason }, cause)
  const run = async (): Promise<Result> => {
    // `workerCount` keeps the calls off this thread, which a hung volume would block.
    const repository = await Repository.open({ config, env, clock, workerCount: 1 }, '--to', { signal: stop.signal })
    try {
      return await read(repository)
    } catch (error) {
      throw error instanceof OrbitError ? unread(error.message, error) : error
    } finally {
      repository.close()
    }
  }
  const late = Promise.withResolvers<never>()
  const timer = clock.after(readMsMax, () => {
    late.reject(unread(`no answer within ${readMsMax / second} s`))
    stop.abort()
  })
  return Promise.race([run(), late.promise]).finally(() => timer.cancel())
}

/** For a server that would create its store or cluster. Throws if its data may be in the target. */
export async function assertNoBackups(options: RepositoryOptions): Promise<void> {
  const { config } = options
  if (config.get(key) === '' || !(await readTarget(options, holdsBackups))) return
  const evidence = `${backupTargetOf(config)} holds backups of one`
  const remedy = "mount the data's volume, restore a backup, set another backup.target"
  throw cliErrors.store_elsewhere({ path: config.get(dataKey), evidence, remedy })
}

/** A node must not create a cluster in place of another, or beside its backups. A standby may share its primary's target. */
export async function checkNewCluster(
  options: RepositoryOptions & { readonly isNew?: boolean | undefined },
  hasData: boolean,
): Promise<void> {
  const { config, isNew } = options
  if (isNew) return
  const setting = hasData ? undefined : keyAgainstCreation(config)
  if (setting !== undefined) throw cliErrors.store_required({ path: config.get(dataKey), setting })
  if (config.get(key) === '' || config.get('region.primary') !== '') return
  if (!hasData) return assertNoBackups(options)
  if (await readTarget(options, holdsBackups).catch(() => false))
    throw cliErrors.target_taken({ target: backupTargetOf(config) })
}

/** For a directory that holds data. A start tests the owner itself, once its stores are open. */
export async function compareWithTarget(config: Configuration, situation: Situation, found: Findings): Promise<void> {
  const recorded = serverRecord(config)?.backupTarget
  if (config.get(key) === '') {
    if (recorded && config.effective(key).origin.kind === 'default')
      found.warnings.push({ kind: 'backups-failing', key, text: cliErrors.backups_off({ target: recorded }).message })
    return
  }
  const isAlone = config.get('cluster.coordinator') === ''
  const compare = async (repository: Repository): Promise<void> => {
    const directory = isAlone ? await readDirectory(config) : undefined
    const owner = directory
      ? (directory.sharded?.nodeId ?? storeIdIn(realDisk(), directory.path))
      : recordedNode(config)?.cluster?.id
    if (owner !== undefined && situation.asker !== 'start') await repository.ownership.check(owner)
    if (recorded !== backupTargetOf(config)) return
    // A running server raises its mark before the target has the backup.
    if ((await holdsBackups(repository)) && (situation.isRunning || !(await lacksMarked(repository, directory)))) return
    const text = `${recorded} held backups of this store, and lacked the newest at the start; if its volume is not mounted, mount it and restart`
    found.warnings.push({ kind: 'backups-lost', key, text })
  }
  try {
    await readTarget({ ...situation, config }, compare)
  } catch (error) {
    if (!hasCode(error, 'cli.target_unread')) throw error
    const { cause } = error as Error
    const isRefused = hasCode(cause, 'backup.not_owner') || (await import('@orbitkv/backup')).isWrongKey(cause)
    if (!isRefused) found.unchecked.push(`the backup target: ${(error as OrbitError).details.reason}`)
    else if (isAlone && harmOf(cause) === 'stale data')
      found.refusals.push({ key, error: cause as Error, cause: 'settings' })
    else if (situation.asker !== 'start')
      found.warnings.push({
        kind: 'backups-failing',
        key,
        text: `the server would make no backups: ${messageOf(cause)}`,
      })
  }
}

async function holdsBackups({ top }: Repository): Promise<boolean> {
  for await (const name of top.objects.list('', { shallow: true })) if (backupName.test(name)) return true
  return false
}

/** Whether the target's newest backup of some store is older than one that the store has marked as made there. */
async function lacksMarked(repository: Repository, directory: DataDirectory | undefined): Promise<boolean> {
  const { newestReadable, readMark } = await import('@orbitkv/backup')
  const lacks = async (location: DataDirectory['stores'][number]): Promise<boolean> => {
    const [path, vault] = [pathOf(directory!.path, location), repository.at(location.directory)]
    const { revision = 0, where = vault.where } = readMark(realDisk(), path) ?? {}
    if (revision === 0 || where !== vault.where) return false
    return ((await newestReadable(vault, storeIdIn(realDisk(), path)))?.end.revision ?? 0) < revision
  }
  return (await Promise.all(directory?.stores.map(lacks) ?? [])).includes(true)
}
