/** Opens the target of a client command: the server at --url, or else the configured data directory. */

import { formatBytes, hasCode, type OrbitError, warnOnce } from '@orbitkv/base'
import { lockPath } from '@orbitkv/log/layout'
import { type DiskLock, realDisk } from '@orbitkv/runtime'
import type { ShardedTarget } from '@orbitkv/transfer'
import { FolderTarget, queriedDatabases, ServerTarget, type Target } from '@orbitkv/transfer/targets'
import type { OpenOptions, openConfig, Store } from 'orbitkv'
import type { Client } from 'orbitkv/client'
import { isInImage } from '../config/image.ts'
import { isClusterNode, nodeDirectoryError } from '../directory/cluster.ts'
import { folderOptions } from '../directory/folder-options.ts'
import { storeRecord, validOptions, valueBytesMaxOf } from '../directory/recorded.ts'
import type { DataDirectory, StoreLocation } from '../directory/stores.ts'
import { cliErrors } from '../errors.ts'
import type { Arguments } from './args/parse.ts'
import type { Context } from './context.ts'
import { credentialsOf } from './credentials.ts'
import { urlOf } from './flags.ts'
import { ownNodeUrl, ownUrlAfter } from './own-server.ts'
import { connectToOwner } from './owner.ts'

export { urlOf }

/**
 * How a command uses a store. `read` works while another process has it open. `change` needs exclusive access, and
 * `create` also creates a missing store.
 */
export type Purpose = 'read' | 'change' | 'create'

/** Opens the target named on the command line, runs `use`, and always closes the target. */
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

/** The URL of the target server; undefined if the target is a directory. */
export function serverOf({ args }: Pick<Context, 'args'>): string | undefined {
  if (args.typed('data') && args.typed('url')) throw cliErrors.flags_conflict({ first: '--data', second: '--url' })
  // An explicit --data overrides ORBIT_URL. A wrong ORBIT_URL must fail, and not select the directory.
  return args.typed('data') ? undefined : (urlOf(args, 'redis') ?? args.text('url'))
}

/**
 * The server of a command that prefers a data directory. A script may set ORBIT_URL for its other commands, so the
 * variable counts only if no directory is configured and the default one does not exist.
 */
export function serverUnlessLocal({ args, config }: Context, scheme: 'redis' | 'http'): string | undefined {
  if (args.typed('url')) return serverOf({ args })
  const key = 'persistence.mmap.data_dir'
  const isLocal = config.effective(key).origin.kind !== 'default' || realDisk().exists(config.get(key))
  return isLocal ? undefined : urlOf(args, scheme)
}

async function openTarget(context: Context, purpose: Purpose): Promise<Target> {
  const url = serverOf(context) ?? ownNodeUrl(context, 'redis')
  if (url !== undefined) return openServer(context, url)
  return openStores(context, purpose)
    .catch((error) => openOwner(context, error))
    .catch((error) => openServer(context, ownUrlAfter(context, error, 'redis')))
}

/** Opens what a command on typed keyspaces names: the directory, or else a client of its server or of the process that shares it. */
export async function openEither<Opened>(
  context: Context,
  directory: () => Promise<Opened>,
  through: (client: Client) => Opened,
): Promise<Opened> {
  const connect = async (url: string): Promise<Opened> => {
    if (!url.startsWith('http')) throw cliErrors.keyspace_over_redis()
    return through(await (await import('./connect-api.ts')).connectApi(context, {}, url))
  }
  const url = serverOf(context)
  const server = url === undefined ? ownNodeUrl(context, 'http') : (urlOf(context.args, 'http') ?? url)
  if (server !== undefined) return connect(server)
  return directory()
    .catch(async (error) => through(await connectToOwner(context, error)))
    .catch((error) => connect(ownUrlAfter(context, error, 'http')))
}

/** Says so if `?db=` names another database than 0, whose keys a command is about to read or write. */
export function noteIgnoredDatabase({ notes }: Context, url: string): void {
  const [database] = queriedDatabases(url)
  if (database !== undefined) notes.line(`this command ignores ?db=${database}, and uses database 0`)
}

function openServer(context: Context, url: string): Promise<Target> {
  // The statistics of a server cover all its databases.
  if (context.args.command.name !== 'stats') noteIgnoredDatabase(context, url)
  return ServerTarget.connect(url, context.clock, credentialsOf(context, url))
}

