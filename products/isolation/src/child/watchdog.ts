/**
 * The watchdog thread of a runner. When the runner's event loop is blocked, it reports the duration, the task and the
 * stack to the server. It counts its own ticks instead of elapsed time, so a paused or starved process is not mistaken
 * for a blocked one.
 */

import { writeSync } from 'node:fs'
import type { Session } from 'node:inspector'
import { workerData } from 'node:worker_threads'
import {
  type Alarm,
  type CodeLocation,
  cells,
  closed,
  lineOf,
  locatorName,
  pipes,
  stallMs,
  watchMs,
} from '../messages.ts'

const shared = workerData as Int32Array
let heartbeat = 0
let pipeWaits = 0
let blockedMs = 0
let location: CodeLocation = {}
let session: Session | undefined

setInterval(() => {
  const [lastHeartbeat, lastWaits] = [heartbeat, pipeWaits]
  heartbeat = Atomics.load(shared, cells.heartbeat)
  pipeWaits = Atomics.load(shared, cells.pipeWaits)
  if (heartbeat !== lastHeartbeat) {
    if (blockedMs === 0) return
    blockedMs = 0
    location = {}
    raise()
  } else if (pipeWaits !== lastWaits || pipeWaits % 2 === 0) {
    blockedMs += watchMs
    const last = blockedMs >= stallMs ? Atomics.exchange(shared, cells.lastStarted, closed) : closed
    raise(last === closed ? undefined : last)
    locate()
  }
}, watchMs)

function raise(lastStarted?: number): void {
  const alarm: Alarm = { ...location, blockedMs, starting: Atomics.load(shared, cells.starting), lastStarted }
  try {
    writeSync(pipes.alarms, lineOf(alarm))
  } catch {
    // The server is gone, and a blocked runner would never notice.
    process.kill(process.pid, 'SIGKILL')
  }
}

/**
 * Captures the blocking stack. JavaScript is interrupted immediately; a blocking call such as `execSync` yields no
 * stack.
 */
function locate(): void {
  if (session !== undefined || !process.features.inspector) return
  const askedAt = heartbeat
  session = new (process.getBuiltinModule('node:inspector').Session)()
  session.connectToMainThread()
  const expression = `globalThis[Symbol.for('${locatorName}')]()`
  session.post('Runtime.evaluate', { expression, returnByValue: true, silent: true }, (_, reply) => {
    session?.disconnect()
    session = undefined
    if (Atomics.load(shared, cells.heartbeat) !== askedAt) return
    location = reply?.result.value ?? {}
    raise()
  })
}
