/** Opens a store: validates the options, and selects the engine and disk. */

import { resolve } from 'node:path'
import { hasCode, messageOf } from '@orbitkv/base'
import { isRecording, type OpenTable, recordedOptions, tierCatalogName, updateSettingsRecord } from '@orbitkv/engine'
import { indexBudgetBytes } from '@orbitkv/engine-log'
import type { SharingOptions } from '@orbitkv/http/shared-store'
import { logDirectoryOf } from '@orbitkv/log/layout'
import {
  type Clock,
  type Disk,
  isRealDisk,
  MemoryDisk,
  MemoryShare,
  OwnedDirectory,
  type RandomUint32,
  realClock,
  realDisk,
  realRandomUint32,
  resolvePath,
} from '@orbitkv/runtime'
import { storeConfig, storeErrors } from '@orbitkv/store'
import { EmbeddedStore } from './backup.ts'
import { type OpenValues, openConfig } from './config.ts'
import { finishConversion } from './convert.ts'
import { backendIn, checkBackend, openEngine, openErrors, pick } from './engines.ts'
import { separateFromCopies } from './linked-copy.ts'
import { fitDefaults, fitToShare } from './memory-budget.ts'
import type { Store } from './store.ts'
import { resolveTiers, type TierOptions, withTiering } from './tiering.ts'

const lockPollMs = 25
/**
 * A path whose first segment is an address, has a colon that is not a drive's, is a tilde that no shell has expanded, or
 * is the text of a missing variable.
 */
const noDirectory = /^(?![a-z]:(?!\d))[^/\\]*:|^(localhost|\d+(\.\d+){3}|~|undefined|null)([/\\,]|$)/i

export interface OpenOptions extends Partial<OpenValues> {
  /** Has no effect, because every store is strict. */
  readonly strict?: true
  /** If false, opening fails unless the store exists. Default: true. */
  readonly createIfMissing?: boolean
  /**
   * Opens a read-only view that follows the store's writer, which may be another process or thread (docs/store.md#readers). Writes
   * fail with `engine.read_only`. Default: false.
   */
  readonly readOnly?: boolean
  /**
   * Serves the store on a socket in its directory, so that other processes of the same user can `connect` to the directory,
   * and `orbit` commands work beside the program (docs/opening.md#sharing-a-directory). Default: false.
   */
  readonly share?: boolean
  /** How many milliseconds to wait while another process has the store open, before `disk.locked`. Default: 0. */
  readonly waitForLock?: number
  /**
   * Opens the store as a cluster replica, which starts as a follower. Once a directory has been opened this way,
   * opening it without this option gives a read-only store.
   */
  readonly replica?: boolean
  /**
   * Whether syncs run on the event loop while they take less than 2 ms, which is faster for a single writer. Default: true.
   * Turn it off in a program that must answer other requests meanwhile.
   */
  readonly syncOnLoop?: boolean
  /**
   * Whether writes below durability `always` also wait for data on disk off the event loop. Such a write is then visible
   * only once it resolves, instead of one microtask after its call. Default: false.
   */
  readonly deferUnsyncedWrites?: boolean
  /**
   * The number of stores that are expected to share `memoryBytesMax`, or else the container's memory. With
   * `memoryBytesMax`, each gets a smaller share if more are opened. Default: 1.
   */
  readonly memoryShares?: number
  /** Warm and cold tiers (docs/operating/tiering.md). */
  readonly tiering?: TierOptions | undefined
  /** Called while the log is replayed, with the bytes done and the total. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
  /** The disk, clock and random source to use instead of the real ones. */
  readonly disk?: Disk
  readonly clock?: Clock
  readonly randomUint32?: RandomUint32
  /**
   * Replaces the on-disk key table of the `lsm_tree`, `rocksdb` or `btree` backend. The built-in one may not work on a
   * custom `disk`.
   */
  readonly table?: OpenTable
}

