/**
 * Counts a node's crashes in its coordinator record, so that the count survives the process and is visible while the
 * node is down. Spec: docs/formats/cluster-v1.md
 */

import { minute, second } from '@orbitkv/base'
import type { NodeRecord } from '@orbitkv/coordination'
import type { NodeProblem } from './problems.ts'

type Run = NonNullable<NodeRecord['run']>

/** The count restarts if a process starts more than this long after the previous one did. */
const memoryMs = 10 * minute
const loopCrashesMin = 3
const firstProbationMs = 10 * second
const probationMsMax = 1 * minute

/** Returns the `run` for a starting process. A clean stop removes the run, so a stored run means a crash. */
export function nextRun(stored: Run | undefined, nowMs: number): Run {
  const isRecent = stored !== undefined && Math.abs(nowMs - stored.startedAt) < memoryMs
  return { startedAt: nowMs, crashes: isRecent ? stored.crashes + 1 : 0 }
}

/** Reports a crash loop after repeated crashes, until the node has been up long enough to end its probation. */
export function crashLoop(crashes: number, upMs = 0): NodeProblem | undefined {
  const probationMs = Math.min(probationMsMax, firstProbationMs * 2 ** (crashes - loopCrashesMin))
  if (crashes < loopCrashesMin || upMs >= probationMs) return undefined
  return { kind: 'crash-loop', text: `it has ended ${crashes} times in a row without a clean stop; see its log` }
}
