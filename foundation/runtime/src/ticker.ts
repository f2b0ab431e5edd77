/**
 * Periodic work that shares the wake-ups of its thread, which are most of the cost of an idle process. Tasks are due only
 * at multiples of 100 ms, and those that are due together have one timer.
 *
 * A task that ran late leaves that grid and waits a whole period, so a thread that is short of CPU counts fewer ticks.
 */

import type { Clock, Timer } from './clock.ts'

const gridMs = 100
const lateShareMax = 1 / 10

interface Task {
  readonly periodMs: number
  readonly run: (lateMs: number) => void
  /** On the ticker's time. Undefined once the task is cancelled. */
  dueMs?: number | undefined
}

const tickers = new WeakMap<Clock, Ticker>()

class Ticker {
  readonly #clock: Clock
  readonly #due = new Map<number, { readonly tasks: Set<Task>; readonly timer: Timer }>()
  #originMs = 0
  /** How long the tasks of the last timer held the event loop. */
  #workedMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(task: Task): void {
    const nowMs = this.#clock.monotonic()
    if (this.#due.size === 0) this.#originMs = nowMs
    this.#schedule(task, nowMs - this.#originMs, Math.floor)
  }

  remove(task: Task): void {
    const { dueMs = Number.NaN } = task
    const due = this.#due.get(dueMs)
    task.dueMs = undefined
    if (!due?.tasks.delete(task) || due.tasks.size > 0) return
    due.timer.cancel()
    this.#due.delete(dueMs)
  }

  #schedule(task: Task, nowMs: number, round: ((steps: number) => number) | undefined): void {
    const stepMs = task.periodMs % gridMs === 0 ? gridMs : task.periodMs
    const dueMs = round ? round((nowMs + task.periodMs) / stepMs) * stepMs : nowMs + task.periodMs
    task.dueMs = dueMs
    const due = this.#due.get(dueMs)
    if (due !== undefined) return void due.tasks.add(task)
    const tasks = new Set([task])
    this.#due.set(dueMs, { tasks, timer: this.#clock.after(Math.round(dueMs - nowMs), () => this.#run(dueMs, tasks)) })
  }

  #run(dueMs: number, tasks: ReadonlySet<Task>): void {
    const startedMs = this.#clock.monotonic()
    // A timer may fire a little early.
    const lateMs = Math.max(0, startedMs - this.#originMs - dueMs)
    this.#due.delete(dueMs)
    for (const task of tasks)
      this.#schedule(task, dueMs + lateMs, lateMs > lateShareMax * task.periodMs ? undefined : Math.round)
    for (const task of tasks) if (task.dueMs !== undefined) task.run(Math.max(lateMs, this.#workedMs))
    this.#workedMs = this.#clock.monotonic() - startedMs
  }
}

/**
 * Runs a function every `periodMs` until it is cancelled. The first run comes within one period, and a run that a blocked
 * thread has missed is not made up. `lateMs` is how late it is, or how late the last shared timer's tasks could have made
 * a timer of its own.
 */
export function every(clock: Clock, periodMs: number, run: (lateMs: number) => void): Timer {
  const inner = clock.base ?? clock.system
  if (inner !== undefined) return every(inner, periodMs, run)
  const ticker = tickers.get(clock) ?? new Ticker(clock)
  const task = { periodMs, run }
  tickers.set(clock, ticker)
  ticker.add(task)
  return { cancel: () => ticker.remove(task) }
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
