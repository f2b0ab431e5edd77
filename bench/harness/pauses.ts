/** Records every pause over 10 ms in the event loops of servers, and sums them up by cause. */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Grid } from './report.ts'

export interface Pause {
  readonly pid: number
  /** When it began, in milliseconds since 1970. */
  readonly at: number
  readonly ms: number
  /** The thread's time on a core, and waiting for one. In the rest it was blocked. */
  readonly runningMs: number
  readonly queuedMs: number
  /** The loop's time in the kernel's poll. Beyond the probe's timer, the machine was late to wake it. */
  readonly idleMs: number
  readonly collectingMs: number
}

const causes = ['garbage collection', 'running code', 'waiting for a core', 'blocked', 'woken late'] as const

export function causeOf({ ms, runningMs, queuedMs, idleMs, collectingMs }: Pause): (typeof causes)[number] {
  if (collectingMs > ms / 2) return 'garbage collection'
  if (idleMs > ms / 2) return 'woken late'
  const times = [runningMs, queuedMs, ms - runningMs - queuedMs]
  return causes[1 + times.indexOf(Math.max(...times))]
}

/** The time for which the host of a virtual machine has not run its cores, in pauses of any length. */
function stolenMs(): number {
  return 10 * Number(readFileSync('/proc/stat', 'latin1').split(/ +/)[8])
}

export class PauseLog {
  /** The variables that make a Node process record its pauses here. */
  readonly env: Readonly<Record<string, string>>
  readonly #path: string
  #stolenBeforeMs = 0

  constructor(directory: string) {
    this.#path = join(directory, 'pauses.jsonl')
    const options = `${process.env.NODE_OPTIONS ?? ''} --import=${import.meta.resolve('./pause-probe.ts')}`
    this.env = { NODE_OPTIONS: options, PAUSE_FILE: this.#path }
    this.clear()
  }

  clear(): void {
    writeFileSync(this.#path, '')
    this.#stolenBeforeMs = stolenMs()
  }

  read(): Pause[] {
    const lines = readFileSync(this.#path, 'utf8').split('\n')
    return lines.slice(0, -1).map((line) => JSON.parse(line))
  }

  grid(part: string): Grid {
    const pauses = this.read()
    const rows = causes.map((name) => {
      const durations = pauses.filter((pause) => causeOf(pause) === name).map(({ ms }) => ms)
      return { name, values: [durations.length, durations.reduce((a, b) => a + b, 0), Math.max(0, ...durations)] }
    })
    const stolen = {
      name: 'cores withheld by the host',
      values: [undefined, stolenMs() - this.#stolenBeforeMs, undefined],
    }
    return {
      part,
      title: 'Pauses over 10 ms, by main cause',
      columns: ['count', 'total ms', 'longest ms'],
      rows: [...rows, stolen],
    }
  }
}
