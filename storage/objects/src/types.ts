/**
 * The object store interface. Implementations: folder.ts, s3.ts and azure.ts.
 *
 * Invariants:
 * 1. An object is written atomically, and is durable once `put` resolves. It is never modified in part.
 * 2. A read returns bytes that match the checksums written with them, or fails with `objects.corrupt`. An object copied out
 *    of a bucket without its metadata has no checksums, so callers also keep their own.
 * 3. Keys are slash-separated names of letters, digits, dots, dashes and underscores (keys.ts).
 * 4. Callers must not use a key that is also a folder of other keys: MinIO hides `a/b` from listings while `a` exists.
 * 5. Replacing or deleting an object may fail with `objects.retained`. Callers must work without either (write-once.ts).
 */

import type { UpkeepJob } from '@orbitkv/runtime'

export interface RequestOptions {
  /** Aborts the request with `objects.stopped`. It may or may not have taken effect. */
  readonly signal?: AbortSignal
}

export interface ChangeOptions extends RequestOptions {
  /**
   * S3's Object Lock accepts any change, and keeps the locked object as a hidden version. With this option the change
   * fails with `objects.retained` instead, as it does under the retention policies of other services.
   */
  readonly heedsLock?: boolean
}

export interface PutOptions extends ChangeOptions {
  /** If the key exists, fails with `objects.exists` and leaves the object unchanged. */
  readonly ifAbsent?: boolean
  /** The job whose pace the checksums and local writes keep. Default: full speed. */
  readonly upkeep?: UpkeepJob | undefined
}

export interface ListOptions extends RequestOptions {
  /** If true, each subfolder is listed as its name followed by a slash, instead of the keys in it. */
  readonly shallow?: boolean
  /** Receives the size of each listed object, where the service tells it. A local file that is cut short has the size 0. */
  readonly sizes?: Map<string, number> | undefined
}

export interface ObjectInfo {
  readonly key: string
  readonly bytes: number
}

export interface ObjectStore {
  /** Describes the location, for error messages. */
  readonly where: string
  /** Set for a directory, where a request costs nothing. */
  readonly isFolder?: boolean | undefined
  /** Writes an object of at most `objectBytesMax`. The bytes must not change until the promise resolves. */
  put(key: string, body: Uint8Array, options?: PutOptions): Promise<void>
  /** Reads a whole object. Fails with `objects.not_found` if it does not exist. */
  get(key: string, options?: RequestOptions): Promise<Uint8Array>
  /** Reads the bytes `[start, end)`, or fewer at the end of the object. It fetches whole 1 MiB blocks to verify them. */
  getRange(key: string, start: number, end: number, options?: RequestOptions): Promise<Uint8Array>
  /** The object's size, or undefined if it does not exist. */
  head(key: string, options?: RequestOptions): Promise<ObjectInfo | undefined>
  /** Lists the keys with a prefix, in byte order within each folder. */
  list(prefix: string, options?: ListOptions): AsyncIterable<string>
  /** Deletes an object. Succeeds even if the object does not exist. */
  delete(key: string, options?: ChangeOptions): Promise<void>
  /**
   * Removes the temporary files that crashed writers left in a folder, and resolves to their number. A concurrent write
   * there may fail, in which case its object is not created.
   */
  sweep(folder: string, options?: RequestOptions): Promise<number>
  close(): void
}
