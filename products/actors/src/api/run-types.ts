/** The public types of runs: methods that take steps, sleep or wait for signals, and so outlast their process. */

import type { ActorType, KeyListOptions } from './types.ts'

export interface StepOptions {
  /**
   * Starts the function at most once. If it is interrupted, the step fails with `details.isInDoubt`. Use it for a
   * service that has no idempotency keys.
   */
  readonly once?: boolean
  /**
   * With false, a cancellation of the run waits until this step has ended. Use it to compensate, since a cancelled run
   * begins no other step. Default: true.
   */
  readonly cancellable?: boolean
  /** How many times the function is tried. Default: the method's `attempts`. */
  readonly attempts?: number
  /** How long each attempt may run, up to a day. Default: the type's `timeout`. */
  readonly timeout?: number
  /**
   * The delay after the first failed attempt, up to a day. One below a minute doubles with each attempt, up to a minute. Default:
   * the method's `retryDelay`.
   */
  readonly retryDelay?: number
}

export interface StepContext {
  /** An idempotency key for an outside service. Every attempt of this step has the same, and no other step has it. */
  readonly key: string
  readonly signal: AbortSignal
}

export interface StartOptions {
  /** The method to run. Default: the id of the run. */
  readonly method?: string
  readonly args?: readonly unknown[]
  /**
   * Whether to replace a failed run with this id, whose steps are then forgotten and run again with new keys. With false, the call
   * fails with `actors.run_failed`. Default: false.
   */
  readonly replace?: boolean
}

/**
 * What a method's context has beside `ActorContext`. Annotate a helper's context as `ActorContext<State> & RunContext`. The
 * first step, sleep or wait makes the method a stored run.
 */
export interface RunContext {
  readonly keys: {
    /** Brings these keys, or those of a listing, into memory, so that reading them does not stop other actors. */
    load(keys: readonly string[] | KeyListOptions): Promise<void>
  }
  /** This run. `version` is that of the definition which began it, so that newer code can keep its steps. */
  readonly run: { readonly id: string; readonly version: number }
  /**
   * Runs `work`, and commits its result together with the changes made so far. When the method is replayed, it gets
   * that result and `work` does not run. If `work` throws, it is retried; after the last attempt, or a `TerminalError`,
   * this rejects with `actors.step_failed`.
   *
   * @example
   * import type { RunContext } from 'orbitkv/actors'
   *
   * const pay = (ctx: RunContext, charge: (key: string) => Promise<string>) =>
   *   ctx.step('pay', ({ key }) => charge(key))
   */
  step<Value>(
    name: string,
    work: (step: StepContext) => Value | PromiseLike<Value>,
    options?: StepOptions,
  ): Promise<Value>
  /** Commits the changes made so far, and continues after this many milliseconds. Meanwhile the run uses no memory. */
  sleep(ms: number, options?: Pick<StepOptions, 'cancellable'>): Promise<void>
  /**
   * Like `sleep`, but continues with the value of the next signal of this name, or with undefined after `timeout`. A
   * signal that came earlier is kept for it. `Value` is not checked.
   */
  waitFor<Value = unknown>(
    signal: string,
    options?: Pick<StepOptions, 'cancellable'> & { readonly timeout?: number },
  ): Promise<Value | undefined>
  /** Starts a run of this actor when the call commits. The call fails if a run with this id is unfinished. */
  start(id: string, options?: StartOptions): void
  /** Sends a signal to a run of this actor when the call commits. The call fails if there is no such run. */
  notify(run: string, signal: string, value?: unknown): void
  /** Cancels a run of this actor when the call commits, if it exists. A failed run stays, and its retry only compensates. */
  cancelRun(id: string): void
  /** The actor's stored runs, without this call's changes. */
  runs(): RunSummary[]
}

/** A method's context also has these. A run gets the same values in each replay, and a step, message or reminder in each attempt. */
export interface RandomContext {
  /** Returns a random number from 0 up to, but not including, 1. */
  random(): number
  /** Returns a random UUID of version 4. */
  uuid(): string
}

