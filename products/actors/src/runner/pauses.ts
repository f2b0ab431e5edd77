/** A pause is the period from a reentrant turn's first wait until it holds the actor's lock again. */

import type { StoredState } from '../code.ts'
import type { RunnerTurn } from './turn.ts'

interface Pause extends Omit<PromiseWithResolvers<void>, 'reject'> {
  /** The number of waits that have not settled. */
  waits: number
  phase: 'starting' | 'suspended' | 'resuming'
}

export class Pauses {
  readonly #turn: RunnerTurn
  readonly #onChanged: (stored: StoredState | undefined) => void
  #pause: Pause | undefined

  /** `onChanged` gets the state if other calls have written during a pause. */
  constructor(turn: RunnerTurn, onChanged: (stored: StoredState | undefined) => void) {
    this.#turn = turn
    this.#onChanged = onChanged
  }

  get isPaused(): boolean {
    return this.#pause !== undefined
  }

  get ended(): Promise<void> | undefined {
    return this.#pause?.promise
  }

  async suspendFor<Value>(promise: PromiseLike<Value>): Promise<Value> {
    const turn = this.#turn
    this.#pause ??= newPause()
    const pause = this.#pause
    pause.waits++
    const settled = Promise.allSettled([promise])
    // Keep the lock until the method's synchronous code has finished.
    await undefined
    if (pause.phase === 'starting') this.#suspend(pause)
    await settled
    if (--pause.waits === 0 && pause.phase === 'suspended') this.#resume(pause).catch((error) => turn.fail(error))
    await pause.promise
    turn.assertRunning()
    return promise
  }

  end(): void {
    this.#pause?.resolve()
    this.#pause = undefined
  }

  #suspend(pause: Pause): void {
    pause.phase = 'suspended'
    if (!this.#turn.isEnded) this.#turn.host.suspend()
  }

  async #resume(pause: Pause): Promise<void> {
    const turn = this.#turn
    pause.phase = 'resuming'
    const changed = turn.isEnded ? undefined : await turn.host.resume()
    if (turn.isEnded) return
    if (changed !== undefined) this.#onChanged(changed.stored)
    if (pause.waits > 0) this.#suspend(pause)
    else this.end()
  }
}

function newPause(): Pause {
  const { promise, resolve } = Promise.withResolvers<void>()
  return { promise, resolve, waits: 0, phase: 'starting' }
}
