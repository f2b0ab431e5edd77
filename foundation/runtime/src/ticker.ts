/** Periodic work that shares one timer for each clock and period, so that many stores wake a thread no more often than one. */

import type { Clock, Timer } from './clock.ts'

interface Ticker {
  readonly tasks: Set<{ readonly run: () => void }>
  timer: Timer
}

const tickersByClock = new WeakMap<Clock, Map<number, Ticker>>()

/** Runs a function every `periodMs` until it is cancelled. The first run comes within one period. */
export function every(clock: Clock, periodMs: number, run: () => void): Timer {
  const tickers = tickersByClock.get(clock) ?? new Map<number, Ticker>()
  const tick = (): void => {
    ticker.timer = clock.after(periodMs, tick)
    for (const task of [...ticker.tasks]) if (ticker.tasks.has(task)) task.run()
  }
  const ticker: Ticker = tickers.get(periodMs) ?? { tasks: new Set(), timer: clock.after(periodMs, tick) }
  const task = { run }
  tickersByClock.set(clock, tickers.set(periodMs, ticker))
  ticker.tasks.add(task)
  return {
    cancel() {
      if (!ticker.tasks.delete(task) || ticker.tasks.size > 0) return
      ticker.timer.cancel()
      tickers.delete(periodMs)
    },
  }
}

/** Like `every`, but the first run starts at once, and none starts while another is running. `run` must not reject. */
export function everyAsync(clock: Clock, periodMs: number, run: () => Promise<void>): Timer {
  let isRunning = false
  const start = async (): Promise<void> => {
    if (isRunning) return
    isRunning = true
    await run()
    isRunning = false
  }
  void start()
  return every(clock, periodMs, () => void start())
}
