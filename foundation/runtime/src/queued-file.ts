/**
 * A file whose changes go through a queue. Only queued-disk.ts creates one.
 *
 * Invariants:
 * 1. A read, mapping or sync waits for the queued changes on which it depends.
 * 2. A change that fails is reported by the next sync, as one that fails in the page cache is.
 * 3. The underlying file stays open until its jobs and the calls that wait for them have ended.
 */

import { checkSpan } from './check-span.ts'
import type { DiskFile, Mapping } from './disk.ts'
import { diskErrors } from './errors.ts'

/** Runs jobs in the order of their numbers. */
export interface WriteQueue {
  readonly last: Job | undefined
  /** With `create`, it leaves the creation to a job, unless that is bound to fail. */
  open(path: string, mode: 'write' | 'create'): JobTarget
  /** The number of the last job that is done. */
  done(): number
  /** Blocks until all jobs are done. */
  wait(): void
  /** Resolves once the jobs that are queued now are done. If a reply waits for them, the queue may block briefly. */
  after(isForReply: boolean): Promise<void>
}

export type JobKind = 'create' | 'write' | 'allocate' | 'truncate'

export interface JobTarget {
  readonly queue: WriteQueue
  /** It is empty until it has been created. */
  readonly file: DiskFile
  /** True until a creation is queued, and again once the failure of that has been taken. */
  readonly needsCreation: boolean
  /** Queues a job with a copy of `data`. A truncation sets the size to `offset`. */
  push(kind: JobKind, data: Uint8Array, offset: number, length: number): Job
  /** The first failure of a job since the last call. */
  takeFailure(): unknown
}

export interface Job {
  readonly queue: WriteQueue
  readonly number: number
}

export interface Jobs {
  creation: Job | undefined
  last: Job | undefined
}

export function isQueued(job: Job | undefined): job is Job {
  return job !== undefined && job.number > job.queue.done()
}

export function waitFor(job: Job | undefined): void {
  if (isQueued(job)) job.queue.wait()
}

export function after(job: Job | undefined, isForReply = false): Promise<void> | undefined {
  return isQueued(job) ? job.queue.after(isForReply) : undefined
}

const noBytes = new Uint8Array(0)

export class QueuedFile implements DiskFile {
  readonly path: string
  readonly closed: Promise<void> | undefined
  readonly #target: JobTarget
  readonly #jobs: Jobs
  readonly #onJob: (path: string, jobs: Jobs) => void
  #state: 'queuing' | 'blocking' | 'closed' = 'queuing'
  #waitingCalls = 0
  /** The queued jobs change nothing before this offset. */
  #changedFrom = 0
  /** A mapping may show the file up to this offset. Its reads cannot wait for a queued write. */
  #mappedEnd = 0
  /** The first failure since the last sync. */
  #failure: unknown
  #didSyncFail = false

  /** `last` is the last job that was queued for the same path. */
  constructor(path: string, target: JobTarget, last: Job | undefined, onJob: (path: string, jobs: Jobs) => void) {
    this.path = path
    this.closed = target.file.closed
    this.#target = target
    this.#jobs = { creation: undefined, last }
    this.#onJob = onJob
    if (target.needsCreation) this.#push('create', noBytes, 0, 0)
  }

  write(source: Uint8Array, start: number, length: number, offset: number): void {
    checkSpan(source, start, length, offset)
    // An actor's every turn may block here, so it is spared the way through the queue.
    if (this.#state === 'blocking' && !this.#target.needsCreation)
      this.#target.file.write(source, start, length, offset)
    else this.#change('write', source.subarray(start, start + length), offset, length)
    if (offset < this.#mappedEnd) waitFor(this.#jobs.last)
  }

  allocate(offset: number, length: number): void {
    this.#change('allocate', noBytes, offset, length)
  }

  truncate(size: number): void {
    this.#change('truncate', noBytes, size, 0)
    this.#mappedEnd = Math.min(this.#mappedEnd, size)
  }

  blocking(change: () => void): void {
    // Another process may see this change, and then look for those of other files.
    this.#now(this.#target.queue.last)
    // An earlier failure belongs to the next sync, and must not be taken for that of this change.
    this.#collectFailure()
    this.#state = 'blocking'
    try {
      change()
    } finally {
      this.#state = 'queuing'
    }
  }

  written(): Promise<boolean> {
    return this.#later(after(this.#jobs.last, true), () => this.#collectFailure() === undefined && !this.#didSyncFail)
  }

  writeBack(): Promise<void> {
    return this.#later(after(this.#jobs.last), (file) => file.writeBack?.())
  }

  sync(): Promise<void> {
    return this.#later(after(this.#jobs.last), (file) => {
      this.#throwFailure()
      return file.sync()
    })
  }

