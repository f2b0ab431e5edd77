/**
 * Syncs one block of a small file at intervals. Every node does the same work, so the times of busy and idle nodes can
 * be compared, and a disk that has nothing else to do still shows that it has failed or recovered.
 *
 * A sync is timed by counting short timers, so that a busy or paused event loop is not blamed on the disk.
 */

import type { Clock, Disk, DiskFile, Timer } from '@orbitkv/runtime'

/** The resolution of the times. */
export const stepMs = 20
const samplesMax = 5
/** A whole block, because the kernel would have to read one that is written in part, and that one may be unreadable. */
const block = new Uint8Array(4096)

export class DiskTest {
  /** How long the running test has taken; 0 between tests. */
  pendingMs = 0
  /** When the last test began, and when the last one that succeeded did, on the monotonic clock. */
  startedAtMs = 0
  provenAtMs = Number.NEGATIVE_INFINITY
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #path: string
  /** The times of the last tests that succeeded, oldest first. */
  readonly #samplesMs: number[] = new Array(samplesMax).fill(0)
  #file: DiskFile | undefined
  #timer: Timer | undefined
  #running: Promise<void> | undefined

  constructor(disk: Disk, clock: Clock, path: string) {
    this.#disk = disk
    this.#clock = clock
    this.#path = path
  }

  /** The times of the last five tests, ascending. */
  get samplesMs(): number[] {
    return this.#samplesMs.toSorted((a, b) => a - b)
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Starts a test unless one is running. Its error goes to the disk's monitor, like that of any other sync. */
  start(): void {
    this.#running ??= this.#run()
      .catch(() => this.#closeFile())
      .finally(() => {
        this.#timer?.cancel()
        this.#running = undefined
        this.pendingMs = 0
      })
  }

  async close(): Promise<void> {
    await this.#running
    this.#closeFile()
  }

  async #run(): Promise<void> {
    this.startedAtMs = this.#clock.monotonic()
    this.#file ??= this.#disk.open(this.#path, this.#disk.exists(this.#path) ? 'write' : 'create')
    this.#file.write(block, 0, block.length, 0)
    this.#count()
    await this.#file.sync()
    this.provenAtMs = this.startedAtMs
    this.#samplesMs.shift()
    this.#samplesMs.push(this.pendingMs)
  }

  #count(): void {
    this.#timer = this.#clock.after(stepMs, () => {
      this.pendingMs += stepMs
      this.#count()
    })
  }

  #closeFile(): void {
    const file = this.#file
    this.#file = undefined
    try {
      file?.close()
    } catch {
      // The file holds no data, and the next test opens it again.
    }
  }
}
