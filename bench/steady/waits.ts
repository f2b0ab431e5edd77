/** Records what requests wait for: pauses of the servers' event loops, and stalls of the disk as another process sees them. */

import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { PauseLog } from '../harness/pauses.ts'
import type { Grid } from '../harness/report.ts'

const probeEveryMs = 20
const stallMsMin = 10

export class Waits extends PauseLog {
  readonly #path: string
  #stallsMs: number[] = []

  constructor(directory: string) {
    super(directory)
    this.#path = join(directory, 'probe')
  }

  /** Forgets earlier waits, and syncs one byte again and again until `running` has settled. */
  async during(running: Promise<unknown>): Promise<void> {
    this.clear()
    this.#stallsMs = []
    const ended = running.then(() => true)
    await using file = await open(this.#path, 'w')
    while (!(await Promise.race([ended, sleep(probeEveryMs)]))) {
      const startedMs = performance.now()
      await file.write('x', 0)
      await file.datasync()
      const ms = performance.now() - startedMs
      if (ms > stallMsMin) this.#stallsMs.push(ms)
    }
  }

  override grid(part: string): Grid {
    const grid = super.grid(part)
    const stallsMs = this.#stallsMs
    const values = [stallsMs.length, stallsMs.reduce((a, b) => a + b, 0), Math.max(0, ...stallsMs)]
    return { ...grid, rows: [...grid.rows, { name: 'a sync of another process', values }] }
  }
}
