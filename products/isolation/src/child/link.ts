/**
 * The pipe on which a runner (the child process for actor code) reports to the server. Writes block, so a runner cannot
 * queue more than one batch.
 */

import { readSync, writeSync } from 'node:fs'
import { KiB } from '@orbitkv/base'
import { type Answer, batchCharsMax, cells, lineOf, pipes, type Report } from '../messages.ts'

const newline = 0x0a

export class Link {
  readonly #cells: Int32Array
  readonly #buffer = Buffer.allocUnsafe(64 * KiB)
  #batch = ''
  #isScheduled = false
  #isBusy = false

  constructor(shared: Int32Array) {
    this.#cells = shared
  }

  /** Queues a report. The reports of one event loop iteration are written together. */
  send(report: Report): void {
    const line = lineOf(report)
    this.#isBusy = true
    this.#batch += line
    this.#isBusy = false
    if (this.#batch.length >= batchCharsMax) this.flush()
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.flush()
    })
  }

  sendNow(report: Report): void {
    this.#use(() => this.#write(report))
  }

  /**
   * Writes the queued reports. This must be reentrant: the watchdog thread can trigger it in the middle of any code,
   * including this class's own.
   */
  flush(): void {
    if (!this.#isBusy && this.#batch.length > 0) this.#use(() => this.#write())
  }

  /** Sends a report and blocks until the server answers. */
  ask(report: Report): Answer {
    return this.#use(() => {
      this.#write(report)
      const chunks: Buffer[] = []
      while (chunks.at(-1)?.at(-1) !== newline) {
        const length = uninterrupted(() => readSync(pipes.reports, this.#buffer))
        if (length === 0) throw new Error('the server has closed the pipe')
        chunks.push(Buffer.from(this.#buffer.subarray(0, length)))
      }
      return JSON.parse(Buffer.concat(chunks).toString()) as Answer
    })
  }

  #write(last?: Report): void {
    const bytes = Buffer.from(this.#batch + (last === undefined ? '' : lineOf(last)))
    this.#batch = ''
    for (let offset = 0; offset < bytes.length; ) offset += uninterrupted(() => writeSync(pipes.reports, bytes, offset))
  }

  #use<Result>(run: () => Result): Result {
    this.#isBusy = true
    Atomics.add(this.#cells, cells.pipeWaits, 1)
    try {
      return run()
    } catch {
      // The pipe is unusable: the server has exited, or a partly written message has broken the framing.
      process.kill(process.pid, 'SIGKILL')
      throw new Error('unreachable')
    } finally {
      Atomics.add(this.#cells, cells.pipeWaits, 1)
      this.#isBusy = false
    }
  }
}

function uninterrupted(call: () => number): number {
  for (;;) {
    try {
      return call()
    } catch (error) {
      if (Object(error).code !== 'EINTR') throw error
    }
  }
}
