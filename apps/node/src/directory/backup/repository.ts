/** Opens the backup target that the command line or the configuration names, with its encryption key. */

import { type BackupConfig, backupConfig, parseKey } from '@orbitkv/backup'
import type { FilesHold } from '@orbitkv/engine'
import { type ObjectStore, openObjects } from '@orbitkv/objects'
import { BackupTarget, type BackupTargetOptions } from '@orbitkv/restore'
import { type Clock, type Disk, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { backupSettings } from '../../config/keys.ts'
import type { Configuration, Env } from '../../config/load.ts'
import { readOperatorFile, whyUnreadable } from '../../config/operator-file.ts'
import { s3Options, storeOptions } from '../../config/store-options.ts'
import { cliErrors } from '../../errors.ts'

export interface RepositoryOptions {
  readonly config: Configuration
  readonly env: Env
  readonly clock: Clock
  readonly disk?: Disk
  /** A server has this, and its event loop must never wait for the target. */
  readonly workerCount?: number
}

export class Repository extends BackupTarget {
  /** Opens the configured backup target. If none is set, the error suggests the command-line flag named by `flag`. */
  static async open(
    { config, env, clock, disk = realDisk(), workerCount }: RepositoryOptions,
    flag: string,
    { isPatient = false, onWithheld, signal }: Pick<BackupTargetOptions, 'isPatient' | 'onWithheld' | 'signal'> = {},
  ): Promise<Repository> {
    const target = config.get('backup.target')
    if (target === '') throw cliErrors.no_backup_target({ flag })
    const s3 = target.includes('://') ? s3Options(config) : {}
    const key = readKey(config, env)
    const parts = { disk, clock, randomUint32: realRandomUint32, isPatient, onWithheld, signal, ...(key && { key }) }
    return new Repository(
      target,
      await openObjects(target, { ...parts, s3, isOffLoop: workerCount !== undefined }),
      parts,
    )
  }
}

/** Opens the configured cold tier, if there is one. It makes no request. */
export async function openColdTier(config: Configuration, clock: Clock): Promise<ObjectStore | undefined> {
  const { coldTarget = '', s3 = {} } = storeOptions(config).tiering ?? {}
  if (coldTarget === '') return undefined
  return openObjects(coldTarget, { disk: realDisk(), clock, randomUint32: realRandomUint32, s3 })
}

export function scheduleConfig(config: Configuration): BackupConfig {
  return backupConfig.parse(backupSettings(config.get))
}

/** Reads the key from a file or the environment, never from the command line, which other users can see. */
export function readKey(config: Configuration, env: Env): Uint8Array | undefined {
  const path = config.get('backup.key_file')
  const given = env.ORBIT_BACKUP_KEY ?? ''
  if (path === '') return given === '' ? undefined : parseKey(given)
  let text: string
  try {
    text = readOperatorFile(path).toString()
  } catch (error) {
    throw cliErrors.file_missing({ file: path, reason: whyUnreadable(error) }, error)
  }
  return parseKey(text)
}

export async function storeIdOf(store: { holdFiles(): Promise<FilesHold> }): Promise<string> {
  const hold = await store.holdFiles()
  await hold.release()
  return hold.storeId
}
