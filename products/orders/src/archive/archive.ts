/**
 * The interface of an archive: external storage for finished orders and executions. Each archive belongs to one store
 * or cluster.
 */

import { assertPeerVersion } from '@orbitkv/runtime'
import { ordersErrors } from '../errors.ts'
import type { Execution, Order } from '../types.ts'

/** One instrument's finished orders and executions, up to a sequence number. A retry has the same id and contents. */
export interface ArchiveBatch {
  readonly instrument: string
  /** The sequence number at which the batch ends. */
  readonly id: number
  /** Never empty, unless the archive sets `sizesMax`. */
  readonly orders: readonly Order[]
  /** The batch's executions, including those of orders that are still open. */
  readonly executions?: readonly Execution[]
  /**
   * When the store was last restored or recovered. The archive may already have executions up to that time, from a batch
   * with another id, and must not store them twice.
   */
  readonly restoredAt?: number | undefined
}

export interface ArchiveLocation {
  readonly instrument: string
  readonly batch: number
  readonly id: number
}

/** An instrument's batches that end after the sequence number `after`, and at or before `last`. */
export interface ArchiveRange {
  readonly instrument: string
  readonly after: number
  readonly last: number
}

export interface Archive {
  /**
   * Stores the rows that the archive lacks. Resolves only after all the batches have been read back unchanged. After a
   * restore, an order that was open in the backup may come a second time, and its row with the later `updatedAt` counts.
   * An order also comes again after a late fill, with a higher `version` and perhaps the same `updatedAt`.
   */
  store(batches: readonly ArchiveBatch[], signal: AbortSignal): Promise<void>
  /**
   * Resolves to undefined if the archive does not have the order, for example because a retention rule removed it.
   * `known` is what the store remembers of the order. The Parquet archive completes a damaged row with it.
   * `finishedAt` is the order's `updatedAt`, which selects among the rows that several histories have left.
   */
  find(
    location: ArchiveLocation,
    signal: AbortSignal,
    known?: Pick<Order, 'side' | 'state'>,
    finishedAt?: number,
  ): Promise<Order | undefined>
  /** Releases the archive's connections and files. The order store calls it when it closes. */
  close(): void | Promise<void>
  /**
   * How long after `store` resolves a power cut may still lose a batch. Default: 0. The order store keeps its own copy
   * for that long, and then deletes it only if `contains` returns true. `contains` may receive the same rows divided
   * into different batches than `store` did.
   */
  holdMs?(signal: AbortSignal): Promise<number>
  /** Resolves to whether the archive holds all rows of these batches; see `holdMs`. */
  contains?(batches: readonly ArchiveBatch[], signal: AbortSignal): Promise<boolean>
  /** Combines the small files of batches that are stored for good. It is called only with `archiveMergeIntervalMs`. */
  mergeBatches?(range: ArchiveRange, signal: AbortSignal): Promise<void>
  /**
   * The maximum number of orders and executions in one call of `store` (`round`) and in one batch. An archive that sets
   * it may get a batch that has only executions. Otherwise the limits are 5,000 each, and executions wait until an order
   * of their instrument finishes, even if their batch then exceeds the limits.
   */
  readonly sizesMax?: { readonly round: number; readonly batch: number }
}

/** The interface that the archive's worker thread calls. */
export interface Backend extends Pick<Archive, 'store' | 'close' | 'holdMs' | 'contains' | 'mergeBatches'> {
  /** Looks up several orders. Returns the ones that the archive has, in any order. */
  findAll(locations: readonly ArchiveLocation[], signal: AbortSignal): Promise<Order[]>
}

export function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Map<string, Item[]> {
  const groups = new Map<string, Item[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item])
  }
  return groups
}

export async function loadPackage<Module>(name: string, load: () => Promise<Module>): Promise<Module> {
  assertPeerVersion(name, import.meta.url)
  try {
    return await load()
  } catch (error) {
    throw (error as { code?: string }).code === 'ERR_MODULE_NOT_FOUND'
      ? ordersErrors.package_missing({ name }, error)
      : error
  }
}
