/** An active actor whose code runs in this process. */

import type { ActorCode, Instance, InstanceStart, RunningTurn, TurnHost, TurnResult, TurnStart } from '../code.ts'
import { isPlainObject, type LoadedType } from './loaded-type.ts'
import { RunnerTurn } from './turn.ts'

export class LocalInstance implements Instance {
  readonly code: ActorCode
  readonly type: LoadedType
  readonly actor: InstanceStart
  readonly #generation: number
  #memory: Record<string, unknown> | undefined
  #initial: (readonly [name: string, value: unknown])[] | undefined

  constructor(code: ActorCode, type: LoadedType, actor: InstanceStart) {
    this.code = code
    this.type = type
    this.actor = actor
    this.#generation = code.generation
  }

  get status(): Instance['status'] {
    return this.#generation === this.code.generation ? 'current' : 'outdated'
  }

  get memory(): Record<string, unknown> {
    this.#memory ??= {}
    return this.#memory
  }

  /** Returns a top-level property of the initial state that this state lacks, apart from those with the value `ignored`. */
  missingIn(state: unknown, ignored?: null): string | undefined {
    if (this.#initial === undefined) {
      const initial = this.type.definition.state(this.actor.id)
      this.#initial = isPlainObject(initial) ? Object.entries(initial).filter(([, value]) => value !== undefined) : []
    }
    const missing = this.#initial.find(([name, value]) => Object(state)[name] === undefined && value !== ignored)
    return missing && isPlainObject(state) ? missing[0] : undefined
  }

  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn {
    return new RunnerTurn(this, start, host).run()
  }

  close(): void {}
}
