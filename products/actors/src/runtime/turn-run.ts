/** What the shard's half of a turn knows of the stored run that it continues. The turn of a plain call or a hook has none. */

import type { Shard } from '@orbitkv/shard'
import type { RunningTurn } from '../code.ts'
import type { Checkpoint, RunStart } from '../journal-types.ts'
import type { Run } from '../storage/records.ts'
import { phaseOf, type RunPhase } from './run-states.ts'

export class TurnRun {
  /** The names of its entries. */
  readonly names: string[]
  /** Its running steps. `begunMs` is absent until a step's function may have begun. */
  readonly steps = new Map<number, { readonly timeoutMs: number; begunMs?: number }>()
  /** The header as of the last checkpoint. A cancellation may have changed the phase since. */
  header: Run
  phase: RunPhase
  /** Whether a step that is due waits for the running ones, and then for the calls in the mailbox. */
  holdsSteps = false
  /** Whether a cancellation has refused one of the calls that the method sent last. */
  hasRefusedCall = false
  /** How many of the times and calls since its last checkpoint are stored. */
  storedProgress = 0
  storingProgress: Promise<unknown> | undefined
  /** Set while the method of a wide run rests at a checkpoint. It resolves to whether a later attempt continues it. */
  rest: { readonly promise: Promise<boolean>; resolve(continues: boolean): void } | undefined
  #journal: RunStart | undefined

  constructor(header: Run, journal: RunStart) {
    this.names = journal.entries.map(({ name }) => name)
    this.header = header
    this.phase = phaseOf(header)
    this.#journal = journal
  }

  get stepTimeouts(): number[] {
    return Array.from(this.steps.values(), ({ timeoutMs }) => timeoutMs)
  }

  /** Resolves when each running step has settled or timed out, or the shard has stopped. */
  async watchSteps(running: RunningTurn, { clock, signal }: Shard): Promise<void> {
    const stopped = Promise.withResolvers<unknown>()
    signal.addEventListener('abort', stopped.resolve)
    const watches = Array.from(this.steps, async ([index, { timeoutMs, begunMs }]) => {
      if (begunMs === undefined || signal.aborted) return
      const watch = running.watchStep?.(index)
      const late = Promise.withResolvers<void>()
      const timer = clock.after(Math.max(0, begunMs + timeoutMs - clock.monotonic()), late.resolve)
      await Promise.race([watch?.finished, late.promise, stopped.promise]).finally(() => timer.cancel())
      watch?.abort?.(new Error('the step is no longer awaited'))
    })
    await Promise.allSettled(watches)
    signal.removeEventListener('abort', stopped.resolve)
  }

  /** The journal may be large, so it is kept only until the method starts. */
  takeJournal(): RunStart | undefined {
    const journal = this.#journal
    this.#journal = undefined
    return journal
  }

  onWritten(header: Run): void {
    this.header = header
    this.phase = phaseOf(header)
  }

  /** Call it when the turn goes on after a checkpoint. */
  onPassed({ ends }: Checkpoint): void {
    for (const { index } of ends) this.steps.delete(index)
    this.storedProgress = 0
    this.storingProgress = undefined
  }
}
