/** The actor types that a process hosts, and the steps that run their own code: migrations and schemas. */

import { isPromise, messageOf, minute, OrbitError, second } from '@orbitkv/base'
import type { StandardSchema } from '@orbitkv/store'
import { defineActor } from './api/define.ts'
import { actorErrors } from './api/errors.ts'
import { decodeValue } from './api/json.ts'
import type { ActorContext, ActorDefinition, ActorType, TypeInfo, ViewContext } from './api/types.ts'

export type Method = (ctx: ActorContext<unknown>, ...args: unknown[]) => unknown
export type View = (ctx: ViewContext<unknown>, ...args: unknown[]) => unknown

const retryMsMax = minute
const shownCharsMax = 2000

export class Registry {
  readonly #types = new Map<string, HostedType>()

  /** The definitions among the exports of a module, directly or in arrays. */
  static fromExports(exports: object): Registry {
    const values = [...new Set(Object.values(exports).flat())]
    return new Registry(values.filter((value) => Object(value)[Symbol.for('orbitkv.actor')] === true))
  }

  constructor(definitions: readonly ActorType[]) {
    if (!Array.isArray(definitions)) {
      throw actorErrors.bad_argument({ name: 'actors', expected: 'an array of definitions' })
    }
    for (const definition of definitions) {
      const type = new HostedType(defineActor(definition) as ActorDefinition<unknown>)
      if (this.#types.has(type.name)) {
        throw actorErrors.bad_definition({ type: type.name, problem: 'two types have this name' })
      }
      this.#types.set(type.name, type)
    }
  }

  get(name: string): HostedType {
    const type = this.#types.get(name)
    if (type === undefined) throw actorErrors.unknown_type({ type: name })
    return type
  }

  describe(): TypeInfo[] {
    return Array.from(this.#types.values(), ({ name, version, definition }) => ({
      name,
      version,
      methods: Object.keys(definition.methods),
      views: Object.keys(definition.views ?? {}),
    }))
  }
}

export class HostedType {
  readonly definition: ActorDefinition<unknown>
  readonly name: string
  readonly version: number
  readonly timeoutMs: number
  readonly attempts: number
  readonly eventsMax: number

  constructor(definition: ActorDefinition<unknown>) {
    this.definition = definition
    this.name = definition.name
    this.version = definition.version ?? 1
    this.timeoutMs = definition.timeout ?? 30 * second
    this.attempts = definition.attempts ?? 10
    this.eventsMax = definition.eventsMax ?? 1000
  }

  method(name: string): Method {
    return this.#member(this.definition.methods, 'method', name) as Method
  }

  view(name: string): View {
    return this.#member(this.definition.views ?? {}, 'view', name) as View
  }

  isReentrant(method: string): boolean {
    const { reentrant = false } = this.definition
    return typeof reentrant === 'boolean' ? reentrant : reentrant.includes(method)
  }

  /** The wait after so many failed attempts. */
  retryMs(failures: number): number {
    const { retryDelay = 100 } = this.definition
    return Math.min(retryDelay * 2 ** (failures - 1), Math.max(retryDelay, retryMsMax))
  }

  /** Throws `actors.invalid`. */
  argumentsFor(method: string, text: string): unknown[] {
    const args = JSON.parse(text) as unknown[]
    const { inputs } = this.definition
    if (inputs === undefined || !Object.hasOwn(inputs, method)) return args
    const schemas = inputs[method]
    if (args.length > schemas.length) {
      throw actorErrors.invalid({ what: `the call of ${method}`, issue: `it takes ${schemas.length} arguments` })
    }
    return schemas.map((schema, index) => this.validate(schema, args[index], `argument ${index + 1} of ${method}`))
  }

  /** A stored state in the current version. */
  migrate(id: string, version: number, text: string): unknown {
    let state = decodeValue(text)
    if (version === this.version) return state
    const details = { actor: `${this.name}/${id}`, found: version }
    if (version > this.version) throw actorErrors.newer_state({ ...details, known: this.version })
    for (let to = version + 1; to <= this.version; to++) {
      const migration = this.definition.migrations?.[to]
      if (migration === undefined) throw actorErrors.no_migration({ ...details, to })
      state = migration(state as never)
    }
    return state
  }

  validate(schema: StandardSchema<unknown>, value: unknown, what: string): unknown {
    const result = schema['~standard'].validate(value)
    if (isPromise(result)) {
      result.catch(() => {})
      throw actorErrors.bad_definition({ type: this.name, problem: `the schema of ${what} must be synchronous` })
    }
    if (result.issues === undefined) return result.value
    const { message = 'it is invalid', path = [] } = result.issues[0] ?? {}
    const steps = path.map((step) => String(typeof step === 'object' ? step.key : step)).join('.')
    throw actorErrors.invalid({
      what,
      issue: (steps === '' ? message : `${steps}: ${message}`).slice(0, shownCharsMax),
    })
  }

  /** Errors of the runtime keep their code. Whatever else the actor's code throws becomes `actors.method_failed`. */
  failure(error: unknown, id: string, method: string): OrbitError {
    if (error instanceof OrbitError && /^(actors|routing)\./.test(error.code)) return error
    const { code } = Object(error)
    const details = { actor: `${this.name}/${id}`, method, reason: reasonOf(error).slice(0, shownCharsMax) }
    const own = typeof code === 'string' && { code: code.slice(0, shownCharsMax) }
    return actorErrors.method_failed({ ...details, ...own }, error)
  }

  #member(members: Readonly<Record<string, unknown>>, kind: string, name: string): unknown {
    if (Object.hasOwn(members, name)) return members[name]
    throw actorErrors.unknown_method({ type: this.name, kind, name: String(name).slice(0, shownCharsMax) })
  }
}

function reasonOf(error: unknown): string {
  try {
    return String(messageOf(error))
  } catch {
    return 'it threw a value that has no text'
  }
}