async function openOwner(context: Context, refusal: unknown): Promise<Target> {
  const client = await connectToOwner(context, refusal)
  const { ClientTarget } = await import('./client-target.ts')
  return new ClientTarget(client, context.config.get('persistence.mmap.data_dir'), context.clock, undefined, true)
}

export async function openStores(context: Context, purpose: Purpose): Promise<FolderTarget | ShardedTarget> {
  const { checkOutdatedStore } = await import('./outdated-store.ts')
  checkOutdatedStore(context)
  const { config } = context
  const valueBytesMax = valueBytesMaxOf(config)
  const { path, stores, sharded } = await (await import('../directory/stores.ts')).readDirectory(config)
  if (sharded === undefined) return new FolderTarget(await openFolder(context, purpose), valueBytesMax)
  const { ShardedTarget } = await import('@orbitkv/transfer')
  const { preparedKeyspace } = await import('@orbitkv/transactions')
  const open = async (shard: number): Promise<FolderTarget> => {
    const location = stores.find((store) => store.shard === shard)
    const store = await openFolder(context, purpose, location)
    // A prepared transaction is a cross-shard commit that only a running server can finish. Without one, its writes
    // could be partly visible, or could later overwrite this command's writes.
    if (store.owner.count(preparedKeyspace) > 0 && (purpose !== 'read' || !isLocked(path))) {
      await store.close()
      throw cliErrors.open_transactions({ path })
    }
    return new FolderTarget(store, valueBytesMax)
  }
  if (isInImage(context.env)) {
    // Shards open on first use, when a refusal comes too late to turn to the container's server.
    const { withStoredBackend } = await import('../server/data-directory.ts')
    const needsLock = purpose !== 'read' || withStoredBackend(config, realDisk()).get('persistence.backend') !== 'mmap'
    if (needsLock && isLocked(path)) await (await open(sharded.slots.shards[0])).close()
  }
  return new ShardedTarget({ path, slots: sharded.slots, valueBytesMax, open })
}

/**
 * Runs `use` on each store of a directory in turn. Unless `purpose` is `read`, a sharded directory stays locked
 * throughout.
 */
export async function eachStore<Result>(
  context: Pick<Context, 'args' | 'config'>,
  { path, stores, sharded }: DataDirectory,
  purpose: Purpose,
  use: (store: Store, location: StoreLocation) => Promise<Result>,
): Promise<Result[]> {
  const lock = sharded !== undefined && purpose !== 'read' ? lockDirectory(context, path) : undefined
  const results: Result[] = []
  try {
    for (const location of stores) {
      const store = await openFolder(context, purpose, location)
      results.push(await use(store, location).finally(() => store.close()))
    }
    return results
  } finally {
    lock?.release()
  }
}

function isLocked(path: string): boolean {
  try {
    realDisk().lock(lockPath(path)).release()
    return false
  } catch (error) {
    return hasCode(error, 'disk.locked')
  }
}

export function lockDirectory({ args }: Pick<Context, 'args'>, path: string): DiskLock {
  try {
    return realDisk().lock(lockPath(path))
  } catch (error) {
    throw hasCode(error, 'disk.locked') ? folderInUse(path, args, error) : error
  }
}

/** Opens the configured data directory, or one store inside it, in this process. */
export async function openFolder(
  context: Pick<Context, 'args' | 'config'>,
  purpose: Purpose,
  location: Pick<StoreLocation, 'directory'> = { directory: '' },
): Promise<Store> {
  const { backend, ...others } = await folderOptions(context.config, location)
  // A backup restores to the backend that it was made on.
  const options = backend === undefined || context.args.command.name === 'restore' ? others : { ...others, backend }
  if (purpose === 'create') (await import('../directory/creation.ts')).checkCreation(context.config)
  // Imported lazily: a command that talks to a server starts in half the time without the storage engines.
  const { open, openConfig } = await import('orbitkv')
  const { dataBytesOf } = await import('@orbitkv/store')
  const mode = { createIfMissing: purpose === 'create', readOnly: purpose === 'read' }
  const isGuessed = purpose !== 'read' && (context.args.command.name === 'backup' || !storeRecord(context.config))
  const history = isGuessed ? keptHistory(context, openConfig) : {}
  // The limits on pins are meant for a server's clients, and must not end a long export.
  const pins = { pinMsMax: 0, pinBytesMax: 0 }
  try {
    const store = await open(storePath(context.config, location), { ...options, ...mode, ...history, ...pins })
    if (isGuessed && history.historyMs === undefined) reportDroppedHistory(context.config, store)
    if (purpose !== 'read') beforeClose(store, () => reportQuota(context.config, dataBytesOf(store.stats())))
    return store
  } catch (error) {
    throw purpose === 'create' && hasCode(error, 'disk.not_found') ? error : folderError(context, location, error)
  }
}

