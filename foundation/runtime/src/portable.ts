/** Time and randomness for code that also runs in browsers. This file imports no Node module. */

import type { Clock, TimerOptions } from './clock.ts'
import { SharedTimers } from './shared-timers.ts'

export type { Clock, Timer } from './clock.ts'
export { randomId, realRandomUint32 } from './randomness.ts'
export { SharedTimers }

// Prefer Node's own functions to the globals, which jsdom and fake timers replace. The mock timers of node:test also
// replace the members of the module, so they are copied.
const nodeTimers = globalThis.process?.getBuiltinModule?.('node:timers')
const timers = nodeTimers === undefined ? globalThis : { ...nodeTimers }

/** A copy of `awaited` in clock.ts, which cannot be imported here because it imports Node modules. */
export const awaited: TimerOptions = { keepsAlive: true }

export const portableClock: Pick<Clock, 'now' | 'monotonic' | 'after' | 'sleep'> & {
  /** Calls `run` after pending work, with `setImmediate`. In browsers, which throttle timers, it uses a microtask. */
  defer(run: () => void): void
} = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after(delayMs, run, options) {
    const handle = timers.setTimeout(run, delayMs)
    if (!options?.keepsAlive) handle.unref?.()
    return { cancel: () => timers.clearTimeout(handle) }
  },
  sleep: (ms) => new Promise((resolve) => void timers.setTimeout(resolve, ms)),
  defer: (run) => (timers.setImmediate === undefined ? queueMicrotask(run) : void timers.setImmediate(run)),
}

/** Only for Node. Fake timers replace the global `performance`, and would hold these timers up. */
export function realSharedTimers(): SharedTimers {
  const { performance } = process.getBuiltinModule('node:perf_hooks')
  return new SharedTimers({ after: portableClock.after, monotonic: () => performance.now() })
}
