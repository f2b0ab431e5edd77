/**
 * All settings of a store and its engine.
 *
 * This file must not load an engine, because the command line imports it for every command, even those that open no store.
 */

import { bytes, type ConfigTable, choice, config, type Values } from '@orbitkv/base'
import { logConfig, logRelations } from '@orbitkv/engine-log/config'
import { lsmConfig } from '@orbitkv/engine-lsm/config'
import { rocksdbConfig } from '@orbitkv/engine-rocksdb/config'
import { storeConfig } from '@orbitkv/store/config'

/** The available storage backends. */
export const backends = ['mmap', 'lsm_tree', 'rocksdb', 'btree', 'memory'] as const
export type Backend = (typeof backends)[number]

const settings = {
  backend: choice({
    default: 'mmap',
    choices: backends,
    why: 'storage engine of a new store: mmap indexes every key in RAM, the others keep keys on disk, memory is lost on exit',
  }),
  memoryBytesMax: bytes({
    default: 0,
    min: 0,
    max: 2 ** 53 - 1,
    why: "memory budget of the whole process, from which buffers and caches are sized; 0 means the container's limit, which in an embedded store lowers only the sizes left at their defaults",
  }),
  ...storeConfig.settings,
  ...logConfig.settings,
  ...lsmConfig.settings,
  ...rocksdbConfig.settings,
}

export type OpenValues = Values<typeof settings>

/** Every setting of a store, with its default, range and reason. */
export const openConfig: ConfigTable<typeof settings> = config(settings, logRelations)
