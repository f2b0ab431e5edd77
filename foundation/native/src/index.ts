/**
 * Types for the native addon: memory maps, non-blocking reads, locks, fdatasync, hardware CRC-32C, HTTP/2 and batched
 * socket reads.
 *
 * Only the disk and network implementations (foundation/runtime), the checksums (foundation/bytes) and gRPC use it. All
 * fall back to plain JavaScript if `native` is undefined. The C sources in c/ state each function's invariants.
 *
 * An invalid argument throws a TypeError with code ERR_ORBITKV_ARGUMENT that names it. A failed system call throws or
 * rejects with a Node-style Error: `code` (such as ENOSPC), `errno` and `syscall`. File offsets are exact up to 2^53 - 1.
 * Set ORBIT_NATIVE=0 to disable the addon.
 */

import { type Http2Binding, isSupportedNghttp2 } from './http2.ts'
import { loadAddon } from './load-addon.ts'

export { isAddressSpaceLimited } from './address-space.ts'
export { type Http2Binding, http2Event, http2Outcome } from './http2.ts'

export type NativeAdvice = 'normal' | 'random' | 'sequential' | 'will-need' | 'cold' | 'page-out' | 'huge-pages'

/**
 * What a queued job does. A write stores `data` at `offset`, and a truncation sets the size to `offset`. A creation makes the
 * file that `data` names, puts it in the place of `fd`, and gives it to user `offset` and group `length` unless that user is 0.
 */
export const writeJob = { write: 0, allocate: 1, truncate: 2, create: 3 } as const

/** What a job with a promise does with its two paths. A barrier only waits for the queued jobs, even if they fail. */
export const nameJob = { barrier: 4, remove: 5, rename: 6, makeDirectory: 7, removeDirectory: 8, link: 9 } as const

