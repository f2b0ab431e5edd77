/**
 * Cooperative scheduling of long work, such as building a large reply. The work runs in slices of `sliceMs`, so it
 * delays other requests by at most that long.
 *
 * All jobs that use the same clock share one slice per event loop iteration, however many jobs there are. One waiting
 * job resumes per iteration. Groups (connections) are served round-robin, and so are the jobs within a group.
 */

import type { Clock } from './clock.ts'

const sliceMs = 2
/** A slice also ends after this many steps, so that jobs yield even under a simulated clock that does not advance. */
export const sliceStepsMax = 8192
/** A job may always take this many steps, so short work never waits and never reads the clock. */
const stepsPerCheck = 64
const bytesPerStep = 1024

export class TimeSlice {
  readonly #scheduler: Scheduler
  readonly #group: unknown
  #uncheckedSteps = 0

  constructor(clock: Clock, group?: unknown) {
    this.#scheduler = schedulerOf(clock)
    this.#group = group
  }

  /**
   * Records work done, as steps (such as records) and the bytes that they handled. Returns true if the time slice is
   * used up, in which case the caller must await `next` before continuing.
   */
  isOver(bytes = 0, stepCount = 1): boolean {
    this.#uncheckedSteps += stepCount + bytes / bytesPerStep
    if (this.#uncheckedSteps < stepsPerCheck) return false
    const steps = this.#uncheckedSteps
    this.#uncheckedSteps = 0
    return this.#scheduler.spend(steps)
  }

  /** Yields to the event loop, and resolves when this job may run again. */
  next(): Promise<void> {
    return this.#scheduler.wait(this.#group)
  }
}

const schedulers = new WeakMap<Clock, Scheduler>()

function schedulerOf(clock: Clock): Scheduler {
  let scheduler = schedulers.get(clock)
  if (scheduler === undefined) {
    scheduler = new Scheduler(clock)
    schedulers.set(clock, scheduler)
  }
  return scheduler
}

class Scheduler {
  readonly #clock: Clock
  /** The waiting jobs of each group. Groups are served in the order of the map. */
  readonly #waiting = new Map<unknown, (() => void)[]>()
  /** When the current slice ends. Undefined until the first job of an event loop iteration runs. */
  #deadlineMs: number | undefined
  #steps = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  spend(steps: number): boolean {
    const deadlineMs = this.#open()
    this.#steps += steps
    return this.#steps >= sliceStepsMax || this.#clock.monotonic() >= deadlineMs
  }

  wait(group: unknown): Promise<void> {
    this.#open()
    return new Promise((resume) => {
      const jobs = this.#waiting.get(group)
      if (jobs === undefined) this.#waiting.set(group, [resume])
      else jobs.push(resume)
    })
  }

  #open(): number {
    if (this.#deadlineMs === undefined) {
      this.#deadlineMs = this.#clock.monotonic() + sliceMs
      void this.#clock.turn().then(() => this.#resumeNext())
    }
    return this.#deadlineMs
  }

  #resumeNext(): void {
    this.#deadlineMs = undefined
    this.#steps = 0
    const [first] = this.#waiting
    if (first === undefined) return
    const [group, jobs] = first
    const resume = jobs.shift() as () => void
    this.#waiting.delete(group)
    if (jobs.length > 0) this.#waiting.set(group, jobs)
    this.#open()
    resume()
  }
}
