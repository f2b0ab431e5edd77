/**
 * The disk interface: every file operation that storage code may use.
 *
 * Implementations: `realDisk` (real-disk.ts), which uses the native addon or falls back to plain JavaScript,
 * `MemoryDisk`, and `SimulatedDisk` (simulated/disk.ts), which loses, tears and reorders unsynced writes. All pass
 * disk-suite.ts.
 *
 * The contract, which is the same for every disk:
 * 1. The creation, writes and resizing of a file may be queued (queued-disk.ts). The caller sees them at once, but a call
 *    that returns has not succeeded yet: the file's next `sync` reports a failure that the call did not throw.
 * 2. Data is durable only once a `sync` that began after its `write` has resolved.
 * 3. A directory entry is durable only after `syncDirectory` on its parent.
 *
 * Offsets and lengths are in bytes. Errors are `disk.*` (errors.ts).
 */

export type OpenMode =
  /** An existing file, for reading. */
  | 'read'
  /** An existing file, for reading and writing. */
  | 'write'
  /** A file that must not exist yet, for reading and writing. */
  | 'create'

export interface Disk {
  /**
   * The implementation. `native` and `simulated` mappings are backed by the file; `javascript` mappings are copies. On
   * `memory`, the first mapping at offset 0 aliases the file, so stray writes reach it, and other mappings are copies.
   */
  readonly kind: 'native' | 'javascript' | 'memory' | 'simulated'
  open(path: string, mode: OpenMode): DiskFile
  /** Opens an existing file for direct writes. Returns undefined where the system or the file system lacks them. */
  openDirect?(path: string): DirectFile | undefined
  exists(path: string): boolean
  /** A file's modification time in Unix milliseconds. Only real disks provide it. */
  modifiedAt?(path: string): number
  /** Identifies the file system that holds a path. Only real disks provide it. */
  deviceOf?(path: string): number
  /** The sorted names in a directory. Throws if the path is not a directory. */
  list(directory: string): string[]
  /** Creates a directory and its parents. An existing directory is not an error. */
  makeDirectory(path: string): void
  /** These three run off the event loop. The parent must exist. */
  makeDirectoryAsync?(path: string): Promise<void>
  removeDirectoryAsync?(emptyDirectory: string): Promise<void>
  linkAsync?(target: string, path: string): Promise<void>
  remove(path: string): void
  /** Like `remove`, but off the event loop, because freeing a large file is slow. Ample space may become free later. */
  discard(path: string): Promise<void>
  /** Renames a file atomically, replacing any file at `to`. */
  rename(from: string, to: string): void
  /** Like `rename`, but off the event loop. Use it to replace a large file, whose blocks are slow to free. */
  replace(from: string, to: string): Promise<void>
  /**
   * Makes a symbolic link at `path`. Absent on a disk without links. On Windows only a `Disk` follows the link, and only
   * under its target's file name, unless `reader` is `library`.
   */
  link?(target: string, path: string, reader?: 'disk' | 'library'): void
  /** The target of a symbolic link; undefined for anything else. */
  readLink?(path: string): string | undefined
  /** Makes the creations, renames and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>
  /** The free bytes available to an unprivileged process on the file system of `path`. */
  freeBytes(path: string): number
  /** Approximately how many more files can be opened; infinite if unlimited or unknown. */
  openFilesLeft(): number
  /**
   * Takes an exclusive lock on `path`, creating the file if needed, or throws `disk.locked`. The lock belongs to the open
   * file: a second attempt in the same process also fails, and the lock is released however the process exits. A file
   * named `lock` also locks its directory, which stays locked even if the file is removed.
   *
   * With `read`, nothing is created or opened for writing, and only the directory is locked. A real disk without the
   * addon then merely checks that nobody holds the lock.
   */
  lock(path: string, mode?: 'read'): DiskLock
  /** Whether `path` is locked; false if it does not exist. Acquires and writes nothing. */
  isLocked(path: string): boolean
  /** Throws `disk.not_found` if the store's directory was removed or replaced. Only an `OwnedDirectory` provides it. */
  assertInPlace?(): void
}

export interface DiskLock {
  release(): void
}

