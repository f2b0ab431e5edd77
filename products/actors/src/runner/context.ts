/**
 * The `ctx` object that a method or hook receives. It validates arguments, and buffers key changes, messages, reminders
 * and events until the method returns.
 */

import { checkOptionNames } from '@orbitkv/store/typed-rules'
import { encodeWithBytes } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeArguments, encodeSignal, encodeValue } from '../api/json.ts'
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
  RandomContext,
  ReminderInfo,
  ReminderOptions,
  RunContext,
  RunSummary,
  StartOptions,
  StepContext,
  StepOptions,
} from '../api/types.ts'
import { disconnectEvent, type ReminderChange } from '../code.ts'
import { shownCharsMax } from '../failure.ts'
import { describeReminder, isSameReminder, reminderOf } from '../schedule.ts'
import { stepRequest, waitRequest } from './entry-requests.ts'
import { Keys, keyRangeOf } from './keys.ts'
import type { RunnerTurn } from './turn.ts'

const optionNames = {
  step: ['once', 'cancellable', 'attempts', 'timeout', 'retryDelay'],
  sleep: ['cancellable'],
  waitFor: ['timeout', 'cancellable'],
  start: ['method', 'args', 'replace'],
  emit: ['to'],
  cancelReminder: ['interrupt'],
}

export class Context implements ActorContext<unknown>, RunContext, RandomContext {
  readonly id: string
  readonly caller: unknown
  readonly connection: string | undefined
  state: unknown
  readonly #turn: RunnerTurn

  constructor(turn: RunnerTurn) {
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
    const reader = (isRead: (key: string) => boolean): Keys => new Keys(turn, this.id, turn.changedKeys(isRead))
    const set = (key: string, value: unknown): void => {
      const { effects, instance } = turn
      const what = 'the value of a key'
      const text =
        instance.type.definition.codec === 'superjson'
          ? instance.type.encode(value, what)
          : encodeWithBytes(value, what)
      effects.add('keys', [checkId(key, 'a key'), text], text)
    }
    return {
      get: (key) => reader((one) => one === key).get(key),
      list: (options) => reader((one) => one.startsWith(options?.prefix ?? '')).list(options),
      set,
      delete: (key) => set(key, undefined),
      load: async (keys) => {
        const reads = Array.isArray(keys)
          ? keys.map((key) => checkId(key, 'a key'))
          : [keyRangeOf(keys as KeyListOptions, turn)]
        return turn.start.isShared ? undefined : turn.journal.load(turn.host.loadKeys(reads))
      },
    }
  }

  get memory(): Record<string, unknown> {
    return this.#turn.instance.memory
  }

