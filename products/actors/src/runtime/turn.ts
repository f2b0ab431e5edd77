/**
 * One run of a method or hook, and the context that it receives. Created and ended by activation.ts.
 *
 * Invariants: the turn works on its own copy of the state and writes nothing, so dropping it undoes it; and a nested call
 * leaves only after all that the turn has read is committed.
 */

import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeArguments, encodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import { checkId, referenceTo, typeNameOf } from '../api/reference.ts'
import type {
  ActorContext,
  ActorKeys,
  ActorLease,
  ActorReference,
  ActorType,
  MessageReference,
  ReminderOptions,
} from '../api/types.ts'
import { type ActorName, type CallRequest, type Idempotency, labelOf } from '../protocol.ts'
import type { HostedType } from '../registry.ts'
import type { Batch } from '../storage/batch.ts'
import { type ActorAddress, directoryKeyspace } from '../storage/keys.ts'
import { StoredKeys } from './actor-keys.ts'
import { deleteActor, Effects } from './effects.ts'
import { callActor, type Environment, resume } from './environment.ts'
import type { Job } from './job.ts'
import { digest } from './receipt.ts'
import { reminderOf } from './schedule.ts'

/** The turn's own deadline must come first, since its error is the more exact one. */
const deadlineSlackMs = 1000

/** What a turn needs of its activation. */
export interface TurnHost {
  readonly environment: Environment
  readonly type: HostedType
  readonly address: ActorAddress
  readonly memory: Record<string, unknown>
  readonly lease: ActorLease
  /** Lets other calls run until the promise settles, and resolves once the turn has the actor again. */
  yieldFor<Value>(turn: Turn, promise: PromiseLike<Value>): Promise<Value>
}

export class Turn {
  readonly job: Job
  readonly context: Context
  readonly isReentrant: boolean
  /** The targets of its nested calls in flight. */
  readonly callees: ActorName[] = []
  isEnded = false
  deletesActor = false
  readonly #host: TurnHost
  /** The state as the method first saw it. */
  #loadedText = ''
  #isStored = false
  #isMigrated = false
  #effects: Effects | undefined
  #lifetime: AbortController | undefined
  /** How often each distinct nested call was made. */
  #nestedCounts: Map<string, number> | undefined

