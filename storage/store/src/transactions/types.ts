/** The public interface of transactions. transactions.ts implements it. */

import type { Bytes, ExpiryOptions, RangeOptions, Reader, WriteOptions } from '../types.ts'

/**
 * Reads see one snapshot and the transaction's own writes. Writes are applied atomically when the function returns. The
 * object cannot be used after that.
 */
export interface Transaction
  extends Pick<Reader, 'get' | 'view' | 'getAsync' | 'getMany' | 'getManyAsync' | 'has' | 'hasAsync'> {
  /**
   * Iterates in key order, including this transaction's writes, which have revision 0. A key created during the iteration
   * may be skipped. The traversed range counts as read, so a concurrent insert into it is a conflict.
   */
  range(options?: RangeOptions): ReturnType<Reader['range']>
  /** Like `range`, but reads from disk without blocking the event loop. */
  rangeAsync(options?: RangeOptions): ReturnType<Reader['rangeAsync']>
  /** Buffers a put until the transaction commits. The key and value are copied before the call returns. */
  put(key: Bytes, value: Bytes, options?: ExpiryOptions): void
  /** Buffers a delete until the transaction commits. */
  delete(key: Bytes): void
}

export interface TransactOptions extends WriteOptions {
  /** Maximum number of attempts when there are conflicts. Default: 10. */
  readonly attempts?: number
  /** Forbids writes. A read-only transaction never conflicts and has no limit on what it reads. */
  readonly readOnly?: boolean
  /** Cancels retries: once the signal is aborted, no further attempt begins. */
  readonly signal?: AbortSignal
}

/** Limits of a transaction. They bound the time for which validation blocks the event loop. */
export const transactionLimits = {
  /**
   * The maximum total size of the keys read, and of the keys and values written. All of them stay in memory until the
   * transaction ends.
   */
  bytesMax: 64 * 1024 * 1024,
  /** The number of keys read, including the entries of range scans. */
  readsMax: 250_000,
  rangesMax: 10_000,
  /** Concurrent transactions in one store. */
  openMax: 50_000,
  attemptsMax: 1000,
} as const
