/** Sizes a store's buffers from its share of the memory budget. See docs/sizing.md. */

import { MiB } from '@orbitkv/base'
import type { LsmSizes } from '@orbitkv/engine-lsm'
import { memoryBytes, shareOfBudget } from '@orbitkv/runtime'
import { type OpenValues, openConfig } from './config.ts'

/** The smallest log segment size. Smaller segments would make too many files. */
const segmentBytesMin = 8 * MiB
const bufferBytesMin = 2 * MiB
/** Enough for the files that one scan reads. */
const indexBytesMin = 16 * MiB
/**
 * The approximate memory that `lsm_tree`, `rocksdb` and `btree` need besides their buffers: a compaction thread, and
 * changes not yet applied from the log.
 */
const tableOverheadBytes = 32 * MiB

/** What Node needs under a write load: code, the heaps of two threads, and up to 64 MiB of buffers that await collection. */
const runtimeBytes = 192 * MiB

type SizeName = Extract<keyof OpenValues, `${string}Bytes${string}`>

/**
 * Returns the settings with their buffer sizes reduced to fit a store's share of the memory budget. Two log buffers
 * take a quarter of the share, memtables half, and the block cache a quarter. The `mmap` backend has no memtables or
 * block cache. Its key index and in-memory copies of log segments adapt at run time (engine-log's memory/memory.ts).
 */
export function fitToShare(values: OpenValues, shareBytes: number, stores: number): OpenValues {
  const part = (fraction: number): number => fraction * buffersBytes(values, shareBytes)
  const { lsmMemtableBytes, lsmCacheBytes } = lsmSizes(values, { bytes: shareBytes })
  return {
    ...values,
    lsmMemtableBytes,
    lsmCacheBytes,
    segmentBytes: fit(values, 'segmentBytes', part(1 / 8), Math.max(segmentBytesMin, values.zeroAheadBytes)),
    unpackedBytesMax: fit(values, 'unpackedBytesMax', part(1 / 8)),
    rocksdbWriteBufferBytes: fit(values, 'rocksdbWriteBufferBytes', part(1 / 2 / values.rocksdbWriteBuffersMax)),
    // RocksDB has one cache for the whole process.
    rocksdbBlockCacheBytes: fit(values, 'rocksdbBlockCacheBytes', part(stores / 4)),
  }
}

/**
 * For a store without a budget: reduces the default sizes to what the container or machine allows. Those in `chosen`
 * stay as they are.
 */
export function fitDefaults(values: OpenValues, chosen: Partial<OpenValues>, stores: number): OpenValues {
  const totalBytes = memoryBytes()
  const leftBytes = Math.max(totalBytes - runtimeBytes, totalBytes / 8)
  const fitted = fitToShare(values, Math.min(shareOfBudget(totalBytes, stores), leftBytes / stores), stores)
  const kept = Object.entries(values).filter(([name]) => chosen[name as keyof OpenValues] !== undefined)
  return { ...fitted, ...Object.fromEntries(kept) }
}

/**
 * Returns the LSM sizes as getters, so that they follow changes in the store's share of the memory budget. The indexes and
 * filters of its files may take two thirds of the share, and the buffers shrink to make room for them.
 */
export function lsmSizes(values: OpenValues, share: { readonly bytes: number }): LsmSizes {
  const sizes = {
    indexBytes: 0,
    get indexBytesMax() {
      return Math.max(indexBytesMin, (2 / 3) * buffersBytes(values, share.bytes))
    },
    get lsmMemtableBytes() {
      return fit(values, 'lsmMemtableBytes', quarterBytes())
    },
    get lsmCacheBytes() {
      return fit(values, 'lsmCacheBytes', quarterBytes())
    },
  }
  // The log buffers keep their quarter of the share, so the other three give up the indexes' size between them.
  const quarterBytes = (): number => buffersBytes(values, share.bytes) / 4 - sizes.indexBytes / 3
  return sizes
}

/** The LSM sizes of a store without a budget. Its buffers are fixed, and its indexes may take a third of the memory. */
export function fixedLsmSizes({ lsmMemtableBytes, lsmCacheBytes }: OpenValues, stores: number): LsmSizes {
  return { lsmMemtableBytes, lsmCacheBytes, indexBytesMax: memoryBytes() / 3 / stores }
}

function buffersBytes({ backend }: OpenValues, shareBytes: number): number {
  return backend === 'mmap' || backend === 'memory' ? shareBytes : shareBytes - tableOverheadBytes
}

/** Reduces a size to fit the available memory. A size that was configured above its default is kept. */
function fit(values: OpenValues, name: SizeName, availableBytes: number, bytesMin = bufferBytesMin): number {
  const bytes = values[name]
  if (bytes > openConfig.settings[name].default) return bytes
  return Math.min(bytes, Math.max(bytesMin, Math.floor(availableBytes / MiB) * MiB))
}
