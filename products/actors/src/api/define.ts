/**
 * Implements `defineActor`, which validates a definition immediately so that mistakes do not surface later in a call.
 */

import { day, hour } from '@orbitkv/base'
import { actorErrors } from './errors.ts'
import type {
  ActorCodec,
  ActorContext,
  ActorDefinition,
  DeclaredTypes,
  DefinitionCheck,
  DirectMethods,
  Literals,
  Methods,
  RandomContext,
  RunContext,
  StateCheck,
  Views,
} from './types.ts'
import { typeNamePattern } from './value-limits.ts'

type Check = (value: unknown, definition: ActorDefinition<unknown>) => string | undefined

const methodNamePattern = /^[A-Za-z][\w$]{0,63}$/
const requiredFields = ['name', 'state', 'methods']

const retryChecks: Readonly<Record<string, Check>> = {
  attempts: checkInteger(1, 1_000_000),
  retryDelay: checkInteger(1, hour),
}

const checks: Readonly<Record<keyof ActorDefinition<unknown>, Check>> = {
  name: (value) =>
    unless(
      typeof value === 'string' && typeNamePattern.test(value),
      'must be a letter and up to 63 letters, digits, dots, hyphens or underscores',
    ),
  state: checkFunction,
  methods: checkFunctions,
  views: checkFunctions,
  exclusive: (value, definition) => checkList(value, definition, definition.onRequest && 'onRequest'),
  shared: (value, definition) => checkList(value, definition) ?? checkShared(definition),
  strict: checkRule(true, 'list a method as reentrant to let calls in between its steps'),
  children: checkRule('wait', 'a run always waits for its children'),
  queueCalls: checkRule(true, 'the call of a run always waits for its turn'),
  alwaysCompensate: checkRule(true, 'every cancellation reaches the method'),
  reauthenticate: checkRule(true, 'let authenticate return repetition.caller to keep the caller of a stream'),
  version: checkInteger(1, 2 ** 31),
  migrations: checkMigrations,
  schema: (value) => unless(isSchema(value), 'must be a Standard Schema'),
  inputs: (value, definition) =>
    isObject(value) && Object.values(value).every((schemas) => Array.isArray(schemas) && schemas.every(isSchema))
      ? checkMethodNames(Object.keys(value), definition)
      : 'must give each method a list of Standard Schemas',
  codec: (value) => unless(value === 'json' || value === 'superjson', 'must be json or superjson'),
  types: (value) => unless(isObject(value), 'must be {} with a type assertion'),
  reentrant: checkAllOrSomeMethods,
  internal: checkAllOrSomeMethods,
  errors: (value) => unless(value === 'all' || value === 'public', 'must be all or public'),
  timeout: checkInteger(1, day),
  concurrency: checkInteger(1, 100_000),
  attempts: retryChecks.attempts,
  retryDelay: retryChecks.retryDelay,
  retry: checkRetry,
  eventsMax: checkInteger(1, 100_000_000),
  onActivate: checkFunction,
  onDeactivate: checkFunction,
  onRequest: (value, { authenticate, authorize, webhooks }) =>
    checkFunction(value) ??
    unless(
      webhooks !== undefined || (authenticate ?? authorize) === undefined,
      "stands beside a login hook, so set webhooks: 'authenticated' to apply that hook, or webhooks: 'public' to skip it",
    ),
  webhooks: (value) => unless(value === 'public' || value === 'authenticated', 'must be public or authenticated'),
  onDeadLetter: checkFunction,
  onError: checkFunction,
  authenticate: checkFunction,
  callerId: (value) => unless(typeof value === 'string', 'must name a property of the caller'),
  authorize: checkFunction,
  onConnect: checkFunction,
  onDisconnect: checkFunction,
}

/**
 * Validates and freezes the definition of an actor type. Throws `actors.bad_definition`.
 *
 * @example
 * import { defineActor } from 'orbitkv/actors'
 *
 * export const Counter = defineActor({
 *   name: 'counter',
 *   state: () => ({ total: 0 }),
 *   methods: { add: (ctx, by: number) => (ctx.state.total += by) },
 * })
 */
export function defineActor<
  State,
  M extends Methods<State, Caller, Types, RunContext & RandomContext>,
  V extends Views<State> = Views<State>,
  Caller = unknown,
  Types extends DeclaredTypes = DeclaredTypes,
  Name extends string = string,
  const Internal extends boolean | readonly string[] = boolean | readonly string[],
  Codec extends ActorCodec = ActorCodec,
  // This is inferred only from where the result goes, so a new definition fits a list of those with another name.
  ExpectedName extends string = Name,
