/**
 * The time since the machine started, including time spent suspended. On Linux this is `CLOCK_BOOTTIME`, whereas
 * `performance.now` stops during a suspension.
 *
 * Node offers that clock only as `os.uptime`, which reads a file and has steps of 10 ms. A suspension moves the wall
 * clock away from the monotonic one, so the uptime is read only when those two have moved apart.
 */

import { uptime } from 'node:os'

const skewChangeMsMax = 5

export interface TimeSources {
  readonly monotonicMs: () => number
  readonly wallMs: () => number
  readonly uptimeMs: () => number
}

/** Creates the clock. It never goes backwards, and undercounts a suspension by at most 15 ms. */
export function bootClock({ monotonicMs, wallMs, uptimeMs }: TimeSources): () => number {
  let skewMs = Number.NEGATIVE_INFINITY
  let offsetMs = Number.NEGATIVE_INFINITY
  return () => {
    const nowMs = monotonicMs()
    const newSkewMs = wallMs() - nowMs
    if (Math.abs(newSkewMs - skewMs) > skewChangeMsMax) {
      skewMs = newSkewMs
      offsetMs = Math.max(offsetMs, uptimeMs() - monotonicMs())
    }
    return nowMs + offsetMs
  }
}

const monotonicMs = (): number => performance.now()
const uptimeMs = (): number => 1000 * uptime()

/**
 * On macOS (`mach_continuous_time`) and Windows (the performance counter), Node's monotonic clock already counts sleep. The
 * uptime must not correct it there: on macOS it has steps of a second and follows the wall clock.
 */
export const sinceBoot: () => number = ['darwin', 'win32'].includes(process.platform)
  ? monotonicMs
  : bootClock({ monotonicMs, wallMs: () => Date.now(), uptimeMs })
