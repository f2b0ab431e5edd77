/** A sound installation raises no warning. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Shell } from './shell.ts'

export const printMetrics: string = `node -e "fetch('http://127.0.0.1:9090/metrics').then((r) => r.text()).then(console.log)"`

/** Waits five minutes. `logs` prints the log of that time, and `metrics` the metrics of every node. */
export async function assertStaysQuiet(shell: Shell, logs: string, metrics: string): Promise<void> {
  await sleep(5 * 60_000)
  assert.equal((await shell.run(logs)).match(/.*\b(warn|error)\b.*\bkind\b.*/g), null)
  const states = (await shell.run(metrics)).match(/^orbit_node_(warning|problem)\{.*/gm)
  assert.deepEqual(
    states?.filter((line) => !line.endsWith(' 0')),
    [],
  )
}