>(
  definition: ActorDefinition<State, M, V, Caller, Types, RunContext & RandomContext> &
    Literals<Name, Internal, Codec> &
    NoInfer<DefinitionCheck<State, M, Types, Codec>>,
): ActorDefinition<State, M & DirectMethods<M, ActorContext<State, Caller, Types>>, V, Caller, Types> &
  Literals<ExpectedName, Internal, Codec> &
  StateCheck<State, Codec> {
  const problem = problemOf(definition)
  if (problem !== undefined) throw actorErrors.bad_definition({ type: String(definition?.name), problem })
  // The symbol is global, so that definitions are recognised across copies of the package.
  return Object.freeze({ ...definition, [Symbol.for('orbitkv.actor')]: true }) as never
}

function problemOf(definition: unknown): string | undefined {
  if (!isObject(definition)) return 'it must be an object'
  const unknown = Object.keys(definition).find((field) => !Object.hasOwn(checks, field))
  if (unknown !== undefined) return `${unknown} is not a known field`
  for (const [field, check] of Object.entries(checks)) {
    if (definition[field] === undefined && !requiredFields.includes(field)) continue
    const problem = check(definition[field], definition as unknown as ActorDefinition<unknown>)
    if (problem !== undefined) return `${field} ${problem}`
  }
  return undefined
}

/** For an option whose one remaining value is the rule. */
function checkRule(rule: unknown, advice: string): Check {
  return (value) => unless(value === rule, `cannot be ${String(value)}; remove the option: ${advice}`)
}

function checkFunction(value: unknown): string | undefined {
  return unless(typeof value === 'function', 'must be a function')
}

function checkFunctions(value: unknown): string | undefined {
  if (!isObject(value)) return 'must be an object of functions'
  for (const [name, member] of Object.entries(value)) {
    if (typeof member !== 'function') return `has ${name}, which is not a function`
    // A reference with a `then` method would be taken for a promise.
    if (!methodNamePattern.test(name) || name === 'then') return `cannot use the name ${name}`
  }
  return undefined
}

function checkMethodNames(names: readonly string[], { methods }: ActorDefinition<unknown>): string | undefined {
  const unknown = names.find((name) => !Object.hasOwn(methods, name))
  return unless(unknown === undefined, `names ${unknown}, which is not a method`)
}

function checkAllOrSomeMethods(value: unknown, definition: ActorDefinition<unknown>): string | undefined {
  if (Array.isArray(value)) return checkMethodNames(value, definition)
  return unless(typeof value === 'boolean', 'must be a boolean or a list of methods')
}

function checkList(value: unknown, definition: ActorDefinition<unknown>, hook?: string): string | undefined {
  if (!Array.isArray(value) || value.some((name) => typeof name !== 'string')) return 'must be a list of methods'
  const methods = value.filter((name) => name !== hook)
  return checkMethodNames(methods, definition)
}

function checkShared({ shared = [], exclusive = [], methods }: ActorDefinition<unknown>): string | undefined {
  for (const name of shared) {
    if (exclusive.includes(name)) return `names ${name}, which is also exclusive`
    if (methods[name].constructor.name === 'AsyncFunction') return `names ${name}, which is not synchronous`
  }
  return undefined
}

function checkRetry(value: unknown, definition: ActorDefinition<unknown>): string | undefined {
  if (!isObject(value) || !Object.values(value).every(isObject)) return 'must give each method an object'
  for (const [method, policy] of Object.entries(value)) {
    for (const [field, setting] of Object.entries(policy as object)) {
      const problem = Object.hasOwn(retryChecks, field)
        ? retryChecks[field](setting, definition)
        : 'is not a known field'
      if (problem !== undefined) return `of ${method}: ${field} ${problem}`
    }
  }
  return checkMethodNames(Object.keys(value), definition)
}

/** The oldest migrations may be dropped, but those that remain must lead to the current version. */
function checkMigrations(value: unknown, { version = 1 }: ActorDefinition<unknown>): string | undefined {
  const steps = isObject(value) ? Object.entries(value).reverse() : undefined
  const isLadder = steps?.every(([to, step], i) => Number(to) === version - i && +to > 1 && typeof step === 'function')
  return unless(isLadder === true, `must be functions numbered without gaps, from 2 or later up to version ${version}`)
}

function checkInteger(min: number, max: number): Check {
  return (value) =>
    unless(
      Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
      `must be an integer from ${min} to ${max}`,
    )
}

function isSchema(value: unknown): boolean {
  return typeof Object(value)['~standard']?.validate === 'function'
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function unless(holds: boolean, problem: string): string | undefined {
  return holds ? undefined : problem
}
