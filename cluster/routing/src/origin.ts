/**
 * Ties calls to the client's request that causes them, without a parameter in every layer between a protocol and the router.
 *
 * Invariant: `current` is set only while synchronous code runs, so a timer or another request never inherits it. Code
 * that makes a call after waiting must keep the origin and pass it in `CallOptions`. `AsyncLocalStorage` would do that
 * automatically, but on Node 22 it slows every promise in the thread.
 */

import { StepTimes } from './call.ts'

/** A client's request. Its times are the sums over its calls that have been answered. */
export class CallOrigin extends StepTimes {
  static current: CallOrigin | undefined

  /** Runs `run` with `origin` as the current one. */
  static within<Result, Argument = void>(
    origin: CallOrigin | undefined,
    run: (argument: Argument) => Result,
    argument?: Argument,
  ): Result {
    const outer = CallOrigin.current
    CallOrigin.current = origin
    try {
      return run(argument as Argument)
    } finally {
      CallOrigin.current = outer
    }
  }

  add({ queuedMs, loadingMs, runningMs, committingMs }: StepTimes): void {
    this.queuedMs += queuedMs
    this.loadingMs += loadingMs
    this.runningMs += runningMs
    this.committingMs += committingMs
  }
}
