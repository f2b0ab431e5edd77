/** What a shard knows of an actor type: its definition without the functions. */

import { isAsyncFunction } from 'node:util/types'
import { backoffMs, day, minute, second } from '@orbitkv/base'
import { actorErrors } from './api/errors.ts'
import { decodeValue, packValue } from './api/json.ts'
import { actorLimits } from './api/limits.ts'
import type { ActorDefinition, TypeInfo } from './api/types.ts'

const hookNames = [
  'authenticate',
  'authorize',
  'onActivate',
  'onDeactivate',
  'onConnect',
  'onDisconnect',
  'onRequest',
  'onDeadLetter',
  'onError',
] as const
const retryMsMax = minute
const retriedMsMax = 3650 * day
const shownCharsMax = 2000

/** The reserved method name of a call that runs `onRequest`. It is not valid in a definition. */
export const requestMethod = 'onRequest()'

export type HookName = (typeof hookNames)[number]

interface RetryPolicy {
  readonly attempts: number
  readonly retryDelay: number
}

/** An actor type's settings and method names as plain data, so that they can be sent between processes. */
export interface TypeManifest extends TypeInfo, RetryPolicy {
  readonly hooks: readonly string[]
  /** The oldest version of the state that the migrations can convert. */
  readonly oldestVersion: number
  readonly internal: boolean | readonly string[]
  readonly reentrant: boolean | readonly string[]
  readonly exclusive?: readonly string[] | undefined
  readonly shared?: readonly string[] | undefined
  /** The methods that are neither async functions nor exclusive. They may still return a promise. */
  readonly synchronous: readonly string[]
  readonly webhooks?: 'public' | 'authenticated' | undefined
  readonly timeoutMs: number
  readonly eventsMax: number
  readonly errors: 'all' | 'public' | undefined
  readonly concurrency: number
  readonly callerId?: string | undefined
  readonly retry: Readonly<Record<string, Partial<RetryPolicy> | undefined>>
}

export function manifestOf(definition: ActorDefinition<unknown>): TypeManifest {
  return {
    name: definition.name,
    version: definition.version ?? 1,
    oldestVersion: (definition.version ?? 1) - Object.keys(definition.migrations ?? {}).length,
    methods: Object.keys(definition.methods),
    views: Object.keys(definition.views ?? {}),
    hooks: hookNames.filter((name) => definition[name] !== undefined),
    internal: definition.internal ?? false,
    reentrant: definition.reentrant ?? false,
    // A method may be called `onRequest` too, and the name then means that method.
    exclusive: definition.exclusive?.map((name) => (Object.hasOwn(definition.methods, name) ? name : requestMethod)),
    shared: definition.shared,
    synchronous: Object.keys(definition.methods).filter(
      (name) => !isAsyncFunction(definition.methods[name]) && !definition.exclusive?.includes(name),
    ),
    webhooks: definition.webhooks,
    timeoutMs: definition.timeout ?? 30 * second,
    eventsMax: definition.eventsMax ?? 1000,
    errors: definition.errors,
    concurrency: definition.concurrency ?? 10_000,
    callerId: definition.callerId,
    attempts: definition.attempts ?? 10,
    retryDelay: definition.retryDelay ?? 100,
    retry: definition.retry ?? {},
  }
}

export class HostedType {
  readonly manifest: TypeManifest
  readonly name: string
  readonly version: number
  readonly timeoutMs: number
  readonly internal: boolean | readonly string[]
  readonly #methods: ReadonlySet<string>
  /** By method that is not declared async: whether it has returned a promise each time, as a wrapped async one does. */
  readonly #alwaysPromises = new Map<string, boolean>()

  constructor(manifest: TypeManifest) {
    this.manifest = manifest
    this.name = manifest.name
    this.version = manifest.version
    this.timeoutMs = manifest.timeoutMs
    this.internal = manifest.internal
    this.#methods = new Set(manifest.methods)
  }

  get info(): TypeInfo {
    const { name, version, methods, views } = this.manifest
    const internal = this.internal === true ? [...methods] : [...(this.internal || [])]
    return {
      name,
      version,
      methods: [...methods],
      views: [...views],
      ...(internal.length > 0 && { internalMethods: internal }),
    }
  }

  hasMethod(name: string): boolean {
    return this.#methods.has(name) || (name === requestMethod && this.hasHook('onRequest'))
  }

  hasHook(name: HookName): boolean {
    return this.manifest.hooks.includes(name)
  }

  /** Throws `actors.unknown_method`. */
  assertMethod(name: string): void {
    if (!this.hasMethod(name)) throw this.#unknown('method', name)
  }

  /** Throws `actors.unknown_method`. */
  assertView(name: string): void {
    if (!this.manifest.views.includes(name)) throw this.#unknown('view', name)
  }

  isReentrant(method: string): boolean {
    const { reentrant } = this.manifest
    return typeof reentrant === 'boolean' ? reentrant : reentrant.includes(method)
  }

  isExclusive(method: string): boolean {
    return this.manifest.exclusive?.includes(method) === true
  }

  isShared(method: string): boolean {
    return this.manifest.shared?.includes(method) === true
  }

  isSynchronous(method: string): boolean {
    return this.manifest.synchronous.includes(method)
  }

  /** Whether a call of it gets a trial while a run holds the actor. */
  mayPass(method: string): boolean {
    return this.isSynchronous(method) && !this.#alwaysPromises.get(method)
  }

  onReturned(method: string, isPromised = false): void {
    if (this.#alwaysPromises.get(method) !== false) this.#alwaysPromises.set(method, isPromised)
  }

  /** Whether a call of this method passes `authenticate` and `authorize`. */
  isGuarded(method: string | undefined): boolean {
    return method !== requestMethod || this.manifest.webhooks === 'authenticated'
  }

  /** Whether this external caller sees only the text of a `PublicError`. */
  hidesErrorsFrom({ isVisitor = false }: { readonly isVisitor?: boolean | undefined }): boolean {
    return this.manifest.errors === undefined ? isVisitor : this.manifest.errors === 'public'
  }

  /** How many times a message or reminder for this method is tried. */
  attemptsOf(method: string): number {
    return this.manifest.retry[method]?.attempts ?? this.manifest.attempts
  }

  /** The delay before the next attempt, given the number of failures so far. */
  retryMs(failures: number, method = ''): number {
    const delayMs = this.manifest.retry[method]?.retryDelay ?? this.manifest.retryDelay
    return backoffMs(failures - 1, delayMs, Math.max(delayMs, retryMsMax))
  }

  /** An upper bound on the time from the first attempt of a message or reminder to its last, including downtime. */
  retriedMs(method: string): number {
    const attempts = this.attemptsOf(method)
    const attemptMs = this.retryMs(attempts, method) + 2 * this.timeoutMs
    return Math.min(actorLimits.messageMs + attempts * attemptMs, retriedMsMax)
  }

  /** The part of a caller that stays the same when its credentials are renewed. Both are JSON text. */
  identify(caller: string | undefined): string | undefined {
    const { callerId } = this.manifest
    const id = caller && callerId !== undefined ? Object(decodeValue(caller))[callerId] : undefined
    return id === undefined || id === null ? caller : packValue({ [callerId!]: id })
  }

  #unknown(kind: string, name: string): Error {
    return actorErrors.unknown_method({ type: this.name, kind, name: String(name).slice(0, shownCharsMax) })
  }
}
