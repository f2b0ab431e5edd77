/**
 * The `ctx` object that a method or hook receives. It validates arguments, and buffers key changes, messages, reminders
 * and events until the method returns.
 */

import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeArguments, encodeValue } from '../api/json.ts'
import { checkId, referenceTo, typeNameOf } from '../api/reference.ts'
import type {
  ActorContext,
  ActorKeys,
  ActorLease,
  ActorReference,
  ActorType,
  ConnectionInfo,
  EmitOptions,
  KeyListOptions,
  MessageReference,
  ReminderInfo,
  ReminderOptions,
  RunContext,
  RunSummary,
  StartOptions,
  StepContext,
  StepOptions,
} from '../api/types.ts'
import { disconnectEvent } from '../code.ts'
import { shownCharsMax } from '../failure.ts'
import { describeReminder, isSameReminder, reminderOf } from '../schedule.ts'
import { Keys, keyRangeOf } from './keys.ts'
import type { Turn } from './turn.ts'

export class Context implements ActorContext<unknown>, RunContext {
  readonly id: string
  readonly caller: unknown
  readonly connection: string | undefined
  state: unknown
  readonly #turn: Turn

  constructor(turn: Turn) {
    this.id = turn.instance.actor.id
    this.caller = decodeValue(turn.start.caller ?? '')
    this.connection = turn.start.connection
    this.#turn = turn
  }

  get isSubscription(): boolean {
    return this.#turn.start.access === 'subscribe'
  }

  get keys(): ActorKeys & RunContext['keys'] {
    const turn = this.#turn
    const reader = (): Keys => new Keys(turn.host, this.id, turn.effects.keys)
    const set = (key: string, value: unknown): void => {
      const { effects, instance } = turn
      const what = 'the value of a key'
      const text =
        instance.type.definition.codec === 'superjson' ? instance.type.encode(value, what) : encodeValue(value, what)
      effects.keys.set(checkId(key, 'a key'), effects.admit(text))
    }
    return {
      get: (key) => reader().get(key),
      list: (options) => reader().list(options),
      set,
      delete: (key) => set(key, undefined),
      load: async (keys) =>
        turn.host.loadKeys(
          Array.isArray(keys) ? keys.map((key) => checkId(key, 'a key')) : [keyRangeOf(keys as KeyListOptions)],
        ),
    }
  }

  get memory(): Record<string, unknown> {
    return this.#turn.instance.memory
  }