export interface NativeBinding {
  /**
   * Maps a range within the file. `offset` must be a multiple of the page size. The mapping is private and writable, so
   * stray writes do not reach the file. It is released by `unmap`, by garbage collection, or at thread exit. A page
   * that the system cannot supply reads as zeros and counts in `mappingFaults`, except on Windows, where it ends the process.
   */
  map(fd: number, offset: number, length: number): ArrayBuffer
  /**
   * Like `map`, but writes to the buffer go to the file, as with `write`. A write that fails, as on a full disk,
   * is lost and counts in `mappingFaults`.
   */
  mapShared(fd: number, offset: number, length: number): ArrayBuffer
  /** Zeroed memory of up to 4 GiB. Unlike a new ArrayBuffer, it does not trigger garbage collection. */
  mapMemory(length: number): ArrayBuffer
  /** Detaches the buffer and unmaps it immediately. A second call throws. */
  unmap(buffer: ArrayBuffer): void
  /** One number: how many pages of this thread's file mappings have been replaced by zeros. */
  readonly mappingFaults: Int32Array
  /** The offset of the first page of a mapping that was replaced by zeros, or -1. */
  firstFault(buffer: ArrayBuffer): number
  /** madvise, on a mapping or any other buffer. Returns false if the kernel does not support the advice. */
  advise(buffer: ArrayBuffer | DataView, start: number, length: number, advice: NativeAdvice): boolean
  /**
   * Prefaults a range of any buffer off the event loop, so that the first write does not wait for a page fault. Best
   * effort. For a file mapping, only cached pages are mapped, and only for reading.
   */
  takePages(buffer: ArrayBuffer | DataView, start: number, length: number): void
  /** Gives the whole pages of a view back to the system (MADV_DONTNEED). Their contents are lost. Best effort. */
  discardPages(bytes: Uint8Array): void
  /** Gives the free pages of the C allocator back to the system, off the event loop (malloc_trim). It needs glibc. */
  trimAllocator(): Promise<void>
  /** How many bytes of a range of a mapping are resident (mincore). `start` must be a multiple of the page size. */
  residentBytes(buffer: ArrayBuffer, start: number, length: number): number
  /** Prefers a NUMA node for the buffer's pages. Returns false if the node does not exist or the policy cannot be set. */
  preferNode(buffer: ArrayBuffer | DataView, node: number): boolean
  /** The NUMA node of the buffer's first whole page, or -1 if unknown. */
  nodeOf(buffer: ArrayBuffer): number
  /** Repeats pread until `length` bytes or the end of the file. Returns the number of bytes read. */
  read(fd: number, target: Uint8Array, start: number, length: number, offset: number): number
  /** Like `read`, but returns -1 if it would block on the disk or the system cannot tell (preadv2, RWF_NOWAIT). */
  readNoWait(fd: number, target: Uint8Array, start: number, length: number, offset: number): number
  /**
   * Like `read`, on a thread outside libuv's pool. The descriptor must stay open until the promise settles. Returns
   * undefined if there is no such thread (it needs Linux).
   */
  readAsync(fd: number, target: Uint8Array, start: number, length: number, offset: number): Promise<number> | undefined
  /** Stores the calling thread's major page faults, and the 512-byte blocks that it has read from disk. It needs Linux. */
  threadDiskReads(counts: Float64Array): void
  /** Whether all pages of a span are in memory (mincore). Returns undefined if unsupported (it needs Linux). */
  isResident(bytes: Uint8Array, start: number, length: number): boolean | undefined
  /** Repeats pwrite until everything is written. A partial write is not undone on error. */
  write(fd: number, source: Uint8Array, start: number, length: number, offset: number): void
  /** Starts a queue for this thread and returns its number. After 64 it returns the last. Only Linux has the queues' functions. */
  startWrites(): number
  /** Queues a job and returns its number. It first waits for the queue if that holds more than `heldBytesMax`. */
  queueWrite(
    queue: number,
    kind: number,
    fd: number,
    data: Uint8Array,
    offset: number,
    length: number,
    heldBytesMax: number,
  ): number
  /** The number of the last job that is done. */
  writesDone(queue: number): number
  /** Runs a `nameJob`. Each of its two paths ends with a zero byte. */
  promiseJob(queue: number, kind: number, paths: Uint8Array): Promise<void>
  /** Blocks until all jobs are done. */
  waitForWrites(queue: number): void
  /** Like `waitForWrites`, for up to a millisecond. After one such wait in vain, it returns at once until those jobs are done. */
  waitBrieflyForWrites(queue: number): void
  /** The first error of a descriptor's jobs since the last call. */
  takeWriteError(queue: number, fd: number): Error | undefined
  /** Syncs a file on a thread outside libuv's pool. The descriptor must stay open until the promise settles. */
  fdatasync(fd: number): Promise<void>
  /** Like `fdatasync`, on the calling thread. */
  fdatasyncNow(fd: number): void
  /**
   * Returns a slot for direct writes to a descriptor that was opened with O_DSYNC, or -1 if they are unsupported or this
   * thread already has 256 such files. The descriptor must stay open until `directClose`. A `queue` submits the writes.
   */
  directOpen(fd: number, queue?: number): number
  /** Durably writes a copy of `source[0, length)`, and then up to 1 MiB of zeros. All sizes are multiples of 4 KiB. */
  directWrite(slot: number, source: Uint8Array, length: number, offset: number, zeroBytes: number): Promise<void>
  /** Blocks until the slot's last write has ended, and throws if it failed. */
  directWait(slot: number): void
  /** Blocks until the slot's last write has ended, and frees the slot. */
  directClose(slot: number): void
  /** Allocates disk blocks for a range, extending the file if needed. Throws EOPNOTSUPP if unsupported. */
  fallocate(fd: number, offset: number, length: number): void
  /** Evicts a range's clean, unmapped pages (POSIX_FADV_DONTNEED). The descriptor must stay open until it settles. */
  dropCached(fd: number, offset: number, length: number): Promise<void>
  /** Starts to write a file's dirty pages, on Linux. A later sync does not repeat an error that this reports. */
  writeBack(fd: number): Promise<void>
  /** Truncates a removed file of a local disk. It rejects if the file has another name, or is open or mapped elsewhere. */
  shrinkRemoved(fd: number, size: number): Promise<void>
  /**
   * Looks many files up in one job, and rejects if any differs from the list. For each file, the list has its path and a
   * prefix of the text `INODE,SIZE,BLOCKS,CTIME_NS,`. Both end with a zero byte. It always rejects except on Linux.
   */
  confirmFiles(list: Uint8Array): Promise<void>
  /** Locks this open file without blocking. False if another open file, in any process, holds the lock. */
  lock(fd: number): boolean
  /** Locks a directory until `fd` is closed. False if it is already locked; true if the file system has no such locks. */
  lockDirectory(fd: number): boolean
  /** Whether another open file holds the lock. Does not acquire it. */
  isLocked(fd: number): boolean
  unlock(fd: number): void
  /** Duplicates a descriptor. The copy gets the lowest free number. */
  duplicate(fd: number): number
  /** The process's descriptor limit. */
  descriptorsMax(): number
  /** CRC-32C of `bytes[start, end)`, continuing from `seed` (initially 0). */
  crc32c(seed: number, bytes: Uint8Array, start: number, end: number): number
  /** The table implementation, for tests and benchmarks. */
  crc32cTables(seed: number, bytes: Uint8Array, start: number, end: number): number
  /**
   * `spans` holds `count` (start, end) pairs. The CRC-32C of `bytes[start + 4, end)` is stored little-endian in the four
   * bytes at `start`. An invalid pair throws before anything is stored.
   */
  crc32cMany(seed: number, bytes: Uint8Array, spans: Uint32Array, count: number): void
  /**
   * Enables batched reads of this thread's sockets (`socketAdd`). Call it once per thread. Returns false if unsupported
   * (it needs Linux).
   *
   * `deliver(count)` is called with `count` events in `found`. Each has three numbers: the socket, the offset of its data
   * in `into`, and the length. A length of 0 means EOF and a negative one is an errno. An offset of -1 means that the
   * socket is writable again.
   */
  socketsOpen(into: Uint8Array, found: Int32Array, deliver: (count: number) => void): boolean
  /** Takes ownership of a non-blocking TCP socket and starts reading it. Returns its new descriptor, which may be lower. */
  socketAdd(fd: number): number
  /** Selects the events to report: 1 is readable, 2 is writable, 3 is both and 0 is none. */
  socketWatch(socket: number, what: number): void
  /** Sends `bytes[start, end)`. Returns the number of bytes sent (possibly 0), or a negative errno. */
  socketSend(socket: number, bytes: Uint8Array, start: number, end: number): number
  /** Shuts down the write side. */
  socketEnd(socket: number): void
  /** Closes the socket. Its number may then be reused. */
  socketClose(socket: number): void
  /** Undefined unless this process has every function of nghttp2 that they need. Use `nativeHttp2`, which also checks its version. */
  loadHttp2?(): Http2Binding | undefined
  /** The CRC-32C implementation in use. */
  readonly crc32cWay: 'sse4.2' | 'armv8' | 'tables'
}

