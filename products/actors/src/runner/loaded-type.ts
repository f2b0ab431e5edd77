/** An actor type together with its functions. It also runs the type's state migrations and schema validation. */

import { isPromise } from '@orbitkv/base'
import type { StandardSchema } from '@orbitkv/store'
import { decodeStored, encodeStored } from '../api/codec.ts'
import { defineActor } from '../api/define.ts'
import { actorErrors } from '../api/errors.ts'
import { decodeValue } from '../api/json.ts'
import type { ActorContext, ActorDefinition, ActorType, ViewContext } from '../api/types.ts'
import type { StoredState } from '../code.ts'
import { shownCharsMax } from '../failure.ts'
import { type HookName, HostedType, manifestOf, requestMethod } from '../hosted-type.ts'
import { answerRequest, type PlainRequest } from './request.ts'

type Method = (ctx: ActorContext<unknown>, ...args: unknown[]) => unknown
type View = (ctx: ViewContext<unknown>, ...args: unknown[]) => unknown

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]'
}

export function namesIn(state: unknown): string[] {
  return isPlainObject(state) ? Object.keys(state).filter((name) => state[name] !== undefined) : []
}

export class LoadedType extends HostedType {
  readonly definition: ActorDefinition<unknown>

  /** Throws `actors.bad_definition`. */
  constructor(type: ActorType) {
    const definition = defineActor(type as ActorDefinition<unknown>) as ActorDefinition<unknown>
    super(manifestOf(definition))
    this.definition = definition
  }

  method(name: string): Method {
    this.assertMethod(name)
    if (name === requestMethod) return (ctx, request) => answerRequest(this.definition, ctx, request as PlainRequest)
    return this.definition.methods[name] as Method
  }

  hook(name: string): Method {
    return this.definition[name as HookName] as Method
  }

  view(name: string): View {
    this.assertView(name)
    return this.definition.views?.[name] as View
  }

  /** Encodes a state or the value of a key. */
  encode(value: unknown, what: string): string {
    return encodeStored(value, what, this.definition.codec)
  }

  /** Parses and validates the arguments of a call. Throws `actors.invalid`. */
  argumentsFor(method: string, text: string): unknown[] {
    const args = decodeValue(text) as unknown[]
    const { inputs } = this.definition
    if (inputs === undefined || !Object.hasOwn(inputs, method)) return args
    const schemas = inputs[method]
    if (args.length > schemas.length) {
      throw actorErrors.invalid({ what: `the call of ${method}`, issue: `it takes ${schemas.length} arguments` })
    }
    return schemas.map((schema, index) => this.validate(schema, args[index], `argument ${index + 1} of ${method}`))
  }

  /** Parses a stored state and migrates it to the current version. */
  migrate(id: string, version: number, text: string): unknown {
    let state = decodeStored(text)
    if (version === this.version) return state
    const details = { actor: `${this.name}/${id}`, found: version }
    if (version > this.version) throw actorErrors.newer_state({ ...details, known: this.version })
    for (let to = version + 1; to <= this.version; to++) {
      const migration = this.definition.migrations?.[to]
      if (migration === undefined) throw actorErrors.no_migration({ ...details, to })
      const migrated = migration(state as never)
      if (migrated === undefined && this.definition.state(id) !== undefined) {
        throw actorErrors.bad_migration({ ...details, to })
      }
      state = migrated
    }
    return state
  }

  /**
   * Takes a migrated state without a record of its removed properties, and throws `actors.missing_property` if it lacks
   * one. Only a migration can tell whether that one is new, by giving it a value, or was removed, by making it undefined.
   */
  assertSettled(id: string, state: unknown): void {
    if (!isPlainObject(state)) return
    const names = namesIn(this.definition.state(id)).filter((name) => !Object.hasOwn(state, name))
    if (names.length === 0) return
    const keys = names.map((name) => (/^[a-z_$][\w$]*$/i.test(name) ? name : JSON.stringify(name)))
    const to = this.version + 1
    const migration = `${to}: (old) => ({ ${keys.map((key) => `${key}: VALUE, `).join('')}...old })`
    throw actorErrors.missing_property({ actor: `${this.name}/${id}`, properties: keys.join(', '), to, migration })
  }

  /** Gives a stored state the top-level properties that are new to it. Without a record of the removed ones, see `assertSettled`. */
  complete(id: string, state: unknown, removed: readonly string[] | undefined): unknown {
    const initial = this.definition.state(id)
    if (removed === undefined || !isPlainObject(state) || !isPlainObject(initial)) return state
    const added = Object.entries(initial).filter(([name]) => !Object.hasOwn(state, name) && !removed.includes(name))
    return { ...state, ...Object.fromEntries(added) }
  }

  /** A state for code that only reads it. */
  read(id: string, stored: StoredState | undefined): unknown {
    const migrated = stored && this.migrate(id, stored.version, stored.text)
    if (stored && !stored.removed) this.assertSettled(id, migrated)
    const state = stored ? this.complete(id, migrated, stored.removed) : this.definition.state(id)
    if (this.definition.schema === undefined) return state
    const text = this.encode(state, 'the state')
    return decodeStored(orElse(() => this.conform(text), text))
  }

  /**
   * Validates an encoded state, and applies the schema's defaults and transformations. They apply at every call, so they are left out
   * unless their output can be stored and passes unchanged. Throws `actors.invalid`.
   */
  conform(text: string): string {
    const outputOf = (input: string): unknown =>
      this.validate(this.definition.schema!, decodeStored(input), 'the state')
    const textOf = (output: unknown, input: string): string =>
      this.encode(overlay(decodeStored(input), output), 'the state')
    const output = outputOf(text)
    return orElse(() => {
      const conformed = textOf(output, text)
      return conformed === text || textOf(outputOf(conformed), conformed) === conformed ? conformed : text
    }, text)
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
}

/** A schema may strip the properties that it does not know, but a state never loses them that way. */
function overlay(input: unknown, output: unknown, isInArray = false): unknown {
  if (Array.isArray(input) && Array.isArray(output)) return output.map((one, index) => overlay(input[index], one, true))
  if (!isPlainObject(input) || !isPlainObject(output)) return output
  // The schema may also have moved the members of an array, and then nothing tells to which one a property belongs.
  if (isInArray && Object.keys(input).some((name) => !(name in output))) throw new Error('the output lacks a property')
  const entries = Object.entries(output).map(([name, one]) => [name, overlay(input[name], one, isInArray)])
  return { ...input, ...Object.fromEntries(entries) }
}

export function orElse(compute: () => string, fallback: string): string {
  try {
    return compute()
  } catch {
    return fallback
  }
}
