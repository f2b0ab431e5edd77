/**
 * Maps a backend name to its engine, and opens it. The `lsm_tree`, `rocksdb` and `btree` backends are loaded on first
 * use.
 */

import { defineErrors } from '@orbitkv/base'
import { type Engine, engineErrors, type OpenTable } from '@orbitkv/engine'
import { logConfig, type OpenLogOptions, openLogEngine } from '@orbitkv/engine-log'
import { lsmConfig } from '@orbitkv/engine-lsm/config'
import { rocksdbConfig } from '@orbitkv/engine-rocksdb/config'
import { backendOf, exportSnapshot } from '@orbitkv/log'
import { type Disk, type MemoryShare, resolvePath } from '@orbitkv/runtime'
import { checkOptionNames } from '@orbitkv/store'
import { assertWarmMounted } from '@orbitkv/tiering/warm'
import { type Backend, backends, type OpenValues, openConfig } from './config.ts'
import { fixedLsmSizes, lsmSizes } from './memory-budget.ts'

export const openErrors = defineErrors('open', {
  detached: {
    retry: 'no',
    text: 'the store at {path} was converted, replaced or removed; close this reader, and open it again',
  },
  cannot_share: { retry: 'no', text: 'cannot share {path}: {reason}; open it without share, or use `orbit serve`' },
  linked_copy: {
    retry: 'no',
    text: '{path} consists of links to the files of another store, such as {target}; copy that store with cp -aL',
  },
  other_handle: { retry: 'no', text: 'this database has a {found}, not a {wanted}; check isEmbedded first' },
  no_such_backend: { retry: 'no', text: 'this version has no backend {backend}; it has {backends}' },
})

export function checkBackend(backend: string): Backend {
  const known = backends.find((name) => name === backend)
  if (known === undefined) throw openErrors.no_such_backend({ backend, backends: backends.join(', ') })
  return known
}

/** The backend of the store in a directory; undefined if there is none. */
export function backendIn(disk: Disk, path: string): Backend | undefined {
  const backend = backendOf(disk, path)
  return backend === undefined ? undefined : checkBackend(backend)
}

/**
 * Loads the backend's on-disk key table, and returns the function that opens it. Returns undefined for `mmap` and
 * `memory`, which have none. Throws `engine.package_missing` before any directory is created.
 */
export async function tableOf(values: OpenValues, memory?: MemoryShare, stores = 1): Promise<OpenTable | undefined> {
  if (values.backend === 'lsm_tree') {
    const { lsmTable } = await import('@orbitkv/engine-lsm')
    return lsmTable(pick(values, lsmConfig.settings), memory ? lsmSizes(values, memory) : fixedLsmSizes(values, stores))
  }
  if (values.backend === 'rocksdb') {
    const { loadRocksdb, rocksdbTable } = await import('@orbitkv/engine-rocksdb')
    await loadRocksdb()
    return rocksdbTable(pick(values, rocksdbConfig.settings))
  }
  if (values.backend === 'btree') {
    const { lmdbTable, loadLmdb } = await import('@orbitkv/engine-lmdb')
    await loadLmdb()
    return lmdbTable()
  }
  return undefined
}

export async function openEngine(
  path: string,
  values: OpenValues,
  options: Omit<OpenLogOptions, 'config'> & { readonly table?: OpenTable | undefined; readonly memoryShares?: number },
): Promise<Engine> {
  assertWarmMounted(options.disk, path)
  const { backend } = values
  const inMemory = backend === 'memory'
  const config = {
    ...logConfig.parse(pick(values, logConfig.settings)),
    zeroAhead: values.zeroAhead && values.durability === 'always' && !inMemory,
    ...(inMemory ? { reserveBytes: 0, checkpointBytes: 0, scrubBytesPerSecond: 0 } : {}),
  }
  if (backend === 'mmap' || inMemory) return openLogEngine(path, { ...options, config })
  // Check before loading the library, so that a wrong backend is not reported as a missing package.
  const found = backendOf(options.disk, path) ?? backend
  if (found !== backend) throw engineErrors.wrong_backend({ path, found, wanted: backend })
  const openTable = options.table ?? ((await tableOf(values, options.memory, options.memoryShares)) as OpenTable)
  const { openTableEngine } = await import('@orbitkv/engine-table')
  return openTableEngine(path, { ...options, config, backend, openTable })
}

/** Streams a closed standalone store of any backend in the format of a replica snapshot, for seeding a cluster. */
export async function* exportStore(path: string, options: { readonly disk: Disk }): AsyncGenerator<Uint8Array> {
  checkOptionNames(options, ['disk'], 'exportStore')
  const { disk } = options
  const values = openConfig.parse({ backend: backendIn(disk, path) })
  const engine = await openEngine(resolvePath(disk, path), values, { disk, createIfMissing: false })
  try {
    const hold = await (engine as Required<Engine>).holdFiles()
    yield* exportSnapshot(disk, hold, (fault) => engineErrors.corrupt({ ...fault })).chunks
    await hold.release()
  } finally {
    await engine.close()
  }
}

export function pick(values: Readonly<Record<string, unknown>>, names: object): Record<string, unknown> {
  return Object.fromEntries(Object.keys(names).map((name) => [name, values[name]]))
}