/**
 * Opens the store in a directory, creating it if necessary. Without `backend`, an existing store keeps its own. `:memory:`
 * selects the backend `memory`. The path is resolved once, so the store stays where it is if the working directory changes.
 *
 * Fails with `engine.wrong_backend`, `engine.package_missing`, `disk.not_a_directory`, `disk.read_only`, `disk.full`,
 * `disk.locked`, `engine.newer_format`, `engine.not_a_store` or `config.invalid`. A damaged store opens read-only:
 * `stats().details.readOnly` gives the reason, and writes fail with `engine.read_only`.
 *
 * @example
 * import { open } from 'orbitkv'
 *
 * const store = await open('./data', { backend: 'lsm_tree' })
 * await store.put('greeting', 'hello')
 * await store.close()
 */
export async function open(path: string, options: OpenOptions = {}): Promise<Store> {
  const workingDirectory = options?.share ? process.cwd() : ''
  const store = await openUnshared(path, options)
  if (options.share) await share(store, resolve(workingDirectory, path), options)
  return store
}

/** Checks the option `share`, but leaves it to the caller, who may add routes. */
export async function openUnshared(path: string, options: OpenOptions): Promise<EmbeddedStore> {
  if (typeof options !== 'object' || options === null) {
    throw storeErrors.bad_argument({ name: 'options', expected: 'an object', found: String(options) })
  }
  if (path === ':memory:') options = { ...options, backend: options.backend ?? 'memory' }
  const { share = false, waitForLock = 0, clock = realClock } = options
  if (typeof share !== 'boolean')
    throw storeErrors.bad_argument({ name: 'share', expected: 'true or false', found: String(share) })
  if (typeof waitForLock !== 'number' || !(waitForLock >= 0)) {
    throw storeErrors.bad_argument({
      name: 'waitForLock',
      expected: 'a number of milliseconds',
      found: String(waitForLock),
    })
  }
  if (share && (options.readOnly || options.replica || options.disk || options.backend === 'memory')) {
    throw openErrors.cannot_share({ path, reason: 'only the writer of a directory on the real disk can' })
  }
  for (const deadlineMs = clock.monotonic() + waitForLock; ; ) {
    try {
      return await openNow(path, options)
    } catch (error) {
      // The reader of a table backend reports the lock as the cause of `engine.not_supported`.
      const reason = hasCode(error, 'engine.not_supported') ? (error as Error).cause : error
      if (!hasCode(reason, 'disk.locked') || clock.monotonic() >= deadlineMs) throw error
    }
    await clock.sleep(lockPollMs)
  }
}

