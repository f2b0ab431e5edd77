/** Opens what a client command works on: the server of --url, else the folder of --data and the configuration. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import type { Backend, Durability, OpenOptions, Store } from 'orbitkv'
import type { Arguments } from '../args/parse.ts'
import { storeSettings } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import type { Context } from '../context.ts'
import { cliErrors } from '../errors.ts'
import { credentialsOf } from './credentials.ts'
import { FolderTarget } from './folder.ts'
import { ServerTarget } from './server.ts'
import type { Target } from './target.ts'

/**
 * What a command does with a store: only reads it, which it can while a server or another process has it open; changes it; or changes
 * it and makes it where there is none.
 */
export type Purpose = 'read' | 'change' | 'create'

/** Runs `use` with the target of the command line, and closes it whatever happens. */
export async function withTarget<Result>(
  context: Context,
  purpose: Purpose,
  use: (target: Target) => Promise<Result>,
): Promise<Result> {
  const target = await openTarget(context, purpose)
  try {
    return await use(target)
  } finally {
    await target.close()
  }
}

/** The address of the server that is meant; undefined where it is a folder. */
export function serverOf({ args }: Pick<Context, 'args'>): string | undefined {
  if (args.typed('data') && args.typed('url')) throw cliErrors.flags_conflict({ first: '--data', second: '--url' })
  // A --data that is typed wins over an ORBIT_URL that merely is there.
  return args.typed('data') ? undefined : args.text('url')
}

async function openTarget(context: Context, purpose: Purpose): Promise<Target> {
  const { config, clock, env } = context
  const url = serverOf(context)
  if (url !== undefined) return ServerTarget.connect(url, clock, credentialsOf(env))
  return new FolderTarget(await openFolder(context, purpose), config.number('store.value_bytes_max'))
}

/** Opens the folder of the configuration in this process. */
export async function openFolder({ args, config }: Pick<Context, 'args' | 'config'>, purpose: Purpose): Promise<Store> {
  if (config.text('persistence.backend') === 'memory') throw cliErrors.memory_backend()
  const path = config.text('persistence.mmap.data_dir')
  // Only here: a command for a server starts in half the time without a storage engine.
  const { open } = await import('orbitkv')
  const { backend, ...options } = storeOptions(config)
  // Unless a backend was asked for, an existing store opens with its own.
  const isChosen = config.effective('persistence.backend').origin.kind !== 'default'
  try {
    return await open(path, {
      ...options,
      ...(isChosen && { backend }),
      createIfMissing: purpose === 'create',
      readOnly: purpose === 'read',
    })
  } catch (error) {
    if (purpose !== 'create' && hasCode(error, 'disk.not_found')) throw cliErrors.no_store({ path }, error)
    if (hasCode(error, 'disk.locked')) throw folderInUse(path, args, error)
    throw error
  }
}

/** Only some commands can do their work through the server that has the folder. */
export function folderInUse(path: string, { command }: Arguments, cause: unknown): Error {
  const hasUrl = command.flags.some(({ name }) => name === 'url')
  const wayOut = hasUrl ? 'talk to its server with --url redis://HOST:PORT, or stop it first' : 'stop that one first'
  const isUnverified = (cause as OrbitError | undefined)?.details?.unverified === true
  const unlock = isUnverified ? `; if it has already stopped, run: orbit unlock --data ${path}` : ''
  return cliErrors.folder_in_use({ path, wayOut: wayOut + unlock }, cause)
}

/** What the configuration says to `open`. */
export function storeOptions(config: Configuration): OpenOptions & { backend: Backend } {
  const backend = config.text('persistence.backend') as Backend
  return {
    ...storeSettings((path) => config.get(path)),
    backend,
    ...(backend === 'rocksdb' && { createIfMissing: config.get('persistence.rocksdb.create_if_missing') === true }),
    durability: config.text('persistence.mmap.sync_mode') as Durability,
  }
}
