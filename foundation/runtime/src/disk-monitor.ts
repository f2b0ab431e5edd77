/**
 * Measures the progress of a node's disk: the age of its oldest pending sync, its recent sync latency and its errors.
 *
 * Each worker has a monitor, which observes the operations of the disks returned by `watch`. The monitors of a node
 * share memory, in which each writes only its own row. Any thread can therefore read the progress of the whole node, even
 * while another is blocked in a system call.
 */

import { hasCode, messageOf, second } from '@orbitkv/base'
import type { Clock } from './clock.ts'
import type { Disk } from './disk.ts'
import { observeDisk } from './observed-disk.ts'

export interface DiskProgress {
  /** The age of the oldest sync that has not ended; 0 if there is none. */
  readonly pendingMs: number
  /** The median duration of the recent syncs that succeeded; undefined if the disk has been idle. */
  readonly syncMs: number | undefined
  /** The number of syncs behind `syncMs`. */
  readonly recentSyncs: number
  /** The number of I/O errors since the process started. A full disk is not an error here. */
  readonly errors: number
  readonly lastError: { readonly ageMs: number; readonly message: string } | undefined
}

export interface DiskMonitorOptions {
  readonly clock: Clock
  /** Default 1. */
  readonly workerCount?: number
  /** The worker whose operations this monitor records. Default 0. */
  readonly worker?: number
  /** The `memory` of another monitor of the same node. By default the monitor creates its own. */
  readonly memory?: SharedArrayBuffer
}

/** A sync is recent if it is among a worker's last `samplesMax` and ended within `recentMs`. */
const samplesMax = 16
const recentMs = 5 * second
const messageBytesMax = 512

/** A row's cells, which are doubles. Each sample is two: when the sync ended and how long it took. */
const cell = { pending: 0, pendingSince: 1, errors: 2, errorAt: 3, messageBytes: 4, syncs: 5, samples: 6 }
const cellCount = cell.samples + 2 * samplesMax
const rowBytes = 8 * cellCount + messageBytesMax

interface Row {
  readonly cells: Float64Array
  readonly message: Buffer
}

export class DiskMonitor {
  readonly memory: SharedArrayBuffer
  readonly #clock: Clock
  readonly #rows: readonly Row[]
  readonly #own: Row
  /** The start times of this worker's pending syncs, oldest first. */
  readonly #pending: number[] = []

  constructor({ clock, workerCount = 1, worker = 0, memory }: DiskMonitorOptions) {
    this.#clock = clock
    this.memory = memory ?? new SharedArrayBuffer(workerCount * rowBytes)
    this.#rows = Array.from({ length: this.memory.byteLength / rowBytes }, (_, index) => ({
      cells: new Float64Array(this.memory, index * rowBytes, cellCount),
      message: Buffer.from(this.memory, index * rowBytes + 8 * cellCount, messageBytesMax),
    }))
    this.#own = this.#rows[worker]
  }

  /** Returns a disk that behaves as `disk` does, and whose operations within `directory` this monitor records. */
  watch(disk: Disk, directory: string): Disk {
    return observeDisk(disk, directory, {
      startSync: () => this.#startSync(),
      endSync: (startedMs, isDurable) => this.#endSync(startedMs, isDurable),
      fail: (error) => this.#fail(error),
    })
  }

  /** The progress of all workers together. Durations include any time for which the process was frozen or busy. */
  progress(): DiskProgress {
    const nowMs = this.#nowMs()
    const durations: number[] = []
    let pendingMs = 0
    let errors = 0
    let lastError: DiskProgress['lastError']
    for (const { cells, message } of this.#rows) {
      if (cells[cell.pending] > 0) pendingMs = Math.max(pendingMs, nowMs - cells[cell.pendingSince])
      for (let sample = 0; sample < Math.min(cells[cell.syncs], samplesMax); sample++) {
        const at = cell.samples + 2 * sample
        if (nowMs - cells[at] <= recentMs) durations.push(cells[at + 1])
      }
      errors += cells[cell.errors]
      const ageMs = Math.max(0, nowMs - cells[cell.errorAt])
      if (cells[cell.errors] > 0 && ageMs < (lastError?.ageMs ?? Number.POSITIVE_INFINITY)) {
        lastError = { ageMs, message: message.toString('utf8', 0, cells[cell.messageBytes]) }
      }
    }
    const syncMs = durations.sort((a, b) => a - b)[(durations.length - 1) >> 1]
    return { pendingMs, syncMs, recentSyncs: durations.length, errors, lastError }
  }

  /** Forgets the syncs of a worker whose thread has ended. They have returned, but the thread may not have recorded it. */
  endWorker(worker: number): void {
    this.#rows[worker].cells[cell.pending] = 0
  }

  /** Unlike `monotonic`, the time since boot has the same origin in every thread. */
  #nowMs(): number {
    return this.#clock.sinceBoot?.() ?? this.#clock.monotonic()
  }

  #startSync(): number {
    const startedMs = this.#nowMs()
    this.#pending.push(startedMs)
    this.#publishPending()
    return startedMs
  }

  #endSync(startedMs: number, isDurable: boolean): void {
    this.#pending.splice(this.#pending.indexOf(startedMs), 1)
    this.#publishPending()
    if (!isDurable) return
    const { cells } = this.#own
    const at = cell.samples + 2 * (cells[cell.syncs] % samplesMax)
    cells[at] = this.#nowMs()
    cells[at + 1] = cells[at] - startedMs
    cells[cell.syncs]++
  }

  #publishPending(): void {
    const { cells } = this.#own
    // The time comes first, so that another thread never sees a new sync with the start time of an old one.
    if (this.#pending.length > 0) cells[cell.pendingSince] = this.#pending[0]
    cells[cell.pending] = this.#pending.length
  }

  #fail(error: unknown): void {
    // A file system that has met an I/O error often turns read-only.
    if (!hasCode(error, 'disk.failed') && !hasCode(error, 'disk.read_only')) return
    const { cells, message } = this.#own
    cells[cell.messageBytes] = message.write(messageOf(error))
    cells[cell.errorAt] = this.#nowMs()
    cells[cell.errors]++
  }
}
