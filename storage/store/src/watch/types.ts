/** The public interface of watches. watch.ts implements `Store.watch`, and watcher.ts `Store.watcher`. */

import type { Bytes, RangeOptions } from '../types.ts'

export interface WatchOptions {
  /** What to watch: one key, all keys with a prefix, or a range. Without any of them, every key. */
  readonly key?: Bytes
  readonly prefix?: Bytes
  readonly range?: Pick<RangeOptions, 'gt' | 'gte' | 'lt' | 'lte'>
  /** The first revision to report, which may be in the future. Default: the next one. */
  readonly from?: number
  /** Includes the previous entry in each change. */
  readonly previous?: boolean
  /** Once the watch has caught up, sends a progress event after this many milliseconds without a change. */
  readonly progress?: number
  /** How much may be buffered for a slow consumer before the watch fails with `store.watch_slow`. Default: 16 MiB. */
  readonly bufferBytes?: number
  /**
   * @internal For a server's many watches, whose consumers never modify an event. They share one copy of each key and value, and a
   * watch whose buffer is full reads the log at its consumer's pace instead of failing.
   */
  readonly isServed?: boolean
  /** Ends the watch. */
  readonly signal?: AbortSignal
}

/** A key as it was before a change. */
export interface PreviousEntry {
  readonly value: Uint8Array
  readonly revision: number
  readonly createRevision: number
  readonly version: number
  readonly lease: number
}

interface ChangeBase {
  /** The key that changed. Several watches may share the bytes of a change, so do not modify them. */
  readonly key: Uint8Array
  readonly revision: number
  /** When the change was written, in Unix milliseconds. */
  readonly time: number
  /**
   * For a put, the id of the key's lease. For a delete, the id of the lease whose end caused it. 0 if there is none.
   */
  readonly lease: number
  /** Whether this is the last change that this watch reports for this revision. */
  readonly last: boolean
  /** The previous entry, if `previous` was requested and the key existed. */
  readonly previous: PreviousEntry | undefined
}

export interface WatchedPut extends ChangeBase {
  readonly kind: 'put'
  readonly value: Uint8Array
  /** The revision that created the key. `version` counts its writes since then. */
  readonly createRevision: number
  readonly version: number
  /** Expiry time in Unix milliseconds, or 0 for none. */
  readonly expiresAt: number
  readonly tag: number
}

/**
 * The removal of a key. `kind` is `expire` if its time to live or lease ran out, and `evict` if a full cache evicted
 * it.
 */
export interface WatchedDelete extends ChangeBase {
  readonly kind: 'delete' | 'expire' | 'evict'
  readonly value: undefined
}

export type WatchChange = WatchedPut | WatchedDelete

/** A progress event: all matching changes up to this revision have been delivered. */
export interface WatchMark {
  readonly kind: 'progress'
  readonly revision: number
}

export type WatchEvent = WatchChange | WatchMark

/**
 * A stream of changes, in order and without gaps. Changes are buffered from the moment that `watch` is called. The
 * stream ends on `close` or when a `for await` loop exits. It also ends when the store closes, after delivering the
 * changes committed by then. It can fail with its signal's reason, `store.watch_slow`, `engine.compacted` or
 * `engine.poisoned`.
 */
export interface Watch<Event extends WatchEvent = WatchEvent> extends AsyncIterableIterator<Event>, AsyncDisposable {
  /**
   * The revision to pass as `from` to resume this watch. The new watch misses nothing and repeats at most one batch.
   */
  readonly resumeFrom: number
  /** Ends the stream, and with it any `for await` loop over it. */
  close(): void
}

/** A watch without promises, for servers: see `Store.watcher`. */
export interface Watcher {
  /**
   * Returns the next event. If there is none yet, returns undefined, and the `ready` callback is called when one
   * arrives. If the watch has failed, it throws once the earlier events have been taken.
   */
  take(): WatchEvent | undefined
  /** Whether the watch has ended. */
  readonly isEnded: boolean
  readonly resumeFrom: number
  /** Ends the watch. */
  close(): void
}
