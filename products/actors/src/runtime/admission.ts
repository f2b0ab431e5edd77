/**
 * Authorizes external requests to an actor, and identifies their callers. It runs on the actor's shard, so it uses the
 * same version of the module as the method, whichever node received the request.
 */

import { hasCode, OrbitError, second } from '@orbitkv/base'
import { fromPlainError, toPlainError } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import type { KeySource, Refusals } from '../code.ts'
import { digest } from '../digest.ts'
import { contextValues } from '../empty-context.ts'
import { publicFailureOf } from '../failure.ts'
import type { HostedType } from '../hosted-type.ts'
import { type ActorName, labelOf, type Sender } from '../protocol.ts'
import type { EventsRequest, Reader } from '../protocol-clients.ts'
import { ActorAddress } from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'
import { getKey, listKeys, readState } from './actor-keys.ts'
import { type Environment, resume } from './environment.ts'

/** How long an accepted caller is cached. Tokens are rechecked at the same interval. */
const rememberedMs = 5 * second
const rememberedMax = 10_000
/** A longer input is remembered by its digest. */
const keyCharsMax = 2048
const runningMax = 10_000
const callerBytesMax = 4096

type Applicant = ActorName & Sender & Pick<EventsRequest, 'admittedAs'>

interface Login {
  readonly caller: Promise<string>
  readonly context: unknown[]
}

export class Admission {
  readonly #environment: Environment
  /** Cached results of `authenticate`, keyed by its input. Each waits for the one that it replaces, which keeps calls in order. */
  readonly #callers = new Map<string, Login>()
  #clearedAtMs = 0
  #generation = 0
  #running = 0

  constructor(environment: Environment) {
    this.#environment = environment
  }