async function openNow(path: string, options: OpenOptions): Promise<EmbeddedStore> {
  const {
    createIfMissing,
    share: _share,
    waitForLock: _,
    strict = true,
    readOnly = false,
    replica = false,
    syncOnLoop = true,
    deferUnsyncedWrites = false,
    memoryShares = 1,
    randomUint32 = realRandomUint32,
    progress,
    tiering: givenTiering,
    disk,
    table,
    clock = realClock,
    ...raw
  } = options
  if (raw.backend !== undefined) checkBackend(raw.backend)
  if (typeof path !== 'string' || path === '') {
    const found = path === '' ? 'an empty string' : String(path)
    throw storeErrors.bad_argument({ name: 'path', expected: 'a directory path', found })
  }
  if (raw.backend !== 'memory' && noDirectory.test(path)) {
    const expected = 'a directory (begin its name with ./, or give openDatabase the URL of a server with http://)'
    throw storeErrors.bad_argument({ name: 'path', expected, found: JSON.stringify(path) })
  }
  for (const [name, flag] of Object.entries({
    createIfMissing: createIfMissing ?? true,
    readOnly,
    replica,
    syncOnLoop,
    deferUnsyncedWrites,
  })) {
    if (typeof flag !== 'boolean')
      throw storeErrors.bad_argument({ name, expected: 'true or false', found: String(flag) })
  }
  if (strict !== true) {
    const expected = 'left out, because every store is strict'
    throw storeErrors.bad_argument({ name: 'strict', expected, found: String(strict) })
  }
  if (!Number.isInteger(memoryShares) || memoryShares < 1) {
    const expected = 'a positive integer'
    throw storeErrors.bad_argument({ name: 'memoryShares', expected, found: String(memoryShares) })
  }
  const base = disk ?? (raw.backend === 'memory' ? new MemoryDisk() : realDisk())
  const location = resolvePath(base, path)
  const tiering = resolveTiers(base, givenTiering)
  const parsed = openConfig.parse({ ...raw })
  const given = { ...parsed, reserveDirectory: resolvePath(base, parsed.reserveDirectory) }
  const directory = new OwnedDirectory(base, location)
  const own = directory.disk
  await finishConversion(own, location)
  if (!readOnly) await separateFromCopies(own, location)
  const memory = given.memoryBytesMax === 0 ? undefined : new MemoryShare(given.memoryBytesMax, memoryShares)
  const values =
    memory === undefined ? fitDefaults(given, raw, memoryShares) : fitToShare(given, memory.bytes, memoryShares)
  const engineOptions = {
    disk: own,
    clock,
    table,
    readOnly,
    replica,
    randomUint32,
    memory,
    indexBudgetBytes: raw.indexBytesMax === undefined ? indexBudgetBytes() : 0,
    memoryShares,
    ...(createIfMissing === undefined ? {} : { createIfMissing }),
    ...(progress === undefined ? {} : { progress }),
  }
  const engine = await openEngine(location, values, engineOptions)
    .catch((error: unknown) => {
      // Retry with the backend found on disk if none was requested, or if this is a replica, which has the backend of
      // the store that it was copied from.
      if (!hasCode(error, 'engine.wrong_backend') || (raw.backend !== undefined && !replica)) throw error
      return openEngine(location, { ...values, backend: backendIn(own, location) ?? values.backend }, engineOptions)
    })
    .catch(async (error: unknown) => {
      memory?.release()
      await directory.close()
      throw error
    })
  // Only the writer evicts.
  const cacheBytesMax = readOnly ? 0 : values.cacheBytesMax
  const config = storeConfig.parse({ ...pick(values, storeConfig.settings), cacheBytesMax })
  const { valueBytesMax } = values
  let store: EmbeddedStore
  try {
    if (!readOnly || engine.capabilities.follows) directory.guard(logDirectoryOf(location))
    const environment = { path: location, disk: own, clock, randomUint32, isReadOnly: readOnly }
    store = await withTiering(
      engine,
      tiering,
      environment,
      () =>
        new EmbeddedStore(engine, {
          path,
          clock,
          config,
          valueBytesMax,
          randomUint32,
          syncOnLoop,
          deferUnsyncedWrites,
          memory,
          directory,
          location,
          targetDisk: disk,
        }),
    )
    if (readOnly) {
      // A table's reader may write as it closes, which a guard on its own disk would turn into a failure.
      const watched = new OwnedDirectory(base, location)
      watched.guard(logDirectoryOf(location))
      store.reportReplacement(watched.disk)
    }
    if (isRecording(options) && !readOnly && !replica && isRealDisk(own) && store.health.status === 'ok') {
      const chosen = recordedOptions.filter((name) => raw[name] !== undefined)
      await updateSettingsRecord(own, location, {
        options: Object.fromEntries(chosen.map((name) => [name, given[name]])),
      })
    }
    const { guarded } = engine
    if (!readOnly && guarded !== undefined && store.health.status === 'ok') {
      const catalog = { path: `${location}/${tierCatalogName}`, isSmall: true }
      directory.guardFiles({ ...guarded, neededFiles: () => guarded.neededFiles().concat(tiering ? catalog : []) })
    }
  } catch (error) {
    // The store's internal records may be corrupt. Release the directory, so that it can be repaired.
    memory?.release()
    await engine.close().finally(() => directory.close())
    throw error
  }
  return store
}

/** Serves a store on the socket of its directory, whose path is absolute. If that fails, it closes `host`. */
export async function share(
  store: EmbeddedStore,
  path: string,
  { clock = realClock }: OpenOptions,
  host: Pick<SharingOptions, 'routes'> & Pick<Store, 'close'> = { routes: [], close: () => store.close() },
): Promise<void> {
  try {
    await (await import('./share.ts')).share(store, path, clock, host.routes)
  } catch (error) {
    await host.close()
    throw openErrors.cannot_share({ path, reason: messageOf(error) }, error)
  }
}
