/** Opening a store: which engine, on which disk, with which settings. */

import { defineErrors, type Values } from '@orbitkv/base'
import { logConfig, openLogEngine } from '@orbitkv/engine-log'
import {
  type Clock,
  type Disk,
  MemoryDisk,
  type RandomUint32,
  realClock,
  realDisk,
  realRandomUint32,
} from '@orbitkv/runtime'
import { storeConfig, storeErrors } from '@orbitkv/store'
import { EmbeddedStore, type Store } from './backup.ts'
import { backends, openConfig } from './config.ts'

export const openErrors = defineErrors('open', {
  no_such_backend: { retry: 'no', text: 'this version has no backend {backend}; it has {backends}' },
})

export interface OpenOptions extends Partial<Values<typeof openConfig.settings>> {
  /** False: an error where there is no store yet. True by default. */
  readonly createIfMissing?: boolean
  /**
   * Reads a store that another process or thread may be writing, and sees what it publishes (docs/readers.md). Nothing can be
   * written: `engine.read_only`. False by default: the one who writes it.
   */
  readonly readOnly?: boolean
  /** Opens a replica of a cluster, as a follower. From then on the directory is read-only without this option. */
  readonly replica?: boolean
  /** Called while the log is read, with bytes done and in all. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
  /** The disk, clock and random source to use instead of the real ones. */
  readonly disk?: Disk
  readonly clock?: Clock
  readonly randomUint32?: RandomUint32
}

/**
 * Opens the store in a folder, making it if there is none. Fails with `disk.not_a_directory`, `disk.read_only`,
 * `disk.full`, `disk.locked`, `engine.newer_format`, `engine.not_a_store`, `config.invalid`. A damaged store opens for
 * reading: `stats().details.readOnly` says what is wrong, and writes fail with `engine.read_only`.
 */
export async function open(path: string, options: OpenOptions = {}): Promise<Store> {
  if (typeof options !== 'object' || options === null) {
    throw storeErrors.bad_argument({ name: 'options', expected: 'an object', found: String(options) })
  }
  const {
    createIfMissing,
    readOnly = false,
    replica = false,
    randomUint32 = realRandomUint32,
    progress,
    disk,
    clock = realClock,
    ...raw
  } = options
  const backend = raw.backend as string | undefined
  if (backend !== undefined && !(backends as readonly string[]).includes(backend)) {
    throw openErrors.no_such_backend({ backend, backends: backends.join(', ') })
  }
  if (typeof path !== 'string' || path === '') {
    const found = path === '' ? 'an empty text' : String(path)
    throw storeErrors.bad_argument({ name: 'path', expected: 'the name of a folder', found })
  }
  const values = openConfig.parse({ ...raw })
  const inMemory = values.backend === 'memory'
  const own = disk ?? (inMemory ? new MemoryDisk() : realDisk())
  const engine = await openLogEngine(path, {
    disk: own,
    clock,
    config: {
      ...logConfig.parse(pick(values, logConfig.settings)),
      zeroAhead: values.zeroAhead && values.durability === 'always' && !inMemory,
      ...(inMemory ? { reserveBytes: 0, checkpointBytes: 0, scrubBytesPerSecond: 0 } : {}),
    },
    readOnly,
    replica,
    randomUint32,
    ...(createIfMissing === undefined ? {} : { createIfMissing }),
    ...(progress === undefined ? {} : { progress }),
  })
  // What a cache deletes is up to who writes it.
  const cacheBytesMax = readOnly ? 0 : values.cacheBytesMax
  const config = storeConfig.parse({ ...pick(values, storeConfig.settings), cacheBytesMax })
  try {
    return new EmbeddedStore(engine, { path, clock, config, randomUint32, disk: own, targetDisk: disk ?? realDisk() })
  } catch (error) {
    // Damage in the store's own records, with every read checked: the folder is free for who mends it.
    await engine.close()
    throw error
  }
}

function pick(values: Readonly<Record<string, unknown>>, names: object): Record<string, unknown> {
  return Object.fromEntries(Object.keys(names).map((name) => [name, values[name]]))
}