  get lease(): ActorLease {
    const { node, shard, epoch, grantedAt, idleTimeoutMs } = this.#turn.instance.actor
    const expiresAt = this.#turn.host.now() + idleTimeoutMs
    return { ...this.#turn.observe('lease', () => ({ node, shard, epoch, grantedAt, expiresAt })) }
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
    return this.#turn.enter(() => stepRequest(name, work, this.#checked(options, 'step')), work) as Promise<Value>
  }

  sleep(ms: number, options?: StepOptions): Promise<void> {
    return this.#turn.enter(() =>
      waitRequest('sleep', '', ms, this.#checked(options, 'sleep')?.cancellable),
    ) as Promise<void>
  }

  waitFor<Value>(signal: string, options: StepOptions = {}): Promise<Value | undefined> {
    if (typeof options !== 'object' || options === null) {
      throw actorErrors.bad_argument({ name: 'the options of waitFor', expected: 'an object, such as { timeout }' })
    }
    const name = checkId(signal, 'the name of a signal')
    const { timeout, cancellable } = this.#checked(options, 'waitFor')
    return this.#turn.enter(() => waitRequest('signal', name, timeout, cancellable)) as Promise<Value>
  }

  start(id: string, options: StartOptions = {}): void {
    const { method = id, args = [], replace = false } = this.#checked(options, 'start')
    const { instance } = this.#turn
    const run = checkId(id, 'the id of a run')
    if (!this.#turn.isReplaying) instance.type.assertMethod(method)
    if (!this.#turn.isReplaying && instance.type.isShared(method)) {
      throw actorErrors.bad_argument({ name: 'the method of a run', expected: 'one that is not shared' })
    }
    const text = encodeArguments(args)
    this.#turn.changeRun({ kind: 'start', run, method, args: text, replace }, text)
  }

  notify(id: string, signal: string, ...value: unknown[]): void {
    const run = checkId(id, 'the id of a run')
    const name = checkId(signal, 'the name of a signal')
    const text = encodeSignal(value.length > 0 ? value[0] : true)
    this.#turn.changeRun({ kind: 'signal', run, name, value: text }, text)
  }

  cancelRun(id: string): void {
    this.#turn.changeRun({ kind: 'cancel', run: checkId(id, 'the id of a run') }, id)
  }

  runs(): RunSummary[] {
    this.#turn.assertRunning()
    return structuredClone(this.#turn.observe('runs', () => this.#turn.host.runs()))
  }

  now(): number {
    this.#turn.assertRunning()
    return this.#turn.now()
  }

  random(): number {
    return this.#turn.draw().readUIntBE(0, 6) / 2 ** 48
  }

  uuid(): string {
    const bytes = this.#turn.draw()
    bytes[6] = (bytes[6] & 0x0f) | 0x40
    bytes[8] = (bytes[8] & 0x3f) | 0x80
    return bytes.toString('hex', 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }

  call<Type extends ActorType>(type: Type, id: string): ActorReference<Type> {
    const turn = this.#turn
    const target = { type: typeNameOf(type), id: checkId(id) }
    return referenceTo(type, (method, args) => turn.call({ target, method, args: encodeArguments(args) }))
  }

  send<Type extends ActorType>(type: Type, id: string): MessageReference<Type> {
    const target = { type: typeNameOf(type), id: checkId(id) }
    const { code } = this.#turn.instance
    if (!this.#turn.isReplaying) code.get(target.type)
    return referenceTo(type, (method, args) => {
      const { effects } = this.#turn
      if (!this.#turn.isReplaying) code.get(target.type).assertMethod(method)
      const text = encodeArguments(args)
      effects.add('messages', { target, method, args: text }, text)
    })
  }

  remind(name: string, options: ReminderOptions): void {
    const { effects, instance } = this.#turn
    const { method = name, args = [] } = options ?? {}
    checkId(name, 'the name of a reminder')
    if (!this.#turn.isReplaying) instance.type.assertMethod(method)
    const reminder = reminderOf(method, options ?? {}, this.#turn.presentTime())
    const change = { reminder, args: encodeArguments(args) }
    // A reminder activates its actor, so restarting its schedule in `onActivate` would keep it from ever firing.
    const { keep = reminder.cron !== undefined || (reminder.every !== undefined && this.#isHook('onActivate')) } =
      options
    const stored = keep && !effects.reminders.has(name) ? this.#storedReminders(name).at(0)?.[1] : undefined
    if (stored !== undefined && isSameReminder(stored, change)) return
    effects.add('reminders', [name, change], change.args)
  }

  reminders(): ReminderInfo[] {
    const { effects } = this.#turn
    const stored = this.#storedReminders().map((one) => [one[0], one] as const)
    return [...new Map([...stored, ...effects.reminders]).values()]
      .flatMap(([name, change]) => (change === null ? [] : describeReminder([name, change])))
      .sort((a, b) => Buffer.from(a.name).compare(Buffer.from(b.name)))
  }

  cancelReminder(name: string, options?: { readonly interrupt?: boolean }): void {
    const { effects } = this.#turn
    if (this.#checked(options, 'cancelReminder')?.interrupt === false) {
      const expected =
        'left out, since a cancelled reminder commits nothing; to let one finish, make its method not reentrant'
      throw actorErrors.bad_argument({ name: 'interrupt', expected })
    }
    effects.add('reminders', [checkId(name, 'the name of a reminder'), null], name)
  }

  emit(name: string, data?: unknown, options?: EmitOptions): void {
    const { effects } = this.#turn
    checkId(name, 'the name of an event')
    this.#checked(options, 'emit')
    // Reject `to: undefined`, so that a missing connection id cannot turn a private event into a public one.
    const to = options !== undefined && 'to' in options ? checkId(options.to, 'to') : undefined
    const text = encodeValue(data, 'an event')
    effects.add('events', { name, data: text, to }, text)
  }

  stream(data: unknown): void {
    this.#turn.assertRunning()
    if (!this.#turn.isReplaying) this.#turn.host.stream(encodeValue(data, 'the output'), this.#turn.step?.index)
  }

  connections(): ConnectionInfo[] {
    this.#turn.assertRunning()
    return decodeValue(this.#turn.observe('connections', () => this.#turn.host.connections())) as ConnectionInfo[]
  }

  disconnect(connection: string, reason = 'no reason was given'): void {
    const { effects } = this.#turn
    const to = checkId(connection, 'the id of a connection')
    if (to === this.connection && this.#isHook('onDisconnect')) return
    const data = JSON.stringify(String(reason).slice(0, shownCharsMax))
    effects.add('events', { name: disconnectEvent, data, to }, data)
  }

  wait<Value>(promise: PromiseLike<Value>): Promise<Value> {
    return this.#turn.wait(promise)
  }

  delete(): void {
    this.#turn.assertRunning()
    this.#turn.deletesActor = true
  }

  /** A replay repeats what was accepted when it was recorded. */
  #checked<Options>(options: Options, call: keyof typeof optionNames): Options {
    if (!this.#turn.isReplaying) checkOptionNames(options, optionNames[call], `ctx.${call}`)
    return options
  }

  #storedReminders(name?: string): [string, ReminderChange][] {
    return this.#turn.observe(`reminders ${name ?? ''}`, () => this.#turn.host.reminders(name))
  }

  #isHook(name: string): boolean {
    return this.#turn.start.isHook && this.#turn.start.method === name
  }
}
