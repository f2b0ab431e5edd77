/** Opens the stores of a server outside a cluster read-only, so that a check knows what a start would find in them. */

import type { UsersVersion } from '@orbitkv/access'
import { backupErrors, historyOf, type Manifest, newestReadable, readMark } from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { rewriteIdOf, storeIdIn } from '@orbitkv/log'
import { realDisk } from '@orbitkv/runtime'
import { historiesOf } from '@orbitkv/shard'
import { open, type Store } from 'orbitkv'
import type { Configuration } from '../../config/load.ts'
import { folderOptions } from '../../directory/folder-options.ts'
import { pathOf, readDirectory } from '../../directory/stores.ts'
import { noRecord, recordIn } from '../users/record.ts'
import { readTarget } from './target.ts'
import type { Findings, Situation } from './verdict.ts'

/** Resolves to the stored users, or to undefined if they cannot be read. */
export async function readStores(
  config: Configuration,
  situation: Situation,
  found: Findings,
): Promise<UsersVersion | undefined> {
  // The other findings say why a target cannot be compared.
  const comparesTarget = config.get('backup.target') !== '' && found.unchecked.length === 0
  let users: UsersVersion | undefined
  try {
    const { path, stores } = await readDirectory(config)
    for (const location of comparesTarget ? stores : stores.slice(0, 1)) {
      const directory = pathOf(path, location)
      // A server that is running may add a backup, so the store is read second.
      const backup = comparesTarget
        ? await readTarget({ ...situation, config }, async (target) => {
            const vault = target.at(location.directory)
            return { where: vault.where, newest: await newestReadable(vault, storeIdIn(realDisk(), directory)) }
          })
        : undefined
      const options = { ...(await folderOptions(config, location)), readOnly: true, createIfMissing: false }
      const store = await open(directory, options)
      try {
        users ??= recordIn(store) ?? noRecord
        if (backup?.newest !== undefined) compareWithBackup(store, directory, backup.where, backup.newest, found)
      } finally {
        await store.close()
      }
    }
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    const reason = hasCode(error, 'cli.target_unread') ? error.details.reason : error.message
    found.unchecked.push(`the stored users, or whether the store is an old copy: ${reason}`)
  }
  return users
}

/** A start compares the log's files, which only a writer can hold. The revision and the store's mark decide nearly as much. */
function compareWithBackup(store: Store, directory: string, where: string, newest: Manifest, found: Findings): void {
  const {
    sequence,
    finishedAt,
    rewriteId,
    end: { revision },
  } = newest
  if (historyOf(historiesOf(store)) > revision) return
  const mark = readMark(realDisk(), directory)
  if (store.publishedRevision < revision && rewriteIdOf(realDisk(), directory) === rewriteId) {
    const error = backupErrors.behind({ where, sequence, time: new Date(finishedAt).toISOString(), revision })
    found.refusals.push({ key: 'backup.target', error, cause: 'settings' })
  } else if ((mark?.revision ?? 0) < revision || (mark?.where ?? where) !== where)
    found.unchecked.push(`whether ${directory} has the writes of backup ${sequence}, which another copy may have made`)
}
