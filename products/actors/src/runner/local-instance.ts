/** An active actor whose code runs in this process. */

import type { ActorCode, Instance, InstanceStart, RunningTurn, TurnHost, TurnResult, TurnStart } from '../code.ts'
import { isPlainObject, type LoadedType, namesIn } from './loaded-type.ts'
import { RunnerTurn } from './turn.ts'

export class LocalInstance implements Instance {
  readonly code: ActorCode
  readonly type: LoadedType
  readonly actor: InstanceStart
  readonly #generation: number
  #memory: Record<string, unknown> | undefined
  #initial: string[] | undefined
  #conforming: string | undefined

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

  /** The top-level properties of the initial state that this state lacks. */
  missingIn(state: unknown): string[] {
    this.#initial ??= namesIn(this.type.definition.state(this.actor.id))
    return this.#initial.filter((name) => Object(state)[name] === undefined && isPlainObject(state))
  }

  /** `LoadedType.conform`, which it remembers, since a call loads the state that the last one has stored. */
  conform(text: string): string {
    if (text !== this.#conforming) this.#conforming = this.type.conform(text)
    return this.#conforming
  }

  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn {
    return new RunnerTurn(this, start, host).run()
  }

  close(): void {}
}
