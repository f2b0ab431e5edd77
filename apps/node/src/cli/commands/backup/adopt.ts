/** `orbit backup adopt`: makes a store, a sharded directory or a cluster the owner of a backup target. */

import { assertNotBehind, assertOwnerStopped, revisionStepAt, seenIn } from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { placeOf, realDisk } from '@orbitkv/runtime'
import type { Store } from 'orbitkv'
import { type Repository, storeIdOf } from '../../../directory/backup/repository.ts'
import { isClusterNode } from '../../../directory/cluster.ts'
import { type DataDirectory, readDirectory } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { eachStore } from '../../open-target.ts'

export async function adopt(context: Context, repository: Repository): Promise<number> {
  const { args, config, output, json } = context
  const named = args.text('store')
  if (named !== undefined && args.typed('data')) throw cliErrors.flags_conflict({ first: '--store', second: '--data' })
  if (named !== undefined && !/^[0-9a-f]{32}$/.test(named)) throw cliErrors.bad_store_id({ given: named })
  if (named === undefined && isClusterNode(config.get('persistence.mmap.data_dir')))
    throw cliErrors.missing_argument({ argument: '--store ID, with the id of the cluster,', command: 'backup' })
  const directory = named === undefined ? await readDirectory(config) : undefined
  const stores = directory && (await compareStores(context, repository, directory))
  const id = named ?? directory!.sharded?.nodeId ?? stores![0].storeId
  await assertMayTakeOver(context, repository, directory && placeOf(directory.path))
  const { owner, predecessors } = await repository.ownership.transfer(id)
  const revisions = stores?.some(({ isBehind }) => isBehind) ? await leaveHistory(context, repository, directory!) : []
  const former = predecessors.map((store) => ({ store }))
  if (json) await output.json({ target: repository.where, owner, predecessors: former, revisionNext: revisions[0] })
  else {
    await output.lines([
      `${output.styles.good('adopted')}: ${repository.where} belongs to store ${owner}`,
      ...predecessors.map((one) => `the backups of store ${one} are deleted as they expire`),
      ...revisions
        .slice(0, 1)
        .map((one) => `the directory is an old copy, and continues from revision ${thousands(one)}`),
    ])
  }
  return exitCodes.ok.code
}

/** `place` is that of the directory which takes over, if its own server may have been the owner. */
export async function assertMayTakeOver({ args, clock }: Context, { top }: Repository, place?: string): Promise<void> {
  if (!args.on('force')) await assertOwnerStopped(top, clock, place)
}

/** For `orbit restore --take-over`, once the restore is complete. `source` is the set that it was restored from. */
export async function takeOver(context: Context, repository: Repository, owner: string, source: string): Promise<void> {
  try {
    await assertMayTakeOver(context, repository)
    await repository.ownership.transfer(owner, source)
  } catch (error) {
    if (error instanceof OrbitError)
      error.message += `; the restore is complete, so only run \`orbit backup adopt --to TARGET --store ${owner}\``
    throw error
  }
}

function compareStores(
  context: Context,
  repository: Repository,
  directory: DataDirectory,
): Promise<{ storeId: string; isBehind: boolean }[]> {
  return eachStore(context, directory, 'change', async (store, location) => {
    const hold = await store.holdFiles()
    try {
      await assertNotBehind(repository.at(location.directory), realDisk(), hold)
      return { storeId: hold.storeId, isBehind: false }
    } catch (error) {
      if (!hasCode(error, 'backup.behind')) throw error
      return { storeId: hold.storeId, isBehind: true }
    } finally {
      await hold.release()
    }
  })
}

/** Every shard starts a new history, as in a restore. Resolves to their first revisions. */
function leaveHistory(context: Context, repository: Repository, directory: DataDirectory): Promise<number[]> {
  return eachStore(context, directory, 'change', async (store: Store, location) => {
    const seen = seenIn([await repository.at(location.directory).history(await storeIdOf(store))])
    const revision = Math.max(seen.revisionSeen, store.owner.revision) + revisionStepAt(context.clock.now(), seen)
    store.owner.startHistory(revision)
    return revision
  })
}
