/**
 * Loaded into a server with `--import`. Appends a line to the file PAUSE_FILE for each pause of an event loop over 10 ms,
 * which says where the time went. pauses.ts reads it. It needs Linux.
 */

import { appendFileSync, openSync, readSync } from 'node:fs'
import { getPriority } from 'node:os'
import { type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks'
import type { Pause } from './pauses.ts'

const pauseMsMin = 10
const tickMs = 2
/** V8 reports a collection a turn or two later. */
const reportDelayMs = 50

const scheduler = openSync('/proc/thread-self/schedstat', 'r')
const startPriority = getPriority()
const text = Buffer.alloc(64)
let collections: PerformanceEntry[] = []

function sample(): Record<'atMs' | 'runningMs' | 'queuedMs' | 'idleMs', number> {
  const [running, queued] = text.toString('latin1', 0, readSync(scheduler, text, 0, text.length, 0)).split(' ')
  const idleMs = performance.nodeTiming.idleTime
  return { atMs: performance.now(), idleMs, runningMs: Number(running) / 1e6, queuedMs: Number(queued) / 1e6 }
}

function record(from: ReturnType<typeof sample>, to: ReturnType<typeof sample>): void {
  collections = collections.filter(({ startTime }) => startTime >= from.atMs)
  // A thread that has lowered its priority, such as the order archive's, serves no requests.
  if (getPriority() > startPriority) return
  const pause: Pause = {
    pid: process.pid,
    at: performance.timeOrigin + from.atMs,
    ms: to.atMs - from.atMs,
    runningMs: to.runningMs - from.runningMs,
    queuedMs: to.queuedMs - from.queuedMs,
    idleMs: to.idleMs - from.idleMs,
    collectingMs: collections.reduce((sum, { startTime, duration }) => sum + (startTime < to.atMs ? duration : 0), 0),
  }
  appendFileSync(process.env.PAUSE_FILE!, `${JSON.stringify(pause)}\n`)
}

new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ entryTypes: ['gc'] })
let last = sample()
setInterval(() => {
  const now = sample()
  if (now.atMs - last.atMs > pauseMsMin + tickMs) setTimeout(record, reportDelayMs, last, now).unref()
  last = now
}, tickMs).unref()
