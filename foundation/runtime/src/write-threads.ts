/** The queues of a real server's disk (queued-disk.ts), as threads of the addon (foundation/native/c/writes.c). */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { MiB } from '@orbitkv/base'
import { type NativeBinding, nameJob, writeJob } from '@orbitkv/native'
import { realClock } from './clock.ts'
import { openDirectFile } from './direct-file.ts'
import type { Disk } from './disk.ts'
import { diskFailure, systemCall } from './disk-failure.ts'
import { comfortBytes } from './memory-info.ts'
import { NativeDisk, NativeFile } from './native-disk.ts'
import { overrideDisk } from './override-disk.ts'
import { inheritOwner, ownerToInherit } from './ownership.ts'
import { queueChanges } from './queued-disk.ts'
import { isQueued, type Job, type JobKind, type JobTarget, type WriteQueue } from './queued-file.ts'
import { openDescriptor } from './real-folders.ts'
import { RemovedFiles } from './removed-files.ts'

/** Once a queue holds this much, or an eighth of the memory, the next write waits for it. */
const heldBytesMax = 256 * MiB
/** An idle node writes a test block every second, and reading the limit each time would open nine files. */
const memoryLimitAgeMsMax = 10_000
const noPaths = new Uint8Array(2)
/** Stands for the file system of a directory that cannot be looked up. The change itself then says what is wrong. */
const noDevice = -1

const threadsByDevice = new Map<number, WriteThread>()

/** Returns undefined where the addon has no queues. */
export function threadedDisk(native: NativeBinding): Disk | undefined {
  if (process.platform !== 'linux') return undefined
  const plain = new NativeDisk(native)

  function threadOf(directory: string): WriteThread {
    const device = statusOf(directory)?.dev ?? noDevice
    const thread = threadsByDevice.get(device) ?? new WriteThread(native)
    threadsByDevice.set(device, thread)
    return thread
  }

  async function changeName(kind: number, operation: string, first: string, second = first): Promise<void> {
    try {
      await native.promiseJob(threadOf(dirname(second)).number, kind, Buffer.from(`${first}\0${second}\0`))
    } catch (error) {
      throw diskFailure(error, operation, first)
    }
  }

  /** Even a `mkdir` that finds its directory in place would wait for a frozen file system. */
  function makeDirectory(path: string): void {
    if (statusOf(path)?.isDirectory() !== true) plain.makeDirectory(path)
  }

  const disk = overrideDisk<Disk>(plain, {
    openDirect: (path) => openDirectFile(native, path, threadOf(dirname(path)).number),
    discard: (path) => threadOf(dirname(path)).removed.remove(path, () => changeName(nameJob.remove, 'removal', path)),
    replace: (from, to) =>
      threadOf(dirname(to)).removed.remove(to, () => changeName(nameJob.rename, 'renaming', from, to)),
    removeDirectoryAsync: (path) => changeName(nameJob.removeDirectory, 'removal', path),
    linkAsync: (target, path) => changeName(nameJob.link, 'linking', target, path),
    makeDirectory,
    // After a failure, the ordinary call accepts a directory that exists, or says what is wrong.
    makeDirectoryAsync: (path) =>
      changeName(nameJob.makeDirectory, 'making', path).then(
        () => inheritOwner(path),
        () => makeDirectory(path),
      ),
  })
  return overrideDisk(disk, queueChanges(disk, threadOf))
}

class WriteThread implements WriteQueue {
  readonly number: number
  readonly removed: RemovedFiles
  last: Job | undefined
  readonly #native: NativeBinding

  constructor(native: NativeBinding) {
    this.#native = native
    this.number = native.startWrites()
    this.removed = new RemovedFiles(native, new NativeDisk(native), realClock)
  }

  open(path: string, mode: 'write' | 'create'): JobTarget {
    const needsCreation = mode === 'create' && mayCreate(path)
    // A new file takes over the descriptor that is reserved for it here.
    const reserve = (): number => fs.openSync('/dev/null', 'r')
    const fd = needsCreation ? systemCall('opening', path, reserve) : openDescriptor(path, mode)
    // An earlier file with this descriptor may have left one.
    this.#native.takeWriteError(this.number, fd)
    const target = {
      queue: this,
      file: new NativeFile(this.#native, path, 'write', fd),
      needsCreation,
      push: (kind: JobKind, data: Uint8Array, offset: number, length: number): Job => {
        if (kind !== 'create') return this.#push(kind, fd, data, offset, length)
        const { uid = 0, gid = 0 } = ownerToInherit(path) ?? {}
        target.needsCreation = false
        return this.#push(kind, fd, Buffer.from(`${path}\0`), uid, gid)
      },
      takeFailure: (): unknown => {
        const error: NodeJS.ErrnoException | undefined = this.#native.takeWriteError(this.number, fd)
        target.needsCreation ||= error?.syscall === 'open'
        return error && diskFailure(error, 'write', path)
      },
    }
    return target
  }

  done(): number {
    return this.#native.writesDone(this.number)
  }

  wait(): void {
    this.#native.waitForWrites(this.number)
  }

  after(isForReply: boolean): Promise<void> {
    // With several workers no core is idle, so waiting briefly is cheaper than deferring the reply.
    if (isForReply && !isMainThread) this.#native.waitBrieflyForWrites(this.number)
    return isQueued(this.last) ? this.#native.promiseJob(this.number, nameJob.barrier, noPaths) : Promise.resolve()
  }

  #push(kind: JobKind, fd: number, data: Uint8Array, offset: number, length: number): Job {
    const bytesMax = Math.min(heldBytesMax, comfortBytes(memoryLimitAgeMsMax))
    const number = this.#native.queueWrite(this.number, writeJob[kind], fd, data, offset, length, bytesMax)
    this.last = { queue: this, number }
    return this.last
  }
}

function statusOf(path: string): fs.Stats | undefined {
  try {
    return fs.statSync(path)
  } catch {
    return undefined
  }
}

/** If not, an ordinary creation says why. */
function mayCreate(path: string): boolean {
  try {
    fs.accessSync(dirname(path), fs.constants.W_OK)
    return fs.lstatSync(path, { throwIfNoEntry: false }) === undefined
  } catch {
    return false
  }
}