const functionNames = [
  'map',
  'mapShared',
  'mapMemory',
  'unmap',
  'advise',
  'takePages',
  'discardPages',
  'trimAllocator',
  'residentBytes',
  'preferNode',
  'nodeOf',
  'read',
  'readNoWait',
  'readAsync',
  'threadDiskReads',
  'isResident',
  'write',
  'fdatasync',
  'fdatasyncNow',
  'directOpen',
  'directWrite',
  'directWait',
  'directClose',
  'fallocate',
  'dropCached',
  'writeBack',
  'shrinkRemoved',
  'confirmFiles',
  'lock',
  'lockDirectory',
  'isLocked',
  'unlock',
  'duplicate',
  'descriptorsMax',
  'crc32c',
  'crc32cTables',
  'crc32cMany',
  'socketsOpen',
  'socketAdd',
  'socketWatch',
  'socketSend',
  'socketEnd',
  'socketClose',
] as const satisfies readonly (keyof NativeBinding)[]

/** The value of `nativeProblem` when the addon is disabled on purpose. */
export const switchedOff = 'switched off by ORBIT_NATIVE=0'

/** The value of `nativeProblem` in Electron, where the addon loads but cannot hand a mapping to JavaScript. */
export const noExternalBuffers = 'this runtime forbids external buffers'

function canMap(binding: NativeBinding): boolean {
  try {
    binding.unmap(binding.mapMemory(1))
    return true
  } catch {
    return false
  }
}

function load(): { binding?: NativeBinding; problem?: string } {
  if (process.env['ORBIT_NATIVE'] === '0') return { problem: switchedOff }
  try {
    const binding = loadAddon() as Partial<NativeBinding>
    const missing = functionNames.filter((name) => typeof binding[name] !== 'function')
    if (missing.length > 0)
      return { problem: `the built addon is from another version (it lacks ${missing.join(', ')})` }
    return canMap(binding as NativeBinding) ? { binding: binding as NativeBinding } : { problem: noExternalBuffers }
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error)
    return { problem: text.trim().replace(/\s*\n\s*/g, '; ') }
  }
}

const loaded = load()

/** The addon; undefined if it is not built, fails to load or is disabled. */
export const native: NativeBinding | undefined = loaded.binding

/** A one-line reason why `native` is undefined; undefined if it loaded. */
export const nativeProblem: string | undefined = loaded.problem

/** The addon's HTTP/2 functions. Undefined without the addon, or if Node does not export a supported nghttp2. */
export function nativeHttp2(): Http2Binding | undefined {
  const binding = isSupportedNghttp2(process.versions['nghttp2']) ? native?.loadHttp2?.() : undefined
  if (binding === undefined || typeof binding.windowBytes === 'function') return binding
  throw new Error('the built addon is from another version (it lacks windowBytes); run build.mjs of @orbitkv/native')
}
