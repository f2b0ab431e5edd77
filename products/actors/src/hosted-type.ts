/** What a shard knows of an actor type: its definition without the functions. */

import { minute, second } from '@orbitkv/base'
import { actorErrors } from './api/errors.ts'
import type { ActorDefinition, TypeInfo } from './api/types.ts'

const hookNames = [
  'authenticate',
  'authorize',
  'onActivate',
  'onDeactivate',
  'onConnect',
  'onDisconnect',
  'onDeadLetter',
  'onError',
] as const
const retryMsMax = minute
const shownCharsMax = 2000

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
  readonly timeoutMs: number
  readonly eventsMax: number
  readonly errors: 'all' | 'public'
  readonly concurrency: number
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
    timeoutMs: definition.timeout ?? 30 * second,
    eventsMax: definition.eventsMax ?? 1000,
    errors: definition.errors ?? 'all',
    concurrency: definition.concurrency ?? 10_000,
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
    return { name, version, methods: [...methods], views: [...views] }
  }

  hasMethod(name: string): boolean {
    return this.#methods.has(name)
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

  /** How many times a message or reminder for this method is tried. */
  attemptsOf(method: string): number {
    return this.manifest.retry[method]?.attempts ?? this.manifest.attempts
  }

  /** The delay before the next attempt, given the number of failures so far. */
  retryMs(failures: number, method = ''): number {
    const delayMs = this.manifest.retry[method]?.retryDelay ?? this.manifest.retryDelay
    return Math.min(delayMs * 2 ** (failures - 1), Math.max(delayMs, retryMsMax))
  }

  #unknown(kind: string, name: string): Error {
    return actorErrors.unknown_method({ type: this.name, kind, name: String(name).slice(0, shownCharsMax) })
  }
}