export interface DiskFile {
  readonly path: string
  /** Resolves once the descriptor is closed, which a read or sync in progress delays. Only real files provide it. */
  readonly closed?: Promise<void> | undefined
  size(): number
  /** Writes all of `source[start, start + length)` at `offset`. The caller may then reuse `source`. */
  write(source: Uint8Array, start: number, length: number, offset: number): void
  /** Reads up to `length` bytes into `target` at `start`. Returns the count, which is short only at the end of the file. */
  read(target: Uint8Array, start: number, length: number, offset: number): number
  /** Like `read`, but off the event loop. */
  readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number>
  /**
   * Like `read`, but returns -1 instead of blocking on the disk. An implementation that cannot tell (plain JavaScript)
   * always returns -1.
   */
  readResident(target: Uint8Array, start: number, length: number, offset: number): number
  /**
   * Reserves disk space for a range that holds no data yet. The range reads as zeros and counts towards the file size.
   * Where supported this is cheaper than writing zeros, but a later sync costs more than on blocks already written.
   */
  allocate(offset: number, length: number): void
  /**
   * Resolves once the operating system has the earlier changes, or to false if one may have failed, which a sync reports.
   * A file that has nothing to wait for may leave out this method and the next.
   */
  written?(): Promise<boolean>
  /** Call it through `changeNow`. */
  blocking?(change: () => void): void
  /** Starts to send the earlier writes to the device. The next sync reports a failure. Call it through `WriteBack`. */
  writeBack?(): Promise<void>
  /** Makes every earlier write durable. After a failure the caller must treat unsynced bytes as lost. */
  sync(): Promise<void>
  /**
   * A blocking `sync` on the event loop, which saves a thread handoff for a caller with nothing else to do. Returns
   * false, having done nothing, if the disk does not support it.
   */
  trySync(): boolean
  /** Hints, off the event loop, that a synced and unmapped range can leave the page cache. The data is unchanged. */
  dropCached(offset: number, length: number): Promise<void>
  /** Sets the size; new bytes are zero. */
  truncate(size: number): void
  /**
   * Maps a range into memory for reading. `offset` must be a multiple of `mapAlignmentBytes`. Later writes to the file
   * are guaranteed to be visible in the mapping only if `mappingsSeeWrites`.
   */
  map(offset: number, length: number): Mapping
  close(): void
}

/**
 * Blocks until the file's earlier changes are made, and runs `change`, whose changes of the file are made at once or throw.
 * Use it where another process must see a write at once, or where a full disk must be found before anything else changes.
 */
export function changeNow(file: DiskFile, change: () => void): void {
  if (file.blocking === undefined) change()
  else file.blocking(change)
}

/**
 * A file for writes that bypass the page cache and are durable when they end. While one runs, other writes to the file,
 * through any handle, must lie beyond its end.
 */
export interface DirectFile {
  readonly closed?: Promise<void> | undefined
  /**
   * Writes a copy of `source[0, length)` and then `zeroBytes` zeros, within the file's size. All three numbers are
   * multiples of `directBlockBytes`. After a failure, any part of the range may have been written.
   */
  write(source: Uint8Array, length: number, offset: number, zeroBytes: number): Promise<void>
  /** Blocks until the last write has ended, and throws if it failed. */
  wait(): void
  /** Blocks until the last write has ended. */
  close(): void
}

export const directBlockBytes = 4096
export const directZeroBytesMax = 1_048_576

/** Whether a mapping shows later writes to its file. POSIX leaves this open for MAP_PRIVATE; only Linux is relied on. */
export function mappingsSeeWrites({ kind }: Disk): boolean {
  return kind === 'simulated' || (kind === 'native' && process.platform === 'linux')
}

/** A multiple of the page size on every supported platform. */
export const mapAlignmentBytes = 65_536

export interface Mapping {
  /**
   * The mapped bytes. The mapping is private, so a stray write neither reaches the file nor crashes the process.
   * `release` detaches the buffer.
   */
  readonly bytes: Uint8Array
  /**
   * Counts the bytes that are resident in memory, in the whole mapping or in a part of it. `start` must be a multiple
   * of `mapAlignmentBytes`. If the system cannot tell, all bytes count as resident. Takes a few milliseconds per 64
   * MiB.
   */
  residentBytes(start?: number, length?: number): number
  /** Whether a part of the mapping can be read without waiting for the disk. Absent if the mapping is a copy in memory. */
  isResident?(start: number, length: number): boolean
  /**
   * The offset of the first page that was found unreadable or beyond the end of the file, or undefined. Such a page reads
   * as zeros from then on, and changes `mappingFaults` (unreadable.ts). Absent if the mapping is a copy in memory.
   */
  firstUnreadable?(): number | undefined
  /** An access hint for the whole mapping or a part of it. The data is unchanged. */
  advise(advice: MapAdvice, start?: number, length?: number): void
  release(): void
}

/**
 * An access hint. `prefault` maps already cached pages in the background, which saves readers the page faults. It reads
 * nothing from the disk.
 */
export type MapAdvice = 'prefault' | 'normal' | 'random' | 'sequential' | 'will-need' | 'cold' | 'page-out'
