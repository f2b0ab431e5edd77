/** Runs asynchronous tasks one at a time, in order of arrival. The queue has no limit, so callers must impose one. */

export class Mutex {
  #last: Promise<unknown> = Promise.resolve()

  /**
   * Runs `task` once all earlier tasks have settled, and never synchronously. A task must not wait for a later task,
   * which would deadlock.
   */
  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.#last.then(task)
    // The caller of `run` gets the failure; the next task only needs to know that this one has ended.
    this.#last = result.catch(() => undefined)
    return result
  }

  /** Resolves once the tasks queued so far have settled. */
  async idle(): Promise<void> {
    await this.#last
  }
}
