/**
 * The disk of a server. Its files are created, written and resized on another thread (foundation/native/c/writes.c), so that
 * a frozen file system or a hung disk does not hold the event loop. Rationale: docs/decisions/health.md
 *
 * Invariants:
 * 1. This thread sees its changes as if they had been made at once. Whatever depends on a queued one waits for it.
 * 2. A change that fails is reported by the file's next sync, as one that fails in the page cache is.
 * 3. Within `blocking`, a change is made before its call returns, and throws if it fails.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { MiB } from '@orbitkv/base'
import { type NativeBinding, writeJob } from '@orbitkv/native'
import type { DiskFile, Mapping, OpenMode } from './disk.ts'
import { diskFailure } from './disk-failure.ts'
import { comfortBytes } from './memory-info.ts'
import { NativeDisk, NativeFile } from './native-disk.ts'
import { inheritOwner, ownerToInherit } from './ownership.ts'
import { openDescriptor } from './real-folders.ts'

/** Once the queue holds this much, or an eighth of the memory, the next write waits for it. */
const heldBytesMax = 256 * MiB
const pathsBeforePruning = 64
const noBytes = new Uint8Array(0)

/** The numbers of the job that creates a path's file, and of its last job; 0 for none. */
interface Jobs {
  readonly created: number
  readonly last: number
}

const jobsByPath = new Map<string, Jobs>()
const noJobs: Jobs = { created: 0, last: 0 }
/** Set once this thread has a queue. */
let queue: NativeBinding | undefined
let lastJob = 0
let isBlocking = false

/**
 * Runs `change` as on any other disk: earlier changes are made first, and its own before they return. Use it where another
 * process must see a write at once, or where a full disk must be found before anything else changes.
 */
export function blocking<Result>(change: () => Result): Result {
  if (queue === undefined || isBlocking) return change()
  waitFor(lastJob)
  isBlocking = true
  try {
    return change()
  } finally {
    isBlocking = false
  }
}

function isQueued(job: number): boolean {
  return job > 0 && job > queue!.writesDone()
}

function waitFor(job: number): void {
  if (isQueued(job)) queue!.waitForWrites()
}

function after(job: number): Promise<void> | undefined {
  return isQueued(job) ? queue!.afterWrites() : undefined
}

function jobsOf(path: string): Jobs {
  return jobsByPath.get(path) ?? noJobs
}

export class QueuedDisk extends NativeDisk {
  readonly queuesWrites = true
  readonly #native: NativeBinding

  /** The caller must have started this thread's queue. */
  constructor(native: NativeBinding) {
    super(native)
    this.#native = queue = native
  }

  override open(path: string, mode: OpenMode): DiskFile {
    waitFor(mode === 'write' ? jobsOf(path).created : jobsOf(path).last)
    if (mode === 'read') return super.open(path, mode)
    if (mode === 'write' || isBlocking || !this.#mayCreate(path)) {
      return new QueuedFile(this.#native, path, openDescriptor(path, mode), true)
    }
    try {
      // This reserves a descriptor, which the new file will take over.
      return new QueuedFile(this.#native, path, fs.openSync('/dev/null', 'r'), false)
    } catch (error) {
      throw diskFailure(error, 'opening', path)
    }
  }

  /** If not, an ordinary creation says why. */
  #mayCreate(path: string): boolean {
    try {
      fs.accessSync(dirname(path), fs.constants.W_OK)
      return fs.lstatSync(path, { throwIfNoEntry: false }) === undefined
    } catch {
      return false
    }
  }

  override exists(path: string): boolean {
    return isQueued(jobsOf(path).created) || super.exists(path)
  }

  override list(directory: string): string[] {
    for (const [path, { created }] of jobsByPath) if (dirname(path) === directory) waitFor(created)
    return super.list(directory)
  }

  /** Even a `mkdir` that finds its directory in place would wait for a frozen file system. */
  override makeDirectory(path: string): void {
    if (!this.exists(path) || !fs.statSync(path).isDirectory()) super.makeDirectory(path)
  }

  async makeDirectoryAsync(path: string): Promise<void> {
    // After a failure, the ordinary call accepts a directory that exists, or says what is wrong.
    await fs.promises.mkdir(path).then(
      () => inheritOwner(path),
      () => this.makeDirectory(path),
    )
  }

  removeDirectoryAsync(path: string): Promise<void> {
    return fs.promises.rmdir(path).catch((error: unknown) => Promise.reject(diskFailure(error, 'removal', path)))
  }

  linkAsync(target: string, path: string): Promise<void> {
    return fs.promises
      .symlink(target, path)
      .catch((error: unknown) => Promise.reject(diskFailure(error, 'linking', path)))
  }

  override remove(path: string): void {
    waitFor(lastJob)
    super.remove(path)
  }

  override rename(from: string, to: string): void {
    waitFor(lastJob)
    super.rename(from, to)
  }

  override async discard(path: string): Promise<void> {
    await after(jobsOf(path).last)
    await super.discard(path)
  }

  override async replace(from: string, to: string): Promise<void> {
    await after(lastJob)
    await super.replace(from, to)
  }

  override async syncDirectory(path: string): Promise<void> {
    await after(lastJob)
    await super.syncDirectory(path)
  }
}

class QueuedFile extends NativeFile {
  readonly #native: NativeBinding
  readonly #fd: number
  #jobs: Jobs
  /** The queued jobs change nothing before this offset. */
  #changedFrom = 0
  /** A mapping may show the file up to this offset. Its reads cannot wait for a queued write. */
  #mappedEnd = 0
  /** False until a creation is queued, and again if it fails. */
  #exists: boolean
  /** The first failure since the last sync. */
  #failure: Error | undefined
  #didSyncFail = false

