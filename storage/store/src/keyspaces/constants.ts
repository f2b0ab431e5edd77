/** Tells a constant default from a generated one, such as an id or the time. Nothing here may import Node modules. */

import { clockReadsMax, defaultTrials, laterMs } from './limits.ts'
import { isSame } from './parts.ts'

/**
 * No library says whether a default is a function, and many functions return a constant. So this runs `make` repeatedly, while
 * `Date` shows another time. It never judges by the value.
 */
export function isConstant(make: () => unknown): boolean {
  const real = Date
  const now = (): number => real.now() + laterMs
  const first = make()
  // The default may be the function `Date.now` itself, which shows only the real time. A test's clock may stand still.
  for (let reads = 0; first === real.now() && reads < clockReadsMax; ) reads++
  globalThis.Date = new Proxy(real, {
    construct: (_, given, target) => Reflect.construct(real, given.length ? given : [now()], target),
    get: (_, name) => (name === 'now' ? now : real[name as 'now']),
  })
  try {
    return Array.from({ length: defaultTrials }).every(() => isSame(first, make()))
  } finally {
    globalThis.Date = real
  }
}
