/** Actor definitions whose code runs in this process. */

import type { OrbitError } from '@orbitkv/base'
import { actorErrors } from './api/errors.ts'
import type { ActorType, TypeInfo } from './api/types.ts'
import type { ActorCode, AuthorizeStart, Instance, InstanceStart, KeySource, Refusals, ViewStart } from './code.ts'
import { failureOf } from './failure.ts'
import type { ActorName } from './protocol.ts'
import { runAuthenticate } from './runner/authentication.ts'
import { authorizeReaders } from './runner/authorize.ts'
import { LoadedType } from './runner/loaded-type.ts'
import { LocalInstance } from './runner/local-instance.ts'
import { runView } from './runner/view.ts'

export class Registry implements ActorCode {
  readonly isIsolated = false
  generation = 0
  #types = new Map<string, LoadedType>()

  /** Creates a registry from the actor definitions that a module exports, directly or in arrays. */
  static fromExports(exports: object): Registry {
    const values = [...new Set(Object.values(exports).flat())]
    return new Registry(values.filter((value) => Object(value)[Symbol.for('orbitkv.actor')] === true))
  }

  constructor(definitions: readonly ActorType[]) {
    this.#load(definitions)
  }

  /** Deploys other definitions. The calls in progress finish with the old ones. */
  replace(definitions: readonly ActorType[]): void {
    this.#load(definitions)
    this.generation++
  }

  #load(definitions: readonly ActorType[]): void {
    const types = new Map<string, LoadedType>()
    if (!Array.isArray(definitions)) {
      throw actorErrors.bad_argument({ name: 'actors', expected: 'an array of definitions' })
    }
    for (const definition of definitions) {
      const type = new LoadedType(definition)
      if (types.has(type.name)) {
        throw actorErrors.bad_definition({ type: type.name, problem: 'two types have this name' })
      }
      types.set(type.name, type)
    }
    this.#types = types
  }

  find(name: string): LoadedType | undefined {
    return this.#types.get(name)
  }

  get(name: string): LoadedType {
    const type = this.#types.get(name)
    if (type === undefined) throw actorErrors.unknown_type({ type: name })
    return type
  }

  describe(): TypeInfo[] {
    return Array.from(this.#types.values(), ({ info }) => info)
  }

  open(start: InstanceStart): Instance {
    return new LocalInstance(this, this.get(start.type), start)
  }

  view(start: ViewStart, keys: KeySource): string[] {
    return runView(this.get(start.type), start, keys)
  }

  authorize(start: AuthorizeStart, keys: KeySource): Refusals {
    try {
      return authorizeReaders(this.get(start.type), start, keys)
    } catch (error) {
      throw failureOf(error, start, 'authorize')
    }
  }

  async reportError(actor: ActorName, method: string, error: Error): Promise<void> {
    try {
      await this.get(actor.type).definition.onError?.(error as OrbitError, { id: actor.id, method })
    } catch (thrown) {
      throw failureOf(thrown, actor, 'onError')
    }
  }

  async authenticate(type: string, input: string): Promise<string> {
    return runAuthenticate(this.get(type), input)
  }
}