export interface StepInfo {
  readonly kind: 'step' | 'sleep' | 'signal'
  /** The name of the step or signal. A sleep has none. */
  readonly name: string
  readonly status: 'waiting' | 'running' | 'done' | 'failed'
  /** The number of failed attempts. */
  readonly attempts: number
  readonly startedAt: number
  readonly endedAt?: number | undefined
  /** When a sleep ends, a wait times out, or a step is tried again. */
  readonly until?: number | undefined
  /** The message of the latest failure. */
  readonly error?: string | undefined
  /** The start of the result's JSON text. */
  readonly preview: string
}

export interface RunSummary {
  readonly id: string
  readonly method: string
  readonly version: number
  readonly status: 'running' | 'waiting' | 'failed'
  readonly startedAt: number
  readonly stepCount: number
  /** The latest step, sleep or wait. */
  readonly step?: StepInfo | undefined
  /** Why the run has failed. */
  readonly error?: string | undefined
  /**
   * For an exclusive run: the method that holds the actor, and its run if it has become one. That is either this run, or the one for
   * which the queue waits. Listings and `ctx.runs` leave it out.
   */
  readonly heldBy?: { readonly method: string; readonly run?: string | undefined } | undefined
}

export interface RunInfo extends RunSummary {
  /** Oldest first. `inspect` has only the latest 20. */
  readonly steps: StepInfo[]
}

export interface RunName {
  readonly type: string
  /** The id of the actor. */
  readonly actor: string
  readonly id: string
}

/** Manages runs by id. These operations bypass `authenticate` and `authorize`. */
export interface Runs {
  /** Resolves to undefined once the run has finished. */
  get(run: RunName): Promise<RunInfo | undefined>
  /** Sends a signal, whose value is true by default. Resolves to whether the run exists. */
  signal(run: RunName, name: string, value?: unknown): Promise<boolean>
  /** Cancels a stored run or a running method, or deletes a failed run. Resolves to whether there was one. */
  cancel(run: RunName): Promise<boolean>
  /**
   * Continues a failed run, and tries the steps or the call that made it fail again. Resolves to whether it had failed. Without `force`,
   * it fails with `actors.stale_retry` if the retry could repeat or contradict other work.
   */
  retry(run: RunName, options?: { readonly force?: boolean | undefined }): Promise<boolean>
}

export type RunStatus = RunSummary['status'] | 'done' | 'cancelled'

export interface RunFilter {
  readonly type?: ActorType | string | undefined
  readonly status?: RunStatus | undefined
  /** Selects the runs that started at least this many milliseconds ago. */
  readonly olderThan?: number | undefined
}

export interface RunListOptions extends RunFilter {
  /** The most runs in a page, up to 1,000. Default: 100. */
  readonly limit?: number | undefined
  readonly cursor?: string | undefined
}

export interface ListedRun extends RunName, Omit<RunSummary, 'status'> {
  readonly status: RunStatus
  readonly endedAt?: number | undefined
}

/** More runs may follow whenever `cursor` is present. */
export interface RunPage {
  readonly runs: ListedRun[]
  readonly cursor?: string | undefined
}

export interface FoundRun extends ListedRun {
  /** Oldest first. A finished run keeps as many of its last steps as fit in one value. */
  readonly steps: StepInfo[]
  /** What the method returned, once the run is done. */
  readonly result?: unknown
}

/** Finds runs across actors. Finished runs are kept for the setting `runRetention`. */
export interface RunFinder extends Runs {
  /** Lists one page of runs, grouped by status and type, and oldest first within each group. */
  list(options?: RunListOptions): Promise<RunPage>
  /** Counts the runs of each status. */
  count(filter?: RunFilter): Promise<Record<RunStatus, number>>
  /** Like `get`, but if no run with this id is unfinished, it finds the last finished one. */
  find(run: RunName): Promise<FoundRun | undefined>
}
