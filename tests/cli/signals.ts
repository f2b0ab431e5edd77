/** Stops an import part of the way through, however late the test itself gets to run. */

import { afterChanges } from '../support/files.ts'
import { Run } from '../support/orbit.ts'
import type { Finished } from '../support/process.ts'

interface Stop {
  readonly folder: string
  /** The log directory of the target, and how often it changes before the signal is sent. */
  readonly log: string
  readonly changes: number
  readonly signal: NodeJS.Signals
  /** Whether the import may finish before the signal. If not, it waits for it at the end of its source. */
  readonly mayFinish?: boolean
}

const holdEnd = { NODE_OPTIONS: `--import=${import.meta.resolve('./held-import.mjs')}` }

export async function signalImport(args: readonly string[], stop: Stop): Promise<Finished> {
  const { folder, log, changes, signal, mayFinish = false } = stop
  const run = new Run(['import', ...args], { folder, env: mayFinish ? {} : holdEnd })
  // Changes that are reported late are merged, so that many may never be seen.
  const heldOrExited = run.says(/^held$/m).catch(() => undefined)
  await afterChanges(log, changes, heldOrExited)
  return run.kill(signal)
}