  constructor(host: TurnHost, job: Job) {
    this.job = job
    this.isReentrant = job.kind === 'method' && host.type.isReentrant(job.method)
    this.#host = host
    this.context = new Context(host, this, this.#load())
  }

  /** Throws once the turn has ended. */
  get effects(): Effects {
    this.assertRunning()
    this.#effects ??= new Effects(this.#host.environment.records, this.#host.address)
    return this.#effects
  }

  get signal(): AbortSignal {
    this.#lifetime ??= new AbortController()
    if (this.isEnded) this.#lifetime.abort()
    return this.#lifetime.signal
  }

  assertRunning(): void {
    if (this.isEnded) throw actorErrors.call_ended(this.#details)
  }

  end(reason?: unknown): void {
    this.isEnded = true
    this.#lifetime?.abort(reason)
  }

  /** Takes over what other calls wrote while this one waited. Throws `actors.conflict` if it has changes of its own. */
  refresh(): void {
    const { context } = this
    const isChanged = this.#encodeState() !== this.#loadedText
    if (isChanged || this.deletesActor || this.#effects?.keys.size) throw actorErrors.conflict(this.#details)
    const [old, fresh] = [context.state, this.#load()]
    if (!isRecord(old) || !isRecord(fresh)) context.state = fresh
    else {
      // In place, since the method may hold the object in a variable.
      for (const name of Object.keys(old)) delete old[name]
      Object.defineProperties(old, Object.getOwnPropertyDescriptors(fresh))
    }
  }

  /** Adds all that the turn changed. Returns whether that includes its state or keys. */
  addTo(batch: Batch): boolean {
    const { environment, address, type } = this.#host
    const effects = this.#effects
    effects?.addMessagesTo(batch)
    if (this.deletesActor) {
      deleteActor(batch, environment.records, address)
      return true
    }
    effects?.addOwnTo(batch, type.eventsMax)
    const text = this.#encodeState()
    const needsRecord = this.#isStored ? this.#isMigrated : effects?.createsActor === true
    if (text === this.#loadedText && !needsRecord) return effects !== undefined && effects.keys.size > 0
    const { schema } = type.definition
    if (schema !== undefined) type.validate(schema, decodeValue(text), 'the state')
    batch.put('states', address.prefix, type.version, text)
    if (!this.#isStored) batch.index(directoryKeyspace, address.directoryKey)
    return true
  }

  get hasEvents(): boolean {
    return this.#effects !== undefined && this.#effects.events.length > 0
  }

  async callNested(target: ActorName, method: string, args: string): Promise<unknown> {
    const { environment, address, type } = this.#host
    const { shard, owner } = environment
    const { chain = [], depth = 0 } = this.job.origin ?? {}
    this.assertRunning()
    if (depth === actorLimits.callDepthMax) {
      throw actorErrors.too_large({ what: 'the chain of nested calls', max: depth, unit: 'calls' })
    }
    const waiting = this.isReentrant ? chain : [...chain, { type: address.type, id: address.id }]
    const idempotency = this.#idempotencyOf(`${labelOf(target)} ${method} ${args}`)
    const origin = { chain: waiting, depth: depth + 1 }
    const request: CallRequest = { kind: 'call', ...target, method, args, idempotency, origin }
    this.callees.push(target)
    try {
      await (owner.settled ? undefined : shard.commit())
      const options = { timeoutMs: type.timeoutMs + deadlineSlackMs, idempotent: idempotency !== undefined }
      return decodeValue(await callActor<string>(shard.router, request, options))
    } finally {
      this.callees.splice(this.callees.indexOf(target), 1)
    }
  }

  /** A repeated turn repeats its nested calls under the same keys, so they get their recorded replies. */
  #idempotencyOf(call: string): Idempotency | undefined {
    const { environment, address } = this.#host
    const { guard } = this.job
    const retainMs = guard?.retainMs ?? actorLimits.nestedReceiptMs
    // Only in a cluster does the router ever repeat a call.
    if (guard === undefined)
      return environment.shard.epoch === 0 ? undefined : { key: environment.uniqueKey(), retainMs }
    const name = digest(call)
    this.#nestedCounts ??= new Map()
    const count = (this.#nestedCounts.get(name) ?? 0) + 1
    this.#nestedCounts.set(name, count)
    return { key: `\0${labelOf(address)}\0${guard.identity}\0${name}\0${count}`, retainMs }
  }

  #load(): unknown {
    const { environment, address, type } = this.#host
    const stored = environment.records.get('states', address.prefix)
    this.#isStored = stored !== undefined
    if (stored === undefined) {
      // Through JSON, in case the function returns the same object each time.
      this.#loadedText = encodeValue(type.definition.state(address.id), 'the state')
      return decodeValue(this.#loadedText)
    }
    const state = type.migrate(address.id, stored.header, stored.text)
    this.#isMigrated = stored.header !== type.version
    this.#loadedText = this.#isMigrated ? encodeValue(state, 'the migrated state') : stored.text
    return this.#isMigrated ? decodeValue(this.#loadedText) : state
  }

  #encodeState(): string {
    return encodeValue(this.context.state, 'the state')
  }

  get #details(): { actor: string; method: string } {
    return { actor: labelOf(this.#host.address), method: this.job.method }
  }
}

class Context implements ActorContext<unknown> {
  readonly id: string
  state: unknown
  readonly #host: TurnHost
  readonly #turn: Turn

  constructor(host: TurnHost, turn: Turn, state: unknown) {
    this.id = host.address.id
    this.state = state
    this.#host = host
    this.#turn = turn
  }

  get keys(): ActorKeys {
    const turn = this.#turn
    const { environment, address } = this.#host
    const reader = (): StoredKeys => new StoredKeys(environment.records, address, turn.effects.keys)
    const set = (key: string, value: unknown): void => {
      const { effects } = turn
      effects.keys.set(checkId(key, 'a key'), effects.admit(encodeValue(value, 'the value of a key')))
    }
    return {
      get: (key) => reader().get(key),
      list: (options) => reader().list(options),
      set,
      delete: (key) => set(key, undefined),
    }
  }

  get memory(): Record<string, unknown> {
    return this.#host.memory
  }

  get lease(): ActorLease {
    return this.#host.lease
  }

  get signal(): AbortSignal {
    return this.#turn.signal
  }

  now(): number {
    this.#turn.assertRunning()
    resume(this.#host.environment)
    return this.#host.environment.owner.now()
  }

  call<Type extends ActorType>(type: Type, id: string): ActorReference<Type> {
    const target = { type: typeNameOf(type), id: checkId(id) }
    return referenceTo(type, (method, args) => this.wait(this.#turn.callNested(target, method, encodeArguments(args))))
  }

  send<Type extends ActorType>(type: Type, id: string): MessageReference<Type> {
    const target = { type: typeNameOf(type), id: checkId(id) }
    const hosted = this.#host.environment.registry.get(target.type)
    return referenceTo(type, (method, args) => {
      const { effects } = this.#turn
      hosted.method(method)
      effects.messages.push({ target, method, args: effects.admit(encodeArguments(args)) })
    })
  }

  remind(name: string, options: ReminderOptions): void {
    const { effects } = this.#turn
    const { method = name, args = [] } = options ?? {}
    checkId(name, 'the name of a reminder')
    this.#host.type.method(method)
    const reminder = reminderOf(method, options ?? {}, this.now())
    effects.reminders.set(name, { reminder, args: effects.admit(encodeArguments(args)) })
  }

  cancelReminder(name: string): void {
    const { effects } = this.#turn
    effects.reminders.set(effects.admit(checkId(name, 'the name of a reminder')), undefined)
  }

  emit(name: string, data?: unknown): void {
    const { effects } = this.#turn
    checkId(name, 'the name of an event')
    effects.events.push({ name, data: effects.admit(encodeValue(data, 'an event')) })
  }

  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    const turn = this.#turn
    const result = turn.isReentrant ? this.#host.yieldFor(turn, promise) : Promise.resolve(promise)
    // A nested call that the method does not await must not end the process when it fails.
    result.catch(() => {})
    return result
  }

  delete(): void {
    this.#turn.assertRunning()
    this.#turn.deletesActor = true
  }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