  constructor(native: NativeBinding, path: string, fd: number, exists: boolean) {
    super(native, path, 'write', fd)
    this.#native = native
    this.#fd = fd
    this.#jobs = { created: 0, last: jobsOf(path).last }
    this.#exists = exists
    // An earlier file with this descriptor may have left one.
    native.takeWriteError(fd)
    if (!exists) this.#create()
  }

  protected override writeTo(_fd: number, source: Uint8Array, start: number, length: number, offset: number): void {
    this.#change(writeJob.write, source.subarray(start, start + length), offset, length)
    if (offset < this.#mappedEnd) waitFor(this.#jobs.last)
  }

  protected override allocateIn(_fd: number, offset: number, length: number): boolean {
    this.#change(writeJob.allocate, noBytes, offset, length)
    return true
  }

  protected override resizeTo(_fd: number, size: number): void {
    this.#change(writeJob.truncate, noBytes, size, 0)
    this.#mappedEnd = Math.min(this.#mappedEnd, size)
  }

  protected override mapFrom(fd: number, offset: number, length: number): Mapping {
    this.#mappedEnd = Math.max(this.#mappedEnd, offset + length)
    return super.mapFrom(fd, offset, length)
  }

  written(): Promise<boolean> {
    // One event loop gains from a write that runs beside it. Several keep the cores busy, and a later reply costs them more.
    if (!isMainThread && isQueued(this.#jobs.last)) this.#native.waitBrieflyForWrites()
    // The descriptor must stay this file's until its error is taken.
    return this.whilePending('write', async () => {
      await after(this.#jobs.last)
      this.#failure = this.#firstFailure()
      return this.#failure === undefined && !this.#didSyncFail
    })
  }

  protected override async syncData(fd: number): Promise<void> {
    await after(this.#jobs.last)
    this.#throwFailure()
    await super.syncData(fd)
  }

  protected override syncDataNow(fd: number): void {
    waitFor(this.#jobs.last)
    this.#throwFailure()
    super.syncDataNow(fd)
  }

  override size(): number {
    waitFor(this.#jobs.last)
    return super.size()
  }

  protected override readFrom(fd: number, target: Uint8Array, start: number, length: number, offset: number): number {
    waitFor(this.#lastJobBefore(offset + length))
    return super.readFrom(fd, target, start, length, offset)
  }

  protected override readResidentFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): number {
    return isQueued(this.#lastJobBefore(offset + length))
      ? -1
      : super.readResidentFrom(fd, target, start, length, offset)
  }

  protected override readAsyncFrom(
    fd: number,
    target: Uint8Array,
    start: number,
    length: number,
    offset: number,
  ): Promise<number> {
    const read = (): Promise<number> => super.readAsyncFrom(fd, target, start, length, offset)
    return after(this.#lastJobBefore(offset + length))?.then(read) ?? read()
  }

  override close(): void {
    // A caller that never syncs a new file is about to remove it, or to hand it to a library.
    waitFor(this.#jobs.created)
    const done = after(this.#jobs.last)
    if (done !== undefined) void this.whilePending('write', () => done).catch(() => {})
    this.#jobs = noJobs
    super.close()
  }

  #lastJobBefore(end: number): number {
    return end > this.#changedFrom ? this.#jobs.last : 0
  }

  #create(): void {
    const { uid = 0, gid = 0 } = ownerToInherit(this.path) ?? {}
    this.#exists = true
    this.#push(writeJob.create, Buffer.from(`${this.path}\0`), uid, gid)
    this.#changedFrom = 0
  }

  #change(kind: number, data: Uint8Array, offset: number, length: number): void {
    // An earlier failure belongs to the next sync, and must not be taken for this change's.
    if (isBlocking) this.#failure = this.#firstFailure()
    if (!this.#exists) this.#create()
    else if (isBlocking && kind === writeJob.write) {
      // The queue is empty, and an actor's every turn may come here.
      this.#native.write(this.#fd, data, 0, length, offset)
      return
    }
    this.#changedFrom = isQueued(this.#jobs.last) ? Math.min(this.#changedFrom, offset) : offset
    this.#push(kind, data, offset, length)
    if (!isBlocking) return
    this.#native.waitForWrites()
    const error = this.#takeError()
    if (error !== undefined) throw error
  }

  #push(kind: number, data: Uint8Array, offset: number, length: number): void {
    lastJob = this.#native.queueWrite(kind, this.#fd, data, offset, length, Math.min(heldBytesMax, comfortBytes()))
    this.#jobs = { created: kind === writeJob.create ? lastJob : this.#jobs.created, last: lastJob }
    if (jobsByPath.size >= pathsBeforePruning && !jobsByPath.has(this.path)) {
      for (const [path, { last }] of jobsByPath) if (!isQueued(last)) jobsByPath.delete(path)
    }
    jobsByPath.set(this.path, this.#jobs)
  }

  #throwFailure(): void {
    const failure = this.#firstFailure()
    this.#failure = undefined
    this.#didSyncFail = failure !== undefined
    if (failure !== undefined) throw failure
  }

  #firstFailure(): Error | undefined {
    const error = this.#takeError()
    return this.#failure ?? error
  }

  /** After a failed creation, the next change tries that again. */
  #takeError(): Error | undefined {
    const error = this.#native.takeWriteError(this.#fd)
    if ((error as NodeJS.ErrnoException | undefined)?.syscall === 'open') this.#exists = false
    return error
  }
}