/**
 * For a store that records no settings, as those of releases before 0.8.0 do: lifts the default limits on history, since
 * the store's program may retain more. A backup lifts every limit of any store.
 * Commands that add history keep the limit on age, which bounds the store, and bulk loads also that on versions.
 */
function keptHistory({ args, config }: Pick<Context, 'args' | 'config'>, { settings }: typeof openConfig): OpenOptions {
  const { name } = args.command
  const isLifted = (key: 'store.history_ms' | 'store.history_versions_max'): boolean =>
    name === 'backup' || config.effective(key).origin.kind === 'default'
  const isBulk = name === 'import' || name === 'orders'
  const addsHistory = !['backup', 'restore', 'compact'].includes(name)
  return {
    ...(isLifted('store.history_ms') && !addsHistory && { historyMs: settings.historyMs.max! }),
    ...(isLifted('store.history_versions_max') && !isBulk && { historyVersionsMax: settings.historyVersionsMax.max! }),
  }
}

/** Without a record, the program's retention is unknown, so closing warns if the default has dropped earlier history. */
function reportDroppedHistory(config: Context['config'], store: Store): void {
  if (store.publishedRevision === 0 || config.effective('store.history_ms').origin.kind !== 'default') return
  const { oldestRevision } = store.stats()
  beforeClose(store, () => {
    if (store.stats().oldestRevision === oldestRevision) return
    const problem = `this command dropped old history of ${config.get('persistence.mmap.data_dir')}`
    warnOnce('ORBIT_HISTORY_DROPPED', `${problem}; set store.history_ms to how long it should be kept (default: 1h)`)
  })
}

/** A command may exceed the recorded quota, but the store's program or server may not. */
function reportQuota(config: Context['config'], storedBytes: number): void {
  const { storedBytesMax = 0 } = validOptions(storeRecord(config))
  if (storedBytesMax === 0 || storedBytes <= storedBytesMax) return
  const problem = `${config.get('persistence.mmap.data_dir')} exceeds its recorded quota of ${formatBytes(storedBytesMax)}`
  const remedy =
    'raise storedBytesMax (persistence.mmap.file_size_gb), or delete keys and run orbit compact --drop-history'
  warnOnce('ORBIT_QUOTA_EXCEEDED', `${problem}, so its program or server may refuse puts; ${remedy}`)
}

function beforeClose(store: Store, report: () => void): void {
  const { close } = store
  store.close = async () => {
    store.close = close
    try {
      report()
    } finally {
      await store.close()
    }
  }
}

/** Converts an error from opening a store to a command-line error. */
export function folderError(
  { args, config }: Pick<Context, 'args' | 'config'>,
  location: Pick<StoreLocation, 'directory'>,
  error: unknown,
): unknown {
  const path = storePath(config, location)
  if (hasCode(error, 'disk.not_found')) return cliErrors.no_store({ path }, error)
  if (hasCode(error, 'engine.not_a_store') && isClusterNode(path)) {
    return nodeDirectoryError((error as OrbitError).details, error)
  }
  return hasCode(error, 'disk.locked') ? folderInUse(config.get('persistence.mmap.data_dir'), args, error) : error
}

function storePath(config: Context['config'], { directory }: Pick<StoreLocation, 'directory'>): string {
  const root = config.get('persistence.mmap.data_dir')
  return directory === '' ? root : `${root}/${directory}`
}

/**
 * Builds the error for a directory that another process has locked. It suggests --url only if the command supports it.
 */
export function folderInUse(path: string, args: Arguments, cause: unknown): Error {
  const { command } = args
  const scheme = command.name === 'keyspaces' || args.typed('keyspace') ? 'http' : 'redis'
  const hasUrl = command.flags.some(({ name }) => name === 'url')
  const wayOut = hasUrl
    ? `connect to its server with --url ${scheme}://HOST:PORT, or stop it first`
    : 'stop that process first'
  const isUnverified = (cause as OrbitError | undefined)?.details?.unverified === true
  const unlock = isUnverified ? `; if it has already stopped, run: orbit unlock --data ${path}` : ''
  const mayShare = hasUrl || command.name === 'compact'
  const share = mayShare ? '; most commands also work beside a program that opens it with share: true' : ''
  return cliErrors.folder_in_use({ path, wayOut: wayOut + (unlock || share) }, cause)
}