  get lease(): ActorLease {
    const { node, shard, epoch, grantedAt, idleTimeoutMs } = this.#turn.instance.actor
    return { node, shard, epoch, grantedAt, expiresAt: this.#turn.host.now() + idleTimeoutMs }
  }

  get signal(): AbortSignal {
    return this.#turn.signal
  }

  get run(): { id: string; version: number } {
    const { start, host, instance } = this.#turn
    return { id: start.run?.id ?? host.runId(), version: start.run?.version ?? instance.type.version }
  }

  step<Value>(
    name: string,
    work: (step: StepContext) => Value | PromiseLike<Value>,
    options?: StepOptions,
  ): Promise<Value> {
    return this.#turn.journal.step(name, work, options) as Promise<Value>
  }

  async sleep(ms: number): Promise<void> {
    await this.#turn.journal.wait('sleep', '', ms)
  }

  waitFor<Value>(signal: string, options: { readonly timeout?: number } = {}): Promise<Value | undefined> {
    if (typeof options !== 'object' || options === null) {
      throw actorErrors.bad_argument({ name: 'the options of waitFor', expected: 'an object, such as { timeout }' })
    }
    return this.#turn.journal.wait('signal', checkId(signal, 'the name of a signal'), options.timeout) as Promise<Value>
  }

  start(id: string, { method = id, args = [] }: StartOptions = {}): void {
    const { effects, instance } = this.#turn
    const run = checkId(id, 'the id of a run')
    instance.type.assertMethod(method)
    effects.runs.push({ kind: 'start', run, method, args: effects.admit(encodeArguments(args)) })
  }

  notify(id: string, signal: string, value: unknown = true): void {
    const { effects } = this.#turn
    const run = checkId(id, 'the id of a run')
    const name = checkId(signal, 'the name of a signal')
    effects.runs.push({ kind: 'signal', run, name, value: effects.admit(encodeValue(value, 'a signal')) })
  }

  cancelRun(id: string): void {
    const { effects } = this.#turn
    effects.runs.push({ kind: 'cancel', run: effects.admit(checkId(id, 'the id of a run')) })
  }

  runs(): RunSummary[] {
    this.#turn.assertRunning()
    return this.#turn.host.runs()
  }

  now(): number {
    this.#turn.assertRunning()
    return this.#turn.host.now()
  }

  call<Type extends ActorType>(type: Type, id: string): ActorReference<Type> {
    const turn = this.#turn
    const target = { type: typeNameOf(type), id: checkId(id) }
    const call = async (method: string, args: string): Promise<unknown> => {
      turn.assertRunning()
      return decodeValue(await turn.journal.call({ target, method, args }))
    }
    return referenceTo(type, (method, args) => turn.wait(call(method, encodeArguments(args))))
  }

  send<Type extends ActorType>(type: Type, id: string): MessageReference<Type> {
    const target = { type: typeNameOf(type), id: checkId(id) }
    const hosted = this.#turn.instance.code.get(target.type)
    return referenceTo(type, (method, args) => {
      const { effects } = this.#turn
      hosted.assertMethod(method)
      effects.messages.push({ target, method, args: effects.admit(encodeArguments(args)) })
    })
  }

  remind(name: string, options: ReminderOptions): void {
    const { effects, instance, host } = this.#turn
    const { method = name, args = [] } = options ?? {}
    checkId(name, 'the name of a reminder')
    instance.type.assertMethod(method)
    const reminder = reminderOf(method, options ?? {}, this.now())
    const change = { reminder, args: encodeArguments(args) }
    // A reminder activates its actor, so restarting its schedule in `onActivate` would keep it from ever firing.
    const { keep = reminder.cron !== undefined || (reminder.every !== undefined && this.#isHook('onActivate')) } =
      options
    const stored = keep && !effects.reminders.has(name) ? host.reminders(name).at(0)?.[1] : undefined
    if (stored !== undefined && isSameReminder(stored, change)) return
    effects.admit(change.args)
    effects.reminders.set(name, change)
  }

  reminders(): ReminderInfo[] {
    const { effects, host } = this.#turn
    return [...new Map([...host.reminders(), ...effects.reminders])]
      .flatMap(([name, change]) => (change === null ? [] : describeReminder([name, change])))
      .sort((a, b) => Buffer.from(a.name).compare(Buffer.from(b.name)))
  }

  cancelReminder(name: string): void {
    const { effects } = this.#turn
    effects.reminders.set(effects.admit(checkId(name, 'the name of a reminder')), null)
  }

  emit(name: string, data?: unknown, options?: EmitOptions): void {
    const { effects } = this.#turn
    checkId(name, 'the name of an event')
    // Reject `to: undefined`, so that a missing connection id cannot turn a private event into a public one.
    const to = options !== undefined && 'to' in options ? checkId(options.to, 'to') : undefined
    effects.events.push({ name, data: effects.admit(encodeValue(data, 'an event')), to })
  }

  stream(data: unknown): void {
    this.#turn.assertRunning()
    if (!this.#turn.isReplaying) this.#turn.host.stream(encodeValue(data, 'the output'))
  }

  connections(): ConnectionInfo[] {
    this.#turn.assertRunning()
    return JSON.parse(this.#turn.host.connections())
  }

  disconnect(connection: string, reason = 'no reason was given'): void {
    const { effects } = this.#turn
    const to = checkId(connection, 'the id of a connection')
    if (to === this.connection && this.#isHook('onDisconnect')) return
    const data = effects.admit(JSON.stringify(String(reason).slice(0, shownCharsMax)))
    effects.events.push({ name: disconnectEvent, data, to })
  }

  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    return this.#turn.wait(promise)
  }

  delete(): void {
    this.#turn.assertRunning()
    this.#turn.deletesActor = true
  }

  #isHook(name: string): boolean {
    return this.#turn.start.isHook && this.#turn.start.method === name
  }
}
