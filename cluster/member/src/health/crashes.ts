/**
 * Counts a node's crashes in its record at the coordinator, where they outlive the process and show while it is down.
 * Spec: docs/formats/cluster-v1.md
 */

import { minute, second } from '@orbitkv/base'
import type { NodeRecord } from '@orbitkv/coordination'
import type { NodeProblem } from './problems.ts'

type Run = NonNullable<NodeRecord['run']>

/** A process that starts longer than this after the one before it begins a new count. */
const memoryMs = 10 * minute
const loopCrashesMin = 3
const firstProbationMs = 10 * second
const probationMsMax = 1 * minute

/** The run of a process that starts now. A clean stop removes the run, so one that is still stored has crashed. */
export function nextRun(stored: Run | undefined, nowMs: number): Run {
  const isRecent = stored !== undefined && Math.abs(nowMs - stored.startedAt) < memoryMs
  return { startedAt: nowMs, crashes: isRecent ? stored.crashes + 1 : 0 }
}

/** The problem of a node that has been up for `upMs` after so many crashes in a row. */
export function crashLoop(crashes: number, upMs = 0): NodeProblem | undefined {
  const probationMs = Math.min(probationMsMax, firstProbationMs * 2 ** (crashes - loopCrashesMin))
  if (crashes < loopCrashesMin || upMs >= probationMs) return undefined
  return { kind: 'crash-loop', text: `it has ended ${crashes} times in a row without a clean stop; see its log` }
}
