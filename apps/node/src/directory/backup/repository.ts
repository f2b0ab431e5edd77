/** Opens the backup target that the command line or the configuration names, with its encryption key. */

import {
  type BackupConfig,
  BackupRepository,
  type BackupRepositoryOptions,
  backupConfig,
  parseKey,
} from '@orbitkv/backup'
import { FolderObjects, type ObjectStore, openObjects, s3Config } from '@orbitkv/objects'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { backupSettings, s3Settings } from '../../config/keys.ts'
import type { Configuration, Env } from '../../config/load.ts'
import { readOperatorFile, whyUnreadable } from '../../config/operator-file.ts'
import { cliErrors } from '../../errors.ts'

export interface RepositoryOptions {
  readonly config: Configuration
  readonly env: Env
  readonly clock: Clock
}

/** A backup target: its top level, and a directory for each shard. */
export class Repository {
  readonly top: BackupRepository
  readonly #target: string
  readonly #parts: Omit<BackupRepositoryOptions, 'objects'>

  private constructor(target: string, objects: ObjectStore, parts: Omit<BackupRepositoryOptions, 'objects'>) {
    this.#target = target
    this.#parts = parts
    this.top = new BackupRepository({ ...parts, objects })
  }

  /** Opens the configured backup target. If none is set, the error suggests the command-line flag named by `flag`. */
  static async open(
    { config, env, clock }: RepositoryOptions,
    flag: string,
    { isPatient = false } = {},
  ): Promise<Repository> {
    const target = config.get('backup.target')
    if (target === '') throw cliErrors.no_backup_target({ flag })
    const s3 = s3Config.parse(s3Settings(config.get))
    const key = readKey(config, env)
    const parts = { clock, randomUint32: realRandomUint32, isPatient, ...(key === undefined ? {} : { key }) }
    return new Repository(target, await openObjects(target, { disk: realDisk(), ...parts, s3 }), parts)
  }

  get where(): string {
    return this.top.where
  }

  at(directory: string): BackupRepository {
    if (directory === '') return this.top
    // Each local directory has its own lock, so that shards do not block each other.
    const objects =
      this.top.objects instanceof FolderObjects
        ? new FolderObjects(`${this.#target}/${directory}`, { disk: realDisk(), ...this.#parts })
        : underPrefix(this.top.objects, directory)
    return new BackupRepository({ ...this.#parts, objects })
  }

  close(): void {
    this.top.objects.close()
  }
}

export function scheduleConfig(config: Configuration): BackupConfig {
  return backupConfig.parse(backupSettings(config.get))
}

function underPrefix(objects: ObjectStore, directory: string): ObjectStore {
  const prefix = `${directory}/`
  return {
    where: `${prefix} of ${objects.where}`,
    put: (key, ...rest) => objects.put(prefix + key, ...rest),
    get: (key, ...rest) => objects.get(prefix + key, ...rest),
    getRange: (key, ...rest) => objects.getRange(prefix + key, ...rest),
    head: (key, ...rest) => objects.head(prefix + key, ...rest),
    delete: (key, ...rest) => objects.delete(prefix + key, ...rest),
    sweep: (key, ...rest) => objects.sweep(prefix + key, ...rest),
    async *list(start, ...rest) {
      for await (const key of objects.list(prefix + start, ...rest)) yield key.slice(prefix.length)
    },
    close: () => {},
  }
}

/** Reads the key from a file or the environment, never from the command line, which other users can see. */
function readKey(config: Configuration, env: Env): Uint8Array | undefined {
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
