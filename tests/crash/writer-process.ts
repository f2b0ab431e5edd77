/** For the kill tests: a process of writer.ts, let loose for a while and killed. */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'

const writerFile = fileURLToPath(new URL('writer.ts', import.meta.url))

export interface WriterOptions {
  readonly seed: number
  readonly native: boolean
  /** By how much it lies (writer.ts). */
  readonly ahead?: number
  /** After how many batches it compacts the store; absent: never. */
  readonly compacts?: number
  readonly backend?: string
}

/** A writer that has started and waits to be let loose: its start costs more than what it then does. */
export class Writer {
  readonly #child: ChildProcess

  constructor(
    folder: string,
    cache: string,
    { seed, native, ahead = 0, compacts = 0, backend = 'mmap' }: WriterOptions,
  ) {
    const flags = process.execArgv.filter((flag) => !flag.startsWith('--test'))
    const args = [folder, seed, ahead, compacts, backend].map(String)
    this.#child = spawn(process.execPath, [...flags, writerFile, ...args], {
      stdio: ['pipe', 'inherit', 'inherit', 'pipe'],
      env: { ...process.env, ORBIT_NATIVE: native ? '1' : '0', NODE_COMPILE_CACHE: cache },
    })
  }

  /**
   * Lets it write and kills it after `killAfter` acknowledgements, or while it opens for 0; resolves to those it gave. `heard` is
   * called with each while it goes on.
   */
  async runUntilKilled(
    run: number,
    first: number,
    killAfter: number,
    heard?: (number: number) => void | Promise<void>,
  ): Promise<number[]> {
    const child = this.#child
    const exited = once(child, 'exit')
    const acknowledged: number[] = []
    child.stdin?.end(`${run} ${first}\n`)
    for await (const line of createInterface({ input: child.stdio[3] as Readable })) {
      if (line !== 'opening') {
        acknowledged.push(Number(line))
        await heard?.(Number(line))
      }
      // What it had reported by then comes before the end of the pipe.
      if (acknowledged.length >= killAfter) child.kill('SIGKILL')
    }
    const [code, signal] = await exited
    assert.equal(signal, 'SIGKILL', `the writer ended by itself with code ${code}`)
    return acknowledged
  }

  /** Ends one that was not let loose. */
  async discard(): Promise<void> {
    const exited = once(this.#child, 'exit')
    this.#child.kill('SIGKILL')
    await exited
  }
}
