/**
 * A server's disk in a simulation: the production code of queued-disk.ts over a `SimulatedDisk`.
 *
 * The jobs run when the disk's `schedule` says so, as the operation `write`, or when a caller blocks for them. Injected
 * faults therefore arrive late. If the process dies, only some of the oldest jobs have run.
 */

import { dirname } from 'node:path'
import { OrbitError, Random } from '@orbitkv/base'
import type { DirectFile, DiskFile } from '../disk.ts'
import { diskErrors } from '../errors.ts'
import { overrideDisk } from '../override-disk.ts'
import { queueChanges } from '../queued-disk.ts'
import type { Job, JobKind, JobTarget, WriteQueue } from '../queued-file.ts'
import { SimulatedDisk, type SimulatedDiskOptions } from './disk.ts'

export function simulatedServerDisk(options: SimulatedDiskOptions = {}): SimulatedDisk {
  const disk = new SimulatedDisk(options)
  const random = new Random(options.seed ?? 1)
  let queue = new SimulatedQueue(disk)

  function endProcess(): void {
    queue.end(random)
    queue = new SimulatedQueue(disk)
  }

  const queued = queueChanges(disk, () => queue)
  return overrideDisk(disk, {
    ...queued,
    discard: (path) => disk.withinLife(() => queued.discard!(path)),
    replace: (from, to) => disk.withinLife(() => queued.replace!(from, to)),
    openDirect: (path) => queue.openDirect(path),
    crash(how) {
      endProcess()
      disk.crash(how)
    },
    kill() {
      endProcess()
      disk.kill()
    },
  })
}

/** A server's disk for two seeds in three, and that of an embedded store for the others. */
export function eitherDisk(options: SimulatedDiskOptions & { readonly seed: number }): SimulatedDisk {
  return new Random(options.seed ^ 0x5eed).chance(3) ? new SimulatedDisk(options) : simulatedServerDisk(options)
}

/** The queue of one process. */
class SimulatedQueue implements WriteQueue {
  last: Job | undefined
  readonly #disk: SimulatedDisk
  readonly #jobs: (() => void)[] = []
  readonly #failedPaths = new Set<string>()
  #done = 0
  #hasEnded = false
  #running: Promise<void> | undefined

  constructor(disk: SimulatedDisk) {
    this.#disk = disk
  }

  open(path: string, mode: 'write' | 'create'): JobTarget {
    const disk = this.#disk
    const mayCreate = !disk.exists(path) && disk.exists(dirname(path)) && disk.openFilesLeft() > 0
    const needsCreation = mode === 'create' && mayCreate
    let failure: { readonly kind: JobKind; readonly error: OrbitError } | undefined
    const target = {
      queue: this,
      file: needsCreation ? placeholder() : disk.open(path, mode),
      needsCreation,
      push: (kind: JobKind, data: Uint8Array, offset: number, length: number): Job => {
        const copy = new Uint8Array(data)
        target.needsCreation = false
        return this.#push(path, () => {
          try {
            if (kind === 'create') target.file = disk.open(path, 'create')
            else if (kind === 'write') target.file.write(copy, 0, length, offset)
            else if (kind === 'allocate') target.file.allocate(offset, length)
            else target.file.truncate(offset)
          } catch (error) {
            if (!(error instanceof OrbitError)) throw error
            failure ??= { kind, error }
            this.#failedPaths.add(path)
          }
        })
      },
      takeFailure: (): unknown => {
        const taken = failure
        failure = undefined
        target.needsCreation ||= taken?.kind === 'create'
        return this.#hasEnded ? ended(path) : taken?.error
      },
    }
    return target
  }

  /** A direct write is submitted after the jobs that were queued before it, and extends the file if its allocation has failed. */
  openDirect(path: string): DirectFile {
    const file = this.#disk.openDirect(path)
    const write = file.write.bind(file)
    file.write = (source, length, offset, zeroBytes) => {
      this.wait()
      if (this.#failedPaths.has(path)) this.#extend(path, offset + length + zeroBytes)
      return write(source, length, offset, zeroBytes)
    }
    return file
  }

  done(): number {
    return this.#done
  }

  wait(): void {
    this.#done += this.#jobs.length
    for (const job of this.#jobs.splice(0)) job()
  }

  after(): Promise<void> {
    return this.#disk.withinLife(() => this.#running)
  }

  end(random: Random): void {
    this.#done += this.#jobs.splice(random.below(this.#jobs.length + 1)).length
    this.wait()
    this.#hasEnded = true
  }

  #extend(path: string, size: number): void {
    const file = this.#disk.open(path, 'write')
    if (file.size() < size) file.truncate(size)
    file.close()
  }

  #push(path: string, job: () => void): Job {
    if (this.#hasEnded) throw ended(path)
    if (this.#jobs.push(job) === 1) {
      this.#running = this.#disk.later('write', path, () => this.wait())
      this.#running.catch((error: unknown) => this.#hasEnded || Promise.reject(error))
    }
    this.last = { queue: this, number: this.#done + this.#jobs.length }
    return this.last
  }
}

/** Like the descriptor that a real server reserves for a new file, it is empty and can be neither written nor synced. */
function placeholder(): DiskFile {
  const disk = new SimulatedDisk()
  for (const operation of ['write', 'truncate', 'sync'] as const)
    disk.fail({ operation, error: 'failed', lasting: true })
  return disk.open('/uncreated', 'create')
}

function ended(path: string): Error {
  return diskErrors.failed({ operation: 'write', path, reason: 'the power was cut, simulated' })
}