  /**
   * Rejects requests for internal methods, authenticates the sender, and then calls `admitted` with the caller as JSON
   * text. It is synchronous if the type has no `authenticate`.
   */
  admit<Reply>(
    request: Applicant & { readonly method?: string },
    admitted: (caller: string | undefined) => Reply | Promise<Reply>,
  ): Reply | Promise<Reply> {
    const type = this.#environment.registry.get(request.type)
    const { internal } = type
    const { method } = request
    if (internal === true) throw actorErrors.internal({ what: `actor type ${type.name}` })
    if (internal !== false && method !== undefined && internal.includes(method)) {
      throw actorErrors.internal({ what: `method ${method} of actor type ${type.name}` })
    }
    const run = (): Reply | Promise<Reply> => {
      if (!type.hasHook('authenticate') || !type.isGuarded(method)) return admitted(undefined)
      return this.#callerOf(type, request).then((caller) => {
        resume(this.#environment)
        return admitted(caller)
      })
    }
    if (!type.hidesErrorsFrom(request)) return run()
    return new Promise<Reply>((resolve) => resolve(run())).catch((error: unknown) => {
      throw publicFailureOf(error, request, method ?? 'the request')
    })
  }

  /** Runs `authorize` for readers of an actor's events. It reads the newest state, and does not wait for the mailbox. */
  async authorize({ type, id }: ActorName, readers: readonly Reader[]): Promise<Refusals> {
    const { registry, records, shard } = this.#environment
    const address = new ActorAddress({ type, id })
    const current = (): Records => {
      resume(this.#environment)
      return records
    }
    const read = loadAndRun(shard, () => readState(this.#environment, records, address))
    const stored = read instanceof Promise ? await read : read
    const keys: KeySource = {
      // An actor without a state has no keys, but those of a deleted one may await their erasure.
      getKey: (_, key) => (stored ? getKey(current(), address, key) : ''),
      listKeys: (_, range) => (stored ? listKeys(current(), address, range) : []),
    }
    const shown = (error: unknown, isVisitor?: boolean): unknown => {
      if (error instanceof OrbitError) this.#environment.onFailure(address, 'authorize', error)
      return registry.find(type)?.hidesErrorsFrom({ isVisitor }) ? publicFailureOf(error, address, 'authorize') : error
    }
    try {
      const refusals = await registry.authorize({ type, id, stored, readers }, keys)
      return refusals.map(
        (refusal, index) => refusal && toPlainError(shown(fromPlainError(refusal), readers[index].isVisitor)),
      )
    } catch (error) {
      throw shown(
        error,
        readers.some(({ isVisitor }) => isVisitor),
      )
    }
  }

  #callerOf(type: HostedType, applicant: Applicant): Promise<string> {
    const { id, credentials, user, headers, admittedAs, resumedAs, connection, visit } = applicant
    // Two visitors without credentials may have the same headers, and the hook may invent a name for each.
    const keyOf = (input: string): string =>
      `${type.name} ${credentials || !visit ? '' : (connection ?? visit)} ${input.length <= keyCharsMax ? input : digest(input)}`
    this.#forgetIfDue()
    let input = JSON.stringify({ id, credentials, user, headers, admittedAs })
    // The answer to a repetition is remembered apart, so that it admits no call.
    if (resumedAs !== undefined && !this.#callers.has(keyOf(input)))
      input = JSON.stringify({ id, credentials, user, headers, resumedAs })
    // Without credentials, the hook may find its user in an `AsyncLocalStorage`, so another context cannot share the result.
    const context = credentials || this.#environment.registry.isIsolated ? [] : contextValues()
    return this.#remember(keyOf(input), context, () => this.#authenticate(type, id, input)).caller
  }

  #remember(key: string, context: unknown[], authenticate: () => Promise<string>): Login {
    const known = this.#callers.get(key)
    if (known?.context.length === context.length && known.context.every((value, at) => value === context[at])) {
      return known
    }
    const own = authenticate()
    const caller = known === undefined ? own : Promise.allSettled([known.caller, own]).then(() => own)
    const login = { caller, context }
    this.#callers.set(key, login)
    caller.catch(() => this.#callers.get(key) === login && this.#callers.delete(key))
    return login
  }

  async #authenticate(type: HostedType, id: string, input: string): Promise<string> {
    const { registry, shard } = this.#environment
    const { name, timeoutMs } = type
    const actor = labelOf({ type: name, id })
    if (this.#running === runningMax) throw actorErrors.overloaded({ max: runningMax, what: 'calls of authenticate' })
    let timer: Timer | undefined
    this.#running++
    try {
      const caller = await new Promise<string>((resolve, reject) => {
        const details = { actor, method: 'authenticate', timeoutMs }
        timer = shard.clock.after(timeoutMs, () => reject(actorErrors.deadline_exceeded(details)))
        registry.authenticate(name, input).then(resolve, reject)
      })
      if (Buffer.byteLength(caller) <= callerBytesMax) return caller
      throw actorErrors.too_large({ what: 'the result of authenticate', max: callerBytesMax, unit: 'bytes' })
    } catch (error) {
      if (hasCode(error, 'actors.auth_unavailable')) {
        this.#environment.onFailure({ type: name, id }, 'authenticate', error as OrbitError)
      }
      if (!hasCode(error, 'actors.method_failed')) throw error
      const { details, cause = error } = error as OrbitError
      const refusal = actorErrors.unauthenticated({ ...details, actor }, cause)
      this.#environment.onFailure({ type: name, id }, 'authenticate', refusal)
      throw refusal
    } finally {
      this.#running--
      timer?.cancel()
    }
  }

  #forgetIfDue(): void {
    const { registry, shard } = this.#environment
    const nowMs = shard.clock.monotonic()
    const isFresh = nowMs - this.#clearedAtMs < rememberedMs && this.#generation === registry.generation
    if (isFresh && this.#callers.size < rememberedMax) return
    this.#callers.clear()
    this.#clearedAtMs = nowMs
    this.#generation = registry.generation
  }
}