  trySync(): boolean {
    const file = this.#now(this.#jobs.last)
    this.#throwFailure()
    return file.trySync()
  }

  size(): number {
    return this.#now(this.#jobs.last).size()
  }

  read(target: Uint8Array, start: number, length: number, offset: number): number {
    return this.#now(this.#lastJobBefore(offset + length)).read(target, start, length, offset)
  }

  readResident(target: Uint8Array, start: number, length: number, offset: number): number {
    const file = this.#now(undefined)
    return isQueued(this.#lastJobBefore(offset + length)) ? -1 : file.readResident(target, start, length, offset)
  }

  readAsync(target: Uint8Array, start: number, length: number, offset: number): Promise<number> {
    const jobsDone = after(this.#lastJobBefore(offset + length))
    return this.#later(jobsDone, (file) => file.readAsync(target, start, length, offset))
  }

  dropCached(offset: number, length: number): Promise<void> {
    return this.#later(undefined, (file) => file.dropCached(offset, length))
  }

  map(offset: number, length: number): Mapping {
    this.#mappedEnd = Math.max(this.#mappedEnd, offset + length)
    return this.#now(this.#jobs.last).map(offset, length)
  }

  close(): void {
    if (this.#state === 'closed') return
    // A caller that never syncs a new file is about to remove it, or to hand it to a library.
    waitFor(this.#jobs.creation)
    // Only a sync promises anything, so nobody is told of a failure.
    this.#later(after(this.#jobs.last), () => {}).catch(() => {})
    this.#state = 'closed'
    this.#closeIfUnused()
  }

  #closeIfUnused(): void {
    if (this.#state === 'closed' && this.#waitingCalls === 0) this.#target.file.close()
  }

  /** Blocks until `job` is done, and returns the underlying file. */
  #now(job: Job | undefined): DiskFile {
    if (this.#state === 'closed') throw diskErrors.closed({ path: this.path })
    waitFor(job)
    return this.#target.file
  }

  async #later<Result>(
    jobsDone: Promise<void> | undefined,
    use: (file: DiskFile) => Result | Promise<Result>,
  ): Promise<Result> {
    this.#now(undefined)
    this.#waitingCalls++
    try {
      if (jobsDone !== undefined) await jobsDone
      return use(this.#target.file)
    } finally {
      this.#waitingCalls--
      this.#closeIfUnused()
    }
  }

  #lastJobBefore(end: number): Job | undefined {
    return end > this.#changedFrom ? this.#jobs.last : undefined
  }

  #change(kind: JobKind, data: Uint8Array, offset: number, length: number): void {
    this.#now(undefined)
    if (this.#target.needsCreation) this.#push('create', noBytes, 0, 0)
    this.#push(kind, data, offset, length)
    if (this.#state !== 'blocking') return
    waitFor(this.#jobs.last)
    const failure = this.#target.takeFailure()
    if (failure !== undefined) throw failure
  }

  #push(kind: JobKind, data: Uint8Array, offset: number, length: number): void {
    this.#changedFrom = isQueued(this.#jobs.last) ? Math.min(this.#changedFrom, offset) : offset
    this.#jobs.last = this.#target.push(kind, data, offset, length)
    if (kind === 'create') this.#jobs.creation = this.#jobs.last
    this.#onJob(this.path, this.#jobs)
  }

  #collectFailure(): unknown {
    const failure = this.#target.takeFailure()
    this.#failure ??= failure
    return this.#failure
  }

  #throwFailure(): void {
    const failure = this.#collectFailure()
    this.#failure = undefined
    this.#didSyncFail = failure !== undefined
    if (failure !== undefined) throw failure
  }
}
