/** Numbers the streamed output of one turn. Each running step has an output of its own, and the method one between two checkpoints. */

import { digest } from '../digest.ts'
import type { Activation } from './activation.ts'

export class TurnOutput {
  readonly #activation: Activation
  /** By the index of the step, or undefined for the method. */
  readonly #outputs = new Map<number | undefined, { readonly attempt: string; count: number }>()

  constructor(activation: Activation) {
    this.#activation = activation
  }

  send(call: string, text: string, step: number | undefined, stepName: string | undefined): void {
    const { environment, address } = this.#activation
    const sent = this.#outputs.get(step) ?? { attempt: digest(environment.uniqueKey()), count: 0 }
    this.#outputs.set(step, sent)
    environment.onOutput(address, { call, attempt: sent.attempt, step: stepName, index: sent.count++, text })
  }

  /** Ends all output but that of the running steps. */
  end(running: ReadonlyMap<number, unknown> | undefined): void {
    const { environment, address } = this.#activation
    for (const [step, { attempt }] of this.#outputs) {
      if (step !== undefined && running?.has(step)) continue
      environment.onOutputEnd(address, attempt)
      this.#outputs.delete(step)
    }
  }
}
