/**
 * The time limit of a call to etcd. It is extended if its own timer is late, so that a paused or starved process does not
 * blame etcd. Such a process would otherwise connect again and read all records, which makes it later still.
 */

import { awaited, type Clock, type Timer } from '@orbitkv/runtime'

const limitMs = 2000
export const extendedLimitMs: number = 8 * limitMs
/** A call on a new connection takes about this many turns of the event loop, each of which may be as late as the timer. */
const turnsPerCall = 20
const punctualMsMax = 10

export function withinLimit<Result>(clock: Clock, reply: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const endMs = clock.monotonic() + extendedLimitMs - limitMs
    let timer: Timer
    const wait = (delayMs: number): void => {
      const dueMs = clock.monotonic() + delayMs
      const expire = (): void => {
        const nowMs = clock.monotonic()
        if (nowMs - dueMs > punctualMsMax && nowMs < endMs) wait(Math.min(limitMs, turnsPerCall * (nowMs - dueMs)))
        else reject(new Error(`no reply within ${limitMs} ms`))
      }
      timer = clock.after(delayMs, expire, awaited)
    }
    wait(limitMs)
    void reply.then(resolve, reject).finally(() => timer.cancel())
  })
}
