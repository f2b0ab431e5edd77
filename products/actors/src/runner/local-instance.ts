/** An active actor whose code runs in this process. */

import type { ActorCode, Instance, InstanceStart, RunningTurn, TurnHost, TurnResult, TurnStart } from '../code.ts'
import type { LoadedType } from './loaded-type.ts'
import { RunnerTurn } from './turn.ts'

export class LocalInstance implements Instance {
  readonly code: ActorCode
  readonly type: LoadedType
  readonly actor: InstanceStart
  readonly #generation: number
  #memory: Record<string, unknown> | undefined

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

  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn {
    return new RunnerTurn(this, start, host).run()
  }

  close(): void {}
}
